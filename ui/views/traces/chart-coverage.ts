/** Which part of the heatmap was not fully searched, so that empty cells there do not suggest that nothing happened. */
import type { TraceHistogram } from '../../charts/heatmap-grid.ts';
import { formatClock, pluralize, type TimeZone, toMs } from '../../format.ts';
import { isCappedList, type SearchState } from './search.ts';

interface ChartCoverage {
  /** The chart is complete from this time on. Null if all of it is. */
  readonly completeFromMs: number | null;
  readonly note: string;
}

type ListState = Pick<SearchState, 'criteria' | 'traces' | 'trailer'>;

/** Returns the time from which the list has every matching trace. */
function getListedFromMs(search: ListState | null): number {
  if (search?.trailer == null || isCappedList(search.criteria.order, search.traces)) return Infinity;
  const { next, truncated, searchedTo } = search.trailer;
  if (next === null) return truncated ? Infinity : 0;
  return searchedTo === null ? Infinity : toMs(searchedTo);
}

/** Listed traces are plotted individually, so a sampled chart is complete as far back as the list reaches. */
export function getChartCoverage(
  { fromMs, stepMs, counts, searchedTo, sample, hasExpired }: TraceHistogram,
  search: ListState | null,
  expiredToMs: number,
  zone: TimeZone,
): ChartCoverage {
  const endMs = fromMs + stepMs * counts.length;
  const completeFromMs = Math.min(
    endMs,
    Math.max(
      expiredToMs,
      searchedTo === null ? 0 : toMs(searchedTo),
      sample === undefined ? 0 : getListedFromMs(search),
    ),
  );
  if (completeFromMs <= fromMs)
    return { completeFromMs: null, note: hasExpired === true ? 'Part of this time range has expired.' : '' };
  const subject =
    completeFromMs === endMs ? 'This time range' : `The hatched time before ${formatClock(completeFromMs, zone)}`;
  const reason = expiredToMs >= completeFromMs ? ', because spans have expired' : '';
  return { completeFromMs, note: `${subject} was not fully searched${reason}.${describeSample(sample)}` };
}

function describeSample(sample: TraceHistogram['sample']): string {
  if (sample === undefined) return '';
  const { traces, blocks = 0, of = 1 } = sample;
  const size =
    traces === undefined
      ? `about ${Number(((100 * blocks) / of).toPrecision(2))}% of the spans`
      : pluralize(traces, 'trace');
  return ` The cells are based on a sample of ${size}.`;
}
