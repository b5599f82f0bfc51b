/**
 * Like Jepsen's nemesis, injects faults drawn from the seed until the fault phase ends. Each fault has its own ID and
 * random stream, so a run can be repeated without some of them. That is how a failing seed is minimized.
 */
import type { LogIndex, NodeId } from '../../src/raft/types.ts';
import type { ConfigurationTracker } from './configuration-tracker.ts';
import type { DeletionClients } from './deletion-clients.ts';
import type { FaultAtlas } from './fault-atlas.ts';
import type { Fault, FaultContext } from './faults/context.ts';
import { restoreReplacedEntries, damageUnreadEntry } from './faults/damage.ts';
import { deleteWithLaggingFollower, restoreOriginalPayload, stopBeforePurge } from './faults/deletion.ts';
import { faults } from './faults/faults.ts';
import { modeFaults } from './faults/mode.ts';
import { disconnect } from './faults/network.ts';
import { interruptTransfer, type Transfer } from './faults/transfer.ts';
import { createPackFaults } from './faults/packs.ts';
import { crashDuringBootstrap } from './faults/process.ts';
import type { ViolationMessage } from './invariants.ts';
import type { SimLinks } from './links.ts';
import type { SimRandom } from './platform/random.ts';
import type { SimScheduler } from './platform/scheduler.ts';
import type { SimNode } from './sim-node.ts';

export interface NemesisOptions {
  readonly nodes: readonly SimNode[];
  readonly links: SimLinks;
  readonly scheduler: SimScheduler;
  readonly random: SimRandom;
  readonly atlas: FaultAtlas;
  readonly configurations: ConfigurationTracker;
  readonly getVoters: () => readonly SimNode[];
  readonly getCommitIndex: () => number;
  readonly getObservedCounter: (node: SimNode) => number;
  readonly onLocalLogLost: (node: SimNode) => void;
  readonly reportViolation: (message: ViolationMessage) => void;
  /** IDs of the only faults to inject, or null for all. */
  readonly only: ReadonlySet<string> | null;
  readonly recordFault: (fault: string, nodes: readonly NodeId[]) => void;
}

/**
 * How a node stays unavailable while the majority must make progress without it. A `mute` node cannot send, and a
 * `deaf` one cannot receive.
 */
type Absence = 'dead' | 'paused' | 'cut off' | 'mute' | 'deaf';

export class Nemesis {
  /** Number of injections by fault name. */
  readonly counts = new Map<string, number>();
  readonly #options: NemesisOptions;
  /** Maximum time between two faults, in virtual milliseconds. */
  readonly #maxGapMs: number;
  readonly #absent = new Set<NodeId>();
  readonly #faultIds: string[] = [];
  #randomFaultCount = 0;
  #triggeredFaultCount = 0;
  #suppressedUntilMs = 0;
  #hasEnded = false;

  constructor(options: NemesisOptions) {
    this.#options = options;
    this.#maxGapMs = options.random.pick([900, 1_800, 3_600]);
  }

  /** IDs of the faults injected so far. */
  get faultIds(): readonly string[] {
    return this.#faultIds;
  }

