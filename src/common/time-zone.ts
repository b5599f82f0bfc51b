/**
 * Converts between instants and the wall-clock time of a named zone, with the time zone database of `Intl`. A *wall time*
 * is a date and time of day without a zone, represented as the Unix time that it would be in UTC.
 */
import { dayMs, minuteMs } from './units.ts';

/** A formatter is slow to create, and consecutive calls nearly always use the same zone. */
let cached: { readonly timeZone: string; readonly formatter: Intl.DateTimeFormat } | null = null;

/** Throws RangeError if the zone is unknown. */
function getFormatter(timeZone: string): Intl.DateTimeFormat {
  if (cached?.timeZone !== timeZone)
    cached = { timeZone, formatter: new Intl.DateTimeFormat('en-US', { timeZone, timeZoneName: 'longOffset' }) };
  return cached.formatter;
}

/** Accepts IANA names such as `Europe/Berlin`, and offsets such as `+05:30`. */
export function isTimeZone(name: string): boolean {
  try {
    getFormatter(name);
    return true;
  } catch {
    return false;
  }
}

/** `Intl` reads these as other zones than those that they usually stand for: BST is Dhaka, and AST is Anchorage. */
const misleadingAbbreviationPattern = /^(?:ACT|ART|AST|BST|ECT|MIT|NST|SST)$/i;
/** The other names that `Intl` accepts, although the IANA database lacks them. */
const nonstandardNamePattern =
  /^(?:(?!CET|EET|EST|GMT|HST|MET|MST|PRC|ROC|ROK|UCT|UTC|WET)[A-Z]{3}|SystemV\/.*|US\/Pacific-New|Canada\/East-Saskatchewan)$/i;

const getCanonicalName = (timeZone: string): string => getFormatter(timeZone).resolvedOptions().timeZone;

/** Returns why a user may not request the zone, as a phrase that follows its name. Returns null if it is valid. */
export function findTimeZoneProblem(name: string): string | null {
  if (!isTimeZone(name)) return 'is not a known time zone';
  return misleadingAbbreviationPattern.test(name)
    ? `is ambiguous, and would be read as ${getCanonicalName(name)}`
    : null;
}

/** Returns a warning if a valid zone is neither an IANA name nor an offset. */
export const listTimeZoneWarnings = (name: string): string[] =>
  nonstandardNamePattern.test(name)
    ? [`The time zone ${name} is not an IANA name, and was read as ${getCanonicalName(name)}: use the name of a city.`]
    : [];

/** Returns the zone of this process or browser. If it has no IANA name, as with `TZ=CET-1`, returns its current offset. */
export function getLocalTimeZone(): string {
  const { timeZone = '' } = new Intl.DateTimeFormat().resolvedOptions() as { readonly timeZone?: string };
  const now = new Date();
  const offsetMs = -now.getTimezoneOffset() * minuteMs;
  if (isTimeZone(timeZone) && getOffsetMs(timeZone, now.getTime()) === offsetMs) return timeZone;
  return offsetMs === 0 ? 'UTC' : formatOffset(offsetMs);
}

/** Returns how far the zone's clocks are ahead of UTC at an instant. */
function getOffsetMs(timeZone: string, ms: number): number {
  // The default zone needs no formatter, which each worker would have to create.
  if (timeZone === 'UTC') return 0;
  const [, sign, hours = 0, minutes = 0, seconds = 0] =
    /GMT([+-])(\d\d):(\d\d)(?::(\d\d))?$/.exec(getFormatter(timeZone).format(ms)) ?? [];
  return (sign === '-' ? -1_000 : 1_000) * (3_600 * Number(hours) + 60 * Number(minutes) + Number(seconds));
}

export const toWallMs = (timeZone: string, ms: number): number => ms + getOffsetMs(timeZone, ms);

/** As in JavaScript's `Date`, a repeated wall time is its first occurrence, and a skipped one moves past the gap. */
export function fromWallMs(timeZone: string, wallMs: number): number {
  const before = wallMs - getOffsetMs(timeZone, wallMs - dayMs);
  if (toWallMs(timeZone, before) === wallMs) return before;
  const after = wallMs - getOffsetMs(timeZone, wallMs + dayMs);
  return toWallMs(timeZone, after) === wallMs ? after : before;
}

const formatOffset = (offsetMs: number): string =>
  `${offsetMs < 0 ? '-' : '+'}${new Date(Math.abs(offsetMs)).toISOString().slice(11, 16)}`;

/** Returns RFC 3339 with the zone's offset, such as `2026-10-25T00:00:00.000+02:00`, or with `Z` if that is zero. */
export function formatZonedIsoTime(timeZone: string, ms: number): string {
  // RFC 3339 cannot express the seconds of historical offsets.
  const offsetMs = minuteMs * Math.round(getOffsetMs(timeZone, ms) / minuteMs);
  const text = new Date(ms + offsetMs).toISOString();
  return offsetMs === 0 ? text : text.replace('Z', formatOffset(offsetMs));
}

/** Returns a wall time such as `2026-10-25 00:00:00`. */
export const formatWallTime = (timeZone: string, ms: number): string =>
  new Date(toWallMs(timeZone, ms)).toISOString().slice(0, 19).replace('T', ' ');
