/** Wall-clock time as people read it, in the time zone of this machine. */

/** `2026-12-21 13:52:07.123` */
export function localTime(ms: number): string {
  const offsetMs = new Date(ms).getTimezoneOffset() * 60_000;
  return new Date(ms - offsetMs).toISOString().slice(0, -1).replace('T', ' ');
}

/** The same with its zone, for a time that stands alone: `2026-12-21 13:52:07.123 +01:00`, and ` UTC` at its end without an offset. */
export function zonedTime(ms: number): string {
  const offset = -new Date(ms).getTimezoneOffset();
  const [hours, minutes] = [Math.abs(offset) / 60, Math.abs(offset) % 60].map((part) =>
    `${Math.floor(part)}`.padStart(2, '0'),
  );
  return `${localTime(ms)} ${offset === 0 ? 'UTC' : `${offset < 0 ? '-' : '+'}${hours}:${minutes}`}`;
}

/** To the minute, and without the date of today: `13:52`, `2026-12-20 13:52`. */
export function shortTime(ms: number): string {
  const time = localTime(ms).slice(0, 16);
  return dayOf(ms) === dayOf(Date.now()) ? time.slice(11) : time;
}

/** `2026-12-21` */
export const dayOf = (ms: number): string => localTime(ms).slice(0, 10);
