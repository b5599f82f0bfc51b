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
import { settings } from '../../settings.ts';
import { NodeDownBanner } from '../cluster/node-down-banner.tsx';
import { createBarScale } from '../traces/bar-scale.ts';
import { QueryErrorMessage } from '../traces/query-error.tsx';
import { TraceRow } from '../traces/trace-row.tsx';
import { emptyTail, followTail, type TailLine, resumeCursor, getSamplingRatio, type TailState } from './tail-stream.ts';

export function TailView() {
  const { q = '' } = currentLocation.value.parameters;
  const [error, setError] = useState<unknown>(null);
  const [attempt, setAttempt] = useState(0);
  const [tail, setTail] = useState(emptyTail);
  /** The snapshot shown while paused, or null while live. */
  const [pausedTail, setPausedTail] = useState<TailState | null>(null);
  const latestTail = useRef(tail);
  latestTail.current = tail;

  useSearchBox({
    label: 'Which traces to show, for example service:checkout error',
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
    scrollTo({ top: 0 });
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
  useEffect(() => {
    const handleScroll = (): void => (scrollY > 0 ? pause() : undefined);
    addEventListener('scroll', handleScroll, { passive: true });
    return () => removeEventListener('scroll', handleScroll);
  }, []);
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
    <div class="page tail">
      <header>
        <h1 class="sentence">
          {describeTail(q, pausedTail ?? tail)}
          {lines.length === 0 && q === '' ? (
            <>
              {' '}
              If none come, <a href="/ui/send">see how to send some</a>.
            </>
          ) : null}
        </h1>
        <p class="quiet" role="status">
          {pausedTail === null ? (
            <button onClick={pause}>
              pause <kbd aria-hidden="true">Space</kbd>
            </button>
          ) : (
            <>
              Paused. {newTraceCount === 0 ? 'Nothing new.' : `${pluralize(newTraceCount, 'new trace')}.`}{' '}
              <button onClick={resume}>
                go on <kbd aria-hidden="true">r</kbd>
              </button>
            </>
          )}
        </p>
      </header>
      {isNodeDown && clusterStatus.value !== null ? <NodeDownBanner status={clusterStatus.value} /> : null}
      {error === null ? null : <ErrorMessage error={error} retry={() => setAttempt(attempt + 1)} />}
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
            <TraceRow key={line.traceId} trace={line} getBarWidth={getBarWidth} isCurrent={false} isMarked={false} />
          ),
        )}
      </ol>
    </div>
  );
}

function describeTail(q: string, tail: TailState): string {
  const subject = q === '' ? 'New traces' : 'New traces that match';
  if (tail.lines.length === 0) return `${subject} appear here as soon as they are stored.`;
  const ratio = Math.round(getSamplingRatio(tail));
  const heading = q === '' ? 'New traces as they come in' : subject;
  const qualifier = tail.isTruncated ? ', some of them' : ratio < 2 ? '' : `, about one of ${ratio}`;
  return `${heading}${qualifier}.`;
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
