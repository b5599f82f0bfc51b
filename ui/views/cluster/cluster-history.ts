/**
 * Derives leadership intervals, connectivity intervals and an event list from the last ten minutes of cluster history.
 */
import { formatDuration } from '../../format.ts';

/** Response of `GET /api/v1/cluster/history` (docs/http.md). */
export interface ClusterHistory {
  readonly sinceMs: number;
  readonly toMs: number;
  readonly stepMs: number;
  readonly spans: readonly number[];
  readonly leaders: readonly LeaderRecord[];
  readonly changes: readonly ClusterChange[];
}

export interface LeaderRecord {
  readonly atMs: number;
  readonly term: number;
  readonly leader: string;
  /** The previous leader, or null if there was none. */
  readonly before: string | null;
  readonly gapMs: number | null;
  /** The reason for a leadership transfer, or null for an ordinary election. */
  readonly why: 'asked' | 'stopping' | 'slow disk' | 'low space' | null;
}

export interface ClusterChange {
  readonly atMs: number;
  /** The kind of change. `from` and `to` are the old and the new state. */
  readonly about: 'connection' | 'member' | 'space' | 'clock' | 'mode';
  readonly node: string;
  readonly from: string | null;
  readonly to: string | null;
}

/** Formats a latency with no more digits than are useful here: `1.9 ms`, `412 ms`, `1.24 s`. */
export const formatMs = (ms: number): string =>
  ms < 999.5 ? `${ms < 9.95 ? Number(ms.toFixed(1)) : Math.round(ms)} ms` : formatDuration(ms * 1e6);

export interface Interval {
  readonly fromMs: number;
  readonly toMs: number;
}

/** Returns the intervals in which `node` was the leader. `stalledMs` is how long the current leader has been silent. */
export function getLeaderIntervals(
  node: string,
  { leaders, toMs }: ClusterHistory,
  stalledMs: number | null,
): Interval[] {
  return leaders.flatMap(({ leader, atMs }, index) => {
    const next = leaders[index + 1];
    const endMs = next === undefined ? toMs - (stalledMs ?? 0) : next.atMs - (next.gapMs ?? 0);
    return leader === node ? [{ fromMs: atMs, toMs: Math.max(atMs, endMs) }] : [];
  });
}

/** Returns the intervals without a leader. Leadership transfers are excluded: they are brief and lose nothing. */
export function getLeaderlessIntervals({ leaders, toMs }: ClusterHistory, stalledMs: number | null): Interval[] {
  const pastIntervals = leaders.flatMap(({ atMs, gapMs, why }) =>
    gapMs === null || why !== null ? [] : [{ fromMs: atMs - gapMs, toMs: atMs }],
  );
  return stalledMs === null ? pastIntervals : [...pastIntervals, { fromMs: toMs - stalledMs, toMs }];
}

/** Returns the intervals in which the reporting node was connected to `node`. A node is always connected to itself. */
export function getConnectedIntervals(
  node: string,
  { changes, sinceMs, toMs }: ClusterHistory,
  isConnected: boolean,
): Interval[] {
  const connectionChanges = changes.filter((change) => change.about === 'connection' && change.node === node);
  const intervals: Interval[] = [];
  let upSinceMs =
    connectionChanges[0] === undefined
      ? isConnected
        ? sinceMs
        : null
      : connectionChanges[0].from === 'up'
        ? sinceMs
        : null;
  for (const { atMs, to } of connectionChanges) {
    if (upSinceMs !== null && to !== 'up') intervals.push({ fromMs: upSinceMs, toMs: atMs });
    upSinceMs = to === 'up' ? (upSinceMs ?? atMs) : null;
  }
  return upSinceMs === null ? intervals : [...intervals, { fromMs: upSinceMs, toMs }];
}

export interface ClusterEvent {
  readonly atMs: number;
  readonly text: string;
  readonly isGood: boolean;
}

const transferReasons = {
  asked: 'as it was asked to',
  stopping: 'before it stopped',
  'slow disk': 'because its disk is slow',
  'low space': 'because its disk is nearly full',
} as const;

/**
 * A disconnect within this time of a leaderless gap counts as the cause of the election. Connections are checked only a
 * few times per second, so a fast election can be recorded before its cause.
 */
const disconnectToleranceMs = 1_000;

/** Returns the events, newest first. `selfId` is the ID of the reporting node. */
export function listClusterEvents(
  { leaders, changes }: ClusterHistory,
  selfId: string,
  mode: 'cp' | 'ap',
): ClusterEvent[] {
  const explainedChanges = new Set<ClusterChange>();
  const elections = leaders.flatMap(({ atMs, term, leader, before, gapMs, why }, index): ClusterEvent[] => {
    if (before === null || gapMs === null) return [];
    const gap = formatMs(gapMs);
    const outage = mode === 'cp' ? `${gap} without an acknowledgement` : `${gap} in which nothing was copied`;
    if (before === leader) {
      const isSameTerm = leaders[index - 1]?.term === term;
      const text = isSameTerm ? `${selfId} had lost touch with ${leader}` : `${leader} was elected again`;
      return [{ atMs, isGood: false, text: `${text}. ${outage}.` }];
    }
    if (why !== null)
      return [{ atMs, isGood: true, text: `${before} handed over to ${leader}, ${transferReasons[why]}. ${outage}.` }];
    const disconnect = changes.findLast(
      (change) =>
        change.about === 'connection' &&
        change.node === before &&
        change.to === 'down' &&
        change.atMs <= atMs + disconnectToleranceMs &&
        change.atMs >= atMs - gapMs - disconnectToleranceMs,
    );
    if (disconnect !== undefined) explainedChanges.add(disconnect);
    const cause = disconnect === undefined ? `${before} no longer led` : `${before} was gone`;
    return [{ atMs, isGood: false, text: `${cause}, and ${leader} was elected. ${outage}.` }];
  });
  const otherEvents = changes
    .filter((change) => !explainedChanges.has(change))
    .map((change) => ({ ...describeChange(change), atMs: change.atMs }));
  return [...elections, ...otherEvents].toSorted((a, b) => b.atMs - a.atMs);
}

function describeChange({ about, node, from, to }: ClusterChange): Omit<ClusterEvent, 'atMs'> {
  switch (about) {
    case 'connection':
      return to === 'up' ? { text: `${node} is back.`, isGood: true } : { text: `${node} is gone.`, isGood: false };
    case 'member':
      if (to === null) return { text: `${node} was removed from the cluster.`, isGood: true };
      if (to === 'voter') return { text: `${node} has caught up, and votes now.`, isGood: true };
      return { text: from === null ? `${node} joins, and copies the log.` : `${node} votes no longer.`, isGood: true };
    case 'space':
      if (to === 'ample') return { text: `${node} has enough disk space again.`, isGood: true };
      return {
        text: `The disk of ${node} is ${to === 'low' ? 'nearly full, so it takes no exports' : 'full'}: free some space.`,
        isGood: false,
      };
    case 'clock':
      return to === 'right'
        ? { text: `The clock of ${node} is right again.`, isGood: true }
        : { text: to ?? '', isGood: false };
    case 'mode':
      return { text: `${node} acknowledges in mode ${to} now.`, isGood: true };
    default:
      return about satisfies never;
  }
}
