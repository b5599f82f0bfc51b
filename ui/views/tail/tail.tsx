/** The tail view: traces as they arrive, newest first. The list pauses on hover, focus or scroll. */
import '../traces/traces.css';
import './tail.css';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { replaceParameters, currentLocation, formatUrl, getEntryState, setEntryState } from '../../router.ts';
import { ApiError } from '../../api.ts';
import { useSearchBox } from '../../search-box/search-box.tsx';
import { clusterStatus, clusterError } from '../../cluster-status.ts';
import { capitalize, pluralize, formatTime } from '../../format.ts';
import { useShortcuts } from '../../shortcuts.ts';
import { onTracesDeleted } from '../../shared/deleted-traces.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { Card, EmptyState, PageHeader } from '../../shared/layout.tsx';
import { settings } from '../../settings.ts';
import { NodeDownBanner } from '../cluster/node-down-banner.tsx';
import { createBarScale } from '../traces/bar-scale.ts';
import { QueryErrorMessage } from '../traces/query-error.tsx';
import { ColumnHeaders, ServiceLegend, TraceRow } from '../traces/trace-row.tsx';
import { type CountAccuracy, listTraces, TailFeed, type TailState } from './tail-stream.ts';

interface TailVisit {
  readonly feed: TailFeed;
  /** The paused list and its position, if the user has scrolled it. */
  scrolled: { readonly tail: TailState; readonly top: number } | null;
}

/** Outlives the view, so that it continues with the same rows after the user has opened a trace. */
let lastVisit: TailVisit | null = null;
onTracesDeleted(() => (lastVisit = null));

/** Continues the last visit after Back. A new history entry starts a new one, without a backlog. */
function resumeVisit(q: string): TailVisit {
  if (lastVisit?.feed.query !== q || getEntryState('hasTail') === null)
    lastVisit = { feed: new TailFeed(q, currentLocation.peek().parameters['after'] ?? null), scrolled: null };
  setEntryState('hasTail', true);
  return lastVisit;
}

export function TailView() {
  const { q = '' } = currentLocation.value.parameters;
  useSearchBox({
    label: 'Filter traces, for example service:checkout error',
    text: q,
    isQuery: true,
    onEnter: (text) => replaceParameters({ q: text || null, after: null }),
  });
  return <Tail key={q} q={q} />;
}

