/** Asks the cells whether their settings make a query ineffective. */
import type { QueryChecker } from '../../api/alerts/warnings/rule-inputs.ts';
import type { ApiResponse } from '../../api/v1/client-types.ts';
import { routes } from '../../api/v1/routes.ts';
import { formatMeasure } from '../../common/measures.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import { CellFanOut, parseJsonBody } from './fan-out.ts';
import type { ClientOptionsProvider } from './federated-reads.ts';

/** The query itself reports a cell that does not respond, and must not wait for it twice. */
const timeoutMs = 1_000;

/** Ignores the cells that fail. */
export const createFederatedQueryChecker =
  ({ getClientOptions }: ClientOptionsProvider): QueryChecker =>
  async ({ traces, measures = [], keys = [] }, principal) => {
    const options = getClientOptions(principal);
    const controller = new AbortController();
    const cancelTimer = options.clock.after(timeoutMs, () => controller.abort());
    const client = {
      ...options.client,
      isPartialAllowed: false,
      missingCells: new Set<string>(),
      signal: controller.signal,
    };
    const parameters = { q: formatQuery({ traces, lastMs: null }), measure: measures.map(formatMeasure), key: keys };
    const responses = await CellFanOut.run({ ...options, client }, null, (fanOut) =>
      Promise.all(
        fanOut.cellNames.map((cell) =>
          fanOut.fetchFromCell(cell, routes.checkQuery.path, parameters).catch(() => null),
        ),
      ),
    ).finally(cancelTimer);
    const bodies = responses.filter((response) => response !== null).map(parseJsonBody) as ApiResponse<'checkQuery'>[];
    return [...new Set(bodies.flatMap(({ warnings }) => warnings))];
  };
