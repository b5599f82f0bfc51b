/** The cluster at work: who leads, what an acknowledgement means now, what happened lately, and what would happen if. */
import './cluster.css';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { replaceParameters, currentLocation } from '../../router.ts';
import { getJson } from '../../api.ts';
import { type Cluster, cluster, clusterError, startFastPolling } from '../../cluster-status.ts';
import { formatTime } from '../../format.ts';
import { useShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { InlineCodeText } from '../../shared/inline-code-text.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';
import { showToast } from '../../shell/clipboard.ts';
import { Elsewhere } from './elsewhere.tsx';
import { Members } from './members.tsx';
import { happenings, type Past } from './past.ts';
import { PastChart } from './past-chart.tsx';
import { effectOf } from './what-if.ts';
import { goneNow, notesOf, stateOf, whyNotLead, withNewDisk, withoutLeft } from './words.ts';

/** A killed node is seen to be gone within a second. */
const closelyMs = 500;

/** A cluster that has trouble makes a long list. */
const firstShown = 12;

interface Picture {
  readonly now: Cluster;
  readonly past: Past | null;
  readonly atMs: number;
}

export function ClusterView() {
  useEffect(() => startFastPolling(closelyMs), []);
  const known = cluster.value === null ? null : withoutLeft(cluster.value);
  const leaderKey = known === null ? '' : `${known.leader} ${known.term} ${known.stalledMs === null}`;
  const past = useRequest(leaderKey, (stop) => getJson<Past>('/api/v1/cluster/history', {}, stop), {
    pollIntervalMs: 1_000,
  });
  const [held, setHeld] = useState<Picture | null>(null);
  const live: Picture | null = known === null ? null : { now: known, past: past.value, atMs: Date.now() };
  const picture = held ?? live;
  const [chosen, choose] = useState(0);
  const [isAsking, setIsAsking] = useState(false);
  const members = picture?.now.members ?? [];
  const gone = new Set((currentLocation.value.parameters['gone'] ?? '').split(',').filter((id) => id !== ''));
  const toggle = (id: string): void => {
    const next = gone.has(id) ? [...gone].filter((one) => one !== id) : [...gone, id];
    replaceParameters({ gone: next.length === 0 ? null : next.toSorted().join(',') });
  };
  const select = (row: number): void => {
    setIsAsking(false);
    choose(Math.min(Math.max(row, 0), members.length - 1));
  };
  useShortcuts({
    down: () => select(chosen + 1),
    rise: () => select(chosen - 1),
    first: () => select(0),
    last: () => select(members.length - 1),
    mark: () => {
      const member = members[chosen];
      if (member !== undefined) toggle(member.id);
    },
    hold: () => setHeld(held === null && past.value !== null ? live : null),
    resume: () => setHeld(null),
    lead: () => {
      const member = members[chosen];
      if (picture === null || member === undefined) return;
      const why = whyNotLead(picture.now, member);
      if (why === null) setIsAsking(true);
      else showToast(why);
    },
    ...(isAsking ? { up: () => setIsAsking(false) } : {}),
  });
  if (picture === null)
    return (
      <div class="page">
        {clusterError.value === null ? (
          <h1 class="sentence">The cluster</h1>
        ) : (
          <ErrorMessage error={clusterError.value} />
        )}
      </div>
    );
  const { now } = picture;
  const { zone } = settings.value;
  const clock = (ms: number): string => formatTime(ms, zone, { fraction: false });
  const notes = cluster.value === null ? [] : notesOf(cluster.value);
  const state = stateOf(now, now.leaderSinceMs === null ? null : clock(now.leaderSinceMs));
  return (
    <div class="page cluster">
      <header>
        <h1 class="sentence">
          {state.text} <span class={state.isFine ? '' : 'warn'}>{state.outlook}</span>{' '}
          <Stopwatch now={now} isHeld={held !== null} />
        </h1>
        {now.leader === null && now.mode === 'cp' ? (
          <p>
            <a href="/ui/?consistency=stale">Look at the traces that {now.id} has</a>
          </p>
        ) : null}
        {held === null ? null : (
          <p class="warn">
            Paused at {clock(held.atMs)}.{' '}
            <button onClick={() => setHeld(null)}>
              go on <kbd aria-hidden="true">r</kbd>
            </button>
          </p>
        )}
      </header>
      {clusterError.value === null ? null : <Elsewhere now={now} />}
      <Members now={now} gone={gone} chosen={chosen} onChoose={select} isAsking={isAsking} onAsk={setIsAsking} />
      {notes.length === 0 ? null : (
        <ul class="notes">
          {notes.map((note) => (
            <li key={note}>
              <InlineCodeText text={note} />
            </li>
          ))}
        </ul>
      )}
      {picture.past === null ? null : <PastChart past={picture.past} now={now} />}
      {past.error === null || clusterError.value !== null || now.voterSets.length === 0 ? null : (
        <ErrorMessage error={past.error} />
      )}
      <div class="below">
        <WhatIf now={now} gone={gone} onToggle={toggle} />
        {picture.past === null ? null : <Happenings past={picture.past} now={now} clock={clock} />}
      </div>
    </div>
  );
}

function Happenings({
  past,
  now,
  clock,
}: {
  readonly past: Past;
  readonly now: Cluster;
  readonly clock: (ms: number) => string;
}) {
  const [hasAll, setHasAll] = useState(false);
  const all = happenings(past, now.id, now.mode);
  const shown = hasAll ? all : all.slice(0, firstShown);
  return (
    <section aria-labelledby="happenings">
      <h2 id="happenings">What happened</h2>
      {all.length === 0 ? (
        <p class="quiet">Nothing since {clock(Math.max(past.sinceMs, past.toMs - past.spans.length * past.stepMs))}.</p>
      ) : (
        <ol class="happenings">
          {shown.map(({ atMs, text, isGood }) => (
            <li key={`${atMs} ${text}`}>
              <time dateTime={new Date(atMs).toISOString()}>{clock(atMs)}</time>{' '}
              <span class={isGood ? '' : 'warn'}>{text}</span>
            </li>
          ))}
        </ol>
      )}
      {shown.length === all.length ? null : <button onClick={() => setHasAll(true)}>show all {all.length}</button>}
    </section>
  );
}

/** Runs from the last acknowledgement to the next one. */
function Stopwatch({ now, isHeld }: { readonly now: Cluster; readonly isHeld: boolean }) {
  const text = useRef<HTMLSpanElement>(null);
  const sinceMs = useRef(Infinity);
  const { stalledMs, mode } = now;
  useLayoutEffect(() => {
    if (stalledMs === null) {
      sinceMs.current = Infinity;
      return undefined;
    }
    // An answer that was long on its way must not turn the watch back.
    sinceMs.current = Math.min(sinceMs.current, performance.now() - stalledMs);
    const write = (): void => {
      const seconds = (isHeld ? stalledMs : performance.now() - sinceMs.current) / 1_000;
      if (text.current !== null) text.current.textContent = `${seconds.toFixed(1)} s`;
    };
    write();
    const timer = setInterval(write, 100);
    return () => clearInterval(timer);
  }, [stalledMs, isHeld]);
  if (stalledMs === null) return null;
  return (
    <span class="stopwatch">
      <b ref={text} /> {mode === 'cp' ? 'without an acknowledgement' : 'without copies'}
    </span>
  );
}

interface WhatIfProps {
  readonly now: Cluster;
  readonly gone: ReadonlySet<string>;
  readonly onToggle: (id: string) => void;
}

/** Nodes are thought away by buttons, and a few sentences say what would go on. */
function WhatIf({ now, gone, onToggle }: WhatIfProps) {
  const really = goneNow(now);
  const all = new Set([...really, ...gone]);
  const effect = all.size === 0 ? null : effectOf(now, all, withNewDisk(now));
  return (
    <section class="what-if" aria-labelledby="what-if">
      <h2 id="what-if">What would happen without</h2>
      <div role="group" aria-labelledby="what-if">
        {now.members.map(({ id }) => (
          <button key={id} aria-pressed={all.has(id)} disabled={really.has(id)} onClick={() => onToggle(id)}>
            {id}
          </button>
        ))}
      </div>
      {effect === null ? (
        <p class="quiet">
          Choose nodes, here or with <kbd>x</kbd> in the list above. Nothing is done to them.
        </p>
      ) : (
        <dl aria-live="polite">
          <dt>Writes</dt>
          <dd class={effect.isFine ? '' : 'warn'}>
            <InlineCodeText text={effect.writes} />
          </dd>
          <dt>Reads</dt>
          <dd>
            <InlineCodeText text={effect.reads} />
          </dd>
          <dt>What helps</dt>
          <dd>
            <InlineCodeText text={effect.help} />
          </dd>
        </dl>
      )}
    </section>
  );
}
