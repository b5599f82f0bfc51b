/** The time that statistics are about: `last=6h` in the URL, or `from` and `to` in ns. The last hour is the default. */
import { withParameters, currentLocation, type UiLocation, formatUrl } from '../router.ts';
import type { QueryParameters } from '../api.ts';
import { formatClock, parseTimestampNs, toMs, toNs } from '../format.ts';
import { nodeUrl } from '../proxy-path.ts';
import { settings } from '../settings.ts';
import { copy } from '../shell/copy.ts';
import { minuteMs } from '../../src/common/units.ts';

export const lengths = {
  '15m': { ms: 15 * minuteMs, words: '15 min' },
  '1h': { ms: 60 * minuteMs, words: 'hour' },
  '6h': { ms: 360 * minuteMs, words: '6 h' },
  '1d': { ms: 1_440 * minuteMs, words: 'day' },
  '7d': { ms: 7 * 1_440 * minuteMs, words: '7 days' },
} as const;
export type Length = keyof typeof lengths;
export const usual: Length = '1h';

const unitMs = { s: 1_000, m: minuteMs, h: 60 * minuteMs, d: 1_440 * minuteMs, w: 10_080 * minuteMs } as const;

/** Of `6h`, in ms. null: it is no such length. */
export function msOf(length: string): number | null {
  const [, count = '', unit = ''] = /^(\d{1,6})([smhdw])$/.exec(length) ?? [];
  return count === '' ? null : Number(count) * unitMs[unit as keyof typeof unitMs];
}

/**
 * A time before now, from a whole minute on. So the node counts whole minutes, and a list that begins then has the same spans.
 * The node knows best when it was. A time with steps of hours begins with an hour (`usualSteps` in src/query/scan/time-steps.ts).
 */
export function sinceWholeMinute(length: string): string {
  return `now-${length}/${(msOf(length) ?? 0) >= 30 * unitMs.h ? 'h' : 'm'}`;
}

export interface Period {
  /** null: it has a beginning and an end. */
  readonly last: Length | null;
  /** Different for different periods. */
  readonly key: string;
  /** `in the last hour` */
  readonly words: string;
  readonly lengthMs: number;
  /** null: now. */
  readonly endMs: number | null;
  /** The parameters `from` and `to` of requests, as of now. */
  readonly asked: () => QueryParameters;
}

export function periodOf({ parameters }: UiLocation): Period {
  const { last = usual } = parameters;
  const [from, to] = [parameters['from'], parameters['to']].map((time) => parseTimestampNs(time ?? ''));
  if (typeof from === 'string' && typeof to === 'string') {
    const { zone } = settings.value;
    const clock = (ns: string): string => formatClock(toMs(ns), zone);
    return {
      last: null,
      key: `${from} ${to}`,
      words: `from ${clock(from)} to ${clock(to)}`,
      lengthMs: Math.max(1, toMs(to) - toMs(from)),
      endMs: toMs(to),
      asked: () => ({ from, to }),
    };
  }
  const length = Object.hasOwn(lengths, last) ? (last as Length) : usual;
  return {
    last: length,
    key: length,
    words: `in the last ${lengths[length].words}`,
    lengthMs: lengths[length].ms,
    endMs: null,
    asked: () => ({ from: sinceWholeMinute(length) }),
  };
}

/** The part of a period in which there was anything to count: a new cluster has no hour behind it. */
export interface CountedTime {
  readonly ms: number;
  /** `since 14:20`, or the words of the period. */
  readonly words: string;
}

/** Less than this share of the period makes no difference. */
const emptyPart = 1 / 20;
const leastMs = 10_000;

/** `firstMs`: when the first spans came. */
export function countedTime(
  { lengthMs, words, endMs }: Period,
  firstMs: number | null,
  nowMs: number = Date.now(),
): CountedTime {
  const end = endMs ?? nowMs;
  if (firstMs === null || firstMs - (end - lengthMs) < emptyPart * lengthMs) return { ms: lengthMs, words };
  const begin = formatClock(firstMs, settings.value.zone, nowMs);
  return { ms: Math.max(leastMs, end - firstMs), words: endMs === null ? `since ${begin}` : words };
}

/** Parameters with which a link to another view keeps the period. */
export function periodParameters(): Readonly<Record<string, string>> {
  const { last, from, to } = currentLocation.value.parameters;
  return Object.fromEntries(
    Object.entries({ last, from, to }).filter((entry): entry is [string, string] => entry[1] !== undefined),
  );
}

/** To the traces of this time that match a query. */
export function tracesLink(query: string): string {
  const { last } = periodOf(currentLocation.value);
  const { from = '', to = '' } = currentLocation.value.parameters;
  const parameters = last === null ? { q: query, from, to } : { q: `${query} last:${last}` };
  return formatUrl({ path: '/ui/', parameters });
}

/** Copies a link that shows the same time later, too. */
export function copyPeriod(fromMs: number, endMs: number): void {
  const fixed = withParameters(currentLocation.peek(), { last: null, from: toNs(fromMs), to: toNs(endMs) });
  void copy(nodeUrl() + formatUrl(fixed), 'the link to what you see');
}
