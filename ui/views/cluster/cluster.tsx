/** The cluster view: the leader, the current durability guarantee, recent events, and a failure simulator. */
import './cluster.css';
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks';
import { dayMs } from '../../../src/common/units.ts';
import { replaceParameters, currentLocation } from '../../router.ts';
import { getJson } from '../../api.ts';
import {
  type ClusterInfo,
  clusterStatus,
  clusterStatusAtMs,
  clusterError,
  startFastPolling,
} from '../../cluster-status.ts';
import { formatCount, formatTime } from '../../format.ts';
import { triggerAction, useShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { InlineCodeText } from '../../shared/inline-code-text.tsx';
import { Card, PageHeader } from '../../shared/layout.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';
import { showToast } from '../../shell/clipboard.ts';
import { BackupList } from './backup-list.tsx';
import { NodeDownBanner } from './node-down-banner.tsx';
import { MemberList } from './member-list.tsx';
import { formatMs, listClusterEvents, type ClusterHistoryResponse } from './cluster-history.ts';
import { HistoryChart, type HistoryProps } from './history-chart.tsx';
import { describeFailureImpact, evaluateQuorum } from './failure-impact.ts';
import {
  getUnavailableNodes,
  getClusterNotes,
  describeCluster,
  describeNextStep,
  getTransferBlocker,
  getImpairedVoters,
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
  const historyRequest = useRequest(
    leaderKey,
    (signal) => getJson<ClusterHistoryResponse>('/api/v1/cluster/history', {}, signal),
    { pollIntervalMs: 1_000, keepsPrevious: true },
  );
  const [pausedSnapshot, setPausedSnapshot] = useState<ClusterSnapshot | null>(null);
  const liveSnapshot: ClusterSnapshot | null =
    latestStatus === null
      ? null
      : { status: latestStatus, history: historyRequest.value, atMs: clusterStatusAtMs.value };
  const snapshot = pausedSnapshot ?? liveSnapshot;
  // After a failed poll, the status is that of the last successful one.
  const isStale = clusterError.value !== null;
  const [selectedRow, setSelectedRow] = useState(0);
  const [isConfirming, setIsConfirming] = useState(false);
  const members = snapshot?.status.members ?? [];
  // The `gone` parameter lists the nodes that are marked as failed in the simulator.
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
    pause: () => setPausedSnapshot(pausedSnapshot === null && historyRequest.value !== null ? liveSnapshot : null),
    resume: () => setPausedSnapshot(null),
    transferLeadership: () => {
      const member = members[selectedRow];
      if (snapshot === null || member === undefined || isStale) return;
      const blocker = getTransferBlocker(snapshot.status, member);
      if (blocker === null) setIsConfirming(true);
      else showToast(blocker);
    },
    ...(isConfirming ? { back: () => setIsConfirming(false) } : {}),
  });
  if (snapshot === null)
    return (
      <div class="page">
        <PageHeader title="Cluster" />
        {clusterError.value === null ? null : <ErrorMessage error={clusterError.value} />}
      </div>
    );
  const { status } = snapshot;
  const { backups } = status;
  const { zone } = settings.value;
  const formatTimestamp = (ms: number): string =>
    formatTime(ms, zone, { date: snapshot.atMs - ms > dayMs, fraction: false });
  const notes = clusterStatus.value === null || isStale ? [] : getClusterNotes(clusterStatus.value);
  const nextStep = isStale ? null : describeNextStep(status);
  const summary = describeCluster(status, status.leaderSinceMs === null ? null : formatTimestamp(status.leaderSinceMs));
  const isPaused = pausedSnapshot !== null;
  return (
    <div class={isStale ? 'page cluster out-of-date' : 'page cluster'}>
      <PageHeader
        title={
          isStale ? (
            'The current state of the cluster is unknown.'
          ) : (
            <>
              {summary.text} <span class={summary.isHealthy ? '' : 'warn'}>{summary.outlook}</span>
            </>
          )
        }
        actions={<button onClick={() => triggerAction('pause')}>{isPaused ? 'Resume' : 'Pause'}</button>}
      >
        {nextStep === null ? null : (
          <p class="next-step">
            <b>Next step:</b> <InlineCodeText text={nextStep} />
          </p>
        )}
        {isStale ? (
          <p class="sentence">Showing its state at {formatTimestamp(snapshot.atMs)}.</p>
        ) : (
          <p class="sentence">
            <StallTimer status={status} isPaused={isPaused} /> {summary.detail}{' '}
            {status.leader === null && status.mode === 'cp' ? (
              <a href="/ui/?consistency=stale">View traces on {status.id}</a>
            ) : null}
          </p>
        )}
      </PageHeader>
      {isPaused ? <p class="notice quiet">Paused at {formatTimestamp(snapshot.atMs)}.</p> : null}
      {clusterError.value === null ? null : clusterError.value.code === 'no-answer' ? (
        <NodeDownBanner status={status} />
      ) : (
        <ErrorMessage error={clusterError.value} />
      )}
      {notes.map((note) => (
        <p key={note} class="notice warn">
          <InlineCodeText text={note} />
        </p>
      ))}
      {isStale ? null : <ClusterStats status={status} />}
      <MemberList
        status={status}
        isStale={isStale}
        simulatedDown={simulatedDown}
        selectedRow={selectedRow}
        onSelect={select}
        isConfirming={isConfirming}
        onConfirmingChange={setIsConfirming}
      />
      {snapshot.history === null ? null : <HistoryChart history={snapshot.history} status={status} />}
      {historyRequest.error === null || isStale || status.voterSets.length === 0 ? null : (
        <ErrorMessage error={historyRequest.error} />
      )}
      <div class="card-grid">
        {snapshot.history === null ? null : (
          <EventList history={snapshot.history} status={status} formatTimestamp={formatTimestamp} />
        )}
        {isStale ? null : (
          <FailureSimulator status={status} simulatedDown={simulatedDown} onToggle={toggleSimulatedFailure} />
        )}
        {backups.length === 0 ? null : <BackupList backups={backups} formatTimestamp={formatTimestamp} />}
      </div>
    </div>
  );
}

