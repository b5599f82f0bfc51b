/**
 * Legal holds are stored in `holds` entries as deltas with periodic snapshots. The log cost of a hold is therefore
 * small regardless of how many exist, and released holds soon drop out of the journal.
 */
import { defaultTenant } from '../../common/tenants.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { ArchiveRecord, Hold } from './archive-record.ts';

export type HoldsEntry = ArchiveRecord & { readonly what: 'holds'; readonly index: LogIndex };
/** A trace of one tenant. Traces of other tenants with the same ID are unrelated to it. */
export type HeldTrace = Pick<Hold, 'traceId' | 'tenant'>;
type HoldKey = HeldTrace & Pick<Hold, 'ticket'>;
export type HoldChange = Pick<HoldsEntry, 'added' | 'ended'>;

/** A snapshot is written after this many deltas, and whenever there are at most this many holds. */
export const maxHoldChanges = 64;

export const getHoldTenant = ({ tenant = defaultTenant }: Pick<Hold, 'tenant'>): string => tenant;

export const selectTenantHolds = <Item extends Pick<Hold, 'tenant'>>(holds: readonly Item[], tenant: string): Item[] =>
  holds.filter((hold) => getHoldTenant(hold) === tenant);

/** The default tenant is stored as an absent key. */
export const toHeldTrace = (traceId: string, tenant = defaultTenant): HeldTrace =>
  tenant === defaultTenant ? { traceId } : { traceId, tenant };

export const formatHeldTraceKey = (trace: HeldTrace): string => `${getHoldTenant(trace)} ${trace.traceId}`;

export const formatHoldKey = (hold: HoldKey): string => `${formatHeldTraceKey(hold)} ${hold.ticket}`;

/** Qualifies a trace or ticket in a message. Empty for the default tenant. */
export const formatTenantSuffix = ({ tenant }: Pick<Hold, 'tenant'>): string =>
  tenant === undefined ? '' : ` in tenant ${tenant}`;

export const selectTraceHolds = (holds: readonly Hold[], trace: HeldTrace): Hold[] =>
  holds.filter((hold) => hold.traceId === trace.traceId && getHoldTenant(hold) === getHoldTenant(trace));

/** Returns the distinct traces of these holds. */
export const listHeldTraces = (holds: readonly Hold[]): HeldTrace[] => [
  ...new Map(holds.map((hold) => [formatHeldTraceKey(hold), toHeldTrace(hold.traceId, hold.tenant)])).values(),
];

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
