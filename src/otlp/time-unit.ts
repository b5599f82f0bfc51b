/**
 * Detects start times that were sent in a coarser unit than the protocol specifies, and therefore fall in January 1970.
 */
import { isRecordScope } from './logs/stored-record.ts';
import type { WalkedExport } from './walk.ts';

/** The years 2001 to 2096, in seconds. */
const plausibleSeconds = { min: 1e9, max: 4e9 };
const wrongUnits = [
  { perSecond: 1e6, description: 'look like microseconds in OTLP, or milliseconds in Zipkin' },
  { perSecond: 1e3, description: 'look like milliseconds in OTLP, or seconds in Zipkin' },
  { perSecond: 1, description: 'look like seconds' },
];
/** The upper 32 bits of any time in a wrong unit are below this value. */
const highWordLimit = Math.ceil((plausibleSeconds.max * 1e6) / 2 ** 32);

/** Returns a warning for the client, or null. The spans are stored as they were sent. */
export function checkTimeUnit({ spanCount, scopes, spans }: WalkedExport): string | null {
  for (let row = 0; row < spanCount; row += 1) {
    const high = spans.startTimeHigh[row] as number;
    if (high >= highWordLimit) continue;
    const startTime = high * 2 ** 32 + (spans.startTimeLow[row] as number);
    const unit = wrongUnits.find(
      ({ perSecond }) => startTime >= plausibleSeconds.min * perSecond && startTime < plausibleSeconds.max * perSecond,
    );
    if (unit === undefined) continue;
    const subject = scopes.some(isRecordScope)
      ? 'log records were stored with times'
      : 'spans were stored with start times';
    return `${subject} in 1970, which ${unit.description}: OTLP expects nanoseconds, and Zipkin expects microseconds`;
  }
  return null;
}
