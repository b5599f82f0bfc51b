/**
 * Tracks the injected damage, and decides which disks may be damaged next, like TigerBeetle's fault atlas (rule I3 in
 * docs/protocol.md). Every committed entry keeps an intact copy on a voter that can rejoin, so every violation is a bug
 * rather than unrecoverable data loss. Damaged and replaced disks together remain a minority.
 */
import type { ConfigurationChange } from '../../src/raft/configuration.ts';
import { asIndex, type Configuration, type NodeId, toNodeId, toReplicaId } from '../../src/raft/types.ts';
import type { ConfigurationTracker } from './configuration-tracker.ts';
import { listIndexes } from './pack-view.ts';
import type { SimNode } from './sim-node.ts';

export class FaultAtlas {
  /** Nodes that may have lost acknowledged entries, and have not caught up since. */
  readonly damaged = new Set<NodeId>();
  /** Nodes that were damaged at any time, and may therefore hold older versions of their entries. */
  readonly everDamaged = new Set<NodeId>();
  /** The process runs, by boot name, during which a fault corrupted a new pack before the node had verified it. */
  readonly bootsWithAlteredPack = new Set<string>();
  /** Nodes that were damaged while they were not potential voters. */
  readonly damagedNonVoters = new Set<NodeId>();
  /**
   * Nodes that have lost their identity as voters: they must rejoin as a new incarnation, or their peers have rejected
   * them.
   */
  readonly lostVoters = new Set<NodeId>();
  /**
   * Lost voters that must stay down. Peers keep the evidence for rejecting them only in memory, and may have lost it in
   * a restart.
   */
  readonly banned = new Set<NodeId>();
  /** Old committed entries that were corrupted on an otherwise intact node, as `node index`. */
  readonly holes = new Set<string>();
  /** Incarnations that must never take part again. */
  readonly retiredIncarnations = new Set<string>();
  /** Nodes whose clock is wrong. */
  readonly skewed = new Set<NodeId>();
  readonly #nodes: readonly SimNode[];
  readonly #configurations: ConfigurationTracker;

  constructor(nodes: readonly SimNode[], configurations: ConfigurationTracker) {
    this.#nodes = nodes;
    this.#configurations = configurations;
  }

  /**
   * Returns whether these nodes may lose data now. Damaged nodes must remain a minority of every possible voter set.
   */
  canDamage(nodes: readonly SimNode[]): boolean {
    return this.#keepsHealthyMajority(nodes, this.#configurations.getPossibleVoterSets());
  }

  /** Returns whether the change may be requested now, without leaving too many damaged nodes in a new voter set. */
  canChangeMembership(change: (configuration: Configuration) => ConfigurationChange | null): boolean {
    return this.#keepsHealthyMajority([], this.#configurations.getPossibleVoterSets(change));
  }

  #keepsHealthyMajority(nodes: readonly SimNode[], voterSets: readonly (readonly NodeId[])[]): boolean {
    const affected = new Set([...this.damaged, ...this.lostVoters, ...nodes.map(({ id }) => id)]);
    return voterSets.every((voterSet) => isMinority(voterSet, affected) && isMinority(voterSet, this.skewed));
  }

  /**
   * Returns whether the node's clock may be skewed. A majority of clocks must stay correct to judge the age of data
   * (rule E3).
   */
  canSkew(node: SimNode): boolean {
    const skewed = new Set([...this.skewed, node.id]);
    return this.#configurations.getPossibleVoterSets().every((voterSet) => isMinority(voterSet, skewed));
  }

  /** Returns whether the node is in any possible voter set. */
  isPotentialVoter({ id }: SimNode): boolean {
    return this.#configurations.getPossibleVoterSets().some((voterSet) => voterSet.includes(id));
  }

  /** Records that `node` has lost its identity as a voter. */
  markVoterLost(node: SimNode): void {
    const incarnation = node.view.hardState()?.incarnation;
    if (incarnation !== undefined) this.retiredIncarnations.add(incarnation);
    if (this.isPotentialVoter(node)) this.lostVoters.add(node.id);
  }

  /**
   * Returns whether `node` may lose its copy of an old committed entry, along with the rest of its pack. Two other
   * voters must have intact copies.
   */
  canLoseEntry(node: SimNode, index: number): boolean {
    const pack = node.view.packs.find(asIndex(index));
    if (pack === null) return this.#hasOtherCopies(node, index);
    return listIndexes(pack).every((packed) => packed <= node.view.base || this.#hasOtherCopies(node, packed));
  }

  #hasOtherCopies(node: SimNode, index: number): boolean {
    const voters = new Set<string>(this.#configurations.latest?.voters.map(toNodeId));
    const others = this.#nodes.filter(
      ({ id, view }) =>
        id !== node.id &&
        voters.has(id) &&
        !this.damaged.has(id) &&
        !this.lostVoters.has(id) &&
        view.entry(asIndex(index)) !== null,
    );
    return others.length >= 2;
  }

  /**
   * Called while the log of `node` ends before the last entry that the node has acknowledged. A corrupt old entry is
   * normally repaired in place. But if a term may start at that entry, a recovering node truncates its log there (rule
   * A2), and then counts as damaged.
   */
  onRecovering(node: SimNode, lastIndex: number): void {
    if (!this.holes.has(`${node.id} ${lastIndex + 1}`)) return;
    (this.isPotentialVoter(node) ? this.damaged : this.damagedNonVoters).add(node.id);
  }

  /**
   * Called when `node` reports that it has caught up. Clears its damage if its disk holds every entry up to
   * `commitIndex`.
   */
  onCaughtUp(node: SimNode, commitIndex: number): void {
    if (!this.damaged.has(node.id) && !this.lostVoters.has(node.id)) return;
    if (this.banned.has(node.id)) return;
    // A replaced disk is healthy again only once its new incarnation is a voter.
    if (this.lostVoters.has(node.id) && !this.#isVoterAgain(node)) return;
    for (let index = commitIndex; index > node.view.base; index -= 1)
      if (node.view.entry(asIndex(index)) === null) return;
    this.damaged.delete(node.id);
    this.lostVoters.delete(node.id);
  }

  #isVoterAgain({ id, view }: SimNode): boolean {
    const replica = toReplicaId(id, view.hardState()?.incarnation ?? '');
    return this.#configurations.latest?.voters.includes(replica) === true;
  }
}

function isMinority(voterSet: readonly NodeId[], subset: ReadonlySet<NodeId>): boolean {
  return voterSet.filter((id) => subset.has(id)).length <= Math.floor((voterSet.length - 1) / 2);
}
