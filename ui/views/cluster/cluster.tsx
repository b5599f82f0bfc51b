/**
 * The cluster view: the leader, the current durability guarantee, recent events, and a what-if tool for node failures.
 */
import './cluster.css';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { replaceParameters, currentLocation } from '../../router.ts';
import { getJson } from '../../api.ts';
import { type ClusterInfo, clusterStatus, clusterError, startFastPolling } from '../../cluster-status.ts';
import { formatTime } from '../../format.ts';
import { useShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { InlineCodeText } from '../../shared/inline-code-text.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';
import { showToast } from '../../shell/clipboard.ts';
import { NodeDownBanner } from './node-down-banner.tsx';
import { MemberList } from './member-list.tsx';
import { listClusterEvents, type ClusterHistoryResponse } from './cluster-history.ts';
import { HistoryChart } from './history-chart.tsx';
import { describeFailureImpact } from './failure-impact.ts';
import {
  getUnavailableNodes,
  getClusterNotes,
  describeCluster,
  getTransferBlocker,
  getWipedVoters,
  excludeRemovedMembers,
} from './cluster-summary.ts';

/** Short enough that a killed node shows as down within a second. */
const fastPollIntervalMs = 500;

/** The event list starts collapsed to this length, because an unstable cluster produces many events. */
const initialEventCount = 12;

interface ClusterSnapshot {
  readonly status: ClusterInfo;
  readonly history: ClusterHistoryResponse | null;
  readonly atMs: number;
}

export function ClusterView() {
  useEffect(() => startFastPolling(fastPollIntervalMs), []);
  const latestStatus = clusterStatus.value === null ? null : excludeRemovedMembers(clusterStatus.value);
  const leaderKey =
    latestStatus === null ? '' : `${latestStatus.leader} ${latestStatus.term} ${latestStatus.stalledMs === null}`;
  const history = useRequest(
    leaderKey,
    (signal) => getJson<ClusterHistoryResponse>('/api/v1/cluster/history', {}, signal),
    {
      pollIntervalMs: 1_000,
    },
  );
  const [pausedSnapshot, setPausedSnapshot] = useState<ClusterSnapshot | null>(null);
  const liveSnapshot: ClusterSnapshot | null =
    latestStatus === null ? null : { status: latestStatus, history: history.value, atMs: Date.now() };
  const snapshot = pausedSnapshot ?? liveSnapshot;
  const [selectedRow, setSelectedRow] = useState(0);
  const [isConfirming, setIsConfirming] = useState(false);
  const members = snapshot?.status.members ?? [];
  const simulatedDown = new Set((currentLocation.value.parameters['gone'] ?? '').split(',').filter((id) => id !== ''));
  const toggleSimulatedFailure = (id: string): void => {
    const nextDownNodes = simulatedDown.has(id)
      ? [...simulatedDown].filter((otherId) => otherId !== id)
      : [...simulatedDown, id];
    replaceParameters({ gone: nextDownNodes.length === 0 ? null : nextDownNodes.toSorted().join(',') });
  };
  const select = (row: number): void => {
    setIsConfirming(false);
    setSelectedRow(Math.min(Math.max(row, 0), members.length - 1));
  };
  useShortcuts({
    nextRow: () => select(selectedRow + 1),
    previousRow: () => select(selectedRow - 1),
    first: () => select(0),
    last: () => select(members.length - 1),
    mark: () => {
      const member = members[selectedRow];
      if (member !== undefined) toggleSimulatedFailure(member.id);
    },
    pause: () => setPausedSnapshot(pausedSnapshot === null && history.value !== null ? liveSnapshot : null),
    resume: () => setPausedSnapshot(null),
    transferLeadership: () => {
      const member = members[selectedRow];
      if (snapshot === null || member === undefined) return;
      const blocker = getTransferBlocker(snapshot.status, member);
      if (blocker === null) setIsConfirming(true);
      else showToast(blocker);
    },
    ...(isConfirming ? { back: () => setIsConfirming(false) } : {}),
  });
  if (snapshot === null)
    return (
      <div class="page">
        {clusterError.value === null ? (
          <h1 class="sentence">The cluster</h1>
        ) : (
          <ErrorMessage error={clusterError.value} />
        )}
      </div>
    );
  const { status } = snapshot;
  const { zone } = settings.value;
  const formatTimestamp = (ms: number): string => formatTime(ms, zone, { fraction: false });
  const notes = clusterStatus.value === null ? [] : getClusterNotes(clusterStatus.value);
  const summary = describeCluster(status, status.leaderSinceMs === null ? null : formatTimestamp(status.leaderSinceMs));
  return (
    <div class="page cluster">
      <header>
        <h1 class="sentence">
          {summary.text} <span class={summary.isHealthy ? '' : 'warn'}>{summary.outlook}</span>{' '}
          <StallTimer status={status} isPaused={pausedSnapshot !== null} />
        </h1>
        {status.leader === null && status.mode === 'cp' ? (
          <p>
            <a href="/ui/?consistency=stale">Look at the traces that {status.id} has</a>
          </p>
        ) : null}
        {pausedSnapshot === null ? null : (
          <p class="warn">
            Paused at {formatTimestamp(pausedSnapshot.atMs)}.{' '}
            <button onClick={() => setPausedSnapshot(null)}>
              go on <kbd aria-hidden="true">r</kbd>
            </button>
          </p>
        )}
      </header>
      {clusterError.value === null ? null : <NodeDownBanner status={status} />}
      <MemberList
        status={status}
        simulatedDown={simulatedDown}
        selectedRow={selectedRow}
        onSelect={select}
        isConfirming={isConfirming}
        onConfirmingChange={setIsConfirming}
      />
      {notes.length === 0 ? null : (
        <ul class="notes">
          {notes.map((note) => (
            <li key={note}>
              <InlineCodeText text={note} />
            </li>
          ))}
        </ul>
      )}
      {snapshot.history === null ? null : <HistoryChart history={snapshot.history} status={status} />}
      {history.error === null || clusterError.value !== null || status.voterSets.length === 0 ? null : (
        <ErrorMessage error={history.error} />
      )}
      <div class="below">
        <FailureSimulator status={status} simulatedDown={simulatedDown} onToggle={toggleSimulatedFailure} />
        {snapshot.history === null ? null : (
          <EventList history={snapshot.history} status={status} formatTimestamp={formatTimestamp} />
        )}
      </div>
    </div>
  );
}

function EventList({
  history,
  status,
  formatTimestamp,
}: {
  readonly history: ClusterHistoryResponse;
  readonly status: ClusterInfo;
  readonly formatTimestamp: (ms: number) => string;
}) {
  const [isExpanded, setIsExpanded] = useState(false);
  const events = listClusterEvents(history, status.id, status.mode);
  const visibleEvents = isExpanded ? events : events.slice(0, initialEventCount);
  return (
    <section aria-labelledby="happenings">
      <h2 id="happenings">What happened</h2>
      {events.length === 0 ? (
        <p class="quiet">
          Nothing since{' '}
          {formatTimestamp(Math.max(history.sinceMs, history.toMs - history.spans.length * history.stepMs))}.
        </p>
      ) : (
        <ol class="happenings">
          {visibleEvents.map(({ atMs, text, isGood }) => (
            <li key={`${atMs} ${text}`}>
              <time dateTime={new Date(atMs).toISOString()}>{formatTimestamp(atMs)}</time>{' '}
              <span class={isGood ? '' : 'warn'}>{text}</span>
            </li>
          ))}
        </ol>
      )}
      {visibleEvents.length === events.length ? null : (
        <button onClick={() => setIsExpanded(true)}>show all {events.length}</button>
      )}
    </section>
  );
}

/** Shows the time since the last acknowledgement while writes are stalled. */
function StallTimer({ status, isPaused }: { readonly status: ClusterInfo; readonly isPaused: boolean }) {
  const textRef = useRef<HTMLSpanElement>(null);
  const stallStartMs = useRef(Infinity);
  const { stalledMs, mode } = status;
  useLayoutEffect(() => {
    if (stalledMs === null) {
      stallStartMs.current = Infinity;
      return undefined;
    }
    // A delayed response must not make the timer run backward.
    stallStartMs.current = Math.min(stallStartMs.current, performance.now() - stalledMs);
    const update = (): void => {
      const seconds = (isPaused ? stalledMs : performance.now() - stallStartMs.current) / 1_000;
      if (textRef.current !== null) textRef.current.textContent = `${seconds.toFixed(1)} s`;
    };
    update();
    const timer = setInterval(update, 100);
    return () => clearInterval(timer);
  }, [stalledMs, isPaused]);
  if (stalledMs === null) return null;
  return (
    <span class="stopwatch">
      <b ref={textRef} /> {mode === 'cp' ? 'without an acknowledgement' : 'without copies'}
    </span>
  );
}

interface FailureSimulatorProps {
  readonly status: ClusterInfo;
  readonly simulatedDown: ReadonlySet<string>;
  readonly onToggle: (id: string) => void;
}

/** Lets the user mark nodes as failed, and describes the effect on reads and writes. */
function FailureSimulator({ status, simulatedDown, onToggle }: FailureSimulatorProps) {
  const unavailableNodes = getUnavailableNodes(status);
  const downNodes = new Set([...unavailableNodes, ...simulatedDown]);
  const impact = downNodes.size === 0 ? null : describeFailureImpact(status, downNodes, getWipedVoters(status));
  return (
    <section class="what-if" aria-labelledby="what-if">
      <h2 id="what-if">What would happen without</h2>
      <div role="group" aria-labelledby="what-if">
        {status.members.map(({ id }) => (
          <button
            key={id}
            aria-pressed={downNodes.has(id)}
            disabled={unavailableNodes.has(id)}
            onClick={() => onToggle(id)}
          >
            {id}
          </button>
        ))}
      </div>
      {impact === null ? (
        <p class="quiet">
          Choose nodes, here or with <kbd>x</kbd> in the list above. Nothing is done to them.
        </p>
      ) : (
        <dl aria-live="polite">
          <dt>Writes</dt>
          <dd class={impact.hasQuorum ? '' : 'warn'}>
            <InlineCodeText text={impact.writes} />
          </dd>
          <dt>Reads</dt>
          <dd>
            <InlineCodeText text={impact.reads} />
          </dd>
          <dt>What helps</dt>
          <dd>
            <InlineCodeText text={impact.remedy} />
          </dd>
        </dl>
      )}
    </section>
  );
}
