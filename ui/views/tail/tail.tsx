/** The tail view: traces as they arrive, newest first. The list pauses on hover, focus or scroll. */
import '../traces/traces.css';
import './tail.css';
import { useEffect, useRef, useState } from 'preact/hooks';
import { replaceParameters, currentLocation } from '../../router.ts';
import { ApiError } from '../../api.ts';
import { useSearchBox } from '../../search-box/search-box.tsx';
import { clusterStatus, clusterError } from '../../cluster-status.ts';
import { pluralize, formatTime } from '../../format.ts';
import { useShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { Card, EmptyState, PageHeader } from '../../shared/layout.tsx';
import { settings } from '../../settings.ts';
import { NodeDownBanner } from '../cluster/node-down-banner.tsx';
import { createBarScale } from '../traces/bar-scale.ts';
import { QueryErrorMessage } from '../traces/query-error.tsx';
import { ColumnHeaders, ServiceLegend, TraceRow } from '../traces/trace-row.tsx';
import {
  emptyTail,
  followTail,
  isReconnecting,
  maxLines,
  type TailLine,
  resumeCursor,
  getSamplingRatio,
  type TailState,
} from './tail-stream.ts';

export function TailView() {
  const { q = '' } = currentLocation.value.parameters;
  const [error, setError] = useState<unknown>(null);
  const [attempt, setAttempt] = useState(0);
  const [tail, setTail] = useState(emptyTail);
  /** The snapshot shown while paused, or null while live. */
  const [pausedTail, setPausedTail] = useState<TailState | null>(null);
  const pageRef = useRef<HTMLDivElement>(null);
  const latestTail = useRef(tail);
  latestTail.current = tail;

  useSearchBox({
    label: 'Filter traces, for example service:checkout error',
    text: q,
    isQuery: true,
    onEnter: (text) => replaceParameters({ q: text || null }),
  });
  useEffect(() => {
    resumeCursor.value = currentLocation.peek().parameters['after'] ?? null;
    setError(null);
    setTail(emptyTail);
    setPausedTail(null);
    return runWhileVisible(
      (signal) =>
        void followTail(q, setTail, signal).catch((streamError: unknown) => signal.aborted || setError(streamError)),
    );
  }, [q, attempt]);

  /** Whether the list is paused only because of the pointer. */
  const isPausedByHover = useRef(false);
  const pause = (): void => {
    isPausedByHover.current = false;
    setPausedTail((previous) => previous ?? latestTail.current);
  };
  const resume = (): void => {
    setPausedTail(null);
    pageRef.current?.scrollTo({ top: 0 });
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
  useEffect(() => replaceParameters({ after: isNodeDown ? resumeCursor.peek() : null }), [isNodeDown]);
  useShortcuts({ pause: () => (pausedTail === null ? pause() : resume()), resume });

  if (error instanceof ApiError && error.position !== null)
    return (
      <div class="page">
        <QueryErrorMessage query={q} error={error} />
      </div>
    );
  const { lines } = pausedTail ?? tail;
  const getBarWidth = createBarScale(lines.flatMap((line) => ('note' in line ? [] : [Number(line.durationNs)])));
  const newTraceCount = pausedTail === null ? 0 : countNewTraces(tail.lines, pausedTail.lines);
  return (
    <div ref={pageRef} class="page tail" onScroll={({ currentTarget }) => currentTarget.scrollTop > 0 && pause()}>
      <PageHeader
        title={describeTail(q, pausedTail ?? tail)}
        actions={
          <>
            <span role="status">
              {pausedTail === null ? (
                isNodeDown || isReconnecting.value || error !== null ? (
                  <span class="badge warn">Disconnected</span>
                ) : (
                  <span class="badge good">Live</span>
                )
              ) : (
                <span class="badge warn">
                  Paused
                  {newTraceCount === 0
                    ? ''
                    : ` · ${newTraceCount >= maxLines ? 'at least ' : ''}${pluralize(newTraceCount, 'new trace')}`}
                </span>
              )}
            </span>
            <button onClick={pausedTail === null ? pause : resume}>
              {pausedTail === null ? 'Pause' : 'Resume'} <kbd aria-hidden="true">Space</kbd>
            </button>
          </>
        }
      />
      {isNodeDown && clusterStatus.value !== null ? <NodeDownBanner status={clusterStatus.value} /> : null}
      {error === null ? null : <ErrorMessage error={error} retry={() => setAttempt(attempt + 1)} />}
      <Card isFlush>
        <ServiceLegend traces={lines.flatMap((line) => ('note' in line ? [] : [line]))} />
        {lines.length === 0 ? null : <ColumnHeaders />}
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

function describeTail(q: string, tail: TailState): string {
  const subject = q === '' ? 'new traces' : 'matching traces';
  const ratio = getSamplingRatio(tail);
  if (tail.isTruncated || (ratio > 1 && ratio < 2)) return `Showing a sample of ${subject} as they arrive.`;
  return `Showing ${ratio === 1 ? '' : `about 1 in ${Math.round(ratio)} `}${subject} as they arrive.`;
}

function countNewTraces(lines: readonly TailLine[], pausedLines: readonly TailLine[]): number {
  const seenTraceIds = new Set(pausedLines.map((line) => ('note' in line ? '' : line.traceId)));
  return lines.filter((line) => !('note' in line) && !seenTraceIds.has(line.traceId)).length;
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
