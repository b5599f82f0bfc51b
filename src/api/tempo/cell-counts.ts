/**
 * The raw counts behind one metric, which a node sends to a gateway that sums them across cells. Final sample values
 * cannot be merged: the quantiles of two cells do not determine the combined quantile.
 *
 * The gateway calls the normal metrics route with `counts=N`, which selects the Nth metric of the query from the left.
 * With `minutes=1`, the steps are whole minutes. The keys of `CellCounts` are part of the wire format:
 * `wholeFromNs` is the time from which samples are complete, and `repeated` counts spans that may be counted twice.
 */
import { Packr } from 'msgpackr';
import { badRequest } from '../../common/errors.ts';
import type { Executor } from '../../platform/executor.ts';
import { listBaseMetrics } from '../../query/traceql/metrics.ts';
import type { SeriesCounts } from '../../query/traceql/series.ts';
import { type RawParameters, getStringParameter } from '../parameters/parameters.ts';
import { parseCountParameter } from './parameters.ts';
import type { CountSpans, MetricRequest, SpanCounts } from './span-counts.ts';

export interface CellCounts extends Pick<SpanCounts, 'searchedToNs' | 'isByMinute' | 'wholeFromNs' | 'repeated'> {
  readonly counts: SeriesCounts;
}

export const cellCountsContentType = 'application/msgpack';
const packr = new Packr({ useRecords: false });

export async function encodeCellCounts(spanCounts: SpanCounts, executor: Executor): Promise<Buffer> {
  const { series, searchedToNs, isByMinute, wholeFromNs, repeated = 0 } = spanCounts;
  const counts = await executor.run(series.encodeCounts());
  const cellCounts: CellCounts = { counts, searchedToNs, isByMinute, wholeFromNs, repeated };
  return packr.pack(cellCounts);
}

export const decodeCellCounts = (bytes: Buffer): CellCounts => packr.unpack(bytes) as CellCounts;

interface CellCountsRequest {
  readonly metricIndex: number;
  readonly isByMinute: boolean;
}

/** Returns null if the request is for the metric's values rather than its raw counts. Throws `bad-request`. */
export const parseCellCountsRequest = (query: RawParameters): CellCountsRequest | null =>
  getStringParameter(query, 'counts') === null
    ? null
    : {
        metricIndex: parseCountParameter(query, 'counts', 0),
        isByMinute: parseCountParameter(query, 'minutes', 0) === 1,
      };

export function computeCellCounts(
  { metricIndex, isByMinute }: CellCountsRequest,
  { getGrid, ...query }: MetricRequest,
  countSpans: CountSpans,
): Promise<SpanCounts> {
  const selectedMetric = listBaseMetrics(query)[metricIndex];
  if (selectedMetric === undefined) throw badRequest(`invalid counts: the query has no metric number ${metricIndex}`);
  return countSpans(selectedMetric, isByMinute ? () => getGrid(true) : getGrid);
}
