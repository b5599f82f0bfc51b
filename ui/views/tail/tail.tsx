/** Traces as they come in, the newest on top. The list holds by itself while somebody reads it. */
import '../traces/traces.css';
import './tail.css';
import { useEffect, useRef, useState } from 'preact/hooks';
import { replaceParameters, currentLocation } from '../../router.ts';
import { ApiError } from '../../api.ts';
import { useSearchBox } from '../../search-box/search-box.tsx';
import { cluster, clusterError } from '../../cluster-status.ts';
import { pluralize, formatTime } from '../../format.ts';
import { useShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { settings } from '../../settings.ts';
import { NodeDownBanner } from '../cluster/node-down-banner.tsx';
import { barWidths } from '../traces/bar-widths.ts';
import { QueryMistake } from '../traces/query-mistake.tsx';
import { TraceRow } from '../traces/trace-row.tsx';
import { emptyTail, follow, type Line, reached, shareOf, type Tail } from './follow.ts';

export function TailView() {
  const { q = '' } = currentLocation.value.parameters;
  const [error, setError] = useState<unknown>(null);
  const [turn, setTurn] = useState(0);
  const [tail, setTail] = useState(emptyTail);
  /** What the reader sees while the list holds; null: it moves. */
  const [held, setHeld] = useState<Tail | null>(null);
  const latest = useRef(tail);
  latest.current = tail;

  useSearchBox({
    label: 'Which traces to show, for example service:checkout error',
    text: q,
    isQuery: true,
    onEnter: (text) => replaceParameters({ q: text || null }),
  });
  useEffect(() => {
    reached.value = currentLocation.peek().parameters['after'] ?? null;
    setError(null);
    setTail(emptyTail);
    setHeld(null);
    return whileVisible((stop) => void follow(q, setTail, stop).catch((why: unknown) => stop.aborted || setError(why)));
  }, [q, turn]);

  /** The list holds only because the pointer is on it. */
  const isHovered = useRef(false);
  const hold = (): void => {
    isHovered.current = false;
    setHeld((now) => now ?? latest.current);
  };
  const goOn = (): void => {
    setHeld(null);
    scrollTo({ top: 0 });
  };
  const enter = (): void => {
    if (held !== null) return;
    hold();
    isHovered.current = true;
  };
  const leave = (): void => {
    if (isHovered.current) setHeld(null);
    isHovered.current = false;
  };
  useEffect(() => {
    const look = (): void => (scrollY > 0 ? hold() : undefined);
    addEventListener('scroll', look, { passive: true });
    return () => removeEventListener('scroll', look);
  }, []);
  const isGone = clusterError.value?.code === 'no-answer';
  // Another node goes on from there: nothing is left out.
  useEffect(() => replaceParameters({ after: isGone ? reached.peek() : null }), [isGone]);
  useShortcuts({ hold: () => (held === null ? hold() : goOn()), resume: goOn });

  if (error instanceof ApiError && error.position !== null)
    return (
      <div class="page">
        <QueryMistake query={q} error={error} />
      </div>
    );
  const { lines } = held ?? tail;
  const widthOf = barWidths(lines.flatMap((line) => ('note' in line ? [] : [Number(line.durationNs)])));
  const waiting = held === null ? 0 : newIn(tail.lines, held.lines);
  return (
    <div class="page tail">
      <header>
        <h1 class="sentence">
          {sentence(q, held ?? tail)}
          {lines.length === 0 && q === '' ? (
            <>
              {' '}
              If none come, <a href="/ui/send">see how to send some</a>.
            </>
          ) : null}
        </h1>
        <p class="quiet" role="status">
          {held === null ? (
            <button onClick={hold}>
              pause <kbd aria-hidden="true">Space</kbd>
            </button>
          ) : (
            <>
              Paused. {waiting === 0 ? 'Nothing new.' : `${pluralize(waiting, 'new trace')}.`}{' '}
              <button onClick={goOn}>
                go on <kbd aria-hidden="true">r</kbd>
              </button>
            </>
          )}
        </p>
      </header>
      {isGone && cluster.value !== null ? <NodeDownBanner status={cluster.value} /> : null}
      {error === null ? null : <ErrorMessage error={error} retry={() => setTurn(turn + 1)} />}
      <ol
        class="found"
        aria-label="Traces, newest first"
        onFocusCapture={hold}
        onPointerEnter={enter}
        onPointerLeave={leave}
      >
        {lines.map((line) =>
          'note' in line ? (
            <li key={`note ${line.atMs}`} class="note">
              {formatTime(line.atMs, settings.value.zone, { fraction: false })} {line.note}
            </li>
          ) : (
            <TraceRow key={line.traceId} trace={line} widthOf={widthOf} isCurrent={false} isMarked={false} />
          ),
        )}
      </ol>
    </div>
  );
}

function sentence(q: string, tail: Tail): string {
  const what = q === '' ? 'New traces' : 'New traces that match';
  if (tail.lines.length === 0) return `${what} appear here as soon as they are stored.`;
  const share = Math.round(shareOf(tail));
  const shown = q === '' ? 'New traces as they come in' : what;
  const others = tail.isCut ? ', some of them' : share < 2 ? '' : `, about one of ${share}`;
  return `${shown}${others}.`;
}

function newIn(lines: readonly Line[], held: readonly Line[]): number {
  const known = new Set(held.map((line) => ('note' in line ? '' : line.traceId)));
  return lines.filter((line) => !('note' in line) && !known.has(line.traceId)).length;
}

/** Calls `begin` now and whenever the page is shown again. A hidden page would take one of the few connections of the browser. */
function whileVisible(begin: (stop: AbortSignal) => void): () => void {
  let stop = new AbortController();
  const look = (): void => {
    stop.abort();
    stop = new AbortController();
    if (!document.hidden) begin(stop.signal);
  };
  look();
  document.addEventListener('visibilitychange', look);
  return () => {
    document.removeEventListener('visibilitychange', look);
    stop.abort();
  };
}
