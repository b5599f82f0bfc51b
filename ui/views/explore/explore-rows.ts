/** The rows of an Explore result, each of which is also a series in the charts, and the links to their traces. */
import {
  type AggregateGroup,
  type AggregateResponse,
  type AggregateRow,
  getStepStartMs,
} from '../../../src/common/aggregate-response.ts';
import { getPeriodStartMs, parseCalendarStep } from '../../../src/common/calendar.ts';
import { toKeyLabel } from '../../../src/common/key-labels.ts';
import type { AxisRange } from '../../charts/range.ts';
import { getSeriesColor, getServiceColor } from '../../colors.ts';
import { pluralize, toNs } from '../../format.ts';
import { formatUrl, type ParameterChanges, withParameters } from '../../router.ts';
import { addSpanCondition } from '../../search-box/narrow-query.ts';
import { type ExploreResult, formatStep } from './fetch-result.ts';

export interface ExploreRow {
  readonly id: string;
  /** `unset` holds the spans that lack every grouping key. */
  readonly kind: 'group' | 'unset' | 'others' | 'total';
  readonly label: string;
  /** Empty for the remainder and the total. */
  readonly key: AggregateGroup['key'];
  /** Null for a neutral color. */
  readonly color: string | null;
  readonly current: AggregateRow;
  /** The same group in the comparison period. It is `absent` only if it certainly had no spans. */
  readonly previous: AggregateRow | 'absent' | 'unknown';
}

/** More colors could not be told apart. */
const maxColoredGroups = 10;

const getGroupId = ({ key }: AggregateGroup): string => JSON.stringify(key);
const isUnset = ({ key }: AggregateGroup): boolean => key.every((value) => value === null);

/** Returns the groups, followed by the catch-all rows. `sortKey` orders the groups by name instead of by rank. */
export function buildExploreRows({ query, response, comparison }: ExploreResult, sortKey = ''): ExploreRow[] {
  const { groups, others, total, groupCount } = response;
  const earlier = comparison?.response;
  const earlierGroups = new Map(earlier?.groups.map((group) => [getGroupId(group), group]));
  const namedGroups = groups.filter((group) => !isUnset(group));
  // The top groups get the most distinct colors.
  const coloredIds = namedGroups.slice(0, maxColoredGroups).map(getGroupId);
  const getColor = (group: AggregateGroup): string | null => {
    const index = coloredIds.indexOf(getGroupId(group));
    if (index === -1) return null;
    return query.by.join() === 'service' ? getServiceColor(group.key[0] ?? '') : getSeriesColor(index);
  };
  const column = query.by.indexOf(sortKey);
  if (column !== -1)
    namedGroups.sort((a, b) => (a.key[column] ?? '').localeCompare(b.key[column] ?? '', 'en', { numeric: true }));
  const unlisted = earlier?.isComplete === true && earlier.others === null ? 'absent' : 'unknown';
  const rows = [...namedGroups, ...groups.filter(isUnset)].map((group): ExploreRow => ({
    id: getGroupId(group),
    kind: isUnset(group) ? 'unset' : 'group',
    label: group.key.map(toKeyLabel).join(' · '),
    key: group.key,
    color: getColor(group),
    current: group,
    previous: earlierGroups.get(getGroupId(group)) ?? unlisted,
  }));
  if (others !== null) {
    // `groupCount` excludes values that cannot name a group.
    const otherCount = groupCount - groups.length;
    const label = response.isComplete && otherCount > 0 ? pluralize(otherCount, 'other group') : 'Other groups';
    // The remainder of the comparison period consists of different groups.
    rows.push({ id: 'others', kind: 'others', label, key: [], color: null, current: others, previous: 'unknown' });
  }
  rows.push({
    id: 'total',
    kind: 'total',
    label: response.isComplete ? 'All matching spans' : 'All spans found',
    key: [],
    color: rows.length === 0 ? getSeriesColor(0) : null,
    current: total,
    previous: earlier?.total ?? 'unknown',
  });
  return rows;
}

export function isStepUnsearched(response: AggregateResponse, step: number): boolean {
  const [startMs, endMs] = [getStepStartMs(response, step), getStepStartMs(response, step + 1)];
  return response.notSearched.some((range) => range.fromMs < endMs && range.toMs > startMs);
}

/** Returns the values to plot. A zero in time that was not searched is unknown, and becomes null. */
export function getPlottedValues(response: AggregateResponse, row: AggregateRow, measure: number): (number | null)[] {
  const isSum = response.measures[measure]?.name.startsWith('sum(') === true;
  return (row.series?.[measure] ?? []).map((value, step) => {
    if (!value && isStepUnsearched(response, step)) return null;
    return value === null && !isSum ? null : Number(value);
  });
}

/** Returns the start of a step, or for the step after the last one, the end of that. */
export function getStepBoundMs(result: ExploreResult, step: number): number {
  const { fromMs, stepStartsMs, timeZone } = result.response;
  const calendarStep = parseCalendarStep(formatStep(result));
  return timeZone === undefined || calendarStep === null
    ? fromMs + step * result.stepMs
    : (stepStartsMs?.[step] ?? getPeriodStartMs(timeZone, calendarStep.unit, fromMs, step * calendarStep.count));
}

/** Returns the time, in ms, that was requested within a half-open range of steps. */
export const toTimeRange = (result: ExploreResult, steps: AxisRange): AxisRange => ({
  from: Math.max(result.range.from, getStepBoundMs(result, steps.from)),
  to: Math.min(result.range.to, getStepBoundMs(result, steps.to)),
});

export const toTimeParameters = ({ from, to }: AxisRange): ParameterChanges => ({ from: toNs(from), to: toNs(to) });

export interface TraceSelection {
  /** Defaults to the whole period. */
  readonly steps?: AxisRange | undefined;
  readonly condition?: string;
}

/** Returns null if no query selects the row's spans. */
export function buildRowLink(
  result: ExploreResult,
  { query }: AggregateRow,
  { steps, condition = '' }: TraceSelection = {},
): string | null {
  if (query === null) return null;
  const q = addSpanCondition(query, condition);
  const { over, upTo, archive = null } = result.query;
  // A relative range would have moved on since the spans were counted.
  const time = toTimeParameters(steps === undefined ? result.range : toTimeRange(result, steps));
  return formatUrl(withParameters({ path: '/ui/', parameters: {} }, { q: q || null, ...time, over, upTo, archive }));
}

/** Returns the condition for the spans that have a grouping key or an operand. */
export const buildPresenceCondition = (key: string): string =>
  /^(?:service|operation|version|to|model|tool|quorate\.(?:tenant|writer))$/.test(key) ? `${key}:*` : `${key}=*`;

export const getSwatchColor = ({ color, kind }: ExploreRow): string =>
  color ?? (kind === 'unset' ? 'var(--bar)' : 'var(--faint)');
