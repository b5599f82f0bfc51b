/** Estimates the server's clock from `Date` headers, so that a wrong browser clock does not shift time ranges. */

/** The header is truncated to seconds, and servers cache it. */
const maxHeaderAgeMs = 3_000;
let offsetMs = 0;

/** Adjusts the estimate only as far as needed to place the header's time between the request and its response. */
export function observeServerTime(dateHeader: string | null, sentMs: number): void {
  const serverMs = Date.parse(dateHeader ?? '');
  if (!Number.isNaN(serverMs))
    offsetMs = Math.max(serverMs - Date.now(), Math.min(offsetMs, serverMs + maxHeaderAgeMs - sentMs));
}

/** Returns the server's time at the given time of the browser, which defaults to now. */
export const getServerTimeMs = (browserMs = Date.now()): number => browserMs + offsetMs;
