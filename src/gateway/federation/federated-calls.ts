/**
 * Adds up the call rows of all cells, from which the gateway builds the service map. A cell joins only its own spans,
 * so it misses a call whose other side is in another cell. The child is then an orphan in its cell, which reveals that.
 * The gateway joins a small time range itself, and otherwise reports the gap `split-traces`.
 */
import { QuorateError } from '../../common/errors.ts';
import { mergeGaps } from '../../common/gaps.ts';
import { nsPerMinute } from '../../common/units.ts';
import { sumCounts } from '../../query/counts.ts';
import { combineOperands, everySpan, matchName, type SpanCondition } from '../../query/language/query.ts';
import { CallGraphBuilder } from '../../query/service-map/call-graph.ts';
import { type CallRow, type CallRows, sumCallRows } from '../../query/service-map/call-rows.ts';
import { allTime, intersectTimeRanges, type TimeRangeNs } from '../../query/time/time-range.ts';
import type { AggregationResult, Consistency } from '../../service/views/consistency.ts';
import {
  CellFanOut,
  type CellResponse,
  closedRangeParameter,
  type FanOutOptions,
  formatRangeParameters,
  parseJsonBody,
} from './fan-out.ts';
import type { FederatedSearchService } from './federated-searches.ts';
import { SplitTraceSearch } from './split-trace-search.ts';

interface CellRows extends CallRows {
  readonly cell: string;
}

/** Up to these sizes, the gateway reads all traces of the range. */
const maxJoinedSpans = 5_000;
const maxJoinedTraces = 500;
/** A child that answers a call of the time range is expected to start at most this long before or after the range. */
const marginNs = 5n * nsPerMinute;
/** The names must fit in a query. */
const maxListedServices = 50;

const countSpans = (rows: readonly CallRow[]): number => sumCounts(rows.map(({ count }) => count));

export function readFederatedCallRows(
  options: FanOutOptions,
  searches: Pick<FederatedSearchService, 'sample'>,
  consistency: Consistency | null,
  time: TimeRangeNs,
): Promise<AggregationResult<CallRows>> {
  return CellFanOut.run(options, consistency, async (fanOut) => {
    const cells = await fetchCallRows(fanOut, time);
    const result = sumCallRows(cells);
    const spanCount = countSpans(result.rows);
    const freshness = fanOut.rangeFreshness;
    if (cells.length < 2 || spanCount === 0) return { result, ...freshness };
    const rootCount = countSpans(result.rows.filter(({ labels }) => labels.origin === 'root'));
    if (spanCount <= maxJoinedSpans && rootCount <= maxJoinedTraces) {
      const builder = new CallGraphBuilder(time);
      const { isComplete } = await searches.sample(consistency, time, maxJoinedTraces, (spans) =>
        builder.addTrace(spans),
      );
      if (isComplete) return { result: { ...builder.result(), firstMs: result.firstMs }, ...freshness };
    }
    const isSplit = await mayHaveSplitCalls(options, consistency, time);
    return { result, ...freshness, gaps: mergeGaps(freshness.gaps, isSplit ? [{ kind: 'split-traces' }] : []) };
  });
}

async function fetchCallRows(fanOut: CellFanOut, time: TimeRangeNs): Promise<CellRows[]> {
  const parameters = { ...formatRangeParameters(time), ...closedRangeParameter, rows: 'true' };
  return (await fanOut.fetchAll('/api/v1/map', parameters)).map(parseCallRows);
}

function parseCallRows(response: CellResponse): CellRows {
  const { callRows } = parseJsonBody(response) as { readonly callRows?: CallRows };
  if (callRows !== undefined) return { ...callRows, cell: response.cell };
  throw new QuorateError(
    'unavailable',
    `cell ${response.cell} runs an older release, which counts calls differently: upgrade it, or read the service map from each cell`,
  );
}

/** Resolves with false only if no span may be in two cells, and no other cell has a part of the trace of any orphan. */
async function mayHaveSplitCalls(
  options: FanOutOptions,
  consistency: Consistency | null,
  time: TimeRangeNs,
): Promise<boolean> {
  const widened = intersectTimeRanges({ fromNs: time.fromNs - marginNs, toNs: time.toNs + marginNs }, allTime);
  // A fan-out of its own, because expiry in the margins is not a gap of the map.
  const cells = await CellFanOut.run(options, consistency, (fanOut) => fetchCallRows(fanOut, widened));
  const search = new SplitTraceSearch(options, consistency, { time, maxTraces: 0, includesArchive: false });
  let hasCopies = false;
  const traceIds = await search.run(async (name) => {
    if (await search.mayHaveCopies(name, everySpan)) hasCopies = true;
    const { rows = [] } = cells.find(({ cell }) => cell === name) ?? {};
    const services = new Set(rows.flatMap(({ labels }) => (labels.origin === 'orphan' ? labels.service : [])));
    if (!hasCopies && services.size > 0) await search.collect(name, selectOrphans([...services]), widened, allTime);
  });
  return hasCopies || traceIds === null;
}

function selectOrphans(services: readonly string[]): SpanCondition {
  const inService = combineOperands(
    'or',
    services.map((service) => matchName('service', service)),
  );
  const operands: SpanCondition[] = [
    ...(services.length > maxListedServices ? [] : [inService]),
    { kind: 'not', operands: { kind: 'root' } },
    { kind: 'not', operands: { kind: 'relative', relative: 'parent_service', test: { kind: 'prefix', text: '' } } },
  ];
  return { kind: 'and', operands };
}
