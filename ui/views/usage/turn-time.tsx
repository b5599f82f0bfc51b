/** Formats the start of a conversation turn: `16:43:20` today, and `12-23 16:43` on another day. */
import { formatTime, toMs, type TimeZone } from '../../format.ts';
import { settings } from '../../settings.ts';
import { getServerTimeMs } from '../../server-clock.ts';

export function formatTurnTime(ms: number, zone: TimeZone, nowMs = getServerTimeMs()): string {
  const [day = '', time = ''] = formatTime(ms, zone, { date: true, fraction: false }).split(' ');
  const [today] = formatTime(nowMs, zone, { date: true }).split(' ');
  return day === today ? time : `${day.slice(5)} ${time.slice(0, 5)}`;
}

export const TurnTime = ({ startNs }: { readonly startNs: string }) => (
  <time class="quiet" dateTime={new Date(toMs(startNs)).toISOString()}>
    {formatTurnTime(toMs(startNs), settings.value.zone)}
  </time>
);