  /** Injects faults at random intervals until the fault phase ends. */
  start(): void {
    const { scheduler, random } = this.#options;
    scheduler.after(random.between(50, this.#maxGapMs), () => {
      if (this.#hasEnded) return;
      this.#randomFaultCount += 1;
      const faultId = `${this.#randomFaultCount}`;
      const faultRandom = random.fork(`fault ${faultId}`);
      if (scheduler.nowMs >= this.#suppressedUntilMs)
        this.#inject(pickWeighted(faultRandom, faults), faultId, faultRandom);
      this.start();
    });
  }

  /** Additionally injects the faults for clusters that use AP mode. */
  startModeFaults(): void {
    const { scheduler, random } = this.#options;
    scheduler.after(random.between(500, 8_000), () => {
      if (this.#hasEnded) return;
      const { name, inject } = pickWeighted(random.fork(`mode ${scheduler.nowMs}`), modeFaults);
      this.#injectTriggered(name, inject);
      this.startModeFaults();
    });
  }

  /** Additionally injects the faults for clusters that delete traces. */
  startDeletionFaults(deletions: DeletionClients): void {
    const { scheduler, random } = this.#options;
    scheduler.after(random.fork(`deletion ${scheduler.nowMs}`).between(3_000, 12_000), () => {
      if (this.#hasEnded) return;
      this.#injectTriggered('deletion with one node behind', (context) =>
        deleteWithLaggingFollower(context, deletions),
      );
      this.startDeletionFaults(deletions);
    });
  }

  /** Additionally injects the faults for clusters that pack their logs. */
  startPackFaults(deletions: DeletionClients): void {
    const { scheduler } = this.#options;
    const random = this.#options.random.fork(`packs ${scheduler.nowMs}`);
    scheduler.after(random.between(500, 7_000), () => {
      if (this.#hasEnded) return;
      const { name, inject } = pickWeighted(random, createPackFaults(deletions));
      this.#injectTriggered(name, inject);
      this.startPackFaults(deletions);
    });
  }

  /** Called when `node` starts to bootstrap the cluster, or to join the bootstrap. */
  onBootstrapStarted(node: SimNode): void {
    this.#injectTriggered('crash during bootstrap', (context) => crashDuringBootstrap(context, node));
  }

  /** Called when a phase of a state transfer begins. */
  onTransferPhase(transfer: Transfer, deletions: DeletionClients): void {
    if (!this.#hasEnded)
      this.#injectTriggered('interrupted transfer', (context) => interruptTransfer(context, transfer, deletions));
  }

  /** Called when `node` has replaced conflicting entries. */
  onEntriesReplaced(node: SimNode): void {
    if (!this.#hasEnded)
      this.#injectTriggered('replaced entries restored', (context) => restoreReplacedEntries(context, node));
  }

  /** Called when a block that contains deleted traces has been committed. */
  onDeletedTracesCommitted(): void {
    if (!this.#hasEnded) this.#injectTriggered('stop before purge', stopBeforePurge);
  }

  #injectTriggered(name: string, inject: (context: FaultContext) => void): void {
    this.#triggeredFaultCount += 1;
    const faultId = `f${this.#triggeredFaultCount}`;
    this.#inject({ name, weight: 0, inject }, faultId, this.#options.random.fork(`following ${faultId}`));
  }

  #inject({ name, inject }: Fault, faultId: string, random: SimRandom): void {
    const { nodes, links, scheduler, atlas, configurations, getVoters } = this.#options;
    const { getCommitIndex, getObservedCounter, onLocalLogLost, reportViolation, only, recordFault } = this.#options;
    if (only?.has(faultId) === false) return;
    this.#faultIds.push(faultId);
    let isCounted = false;
    inject({
      nodes,
      links,
      scheduler,
      atlas,
      configurations,
      getVoters,
      random,
      getCommitIndex,
      getObservedCounter,
      onLocalLogLost,
      reportViolation,
      record: (description, ...affected) => {
        if (!isCounted) this.counts.set(name, (this.counts.get(name) ?? 0) + 1);
        isCounted = true;
        recordFault(
          `#${faultId} ${description}`,
          affected.map(({ id }) => id),
        );
      },
      schedule: (delayMs, action) => {
        scheduler.after(delayMs, () => {
          if (!this.#hasEnded) action();
        });
      },
      startNode: (node) => this.#startNode(node),
      suppressFaults: (durationMs) => (this.#suppressedUntilMs = scheduler.nowMs + durationMs),
      isSuppressed: () => scheduler.nowMs < this.#suppressedUntilMs,
    });
  }

  #startNode(node: SimNode): void {
    if (!this.#absent.has(node.id) && !this.#options.atlas.banned.has(node.id)) node.start();
  }

  /**
   * Ends the faults for a random majority, which must then make progress on its own while the other nodes stay dead,
   * paused or cut off. Damaged nodes count toward the absent minority, or the majority might lack entries that only
   * absent nodes have. Returns the healthy nodes, and whether they are all of the nodes.
   */
  healMajority(): { readonly healthyNodes: readonly SimNode[]; readonly isWholeCluster: boolean } {
    const { nodes, links, atlas, random, recordFault, getVoters } = this.#options;
    this.#endFaults();
    const damagedIds = new Set([...atlas.damaged, ...atlas.lostVoters]);
    const maxAbsent = random.below(3);
    const absent: SimNode[] = [];
    for (const node of random.shuffle(getVoters().filter(({ id }) => !damagedIds.has(id)))) {
      if (absent.length < maxAbsent && atlas.canDamage([...absent, node])) absent.push(node);
    }
    for (const node of absent) {
      this.#absent.add(node.id);
      const absence = random.pick<Absence>(['dead', 'paused', 'cut off', 'mute', 'deaf']);
      recordFault(`stays ${absence}`, [node.id]);
      if (absence === 'dead') node.crash(random.pick(['process', 'power']));
      else if (absence === 'paused') node.boot?.process.pause();
      else if (absence === 'cut off') disconnect(links, node, nodes);
      else
        for (const other of nodes)
          if (absence === 'mute') links.cut(node.id, other.id);
          else links.cut(other.id, node.id);
    }
    for (const node of nodes) if (!this.#absent.has(node.id)) this.#heal(node);
    const healthyNodes = nodes.filter(({ id }) => !this.#absent.has(id) && !atlas.lostVoters.has(id));
    return { healthyNodes, isWholeCluster: absent.length === 0 && atlas.lostVoters.size === 0 };
  }

  /**
   * Heals the remaining nodes. A node that its peers have rejected returns with an empty disk, as its error message
   * instructs the operator.
   */
  healAll(): void {
    const { nodes, atlas, recordFault } = this.#options;
    this.#endFaults();
    this.#absent.clear();
    recordFault('all is well', []);
    for (const node of nodes) {
      if (atlas.banned.delete(node.id)) {
        node.crash('process');
        atlas.markVoterLost(node);
        this.#options.onLocalLogLost(node);
        node.disk.wipe();
      }
      this.#heal(node);
    }
  }

  /**
   * A write that failed during a fault can stop its node after the faults have ended, for example because LevelDB
   * reports a failed compaction only on the next write. No fault will restart that node, so do it as an operator would.
   */
  onStoppedByWriteFailure(node: SimNode): void {
    if (!this.#hasEnded || this.#absent.has(node.id)) return;
    this.#options.scheduler.after(100, () => this.#startNode(node));
  }

  /** Corrupts an entry after the clients have stopped, so that only the scrub can find it. */
  damageUnreadEntry(): void {
    const { random } = this.#options;
    this.#inject({ name: 'unread entry damaged', weight: 0, inject: damageUnreadEntry }, 'last', random.fork('last'));
  }

  /**
   * Reverts an entry that a purge has rewritten, so that only the scrub can find the damage. `getOriginalPayload`
   * returns a block's payload from before any purge.
   */
  restoreOriginalPayload(getOriginalPayload: (index: LogIndex) => Uint8Array | undefined): void {
    const inject = (context: FaultContext): void => restoreOriginalPayload(context, getOriginalPayload);
    this.#inject({ name: 'original payload restored', weight: 0, inject }, 'mixed', this.#options.random.fork('mixed'));
  }

  #endFaults(): void {
    const { links } = this.#options;
    this.#hasEnded = true;
    links.heal();
    links.setFaults({});
  }

  #heal(node: SimNode): void {
    const { scheduler, atlas } = this.#options;
    node.disk.heal();
    node.skew.resync(scheduler.nowMs);
    atlas.skewed.delete(node.id);
    // Cancel any crash that a fault has armed.
    node.boot?.process.armCrashPoint(Infinity, () => undefined);
    node.boot?.process.resume();
    if (atlas.banned.has(node.id) || node.isStopping) node.crash('process');
    this.#startNode(node);
  }
}

function pickWeighted(random: SimRandom, table: readonly Fault[]): Fault {
  let remaining = random.below(table.reduce((sum, { weight }) => sum + weight, 0));
  for (const fault of table) {
    remaining -= fault.weight;
    if (remaining < 0) return fault;
  }
  throw new Error('weighted selection failed: check the fault weights');
}
