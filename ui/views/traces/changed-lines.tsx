/**
 * What changed in the last hours, and for whom, above everything else: for all services, or for one. Each line leads to the traces that
 * it is about.
 */
import { signal } from '@preact/signals';
import { useEffect, useState } from 'preact/hooks';
import { alternativeText, changeText } from '../../../src/common/change-text.ts';
import type { Change, ChangesAnswer } from '../../../src/common/http-answers.ts';
import { formatUrl } from '../../router.ts';
import { getJson } from '../../api.ts';
import { formatClock, toMs, type TimeZone } from '../../format.ts';
import { useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';

/** While the node still reads the last hours. */
const readingMs = 5_000;
const usuallyMs = 60_000;
/** How exactly a time is known that is told without “about”. */
const exactMs = 3 * 60_000;

/** The last ones that were told, so that a page does not say the same in other words. */
export const told = signal<readonly Change[]>([]);

export function ChangedLines({ service = null }: { readonly service?: string | null }) {
  const [pollIntervalMs, setEveryMs] = useState(readingMs);
  const ask = (stop: AbortSignal): Promise<ChangesAnswer> => getJson<ChangesAnswer>('/api/v1/changes', {}, stop);
  const { value } = useRequest('changes', ask, { pollIntervalMs });
  useEffect(() => {
    setEveryMs(value?.isReading === false ? usuallyMs : readingMs);
    if (value !== null) told.value = value.changes;
  }, [value]);
  if (value === null) return null;
  const { zone } = settings.value;
  const changes = value.changes.filter((change) => service === null || change.service === service);
  const reading = service === null ? readingText(value, zone) : null;
  if (changes.length === 0) return reading === null ? null : <p class="quiet appears">{reading}</p>;
  return (
    <>
      <ul class="changed" aria-label="What changed in the last three hours">
        {changes.map((change) => (
          <li key={`${change.q} ${change.time.from}`} class={change.untilMs === null ? 'goes-on' : ''}>
            <span>{whenText(change, zone)}</span>
            <span>
              <a class="plain" href={formatUrl({ path: '/ui/', parameters: { q: change.q, ...change.time } })}>
                <b>{change.service}</b>
                {changeText(change).slice(change.service.length)}
              </a>
              <span class="more">{moreText(change)}</span>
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
      {reading === null ? null : <p class="quiet appears">{reading}</p>}
    </>
  );
}

/** `Affects shop GET /home, GET /cart. Could also be calls from cards (53 % of 400).` */
export function moreText({ kind, service, operation, affects = [], alternatives = [] }: Change): string {
  const asked = affects.filter((one) => one.service !== service || one.operation !== operation);
  const roots = Array.from(
    Map.groupBy(asked, (one) => one.service),
    ([root, its]) => `${root} ${its.map((one) => one.operation).join(', ')}`,
  );
  const others = alternatives.map((one) => alternativeText(one, kind));
  return [
    roots.length === 0 ? '' : `Affects ${roots.join(' and ')}. `,
    others.length === 0 ? '' : `Could also be ${others.join(' or ')}.`,
  ].join('');
}

/** A node reads on only while somebody asks, so who opens the page would take old news for all there is; null: it is up to date. */
export function readingText({ isReading, looked }: ChangesAnswer, zone: TimeZone, nowMs = Date.now()): string | null {
  if (looked === null) return 'This node is reading the last three hours to see what changed.';
  return isReading && nowMs - looked.toMs > exactMs
    ? `This node is reading what came after ${formatClock(looked.toMs, zone)} to see what changed.`
    : null;
}

/** `since 12:57`, `since about 12:57`, `13:04 to 13:16, over` */
function whenText({ sinceMs: [firstMs, lastMs], untilMs, time }: Change, zone: TimeZone): string {
  // The traces behind the link begin then.
  const begin = `${lastMs - firstMs > exactMs ? 'about ' : ''}${formatClock(toMs(time.from), zone)}`;
  return untilMs === null ? `since ${begin}` : `${begin} to ${formatClock(untilMs, zone)}, over`;
}
