/** When a turn of a conversation began: `16:43:20` today, and `12-23 16:43` on another day. */
import { formatTime, toMs, type TimeZone } from '../../format.ts';
import { settings } from '../../settings.ts';

export function whenText(ms: number, zone: TimeZone, nowMs = Date.now()): string {
  const [day = '', time = ''] = formatTime(ms, zone, { date: true, fraction: false }).split(' ');
  const [today] = formatTime(nowMs, zone, { date: true }).split(' ');
  return day === today ? time : `${day.slice(5)} ${time.slice(0, 5)}`;
}

export const When = ({ startNs }: { readonly startNs: string }) => (
  <time class="quiet" dateTime={new Date(toMs(startNs)).toISOString()}>
    {whenText(toMs(startNs), settings.value.zone)}
  </time>
);
