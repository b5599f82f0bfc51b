/**
 * Faults for clusters that rewrite old entries as columnar packs. Packing takes only milliseconds, so random faults
 * rarely hit it. The *catalog* is a node's list of its packs.
 */
import { packStoreName } from '../../../src/store/packs/pack-store.ts';
import type { DeletionClients } from '../deletion-clients.ts';
import { catalogKeyRange, isIndexPart, type PackOnDisk } from '../pack-view.ts';
import type { SimNode } from '../sim-node.ts';
import type { Fault, FaultContext } from './context.ts';
import { corruptPack, damageIfAllowed, replaceDisk } from './damage.ts';
import { crash } from './process.ts';

/** The crash points before and after each write that packs, unpacks or erases entries. */
const packingSteps = /pack|compaction of log$/;
const packStoreWritten = /after a batch of log-packs/;

export const createPackFaults = (deletions: DeletionClients): readonly Fault[] => [
  { name: 'crash while packing', weight: 8, inject: crashWhilePacking },
  { name: 'write error while packing', weight: 3, inject: failWritesWhilePacking },
  { name: 'damaged pack catalog', weight: 3, inject: damageCatalog },
  { name: 'disk with packs replaced', weight: 4, inject: replaceDisk },
  { name: 'damaged run index', weight: 2, inject: damageRunIndex },
  { name: 'pack store lost', weight: 1, inject: losePackStore },
  { name: 'pack altered before verification', weight: 1, inject: alterNewPack },
  { name: 'slow packing', weight: deletions.isEnabled ? 8 : 3, inject: (ctx) => delayNewPacks(ctx, deletions) },
];

/** Calls `action` when a random voter reaches the `count`th matching crash point. */
function atStep(ctx: FaultContext, count: number, steps: RegExp, action: (node: SimNode, step: string) => void): void {
  const node = ctx.random.pick(ctx.getVoters());
  const onReached = (step: string): void => {
    if (!ctx.isSuppressed()) action(node, step);
  };
  node.boot?.process.armCrashPoint(count, onReached, steps);
}

function crashWhilePacking(ctx: FaultContext): void {
  atStep(ctx, 1 + ctx.random.below(20), packingSteps, (node, step) => {
    const kind = ctx.random.pick(['process', 'power'] as const);
    ctx.record(`${kind} crash ${step}`, node);
    node.crash(kind);
    ctx.schedule(ctx.random.between(20, 500), () => ctx.startNode(node));
  });
}

/** The node must stop, and a failed batch can still turn out to be on disk (rule A5 in docs/protocol.md). */
function failWritesWhilePacking(ctx: FaultContext): void {
  atStep(ctx, 1 + ctx.random.below(20), packingSteps, (node, step) => {
    const store = step.endsWith(packStoreName) ? packStoreName : 'log';
    ctx.record(`writes of ${store} fail ${step}`, node);
    node.disk.failWrites(store, ctx.random.pick(['io', 'io', 'full']));
    ctx.schedule(ctx.random.between(100, 800), () => {
      node.disk.heal();
      ctx.startNode(node);
    });
  });
}

/** The packs are intact, so the node must restore their catalog records (rule P3). */
function damageCatalog(ctx: FaultContext): void {
  const node = ctx.random.pick(ctx.getVoters());
  const [description, damage] = ctx.random.pick<[string, () => void]>([
    ['bit of the pack catalog flipped', () => node.disk.flipBit('log', catalogKeyRange)],
    ['record of the pack catalog garbled', () => node.disk.garble('log', catalogKeyRange)],
    ['table of the pack catalog lost', () => node.disk.loseTable('log', catalogKeyRange)],
  ]);
  if (node.view.packs.packs.length > 0) damageIfAllowed(ctx, description, node, damage);
}

/** The index is derived from its packs, so any number of nodes must tolerate this (rule P15). */
function damageRunIndex(ctx: FaultContext): void {
  const node = ctx.random.pick(ctx.getVoters());
  const packStore = node.disk.keyValues.get(packStoreName);
  if (packStore === undefined) return;
  ctx.record('bits of run indexes flipped', node);
  for (const key of packStore.contents.all().filter(isIndexPart)) {
    const bytes = Uint8Array.from(packStore.contents.get(key) ?? []);
    if (bytes.length === 0 || ctx.random.below(32) > 0) continue;
    ctx.random.flipBit(bytes);
    packStore.corruptValue(key, bytes);
  }
}

function losePackStore(ctx: FaultContext): void {
  const node = ctx.random.pick(ctx.getVoters());
  if (node.view.packs.packs.length > 0)
    damageIfAllowed(ctx, 'pack store lost', node, () => node.disk.loseStore(packStoreName));
}

/** Returns the stored packs that have not replaced their entries yet. */
const listNewPacks = ({ view }: SimNode): PackOnDisk[] =>
  view.packVersions.filter(({ first, last }) => view.packs.find(first) === null && view.entry(last) !== null);

/** Corrupts a pack right after it is written. It must then fail verification, and not replace its entries (rule P2). */
function alterNewPack(ctx: FaultContext): void {
  atStep(ctx, 1, packStoreWritten, (node) => {
    const { boot } = node;
    const pack = listNewPacks(node).at(0);
    if (boot === null || pack === undefined) return;
    ctx.record('new pack altered', node);
    ctx.atlas.bootsWithAlteredPack.add(boot.name);
    corruptPack(ctx, node, pack);
    // Packing resumes only after a restart.
    ctx.schedule(ctx.random.between(1_000, 5_000), () => {
      if (node.boot === boot && !ctx.isSuppressed()) crash(ctx, node, 'process');
    });
  });
}

/** Holds back new packs for long enough that a trim, a repair or a deletion overtakes them. */
function delayNewPacks(ctx: FaultContext, deletions: DeletionClients): void {
  atStep(ctx, 1, packStoreWritten, (node) => {
    ctx.record('compaction of the pack store stalls', node);
    node.disk.keyValue(packStoreName).nextCompactionDelayMs = ctx.random.between(1_000, 3_000);
    const payloads = listNewPacks(node).flatMap(({ entries }) => entries?.map(({ payload }) => payload) ?? []);
    const traces = deletions.findLongLivedTraces(payloads).slice(0, 1);
    if (traces.length > 0) ctx.schedule(0, () => deletions.deleteNow(node.id, traces));
  });
}
