/**
 * The logs of a node that searches and statistics look through, with their indexes. In mode ap, the node has spans that are
 * in its own log alone. Blocks move from there into the Raft log, never back, so the own log comes first (rule H8).
 */
import type { NodeParts } from '../replication/log-group.ts';
import { emptyLog, type Entry, type LogIndex } from '../raft/types.ts';
import type { SearchedLog } from '../query/search/search.ts';
import { DamagedEntryError } from '../store/damaged.ts';
import { NotInLogError } from '../store/log/block-log.ts';
import type { InTurn } from '../store/log/disk-reads.ts';
import type { FreshNode } from './consistency.ts';

/** The name of the Raft log among them. The own log has another one. */
export const raftLogName = '';

export interface ReadableLogs {
  readonly logs: readonly SearchedLog[];
  /** Until then, the entries stay readable. */
  readonly release: () => void;
}

/** Disk reads go through `inTurn`. Throws `not-ready` while an index is being rebuilt. */
export function readableLogs(parts: NodeParts, fresh: FreshNode, inTurn: InTurn): ReadableLogs {
  const releases: (() => void)[] = [];
  const release = (): void => {
    for (const each of releases) each();
  };
  try {
    const own = fresh.consistency === 'linearizable' ? [] : ownLogs(parts, fresh, inTurn, releases);
    return { logs: [...own, raftLog(parts, fresh, inTurn, releases)], release };
  } catch (error) {
    release();
    throw error;
  }
}

function raftLog(
  { log, shown }: NodeParts,
  { group, untilMs }: FreshNode,
  inTurn: InTurn,
  releases: (() => void)[],
): SearchedLog {
  const pin = log.pin();
  releases.push(() => pin.release());
  const read = async (index: LogIndex): Promise<Entry | null> => {
    try {
      return await shown.read(index, untilMs, inTurn);
    } catch (error) {
      // Only a base that another node sent can remove a pinned entry.
      const hasExpired = index <= (log.base?.position.index ?? emptyLog.index);
      if (hasExpired && (error instanceof NotInLogError || error instanceof DamagedEntryError)) return null;
      throw error;
    }
  };
  return {
    name: raftLogName,
    windows: group.index.searchableAbove(pin.base),
    above: pin.base,
    upTo: group.index.applied,
    read,
    lookup: (fingerprint) => group.index.lookup(fingerprint, inTurn),
    hasDeletedNames: (window) => group.unclean.areIn(window),
  };
}

/** The log with the spans that only this node has so far; none outside of mode ap. */
function ownLogs({ shown }: NodeParts, { group }: FreshNode, inTurn: InTurn, releases: (() => void)[]): SearchedLog[] {
  const { shelf } = group.ownWrites;
  if (shelf === null) return [];
  const { own, copied, origin } = shelf;
  const pin = own.pin();
  releases.push(() => pin.release());
  const alsoCopied = own.exports.alsoIn(group.index.exports, copied);
  const windows = own.searchableAbove(copied).map((window) => ({
    ...window,
    repeated: [...window.repeated, ...alsoCopied.filter(({ block }) => block >= window.first && block <= window.last)],
  }));
  return [
    {
      name: origin,
      windows,
      above: copied,
      upTo: own.end.index,
      // No other node has a damaged block of this log, so it is lost. The start of the node has reported it.
      read: async (index) => {
        const entry = await inTurn(() => own.read(index));
        return entry && shown.shown(entry);
      },
      lookup: (fingerprint) => own.lookup(fingerprint, inTurn),
      hasDeletedNames: (window) => group.uncleanOwn.areIn(window),
    },
  ];
}
