/**
 * Checks every durable change to a node's packs against the entries that its disk held before (invariants X13 and X14
 * in invariants.ts).
 */
import { minWritableFormatLevel } from '../../src/raft/format-level.ts';
import type { PackInfo } from '../../src/store/packs/pack-catalog.ts';
import { describePack } from '../../src/store/packs/pack-format.ts';
import type { PackChange } from './disk-view.ts';
import { assertInvariant } from './invariant-checker.ts';
import type { SimNode } from './sim-node.ts';

export function checkEntriesPreserved({ id, view }: SimNode, change: PackChange): void {
  const isPacking = change.records.some(({ state }) => state === 'packed');
  // A state transfer may abandon packs that it has written but not yet recorded in the hard state (rule P11).
  const state = view.hardState();
  const lastRequired = state?.isTransferring === true ? state.commit : Infinity;
  for (const [index, previous] of change.previousEntries) {
    const isTruncated = !isPacking && change.deletedIndexes.has(index);
    if (index <= view.base || index > lastRequired || isTruncated) continue;
    const entry = view.entry(index);
    assertInvariant(entry !== null, () => `X13: ${id} lost entry ${index} when it changed its packs`);
    const isRewritten = change.writtenIndexes.has(index) && entry?.hash === previous.hash;
    assertInvariant(
      isRewritten || (entry !== null && Buffer.compare(entry.record, previous.record) === 0),
      () => `X13: ${id} altered entry ${index} when it changed its packs`,
    );
  }
}

/** Checks a pack that has just replaced its entries. */
export function checkPackAllowed(node: SimNode, pack: PackInfo, highestCommitted: number): void {
  const describe = (): string => `${node.id} wrote the ${describePack(pack)}`;
  const { commit = 0, formatLevel = 0, isTransferring = false } = node.view.hardState() ?? {};
  assertInvariant(
    pack.last <= Math.min(isTransferring ? Infinity : commit, highestCommitted),
    () => `X14: ${describe()}, but its commit index is ${commit}, and ${highestCommitted} entries are applied`,
  );
  assertInvariant(
    formatLevel >= Math.min(minWritableFormatLevel, node.formats.newest),
    () => `U6: ${describe()}, but its hard state records format level ${formatLevel}`,
  );
}