function ClusterStats({ status }: { readonly status: ClusterInfo }) {
  const { mode, term, commitIndex, acks, voterSets } = status;
  const { liveVoters, failedVoters } = evaluateQuorum(voterSets, getUnavailableNodes(status));
  const stats = {
    'Voters up': `${liveVoters.length} of ${liveVoters.length + failedVoters.length}`,
    Mode: mode,
    Term: formatCount(term),
    'Commit index': formatCount(commitIndex),
    'Write p50': acks === null ? '–' : formatMs(acks.p50Ms),
    'Write p99': acks === null ? '–' : formatMs(acks.p99Ms),
  };
  return (
    <dl class="card cluster-stats">
      {Object.entries(stats).map(([label, value]) => (
        <div key={label}>
          <dt>{label}</dt>
          <dd>{value}</dd>
        </div>
      ))}
    </dl>
  );
}

function EventList({ history, status, formatTimestamp }: HistoryProps & { formatTimestamp: (ms: number) => string }) {
  const [isExpanded, setIsExpanded] = useState(false);
  const events = listClusterEvents(history, status.id, status.mode);
  const visibleEvents = isExpanded ? events : events.slice(0, initialEventCount);
  return (
    <Card title="Events">
      {events.length === 0 ? (
        <p class="quiet">
          No events since{' '}
          {formatTimestamp(Math.max(history.sinceMs, history.toMs - history.spans.length * history.stepMs))}.
        </p>
      ) : (
        <ol class="cluster-events">
          {visibleEvents.map(({ atMs, text, isGood }) => (
            <li key={`${atMs} ${text}`}>
              <time dateTime={new Date(atMs).toISOString()}>{formatTimestamp(atMs)}</time>{' '}
              <span class={isGood ? '' : 'warn'}>{text}</span>
            </li>
          ))}
        </ol>
      )}
      {visibleEvents.length === events.length ? null : (
        <button onClick={() => setIsExpanded(true)}>Show all {events.length} events</button>
      )}
    </Card>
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
    <span class="warn">
      {mode === 'cp' ? 'Writes have' : 'Replication has'} been stalled for <b ref={textRef} />.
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
  // The header already describes the failures that are real.
  const isSimulating = downNodes.size > unavailableNodes.size;
  const impact = isSimulating ? describeFailureImpact(status, downNodes, getImpairedVoters(status)) : null;
  return (
    <Card title="Failure simulator" description="Does not affect the cluster" class="what-if">
      <div class="toolbar" role="group" aria-label="Failed nodes">
        <span class="quiet">Failed nodes</span>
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
        <p class="quiet">Select nodes to see how their failure would affect reads and writes.</p>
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
          <dt>Recovery</dt>
          <dd>
            <InlineCodeText text={impact.remedy} />
          </dd>
        </dl>
      )}
    </Card>
  );
}
