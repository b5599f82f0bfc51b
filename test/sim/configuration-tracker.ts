/**
 * Tracks every cluster configuration that has been written to a disk, and those that may still take effect. The
 * invariant checker uses it to compute quorums, and `FaultAtlas` to decide which disks may be damaged.
 */
import {
  applyConfigurationChange,
  type ConfigurationChange,
  getVoterSets,
  isJoint,
  leaveJoint,
  promoteLearners,
} from '../../src/raft/configuration.ts';
import {
  type Configuration,
  type IndexedConfiguration,
  type Entry,
  type NodeId,
  toNodeId,
} from '../../src/raft/types.ts';
import { limits } from '../../src/common/limits.ts';
import { decodeConfiguration } from '../../src/store/log/configuration-record.ts';
import type { EntryOnDisk } from './entry-on-disk.ts';

export class ConfigurationTracker {
  /** In index order. Empty until the cluster is bootstrapped. */
  readonly #committed: IndexedConfiguration[] = [];
  readonly #written = new Map<string, IndexedConfiguration>();
  /** The nodes that bootstrap the cluster. They stand in for the voters until the first configuration is known. */
  readonly #initialVoters: readonly NodeId[];
  /** Changes that operators have requested and that may still reach a log. */
  readonly #requestedChanges = new Set<(configuration: Configuration) => ConfigurationChange | null>();
  /** The cached result of `getPossibleVoterSets()`, or null if it is outdated. */
  #cachedVoterSets: NodeId[][] | null = null;
  // Coverage flags.
  sawJoint = false;
  sawPromotion = false;
  sawReplacement = false;

  constructor(initialVoters: readonly NodeId[]) {
    this.#initialVoters = initialVoters;
  }

  /** Records the initial configuration, as reported by a replica. */
  onBootstrapped(configuration: Configuration): void {
    if (this.#committed.length > 0) return;
    this.#committed.push({ index: 0 as IndexedConfiguration['index'], configuration });
    this.#cachedVoterSets = null;
  }

  /** Called when an entry becomes durable on any disk. */
  onWritten(entry: EntryOnDisk): void {
    if (entry.configuration === null) return;
    this.#cachedVoterSets = null;
    this.#written.set(`${entry.index} ${entry.hash}`, { index: entry.index, configuration: entry.configuration });
  }

  onCommitted(entry: Entry): void {
    if (entry.kind !== 'configuration') return;
    const { configuration } = decodeConfiguration(entry.payload);
    this.#cachedVoterSets = null;
    const previous = this.latest;
    if (previous !== null) this.#recordCoverage(previous, configuration);
    this.#committed.push({ index: entry.index, configuration });
    for (const [key, { index }] of this.#written) if (index <= entry.index) this.#written.delete(key);
  }

  #recordCoverage(previous: Configuration, configuration: Configuration): void {
    if (isJoint(configuration)) this.sawJoint = true;
    for (const { replica, replaces } of previous.learners) {
      if (!configuration.voters.includes(replica)) continue;
      this.sawPromotion = true;
      if (replaces !== null && toNodeId(replaces) === toNodeId(replica)) this.sawReplacement = true;
    }
  }

  /** The latest committed configuration, or null before bootstrap. */
  get latest(): Configuration | null {
    return this.#committed.at(-1)?.configuration ?? null;
  }

  /** Returns the configuration in force at a committed index, or null before bootstrap. */
  getConfigurationAt(index: number): IndexedConfiguration | null {
    return this.#committed.findLast((indexed) => indexed.index <= index) ?? null;
  }

  isCommitted(index: number): boolean {
    return this.#committed.some((indexed) => indexed.index === index);
  }

  /**
   * Returns the configurations whose quorum may have committed the entry at `index`: the one in force there, and later
   * ones.
   */
  getDecidingConfigurations(index: number): readonly Configuration[] {
    const position = this.#committed.findLastIndex((indexed) => indexed.index <= index);
    const later = [...this.#written.values()].filter((indexed) => indexed.index > index);
    const candidates = [...this.#committed.slice(Math.max(0, position)), ...later];
    // A joint configuration below `index` is already committed, so the leader may have left it.
    const earlierJoint = candidates.filter((joint) => joint.index < index && isJoint(joint.configuration));
    return [
      ...candidates.map(({ configuration }) => configuration),
      ...earlierJoint.map(({ configuration }) => leaveJoint(configuration)),
    ];
  }

  /** Registers a requested change. It is considered possible until `end` is called. */
  beginRequest(change: (configuration: Configuration) => ConfigurationChange | null): { end: () => void } {
    this.#requestedChanges.add(change);
    return { end: () => this.#requestedChanges.delete(change) };
  }

  /**
   * Returns every set of nodes whose majority is needed now or may be needed soon. Covers configurations in any log,
   * requested changes, the exit from joint consensus, and the promotion of learners.
   */
  getPossibleVoterSets(
    extraChange: ((configuration: Configuration) => ConfigurationChange | null) | null = null,
  ): NodeId[][] {
    // A requested change depends on the current disk of its node, so the result cannot be cached.
    if (extraChange !== null || this.#requestedChanges.size > 0) return this.#computeVoterSets(extraChange);
    return (this.#cachedVoterSets ??= this.#computeVoterSets(null));
  }

  #computeVoterSets(extraChange: ((configuration: Configuration) => ConfigurationChange | null) | null): NodeId[][] {
    const { latest } = this;
    if (latest === null) return [[...this.#initialVoters]];
    const changes = [...this.#requestedChanges, ...(extraChange === null ? [] : [extraChange])];
    const logged = [latest, ...[...this.#written.values()].map(({ configuration }) => configuration)];
    const voterSets: NodeId[][] = [];
    let configurations: readonly Configuration[] = logged;
    // Look ahead by one requested change, with the automatic transitions before and after it.
    for (let depth = 0; depth < 2; depth += 1) {
      const reachable = configurations.flatMap(listWithSuccessors);
      voterSets.push(...reachable.flatMap(getVoterSets).map((voterSet) => voterSet.map(toNodeId)));
      configurations = reachable.flatMap((configuration) =>
        isJoint(configuration) ? [] : changes.flatMap((change) => tryApplyChange(configuration, change(configuration))),
      );
      if (configurations.length === 0) break;
    }
    return voterSets;
  }
}

function tryApplyChange(configuration: Configuration, change: ConfigurationChange | null): Configuration[] {
  if (change === null) return [];
  const next = applyConfigurationChange(configuration, change, limits.votersMax);
  return typeof next === 'string' ? [] : [next];
}

/** Returns a configuration and its automatic successors: leaving joint consensus and promoting learners. */
function listWithSuccessors(configuration: Configuration): Configuration[] {
  const beforePromotion = isJoint(configuration) ? [configuration, leaveJoint(configuration)] : [configuration];
  const last = beforePromotion.at(-1) ?? configuration;
  const promoted = listSubsets(last.learners).map((learners) => promoteLearners(last, learners));
  return [...beforePromotion, ...promoted, ...promoted.map(leaveJoint)];
}

function listSubsets<Item>(items: readonly Item[]): Item[][] {
  return items.reduce<Item[][]>((subsets, item) => [...subsets, ...subsets.map((subset) => [...subset, item])], [[]]);
}
