/**
 * Legal holds as `holds` entries have them: changes, and now and then a list of all. So a hold costs little in the log, however many there
 * are, and what was released is soon forgotten.
 */
import type { LogIndex } from '../../raft/types.ts';
import type { ArchiveRecord, Hold } from './archive-record.ts';

export type HoldsEntry = ArchiveRecord & { readonly what: 'holds'; readonly index: LogIndex };
type HoldName = Pick<Hold, 'traceId' | 'ticket'>;
export type HoldChange = Pick<HoldsEntry, 'added' | 'ended'>;

/** A list of all holds comes after so many changes. Short lists are always whole. */
export const changesMax = 64;

const keyOf = ({ traceId, ticket }: HoldName): string => `${traceId} ${ticket}`;

/** What is held after these changes. The first entry has all holds. */
export function holdsOf(changes: readonly HoldChange[]): readonly Hold[] {
  const held = new Map<string, Hold>();
  for (const { added, ended } of changes) {
    for (const one of ended) held.delete(keyOf(one));
    for (const one of added) held.set(keyOf(one), one);
  }
  return [...held.values()];
}

/** The holds of `others` that `known` lacks, each once. */
export function holdsMissingFrom(known: readonly Hold[], others: readonly Hold[]): readonly Hold[] {
  const keys = new Set(known.map(keyOf));
  return holdsOf([{ added: others.filter((one) => !keys.has(keyOf(one))), ended: [] }]);
}

/** The next `holds` entry after these; `isWhole`: it has all holds, so the ones before are not needed any more. */
export function nextHolds(
  entries: readonly HoldsEntry[],
  change: HoldChange,
): HoldChange & { readonly isWhole: boolean } {
  const all = holdsOf([...entries, change]);
  const isWhole = all.length <= changesMax || entries.length >= changesMax;
  return isWhole ? { added: all, ended: [], isWhole } : { ...change, isWhole };
}
