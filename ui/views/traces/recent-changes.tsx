/** Lists the changes detected in the last few hours, for all services or for one. Each links to the affected traces. */
import { signal } from '@preact/signals';
import { useEffect, useState } from 'preact/hooks';
import { formatChangeAlternative, formatChange } from '../../../src/common/format-change.ts';
import type { DetectedChange, ChangesResponse } from '../../../src/common/api-types.ts';
import { formatUrl } from '../../router.ts';
import { getJson } from '../../api.ts';
import { formatClock, toMs, type TimeZone } from '../../format.ts';
import { useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';

/** The poll interval while the node is still scanning recent data. */
const catchUpPollMs = 5_000;
const idlePollMs = 60_000;
/** A start time that is less certain than this is prefixed with "about". */
const exactToleranceMs = 3 * 60_000;

/** The changes most recently shown, so that the rest of the page can avoid repeating them. */
export const reportedChanges = signal<readonly DetectedChange[]>([]);

export function RecentChanges({ service = null }: { readonly service?: string | null }) {
  const [pollIntervalMs, setPollIntervalMs] = useState(catchUpPollMs);
  const fetchChanges = (abortSignal: AbortSignal): Promise<ChangesResponse> =>
    getJson<ChangesResponse>('/api/v1/changes', {}, abortSignal);
  const { value } = useRequest('changes', fetchChanges, { pollIntervalMs });
  useEffect(() => {
    setPollIntervalMs(value?.isReading === false ? idlePollMs : catchUpPollMs);
    if (value !== null) reportedChanges.value = value.changes;
  }, [value]);
  if (value === null) return null;
  const { zone } = settings.value;
  const changes = value.changes.filter((change) => service === null || change.service === service);
  const progress = service === null ? describeScanProgress(value, zone) : null;
  if (changes.length === 0) return progress === null ? null : <p class="quiet appears">{progress}</p>;
  return (
    <>
      <ul class="changed" aria-label="What changed in the last three hours">
        {changes.map((change) => (
          <li key={`${change.q} ${change.time.from}`} class={change.untilMs === null ? 'goes-on' : ''}>
            <span>{formatChangePeriod(change, zone)}</span>
            <span>
              <a class="plain" href={formatUrl({ path: '/ui/', parameters: { q: change.q, ...change.time } })}>
                <b>{change.service}</b>
                {formatChange(change).slice(change.service.length)}
              </a>
              <span class="more">{describeChangeContext(change)}</span>
            </span>
          </li>
        ))}
      </ul>
      {value.share === 1 ? null : (
        <p class="quiet">
          This node looked for changes in {Number((100 * value.share).toPrecision(2))} % of the spans, and can have
          missed some.
        </p>
      )}
      {progress === null ? null : <p class="quiet appears">{progress}</p>}
    </>
  );
}

/** Returns `Affects shop GET /home, GET /cart. Could also be calls from cards (53 % of 400).` */
export function describeChangeContext({
  kind,
  service,
  operation,
  affects = [],
  alternatives = [],
}: DetectedChange): string {
  const affectedOperations = affects.filter((item) => item.service !== service || item.operation !== operation);
  const affectedLabels = Array.from(
    Map.groupBy(affectedOperations, (item) => item.service),
    ([rootService, operations]) => `${rootService} ${operations.map((item) => item.operation).join(', ')}`,
  );
  const alternativeLabels = alternatives.map((item) => formatChangeAlternative(item, kind));
  return [
    affectedLabels.length === 0 ? '' : `Affects ${affectedLabels.join(' and ')}. `,
    alternativeLabels.length === 0 ? '' : `Could also be ${alternativeLabels.join(' or ')}.`,
  ].join('');
}

/**
 * Returns a notice if the scan is behind, or null if it is current. A node scans only while it is polled, so stale
 * results could otherwise be mistaken for current ones.
 */
export function describeScanProgress(
  { isReading: isScanning, looked: scannedRange }: ChangesResponse,
  zone: TimeZone,
  nowMs = Date.now(),
): string | null {
  if (scannedRange === null) return 'This node is reading the last three hours to see what changed.';
  return isScanning && nowMs - scannedRange.toMs > exactToleranceMs
    ? `This node is reading what came after ${formatClock(scannedRange.toMs, zone)} to see what changed.`
    : null;
}

/** Returns `since 12:57`, `since about 12:57` or `13:04 to 13:16, over`. */
function formatChangePeriod({ sinceMs: [firstMs, lastMs], untilMs, time }: DetectedChange, zone: TimeZone): string {
  // Use the same start as the linked search.
  const startLabel = `${lastMs - firstMs > exactToleranceMs ? 'about ' : ''}${formatClock(toMs(time.from), zone)}`;
  return untilMs === null ? `since ${startLabel}` : `${startLabel} to ${formatClock(untilMs, zone)}, over`;
}
