/** The other side of a message: which span sent it, and which spans took it, in other traces. */
import { useState } from 'preact/hooks';
import { formatUrl } from '../../router.ts';
import { formatTime } from '../../format.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';
import type { SpanDetails } from '../details.ts';
import { type LinkedSpan, nameOfLinked, spansLinkingTo } from './linked-spans.ts';
import { minuteMs } from '../../../src/common/units.ts';

export interface LinksProps {
  readonly traceId: string;
  readonly spanId: string;
  readonly startMs: number;
  readonly kind: string;
  readonly details: SpanDetails;
}

/** Some that send are clients: to them, the broker is a server. */
const hasSent = (kind: string, { attributes }: SpanDetails): boolean =>
  kind === 'producer' ||
  attributes.some(({ key, value }) => key.startsWith('messaging.operation') && /^(?:send|create|publish)$/.test(value));

/** People who go through the spans quickly do not read each. */
const waitMs = 200;
/** Most messages are taken soon. A longer time takes longer to search. */
const soonMs = 10 * minuteMs;
const laterMs = 24 * 60 * minuteMs;
/** Of a batch. The others are below, as the span has them. */
const linksMost = 5;

export function Links({ traceId, spanId, startMs, kind, details }: LinksProps) {
  const { links } = details;
  // Others can be linked to as well, but a search for each of them would be slow.
  const [isWanted, setIsWanted] = useState(hasSent(kind, details));
  const [searchedMs, setSearchedMs] = useState(soonMs);
  const sent = useRequest(`${traceId} ${spanId}`, async (stop) => {
    await pause(stop);
    return Promise.all(links.slice(0, linksMost).map((link) => nameOfLinked(link, stop)));
  });
  const took = useRequest(`${traceId} ${spanId} ${searchedMs} ${isWanted}`, async (stop) => {
    if (!isWanted) return null;
    await pause(stop);
    // Clocks differ.
    return spansLinkingTo({ traceId, spanId, fromMs: startMs - minuteMs, toMs: startMs + searchedMs }, stop);
  });
  return (
    <>
      {sent.value === null || sent.value.length === 0 ? null : (
        <>
          <dt>Links to</dt>
          <dd>
            <Linked spans={sent.value} />
          </dd>
        </>
      )}
      <dt>Linked by</dt>
      <dd>
        {!isWanted ? (
          <button class="bare" onClick={() => setIsWanted(true)}>
            Find such spans
          </button>
        ) : took.error !== null ? (
          <ErrorMessage error={took.error} retry={took.retry} />
        ) : took.value === null || took.isLoading ? (
          <span class="quiet">looking for spans that link to it</span>
        ) : took.value.length > 0 ? (
          <Linked spans={took.value} />
        ) : (
          <>
            no span {searchedMs === soonMs ? 'in the ten minutes' : 'in the day'} after it{' '}
            {searchedMs === soonMs ? (
              <button class="bare" onClick={() => setSearchedMs(laterMs)}>
                Search a day
              </button>
            ) : null}
          </>
        )}
      </dd>
    </>
  );
}

async function pause(stop: AbortSignal): Promise<void> {
  await new Promise((resolve) => setTimeout(resolve, waitMs));
  stop.throwIfAborted();
}

const Linked = ({ spans }: { readonly spans: readonly LinkedSpan[] }) => (
  <>
    {spans.map(({ traceId, spanId, name, startMs }) => (
      <div key={traceId + spanId}>
        <a class="plain" href={formatUrl({ path: `/ui/trace/${traceId}`, parameters: { span: spanId } })}>
          <bdi>{name || `trace ${traceId.slice(0, 8)}…`}</bdi>
        </a>
        {startMs === null ? null : <span class="quiet"> {formatTime(startMs, settings.value.zone)}</span>}
      </div>
    ))}
  </>
);
