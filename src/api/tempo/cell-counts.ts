/**
 * The counts behind one metric, as a node hands them to a gateway that adds up those of several clusters. Values of samples
 * cannot be added: the quantiles of two clusters say nothing about both.
 *
 * The gateway asks the route of the metric with `counts=N`: the N-th metric of the query, from the left. With `minutes=1`, the
 * steps are whole minutes.
 */
import { Packr } from 'msgpackr';
import { badRequest } from '../../common/errors.ts';
import { listBaseMetrics } from '../../query/traceql/metrics.ts';
import type { SeriesCounts } from '../../query/traceql/series.ts';
import { type RawParameters, getStringParameter } from '../query/parameters.ts';
import { countIn } from './parameters.ts';
import type { CountSpans, MetricQuestion, SpanCounts } from './span-counts.ts';

export interface CellCounts extends Pick<
  SpanCounts,
  'searchedToNs' | 'isByMinute' | 'wholeFromNs' | 'isSample' | 'repeated'
> {
  readonly counts: SeriesCounts;
}

export const countsType = 'application/msgpack';
const packr = new Packr({ useRecords: false });

export const packCounts = ({
  series,
  searchedToNs,
  isByMinute,
  wholeFromNs,
  isSample = false,
  repeated = 0,
}: SpanCounts): Buffer =>
  packr.pack({ counts: series.counts, searchedToNs, isByMinute, wholeFromNs, isSample, repeated } satisfies CellCounts);
export const unpackCounts = (bytes: Buffer): CellCounts => packr.unpack(bytes) as CellCounts;

interface AskedCounts {
  readonly metric: number;
  readonly isByMinute: boolean;
}

/** null: the request is for the metric itself. Throws `bad-request`. */
export const countsIn = (query: RawParameters): AskedCounts | null =>
  getStringParameter(query, 'counts') === null
    ? null
    : { metric: countIn(query, 'counts', 0), isByMinute: countIn(query, 'minutes', 0) === 1 };

export function countsFor(
  { metric, isByMinute }: AskedCounts,
  { gridOf, ...query }: MetricQuestion,
  count: CountSpans,
): Promise<SpanCounts> {
  const counted = listBaseMetrics(query)[metric];
  if (counted === undefined) throw badRequest(`invalid counts: the query has no metric number ${metric}`);
  return count(counted, isByMinute ? () => gridOf(true) : gridOf);
}
