/** Start times for fixtures that must be recent, because servers and child processes run on the real clock. */
const minuteMs = 60_000;
/** Not a whole second, because a range excludes a span that starts exactly at its lower bound. */
const offsetInMinuteMs = 10_500;

/**
 * Returns a time between `minutes` and `minutes + 1` minutes ago, always at the same offset in its minute. A fixture
 * that lasts less than 49 s therefore never crosses the boundary of a minute, an hour or a day.
 */
export function getFixtureStartMs(minutes: number): number {
  const latestMs = Date.now() - minutes * minuteMs;
  return latestMs - ((latestMs - offsetInMinuteMs) % minuteMs);
}
