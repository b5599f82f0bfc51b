/** Lists the changes detected in the last few hours, for all services or for one. Each links to the affected traces. */
import { signal } from '@preact/signals';
import { useEffect, useState } from 'preact/hooks';
import type { ChangesResponse, DetectedChange } from '../../../src/common/api-types.ts';
import { formatChangeAlternative, formatChangeHeadline, isApproximateTime } from '../../../src/common/format-change.ts';
import { hourMs } from '../../../src/common/units.ts';
import { getJson } from '../../api.ts';
import { formatClock, toMs, type TimeZone } from '../../format.ts';
import { formatUrl } from '../../router.ts';
import { settings } from '../../settings.ts';
import { Card } from '../../shared/layout.tsx';
import type { ViewPeriod } from '../../shared/period.ts';
import { useRequest } from '../../shared/use-request.ts';
import { getServerTimeMs } from '../../server-clock.ts';
import { authError } from '../../token.ts';
import './recent-changes.css';

/** The poll interval while the node is still scanning recent data. */
const catchUpPollMs = 2_000;
const idlePollMs = 60_000;
/** Each minute is analyzed after it ends, so a shorter lag or pause is not worth mentioning. */
const maxNormalLagMs = 3 * 60_000;
/** The number of changes shown while the list is collapsed. On a phone, recent-changes.css shows only the first. */
const collapsedCount = 4;

/** The changes most recently shown, so that the rest of the page can avoid repeating them. */
export const reportedChanges = signal<readonly DetectedChange[]>([]);

/** Change detection covers the last three hours, and is costly to start, so the page of an earlier period omits it. */
export const includesRecentHours = ({ endMs }: Pick<ViewPeriod, 'endMs'>, nowMs = getServerTimeMs()): boolean =>
  endMs === null || endMs > nowMs - 3 * hourMs;

export function RecentChanges({ service = null }: { readonly service?: string | null }) {
  const [pollIntervalMs, setPollIntervalMs] = useState(catchUpPollMs);
  const [isExpanded, setIsExpanded] = useState(false);
  const fetchChanges = (abortSignal: AbortSignal): Promise<ChangesResponse> =>
    getJson<ChangesResponse>('/api/v1/changes', {}, abortSignal);
  const { value, error } = useRequest('changes', fetchChanges, { pollIntervalMs });
  useEffect(() => {
    setPollIntervalMs(value?.isReading === false ? idlePollMs : catchUpPollMs);
    if (value !== null) reportedChanges.value = value.changes;
  }, [value]);
  if (value === null)
    return error === null || authError.value !== null ? null : <p class="quiet">Could not check for recent changes.</p>;
  const { zone } = settings.value;
  const changes = value.changes.filter((change) => service === null || change.service === service);
  const notes = [describeScanProgress(value, zone), describeOmissions(value)].filter(Boolean).join(' ');
  if (changes.length === 0) return notes === '' || service !== null ? null : <p class="quiet appears">{notes}</p>;
  const toggleButton = (
    <button
      class={changes.length > collapsedCount ? 'bare' : 'bare phone-only'}
      aria-expanded={isExpanded}
      onClick={() => setIsExpanded(!isExpanded)}
    >
      {isExpanded ? 'Show fewer' : `Show all ${changes.length}`}
    </button>
  );
  return (
    <Card
      title="Recent changes"
      description="Last 3 hours"
      actions={changes.length > 1 ? toggleButton : undefined}
      class={isExpanded ? 'recent-changes' : 'recent-changes collapsed'}
      isFlush
    >
      <ul>
        {changes.slice(0, isExpanded ? undefined : collapsedCount).map((change) => (
          <ChangeRow key={`${change.q} ${change.time.from}`} change={change} analyzedToMs={value.looked?.toMs ?? 0} />
        ))}
      </ul>
      {notes === '' ? null : <p class="quiet">{notes}</p>}
    </Card>
  );
}

function ChangeRow({ change, analyzedToMs }: { readonly change: DetectedChange; readonly analyzedToMs: number }) {
  const { subject, finding } = formatChangeHeadline(change);
  const { status, tone, period, detail } = describeChangeTimes(change, analyzedToMs, settings.value.zone);
  const context = describeChangeContext(change);
  return (
    <li>
      <span class={`badge ${tone}`}>{status}</span>
      <div>
        <a href={formatUrl({ path: '/ui/', parameters: { q: change.q, ...change.time } })}>
          <b>{subject}:</b> {finding}
        </a>
        {context === '' ? null : <p class="quiet">{context}</p>}
      </div>
      <span class="quiet period" title={detail}>
        {period}
      </span>
    </li>
  );
}

