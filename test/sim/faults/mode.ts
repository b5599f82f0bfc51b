/** What only matters where a cluster is in mode AP at times: operators who switch, nodes that are left alone, damaged own logs. */
import { toError, QuorateError } from '../../../src/common/errors.ts';
import { localStores } from '../../../src/replication/ap/local-log.ts';
import { limits } from '../../../src/common/limits.ts';
import { modes } from '../../../src/raft/types.ts';
import { anyNode, type Fault, type FaultContext } from './context.ts';
import { damageWhileDown } from './damage.ts';

export const modeFaults: readonly Fault[] = [
  { name: 'mode switch', weight: 8, bring: switchMode },
  { name: 'left alone', weight: 4, bring: leaveAlone },
  { name: 'own log damaged', weight: 2, bring: damageOwnLog },
  { name: 'own index damaged', weight: 2, bring: damageOwnIndex },
];

/** The deadline, by a clock that runs a tenth too slow, and a little. */
const timeoutMs = limits.writeDeadlineMs * 1.1 + 1_000;

/** An operator asks any node for another mode, or for the one that is in force. */
function switchMode(f: FaultContext): void {
  const asked = anyNode(f);
  const mode = f.random.pick(modes);
  const { boot } = asked;
  if (boot?.store == null) return;
  const { store, process } = boot;
  const startMs = f.scheduler.nowMs;
  const expected = f.random.chance(0.3) ? store.cluster.mode.epoch : null;
  f.note(`asked for mode ${mode}`, asked);
  const cancel = f.scheduler.after(timeoutMs, () => {
    if (process.hasRunSince(startMs))
      f.broken(`L2: ${asked.id} ran all the time, was asked for mode ${mode} and did not answer`);
  });
  store.cluster.changeMode({ mode, expected }).then(
    ({ epoch }) => {
      if (!process.alive) return;
      cancel();
      f.note(`mode ${mode} in epoch ${epoch}`);
    },
    (error: unknown) => {
      if (!process.alive) return;
      cancel();
      if (!(error instanceof QuorateError))
        f.broken(`L6: ${asked.id} was asked for mode ${mode}: ${toError(error).stack}`);
    },
  );
}

/** All lose power; one starts before the others, and must show what it acknowledged (rule H5). */
function leaveAlone(f: FaultContext): void {
  const node = anyNode(f);
  f.note('all lose power, and one starts alone', node);
  for (const other of f.nodes) {
    other.crash('power');
    if (other !== node) f.later(f.random.between(1_500, 5_000), () => f.start(other));
  }
  f.later(f.random.between(20, 200), () => {
    f.start(node);
    f.later(f.random.between(50, 400), () => f.note('clients come back', node));
  });
}

function damageOwnLog(f: FaultContext): void {
  const node = anyNode(f);
  const { log } = localStores;
  if (!node.disk.keyValues.has(log) || f.isQuiet()) return;
  const [what, damage] = f.random.pick<[string, () => void]>([
    ['own log cut', () => node.disk.cutLog(log)],
    ['batch of the own log vanished', () => node.disk.dropBatch(log)],
    ['bit of the own log flipped', () => node.disk.flipBit(log)],
    ['table of the own log lost', () => node.disk.forget(log)],
    ['value of the own log garbled', () => node.disk.garble(log)],
    ['own log lost', () => node.disk.loseStore(log)],
  ]);
  damageWhileDown(f, what, node, () => {
    f.ownLogLost(node);
    damage();
  });
}

/** The index promises nothing: no span may be missing. */
function damageOwnIndex(f: FaultContext): void {
  const node = anyNode(f);
  const { index } = localStores;
  if (!node.disk.keyValues.has(index)) return;
  const [what, damage] = f.random.pick<[string, () => void]>([
    ['own index cut', () => node.disk.cutLog(index)],
    ['bit of the own index flipped', () => node.disk.flipBit(index)],
    ['own index refuses to open', () => node.disk.failOpen(index)],
    ['own index lost', () => node.disk.loseStore(index)],
  ]);
  damageWhileDown(f, what, node, damage);
}
