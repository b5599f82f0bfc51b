/** Adds up the call rows of all cells, from which the gateway builds the service map. */
import { QuorateError } from '../../common/errors.ts';
import { type CallRows, sumCallRows } from '../../query/service-map/call-rows.ts';
import type { TimeRangeNs } from '../../query/time/time-range.ts';
import type { AggregationResult, Consistency } from '../../service/views/consistency.ts';
import {
  CellFanOut,
  closedRangeParameter,
  type FanOutOptions,
  formatRangeParameters,
  type CellResponse,
  parseJsonBody,
} from './fan-out.ts';

export function readFederatedCallRows(
  options: FanOutOptions,
  consistency: Consistency | null,
  time: TimeRangeNs,
): Promise<AggregationResult<CallRows>> {
  return CellFanOut.run(options, consistency, async (fanOut) => {
    const parameters = { ...formatRangeParameters(time), ...closedRangeParameter, rows: 'true' };
    const responses = (await fanOut.fetchAll('/api/v1/map', parameters)).map(parseCallRows);
    return { result: sumCallRows(responses), ...fanOut.rangeFreshness };
  });
}

function parseCallRows(response: CellResponse): CallRows {
  const { callRows } = parseJsonBody(response) as { readonly callRows?: CallRows };
  if (callRows !== undefined) return callRows;
  throw new QuorateError(
    'unavailable',
    `cell ${response.cell} runs an older release, which counts calls differently: upgrade it, or read the service map from each cell`,
  );
}
