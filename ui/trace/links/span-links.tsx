/** Shows the spans in other traces that a span links to, and those that link to it: the two ends of a message. */
import { useState } from 'preact/hooks';
import { formatUrl } from '../../router.ts';
import { formatTime } from '../../format.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { debounce, useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';
import { DetailRow } from '../detail-row.tsx';
import type { SpanDetails } from '../span-details.ts';
import { type LinkedSpan, resolveLink, fetchIncomingLinks } from './linked-spans.ts';
import { minuteMs } from '../../../src/common/units.ts';

export interface SpanLinksProps {
  readonly traceId: string;
  readonly spanId: string;
  readonly startMs: number;
  readonly kind: string;
  readonly details: SpanDetails;
}

/** Some producers report the kind `client`, because they treat the broker as a server. */
const isProducer = (kind: string, { attributes }: SpanDetails): boolean =>
  kind === 'producer' ||
  attributes.some(({ key, value }) => key.startsWith('messaging.operation') && /^(?:send|create|publish)$/.test(value));

/** Most messages are consumed quickly, and a longer range is slower to search. */
const shortSearchMs = 10 * minuteMs;
const longSearchMs = 24 * 60 * minuteMs;
/** A span that processes a batch can have many links. The details panel lists the remaining links by ID only. */
const maxResolvedLinks = 5;

export function SpanLinks({ traceId, spanId, startMs, kind, details }: SpanLinksProps) {
  const { links } = details;
  // Any span can be a link target, but searching is slow, so it is automatic only for producers.
  const [shouldSearch, setShouldSearch] = useState(isProducer(kind, details));
  const [searchRangeMs, setSearchRangeMs] = useState(shortSearchMs);
  const outgoingRequest = useRequest(`${traceId} ${spanId}`, async (signal) => {
    await debounce(signal);
    return Promise.all(links.slice(0, maxResolvedLinks).map((link) => resolveLink(link, signal)));
  });
  const incomingRequest = useRequest(shouldSearch ? `${traceId} ${spanId} ${searchRangeMs}` : null, async (signal) => {
    await debounce(signal);
    // Start a minute early to allow for clock skew.
    return fetchIncomingLinks({ traceId, spanId, fromMs: startMs - minuteMs, toMs: startMs + searchRangeMs }, signal);
  });
  return (
    <>
      {outgoingRequest.value === null || outgoingRequest.value.length === 0 ? null : (
        <DetailRow name="Links to">
          <LinkedSpanList spans={outgoingRequest.value} />
        </DetailRow>
      )}
      <DetailRow name="Linked from">
        {!shouldSearch ? (
          <button class="bare" onClick={() => setShouldSearch(true)}>
            Find linking spans
          </button>
        ) : incomingRequest.error !== null ? (
          <ErrorMessage error={incomingRequest.error} retry={incomingRequest.retry} />
        ) : incomingRequest.value === null ? (
          <span class="quiet">Searching…</span>
        ) : incomingRequest.value.spans.length > 0 ? (
          <>
            <LinkedSpanList spans={incomingRequest.value.spans} />
            {incomingRequest.value.isPartial ? <span class="quiet">This list may be incomplete.</span> : null}
          </>
        ) : (
          <>
            No spans found within {searchRangeMs === shortSearchMs ? '10 minutes' : '24 hours'}
            {incomingRequest.value.isPartial ? ', but the search was incomplete' : ''}.{' '}
            {searchRangeMs === shortSearchMs ? (
              <button class="bare" onClick={() => setSearchRangeMs(longSearchMs)}>
                Search 24 hours
              </button>
            ) : null}
          </>
        )}
      </DetailRow>
    </>
  );
}

const LinkedSpanList = ({ spans }: { readonly spans: readonly LinkedSpan[] }) => (
  <>
    {spans.map(({ traceId, spanId, name, startMs }) => (
      <div key={traceId + spanId}>
        <a class="plain" href={formatUrl({ path: `/ui/trace/${traceId}`, parameters: { span: spanId } })}>
          <bdi>{name || `Trace ${traceId.slice(0, 8)}…`}</bdi>
        </a>
        {startMs === null ? null : (
          <span class="quiet"> {formatTime(startMs, settings.value.zone, { date: true })}</span>
        )}
      </div>
    ))}
  </>
);
