/** Numbers, durations and times as the UI writes them. */
import { longDuration } from '../src/common/format.ts';
import { nsPerMs } from '../src/common/units.ts';

/** `100,000`. The browser's own `toLocaleString` takes 0.1 s when it is first called. */
export const countText = (count: number): string => `${Math.round(count)}`.replaceAll(/\B(?=(?:\d{3})+$)/g, ',');

/** `1 span`, `2 spans`, `100,000 spans`. */
export const counted = (count: number, one: string, many = `${one}s`): string =>
  `${countText(count)} ${count === 1 ? one : many}`;

/** Three digits and a unit: `86 ns`, `5.24 ms`, `812 ms`, `9.20 s`, `3 min 20 s`. */
export function durationText(ns: number): string {
  if (ns < 0) return `-${durationText(-ns)}`;
  if (ns < 999.5) return `${Math.round(ns)} ns`;
  if (ns < 999.5e3) return `${threeDigits(ns / 1e3)} µs`;
  if (ns < 999.5e6) return `${threeDigits(ns / 1e6)} ms`;
  if (ns < 59.95e9) return `${threeDigits(ns / 1e9)} s`;
  return longDuration(Math.round(ns / 1e9));
}

/** `com.example.AbstractSi…oryBean.create`: long texts differ at their beginning or at their end. */
export function shortened(text: string, most: number): string {
  if (text.length <= most) return text;
  const half = Math.floor((most - 1) / 2);
  return `${text.slice(0, half).toWellFormed()}…${text.slice(-half).toWellFormed()}`;
}

const units = [
  { ns: 1e9, name: 's' },
  { ns: 1e6, name: 'ms' },
  { ns: 1e3, name: 'µs' },
  { ns: 1, name: 'ns' },
] as const;

/** A time on an axis whose ticks are `stepNs` apart: as many digits as tell it from the next one. */
export function tickText(ns: number, stepNs: number): string {
  if (ns === 0) return '0';
  if (ns >= 60e9 && stepNs >= 1e9) return durationText(ns);
  const unit = units.find((one) => ns >= one.ns) ?? units[3];
  const digits = Math.max(0, Math.ceil(-Math.log10(stepNs / unit.ns) - 1e-9));
  return `${(ns / unit.ns).toFixed(digits)} ${unit.name}`;
}

function threeDigits(value: number): string {
  if (value < 9.995) return value.toFixed(2);
  return value < 99.95 ? value.toFixed(1) : value.toFixed(0);
}

export type Zone = 'local' | 'utc';

/** `14:21:07.312`; with `date` also `2026-12-21`. */
export function timeText(ms: number, zone: Zone, { date = false, fraction = true } = {}): string {
  const shifted = new Date(zone === 'utc' ? ms : ms - new Date(ms).getTimezoneOffset() * 60_000);
  if (Number.isNaN(shifted.getTime())) return 'at an unknown time';
  const [day = '', time = ''] = shifted.toISOString().split('T');
  const clock = time.slice(0, fraction ? 12 : 8);
  return date ? `${day} ${clock}` : clock;
}

/** `14:21`, with the date if that was more than a day ago */
export const clockText = (ms: number, zone: Zone, nowMs = Date.now()): string =>
  timeText(ms, zone, { date: nowMs - ms > 86_400_000, fraction: false }).replace(/:\d\d$/, '');

/** ns since 1970, or a duration, as requests take it */
export const toNs = (ms: number): string => `${Math.round(ms)}000000`;
export const toMs = (ns: string): number => Number(BigInt(ns) / nsPerMs);

/** ns since 1970, from a time in a link of any tool: s, ms, µs or ns by their digits, or as text. null: it is none. */
export function nsIn(time: string): string | null {
  if (/^\d{17,20}$/.test(time)) return time;
  // So many digits they have from 2001 to 2286.
  if (/^(?:\d{10}|\d{13}|\d{16})$/.test(time)) return time.padEnd(19, '0');
  const ms = /^\d{4}-\d\d-\d\d/.test(time) ? Date.parse(time) : Number.NaN;
  return ms > 0 ? toNs(ms) : null;
}

/** `12.3 MB` */
export const bytesText = (bytes: number): string => withUnit(bytes, ['B', 'KB', 'MB', 'GB', 'TB']);

/** Of tokens, which can be very many: `950`, `12.3 k`, `4.71 M`. */
export const amountText = (count: number): string => withUnit(count, ['', 'k', 'M', 'G']).trimEnd();

function withUnit(value: number, names: readonly string[]): string {
  let left = value;
  let unit = 0;
  while (left >= 999.5 && unit < names.length - 1) {
    left /= 1_000;
    unit += 1;
  }
  return `${unit === 0 ? left : threeDigits(left)} ${names[unit]}`;
}

export { dollarText } from '../src/common/format.ts';
