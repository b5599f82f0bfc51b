/** Formats wall-clock times in the local time zone, or in `timeZone` if it is given. */
import { toWallMs } from '../../common/time-zone.ts';

/** Returns a time such as `2026-12-21 13:52:07.123`. */
export function formatLocalTime(ms: number, timeZone: string | null = null): string {
  const wallMs = timeZone === null ? ms - new Date(ms).getTimezoneOffset() * 60_000 : toWallMs(timeZone, ms);
  return new Date(wallMs).toISOString().slice(0, -1).replace('T', ' ');
}

/** Like `formatLocalTime`, but appends the zone: `2026-12-21 13:52:07.123 +01:00`, or ` UTC` if the offset is zero. */
export function formatZonedTime(ms: number): string {
  const offsetMinutes = -new Date(ms).getTimezoneOffset();
  const [hours, minutes] = [Math.abs(offsetMinutes) / 60, Math.abs(offsetMinutes) % 60].map((part) =>
    `${Math.floor(part)}`.padStart(2, '0'),
  );
  return `${formatLocalTime(ms)} ${offsetMinutes === 0 ? 'UTC' : `${offsetMinutes < 0 ? '-' : '+'}${hours}:${minutes}`}`;
}

/** Formats a time to the minute, and omits the date if it is today: `13:52`, `2026-12-20 13:52`. */
export function formatShortTime(ms: number, timeZone: string | null = null): string {
  const time = formatLocalTime(ms, timeZone).slice(0, 16);
  return formatLocalDate(ms, timeZone) === formatLocalDate(Date.now(), timeZone) ? time.slice(11) : time;
}

/** Returns a date such as `2026-12-21`. */
export const formatLocalDate = (ms: number, timeZone: string | null = null): string =>
  formatLocalTime(ms, timeZone).slice(0, 10);
