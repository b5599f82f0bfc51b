/** The query of the Explore view, all of which is in the URL. */
import { durationOperand, formatMeasure } from '../../../src/common/measures.ts';
import { type UiLocation, withParameters } from '../../router.ts';
import { ensureSpanCondition } from '../traces/search-period.ts';
import { parseShift, type TimeShift } from './comparison-period.ts';
import { tryParseMeasure } from './measure-format.ts';

export interface ExploreQuery {
  readonly q: string;
  /** Bounds on the span duration, in ns. */
  readonly over: string | null;
  readonly upTo: string | null;
  readonly by: readonly string[];
  readonly measures: readonly string[];
  /** The measure that ranks the groups. */
  readonly sort: string;
  readonly order: 'asc' | 'desc';
  readonly limit: string;
  readonly step: string;
  /** The operand of the heatmap, or null if another chart is selected. */
  readonly heatmap: string | null;
  /** A link with a fixed range has the shift that `previous` stood for, which the bounds alone may not give. */
  readonly compare: 'previous' | TimeShift | null;
  /** Set to estimate distinct counts, which needs less memory. */
  readonly estimate?: 'true';
  /** By default, the node reads the archive if the time range needs it. */
  readonly archive?: string;
}

export const exploreDefaults = { measure: 'count', chart: 'line', limit: '10', step: 'auto', compare: 'none' } as const;

/** Splits a list at the commas outside quotes. */
const splitList = (text = ''): string[] =>
  (text.match(/(?:"(?:\\.|[^"\\])*"|[^,])+/g) ?? []).map((item) => item.trim()).filter((item) => item !== '');

/** An invalid measure is kept, so that the node rejects it with an explanation. */
export function normalizeMeasure(text: string): string {
  const measure = tryParseMeasure(text);
  return measure === null ? text : formatMeasure(measure);
}

export function parseExploreQuery({ parameters }: UiLocation): ExploreQuery {
  const { q = '', over = null, upTo = null, by, measure, sort = '', order, chart, heatmap, compare } = parameters;
  const { limit = exploreDefaults.limit, step = exploreDefaults.step } = parameters;
  const [first = exploreDefaults.measure, ...rest] = new Set(splitList(measure).map(normalizeMeasure));
  const measures = [first, ...rest];
  return {
    q,
    over,
    upTo,
    by: [...new Set(splitList(by))],
    measures,
    sort: measures.find((name) => name === normalizeMeasure(sort)) ?? first,
    order: order === 'asc' ? order : 'desc',
    limit,
    step,
    heatmap: chart === 'heatmap' ? (heatmap ?? findNumericOperand(measures)) : null,
    compare: compare === 'previous' ? compare : parseShift(compare === 'week' ? '1w' : (compare ?? '')),
    ...(parameters['estimate'] === 'true' && { estimate: 'true' }),
    ...(parameters['archive'] !== undefined && { archive: parameters['archive'] }),
  };
}

function findNumericOperand(measures: readonly string[]): string {
  for (const measure of measures.map(tryParseMeasure))
    if (measure !== null && 'operand' in measure && measure.kind !== 'distinct') return measure.operand;
  return durationOperand;
}

const measuresByGroupOrder = new Map([
  ['errors', 'error_rate'],
  ['median', 'p50'],
  ['p95', 'p95'],
  ['longest', 'max'],
]);

/** Translates a link to `/ui/groups`, which has one grouping key and counts root spans by default. */
export function convertGroupsLocation({ parameters }: UiLocation): UiLocation {
  const { q = '', by = 'service', sort: order = '' } = parameters;
  const sort = measuresByGroupOrder.get(order) ?? null;
  const measure = [...new Set(['count', 'error_rate', 'p50', 'p95', sort ?? 'count'])].join(',');
  const key = splitList(by).length > 1 ? JSON.stringify(by) : by;
  return withParameters({ path: '/ui/explore', parameters }, { q: ensureSpanCondition(q), by: key, measure, sort });
}
