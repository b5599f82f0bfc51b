/**
 * Legal holds are stored in `holds` entries as deltas with periodic snapshots. The log cost of a hold is therefore
 * small regardless of how many exist, and released holds soon drop out of the journal.
 */
import { defaultTenant } from '../../common/tenants.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { ArchiveRecord, Hold } from './archive-record.ts';

export type HoldsEntry = ArchiveRecord & { readonly what: 'holds'; readonly index: LogIndex };
type HoldKey = Pick<Hold, 'traceId' | 'tenant' | 'ticket'>;
export type HoldChange = Pick<HoldsEntry, 'added' | 'ended'>;

/** A snapshot is written after this many deltas, and whenever there are at most this many holds. */
export const maxHoldChanges = 64;

export const getHoldTenant = ({ tenant = defaultTenant }: Pick<Hold, 'tenant'>): string => tenant;

export const selectTenantHolds = <Item extends Pick<Hold, 'tenant'>>(holds: readonly Item[], tenant: string): Item[] =>
  holds.filter((hold) => getHoldTenant(hold) === tenant);

const formatHoldKey = (hold: HoldKey): string => `${getHoldTenant(hold)} ${hold.traceId} ${hold.ticket}`;

/** Returns the active holds after these changes. The first change must be a snapshot. */
export function replayHolds(changes: readonly HoldChange[]): readonly Hold[] {
  const activeHolds = new Map<string, Hold>();
  for (const { added, ended } of changes) {
    for (const hold of ended) activeHolds.delete(formatHoldKey(hold));
    for (const hold of added) activeHolds.set(formatHoldKey(hold), hold);
  }
  return [...activeHolds.values()];
}

/** Returns the holds in `candidates` that are not in `existingHolds`, without duplicates. */
export function findMissingHolds(existingHolds: readonly Hold[], candidates: readonly Hold[]): readonly Hold[] {
  const keys = new Set(existingHolds.map(formatHoldKey));
  return replayHolds([{ added: candidates.filter((hold) => !keys.has(formatHoldKey(hold))), ended: [] }]);
}

/**
 * Returns the content of the next `holds` entry. If `isSnapshot` is true, it lists all holds and supersedes the earlier
 * entries.
 */
export function createHoldsUpdate(
  entries: readonly HoldsEntry[],
  change: HoldChange,
): HoldChange & { readonly isSnapshot: boolean } {
  const activeHolds = replayHolds([...entries, change]);
  const isSnapshot = activeHolds.length <= maxHoldChanges || entries.length >= maxHoldChanges;
  return isSnapshot ? { added: activeHolds, ended: [], isSnapshot } : { ...change, isSnapshot };
}
