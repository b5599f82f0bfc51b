/** Asks the cells whether their settings make a query ineffective. */
import type { QueryChecker } from '../../api/alerts/warnings/rule-inputs.ts';
import type { ApiResponse } from '../../api/v1/client-types.ts';
import { routes } from '../../api/v1/routes.ts';
import { badRequest, QuorateError } from '../../common/errors.ts';
import { formatMeasure } from '../../common/measures.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import { CellFanOut, parseJsonBody } from './fan-out.ts';
import type { ClientOptionsProvider } from './federated-reads.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import { withoutRelativeTests } from '../../query/language/relatives.ts';

/** The query itself reports a cell that does not respond, and must not wait for it twice. */
const timeoutMs = 1_000;

/** A cell of release 1.2.0 only warns about a comparison with a hashed attribute, in these words. */
const hashWarningPattern = /which --redact-hash replaces with a hash\. Compare with/;

function ignoreFailure(error: unknown): null {
  if (error instanceof QuorateError && error.details?.['hashedKey'] !== undefined) throw error;
  return null;
}

/** A cell of release 1.2.0 could not parse these tests, and would then not check the others. */
function dropRelativeTests(query: TraceCondition): TraceCondition {
  if ('operands' in query) return { ...query, operands: query.operands.map(dropRelativeTests) };
  return 'spans' in query ? { ...query, spans: withoutRelativeTests(query.spans) } : query;
}

/** Ignores the cells that fail, but not one that rejects a comparison with a hashed attribute. */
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
    const q = formatQuery({ traces: dropRelativeTests(traces), lastMs: null });
    const parameters = { q, measure: measures.map(formatMeasure), key: keys };
    const responses = await CellFanOut.run({ ...options, client }, null, (fanOut) =>
      Promise.all(
        fanOut.cellNames.map((cell) =>
          fanOut.fetchFromCell(cell, routes.checkQuery.path, parameters).catch(ignoreFailure),
        ),
      ),
    ).finally(cancelTimer);
    const bodies = responses.filter((response) => response !== null).map(parseJsonBody) as ApiResponse<'checkQuery'>[];
    const warnings = [...new Set(bodies.flatMap((body) => body.warnings))];
    const hashWarning = warnings.find((warning) => hashWarningPattern.test(warning));
    if (hashWarning !== undefined) throw badRequest(hashWarning);
    return warnings;
  };