/** Returns `Affects shop GET /home, GET /cart. Also correlates with calls from cards.` */
export function describeChangeContext({ service, operation, affects = [], alternatives = [] }: DetectedChange): string {
  const affectedOperations = affects.filter((item) => item.service !== service || item.operation !== operation);
  const affectedLabels = Array.from(
    Map.groupBy(affectedOperations, (item) => item.service),
    ([rootService, operations]) => `${rootService} ${operations.map((item) => item.operation).join(', ')}`,
  );
  const alternativeLabels = alternatives.map((item) => formatChangeAlternative(item));
  return [
    affectedLabels.length === 0 ? '' : `Affects ${affectedLabels.join(' and ')}.`,
    alternativeLabels.length === 0 ? '' : `Also correlates with ${alternativeLabels.join(' and ')}.`,
  ]
    .join(' ')
    .trim();
}

/**
 * Returns a notice if the scan is behind, or null if it is current. A node scans only while it is polled, so stale
 * results could otherwise be mistaken for current ones.
 */
export function describeScanProgress(
  { isReading: isScanning, looked: scannedRange }: ChangesResponse,
  zone: TimeZone,
  nowMs = getServerTimeMs(),
): string | null {
  if (scannedRange === null) return 'Checking the last three hours for changes…';
  return isScanning && nowMs - scannedRange.toMs > maxNormalLagMs
    ? `Checking for changes after ${formatClock(scannedRange.toMs, zone)}…`
    : null;
}

/** Explains why changes may be missing. Returns an empty string if there is no reason. */
export function describeOmissions({ changes, share, unconfirmed = 0 }: ChangesResponse): string {
  const subject = unconfirmed === 1 ? '1 possible change is' : `${unconfirmed} possible changes are`;
  return [
    unconfirmed === 0 ? '' : `${subject} not shown, because the calls could not be counted exactly.`,
    share === 1 || changes.length === 0
      ? ''
      : `Detection sampled as few as ${Number((100 * share).toPrecision(2))}% of spans, so it may miss small changes.`,
  ]
    .join(' ')
    .trim();
}

interface ChangeTimes {
  readonly status: string;
  /** The class of the status badge. */
  readonly tone: 'error' | 'warn' | '';
  /** Examples: `Since 12:57`, `Since about 12:57`, `13:04 to 13:16` */
  readonly period: string;
  /** The intervals in which the change began and ended. */
  readonly detail: string;
}

export function describeChangeTimes(
  { sinceMs, untilMs, untilRangeMs, time }: DetectedChange,
  analyzedToMs: number,
  zone: TimeZone,
): ChangeTimes {
  const formatEstimate = (ms: number, rangeMs: readonly [number, number] = [ms, ms]): string =>
    `${isApproximateTime(ms, rangeMs) ? 'about ' : ''}${formatClock(ms, zone)}`;
  const formatRange = (rangeMs: readonly [number, number]): string =>
    `between ${rangeMs.map((ms) => formatClock(ms, zone)).join(' and ')}`;
  // Use the same start as the linked search.
  const start = formatEstimate(toMs(time.from), sinceMs);
  const detail = `Began ${formatRange(sinceMs)}${untilRangeMs === undefined ? '' : `, ended ${formatRange(untilRangeMs)}`}`;
  if (untilMs !== null) {
    const period = `${start.replace('about', 'About')} to ${formatEstimate(untilMs, untilRangeMs)}`;
    return { status: 'Ended', tone: '', period, detail };
  }
  const lastSeenMs = toMs(time.to) + 1;
  if (analyzedToMs - lastSeenMs <= maxNormalLagMs)
    return { status: 'Ongoing', tone: 'error', period: `Since ${start}`, detail };
  const lastSeen = formatClock(lastSeenMs, zone);
  return {
    status: 'Unclear',
    tone: 'warn',
    period: `Since ${start}, last seen ${lastSeen}`,
    detail: `${detail}. There are too few calls after ${lastSeen} to determine whether it has ended.`,
  };
}