function Tail({ q }: { readonly q: string }) {
  const [visit] = useState(() => resumeVisit(q));
  const { feed } = visit;
  const [error, setError] = useState<unknown>(null);
  const [attempt, setAttempt] = useState(0);
  /** The snapshot shown while paused, or null while live. */
  const [pausedTail, setPausedTail] = useState(visit.scrolled?.tail ?? null);
  const pageRef = useRef<HTMLDivElement>(null);
  useLayoutEffect(() => {
    if (visit.scrolled !== null) pageRef.current?.scrollTo({ top: visit.scrolled.top });
  }, []);
  useEffect(() => {
    setError(null);
    return runWhileVisible(
      (signal) => void feed.follow(signal).catch((streamError: unknown) => signal.aborted || setError(streamError)),
    );
  }, [attempt]);

  /** Whether the list is paused only because of the pointer. */
  const isPausedByHover = useRef(false);
  const pause = (): void => {
    isPausedByHover.current = false;
    setPausedTail((previous) => previous ?? feed.state.peek());
  };
  const resume = (): void => {
    setPausedTail(null);
    pageRef.current?.scrollTo({ top: 0 });
  };
  const handleScroll = (top: number): void => {
    visit.scrolled = top > 0 ? { tail: pausedTail ?? feed.state.peek(), top } : null;
    if (top > 0) pause();
  };
  const handlePointerEnter = (): void => {
    if (pausedTail !== null) return;
    pause();
    isPausedByHover.current = true;
  };
  const handlePointerLeave = (): void => {
    if (isPausedByHover.current) setPausedTail(null);
    isPausedByHover.current = false;
  };
  const isNodeDown = clusterError.value?.code === 'no-answer';
  // Put the cursor in the URL, so that another node can resume without a gap.
  useEffect(() => replaceParameters({ after: isNodeDown ? feed.cursor : null }), [isNodeDown]);
  useShortcuts({ pause: () => (pausedTail === null ? pause() : resume()), resume });

  if (error instanceof ApiError && error.position !== null)
    return (
      <div class="page">
        <QueryErrorMessage query={q} error={error} />
      </div>
    );
  const tail = pausedTail ?? feed.state.value;
  const { lines } = tail;
  const traces = listTraces(lines);
  const getBarWidth = createBarScale(traces.map(({ durationNs }) => Number(durationNs)));
  const { traceCount: liveCount, accuracy: liveAccuracy } = feed.state.value;
  const newTraceCount = liveCount - tail.traceCount;
  return (
    <div ref={pageRef} class="page tail" onScroll={({ currentTarget }) => handleScroll(currentTarget.scrollTop)}>
      <PageHeader
        title={describeTail(q, tail)}
        actions={
          <>
            <span role="status">
              {pausedTail === null ? (
                isNodeDown || feed.isReconnecting.value || error !== null ? (
                  <span class="badge warn">Disconnected</span>
                ) : (
                  <span class="badge good">Live</span>
                )
              ) : (
                <span class="badge warn">
                  Paused
                  {newTraceCount === 0 ? '' : ` · ${formatTraceCount(newTraceCount, liveAccuracy, 'new trace')}`}
                </span>
              )}
            </span>
            <button onClick={pausedTail === null ? pause : resume}>
              {pausedTail === null ? 'Pause' : 'Resume'} <kbd aria-hidden="true">Space</kbd>
            </button>
          </>
        }
      >
        <MissedTraces q={q} count={tail.traceCount - traces.length} accuracy={tail.accuracy} />
      </PageHeader>
      {isNodeDown && clusterStatus.value !== null ? <NodeDownBanner status={clusterStatus.value} /> : null}
      {error === null ? null : <ErrorMessage error={error} retry={() => setAttempt(attempt + 1)} />}
      <Card isFlush>
        <ServiceLegend traces={traces} />
        {traces.length === 0 ? null : <ColumnHeaders />}
        {lines.length === 0 ? (
          <EmptyState title={q === '' ? 'Waiting for traces' : 'Waiting for matching traces'}>
            <p>New traces appear here as soon as they are stored.</p>
            {q === '' ? (
              <a class="button" href="/ui/send">
                Send traces
              </a>
            ) : null}
          </EmptyState>
        ) : (
          <ol
            class="found"
            aria-label="Traces, newest first"
            onFocusCapture={pause}
            onPointerEnter={handlePointerEnter}
            onPointerLeave={handlePointerLeave}
          >
            {lines.map((line) =>
              'note' in line ? (
                <li key={`note ${line.atMs}`} class="note">
                  {formatTime(line.atMs, settings.value.zone, { fraction: false })} {line.note}
                </li>
              ) : (
                <TraceRow
                  key={line.traceId}
                  trace={line}
                  getBarWidth={getBarWidth}
                  isCurrent={false}
                  isMarked={false}
                />
              ),
            )}
          </ol>
        )}
      </Card>
    </div>
  );
}

const countPrefixes: Readonly<Record<CountAccuracy, string>> = {
  exact: '',
  estimate: 'about ',
  'lower-bound': 'at least ',
};

const formatTraceCount = (count: number, accuracy: CountAccuracy, noun: string): string =>
  countPrefixes[accuracy] + pluralize(count, noun);

function describeTail(q: string, { traceCount, accuracy }: TailState): string {
  const noun = q === '' ? 'trace' : 'matching trace';
  return traceCount === 0 ? 'Tail' : `${capitalize(formatTraceCount(traceCount, accuracy, noun))} received`;
}

interface MissedTracesProps {
  readonly q: string;
  /** The traces that the node left out, or that newer ones have pushed off the list. */
  readonly count: number;
  readonly accuracy: CountAccuracy;
}

function MissedTraces({ q, count, accuracy }: MissedTracesProps) {
  if (count === 0 && accuracy === 'exact') return null;
  return (
    <p class="sentence">
      {count === 0
        ? 'Not all traces could be examined, so some may be missing.'
        : `${capitalize(formatTraceCount(count, accuracy, 'trace'))} ${count === 1 ? 'is' : 'are'} not shown.`}{' '}
      <a href={formatUrl({ path: '/ui/', parameters: q === '' ? {} : { q } })}>Search all traces</a>
    </p>
  );
}

/**
 * Calls `start` whenever the page becomes visible, and aborts its signal when the page is hidden, because browsers
 * allow only a few connections per host. Returns a cleanup function.
 */
function runWhileVisible(start: (signal: AbortSignal) => void): () => void {
  let controller = new AbortController();
  const restart = (): void => {
    controller.abort();
    controller = new AbortController();
    if (!document.hidden) start(controller.signal);
  };
  restart();
  document.addEventListener('visibilitychange', restart);
  return () => {
    document.removeEventListener('visibilitychange', restart);
    controller.abort();
  };
}
