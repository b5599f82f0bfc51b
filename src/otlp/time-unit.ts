/** Detects start times that were sent in a coarser unit than the protocol's, and so lie in January 1970. */
import type { WalkedExport } from './walk.ts';

/** The years 2001 to 2096, in seconds. */
const plausible = { min: 1e9, max: 4e9 };
const mistakes = [
  { perSecond: 1e6, advice: 'look like microseconds in OTLP, or milliseconds in Zipkin' },
  { perSecond: 1e3, advice: 'look like milliseconds in OTLP, or seconds in Zipkin' },
  { perSecond: 1, advice: 'look like seconds' },
];
/** The upper half of every mistaken value is below this. */
const highMax = Math.ceil((plausible.max * 1e6) / 2 ** 32);

/** Returns a warning for the client, or null. The spans are stored as they were sent. */
export function checkTimeUnit({ spanCount, spans }: WalkedExport): string | null {
  for (let row = 0; row < spanCount; row += 1) {
    const high = spans.startTimeHigh[row] as number;
    if (high >= highMax) continue;
    const value = high * 2 ** 32 + (spans.startTimeLow[row] as number);
    const mistake = mistakes.find(
      ({ perSecond }) => value >= plausible.min * perSecond && value < plausible.max * perSecond,
    );
    if (mistake !== undefined)
      return `spans were stored with start times in 1970, which ${mistake.advice}: OTLP expects nanoseconds, and Zipkin microseconds`;
  }
  return null;
}
