/**
 * Derives leadership intervals, connectivity intervals and an event list from the last ten minutes of cluster history.
 */
import { formatDuration } from '../../format.ts';
import type { ApiResponse } from '../../../src/api/v1/client-types.ts';

/** Response of `GET /api/v1/cluster/history` (docs/http.md). */
export type ClusterHistoryResponse = ApiResponse<'getClusterHistory'>;

export type ClusterChange = ClusterHistoryResponse['changes'][number];

/** Formats a latency with no more digits than are useful here: `1.9 ms`, `412 ms`, `1.24 s`. */
export const formatMs = (ms: number): string =>
  ms < 999.5 ? `${ms < 9.95 ? Number(ms.toFixed(1)) : Math.round(ms)} ms` : formatDuration(ms * 1e6);

export interface TimeInterval {
  readonly fromMs: number;
  readonly toMs: number;
}

/**
 * Returns the intervals in which the node was the leader. `stalledMs` is how long the current leader has been silent.
 */
export function getLeaderIntervals(
  nodeId: string,
  { leaders, toMs }: ClusterHistoryResponse,
  stalledMs: number | null,
): TimeInterval[] {
  return leaders.flatMap(({ leader, atMs }, index) => {
    const nextChange = leaders[index + 1];
    const endMs = nextChange === undefined ? toMs - (stalledMs ?? 0) : nextChange.atMs - (nextChange.gapMs ?? 0);
    return leader === nodeId ? [{ fromMs: atMs, toMs: Math.max(atMs, endMs) }] : [];
  });
}

/** Returns the intervals without a leader. Leadership transfers are excluded: they are brief and lose nothing. */
export function getLeaderlessIntervals(
  { leaders, toMs }: ClusterHistoryResponse,
  stalledMs: number | null,
): TimeInterval[] {
  const pastIntervals = leaders.flatMap(({ atMs, gapMs, why: transferReason }) =>
    gapMs === null || transferReason !== null ? [] : [{ fromMs: atMs - gapMs, toMs: atMs }],
  );
  return stalledMs === null ? pastIntervals : [...pastIntervals, { fromMs: toMs - stalledMs, toMs }];
}

/**
 * Returns the intervals in which the reporting node was connected to the given node. A node is always connected to
 * itself.
 */
export function getConnectedIntervals(
  nodeId: string,
  { changes, sinceMs, toMs }: ClusterHistoryResponse,
  isConnected: boolean,
): TimeInterval[] {
  const connectionChanges = changes.filter((change) => change.about === 'connection' && change.node === nodeId);
  const intervals: TimeInterval[] = [];
  const wasConnected = connectionChanges[0] === undefined ? isConnected : connectionChanges[0].from === 'up';
  let upSinceMs = wasConnected ? sinceMs : null;
  for (const { atMs, to: newState } of connectionChanges) {
    if (upSinceMs !== null && newState !== 'up') intervals.push({ fromMs: upSinceMs, toMs: atMs });
    upSinceMs = newState === 'up' ? (upSinceMs ?? atMs) : null;
  }
  return upSinceMs === null ? intervals : [...intervals, { fromMs: upSinceMs, toMs }];
}

export interface ClusterEvent {
  readonly atMs: number;
  readonly text: string;
  readonly isGood: boolean;
}

const transferReasons = {
  asked: 'on request',
  stopping: 'before shutting down',
  'slow disk': 'because its disk was slow',
  'low space': 'because its disk was nearly full',
} as const;

/**
 * A disconnect within this time of a leaderless gap counts as the cause of the election. Connections are checked only a
 * few times per second, so a fast election can be recorded before its cause.
 */
const disconnectToleranceMs = 1_000;

/** Returns the events, newest first. `selfId` is the ID of the reporting node. */
export function listClusterEvents(
  { leaders, changes }: ClusterHistoryResponse,
  selfId: string,
  mode: 'cp' | 'ap',
): ClusterEvent[] {
  const explainedChanges = new Set<ClusterChange>();
  const elections = leaders.flatMap(
    ({ atMs, term, leader, before: previousLeader, gapMs, why: transferReason }, index): ClusterEvent[] => {
      if (previousLeader === null || gapMs === null) return [];
      const gapLabel = formatMs(gapMs);
      const outage = `${mode === 'cp' ? 'Writes' : 'Replication'} paused for ${gapLabel}`;
      if (previousLeader === leader) {
        const isSameTerm = leaders[index - 1]?.term === term;
        const text = isSameTerm
          ? `${selfId} lost contact with leader ${leader} for ${gapLabel}.`
          : `${leader} was re-elected in term ${term}. ${outage}.`;
        return [{ atMs, isGood: false, text }];
      }
      if (transferReason !== null)
        return [
          {
            atMs,
            isGood: true,
            text: `${previousLeader} transferred leadership to ${leader} ${transferReasons[transferReason]}. ${outage}.`,
          },
        ];
      const disconnect = changes.findLast(
        (change) =>
          change.about === 'connection' &&
          change.node === previousLeader &&
          change.to === 'down' &&
          change.atMs <= atMs + disconnectToleranceMs &&
          change.atMs >= atMs - gapMs - disconnectToleranceMs,
      );
      if (disconnect !== undefined) explainedChanges.add(disconnect);
      const cause =
        disconnect === undefined ? `${previousLeader} lost leadership` : `${previousLeader} became unreachable`;
      return [{ atMs, isGood: false, text: `${cause}, and ${leader} was elected leader. ${outage}.` }];
    },
  );
  const otherEvents = changes
    .filter((change) => !explainedChanges.has(change))
    .map((change) => ({ ...describeChange(change), atMs: change.atMs }));
  return [...elections, ...otherEvents].toSorted((a, b) => b.atMs - a.atMs);
}

function describeChange(change: ClusterChange): Omit<ClusterEvent, 'atMs'> {
  const { about: changeKind, node: nodeId, from: oldState, to: newState } = change;
  switch (changeKind) {
    case 'connection':
      return newState === 'up'
        ? { text: `${nodeId} reconnected.`, isGood: true }
        : { text: `${nodeId} became unreachable.`, isGood: false };
    case 'member':
      if (newState === null) return { text: `${nodeId} was removed from the cluster.`, isGood: true };
      if (newState === 'voter') return { text: `${nodeId} caught up and became a voter.`, isGood: true };
      return {
        text: oldState === null ? `${nodeId} joined as a learner.` : `${nodeId} is no longer a voter.`,
        isGood: true,
      };
    case 'space':
      if (newState === 'ample') return { text: `${nodeId} has enough disk space again.`, isGood: true };
      return {
        text: `${nodeId} ${newState === 'low' ? 'is low on disk space and rejects exports' : 'ran out of disk space'}.`,
        isGood: false,
      };
    case 'clock':
      // The state is `right` if the clock is in sync, and otherwise the text of the clock alarm.
      return newState === 'right'
        ? { text: `The clock on ${nodeId} is in sync again.`, isGood: true }
        : { text: newState ?? '', isGood: false };
    case 'mode':
      return { text: `${nodeId} switched to mode ${newState}.`, isGood: true };
    default:
      return changeKind satisfies never;
  }
}
