/**
 * How a node comes to its log (rules A4, B1, B2). A node that belongs to a cluster starts its `LogGroup` at once, or after
 * a damaged entry was repaired. Any other node founds a cluster with the nodes of `--cluster`, or waits to be added to one.
 */
import { toError } from '../common/errors.ts';
import { Bootstrapper } from './membership/bootstrap.ts';
import { createVoterConfiguration } from '../raft/configuration.ts';
import type { LogBase, Mode, NodeId, TermRun } from '../raft/types.ts';
import type { LogConsumer } from './replica/log-consumer.ts';
import { CorruptEntryError } from '../store/storage-errors.ts';
import type { HardState } from '../store/log/hard-state.ts';
import type { BootstrapRecord, Hello } from './transport/transport.ts';
import { LogGroup, type LogGroupOptions, type NodeContext } from './log-group.ts';
import type { Logger } from '../common/logger.ts';
import type { BlockLog } from '../store/log/block-log.ts';

export interface GroupStartOptions {
  /** All nodes of `--cluster`, this one included, with their addresses; empty for a node that joins. */
  readonly members: ReadonlyMap<NodeId, string>;
  /** The mode of a new cluster. An existing cluster keeps its own (rule H13). Absent or null: CP. */
  readonly mode?: Mode | null;
  /** Consumers of the log besides the trace index. */
  readonly consumers?: readonly LogConsumer[];
}

export class GroupStart {
  readonly #parts: NodeContext;
  readonly #options: GroupStartOptions;
  readonly #tellPeers: () => void;
  #exports: LogGroupOptions['exports'] = { isBehind: false };
  #group: LogGroup | null = null;
  #founder: Bootstrapper | null = null;
  /** A founding or a repair, under way or complete. */
  #background: Promise<void> | null = null;
  #stopped = false;

  constructor(parts: NodeContext, options: GroupStartOptions, tellPeers: () => void) {
    this.#parts = parts;
    this.#options = options;
    this.#tellPeers = tellPeers;
  }

  /** null until this node belongs to a cluster, and has what it needs of its log. */
  get group(): LogGroup | null {
    return this.#group;
  }

  /** Why there is no group yet. */
  get waiting(): string {
    if (this.#founder !== null) return this.#founder.waiting;
    return this.#parts.entries.corruptCount > 0
      ? 'this node gets a damaged log entry from another node'
      : 'this node is starting';
  }

  get clusterId(): string | null {
    return this.#state.clusterId ?? this.#parts.log.clusterId;
  }

  /** The format level of the cluster, as far as this node knows; null while this node belongs to no cluster. */
  get formatLevel(): number | null {
    if (this.#group !== null) return this.#group.replica.status.formatLevel;
    const { base } = this.#parts.log;
    const { clusterId, formatLevel } = this.#state;
    return base === null && clusterId === null ? null : Math.max(base?.formatLevel ?? 1, formatLevel);
  }

  get #state(): HardState {
    const { state } = this.#parts.hardState;
    if (state === null) throw new Error('the hard state is gone');
    return state;
  }

  /** Called before this node connects to others. Resolves with a damaged entry if that must be repaired first. */
  async begin(exports: LogGroupOptions['exports']): Promise<CorruptEntryError | null> {
    this.#exports = exports;
    await this.#finishFounding();
    const { base } = this.#parts.log;
    // The hard state and the log name the same cluster: this incarnation was founded with it, or added.
    if (base === null || base.clusterId !== this.#state.clusterId) {
      this.#founder = this.#newFounder();
      return null;
    }
    const terms = await this.#findTerms();
    if (terms instanceof CorruptEntryError) return terms;
    await this.#startGroup(terms);
    return null;
  }

  /** Gets a damaged entry from another node, then starts the group. */
  repair(damage: CorruptEntryError): void {
    void this.#inBackground(this.#startRepaired(damage));
  }

  #inBackground(work: Promise<void>): Promise<void> {
    this.#background = work.catch((error: unknown) => this.#parts.fatal(toError(error)));
    return this.#background;
  }

  peerUp(hello: Hello): void {
    this.#founder?.onPeerUp(hello);
    this.#group?.offerFounding(hello);
  }

  peerDown(node: NodeId): void {
    this.#founder?.onPeerDown(node);
    this.#group?.replica.onDisconnect(node);
  }

  /**
   * Completes a founding that a crash interrupted: the founding record is on disk, but the hard state does not name the
   * cluster yet. The record lists this very incarnation, so this node need not ask the others. It may not be able to:
   * perhaps no other node has the record yet.
   */
  async #finishFounding(): Promise<void> {
    const { log, self } = this.#parts;
    const { base } = log;
    if (base === null || this.#state.clusterId !== null) return;
    if (!base.configuration.voters.includes(self)) return;
    await this.#writeFounded(base);
  }

  #newFounder(): Bootstrapper {
    return new Bootstrapper({
      ...this.#options,
      ...this.#parts,
      ...this.#parts.platform,
      clusterId: this.clusterId,
      joinCluster: (founding) => this.#inBackground(this.#joinCluster(founding)),
    });
  }

  /** Syncs the founding record, then starts the replica. */
  async #joinCluster(founding: BootstrapRecord): Promise<void> {
    const { log } = this.#parts;
    if (log.base === null) {
      const { clusterId, voters, formatLevel, modeEpoch } = founding;
      const facts = modeEpoch === 0 ? {} : { facts: { modeEpoch, early: {} } };
      await log.bootstrap({ clusterId, configuration: createVoterConfiguration(voters), formatLevel, ...facts });
    }
    await this.#writeFounded(founding);
    if (this.#stopped) return;
    // A log that lost its base record may be damaged elsewhere, too.
    const terms = await this.#findTerms();
    this.#founder = null;
    await (terms instanceof CorruptEntryError ? this.#startRepaired(terms) : this.#startGroup(terms));
  }

  /**
   * The hard state of a node that holds the founding record. It names the format level, so that a binary which cannot
   * read that level refuses to start.
   */
  #writeFounded({ clusterId, formatLevel }: Pick<BootstrapRecord, 'clusterId' | 'formatLevel'>): Promise<void> {
    const state = this.#state;
    return this.#parts.hardState.write({
      ...state,
      clusterId,
      formatLevel: Math.max(state.formatLevel, formatLevel),
      formatLevelWritten: Math.max(state.formatLevelWritten, formatLevel),
    });
  }

  #findTerms(): Promise<readonly TermRun[] | CorruptEntryError> {
    const { log, logger } = this.#parts;
    return findTermsOrCut(log, this.#state, logger);
  }

  /**
   * A damaged entry hides where a term begins. Gets that entry from a peer, then starts the replica. A peer can send
   * the entry even if its own replica does not run.
   */
  async #startRepaired(damage: CorruptEntryError): Promise<void> {
    const { log, entries, link } = this.#parts;
    const { commit } = this.#state;
    entries.setRaftState({ committed: () => commit, termAt: () => undefined });
    let terms: readonly TermRun[] | CorruptEntryError = damage;
    while (terms instanceof CorruptEntryError) {
      const offered = new Promise<LogBase>((resolve) => link.register({ trimmed: ({ base }) => resolve(base) }));
      const got = await Promise.race([entries.read(terms.index), offered]);
      // If the entry has expired in the meantime, this node does not need it any more.
      if ('position' in got) await log.adoptBase(got);
      terms = await findTerms(log);
    }
    if (!this.#stopped) await this.#startGroup(terms);
  }

  async #startGroup(terms: readonly TermRun[]): Promise<void> {
    const { consumers = [] } = this.#options;
    const options = { terms, consumers, exports: this.#exports, broadcastReport: this.#tellPeers };
    this.#group = await LogGroup.start(this.#parts, options);
    // The node may have stopped meanwhile, and `stop` found no group.
    if (this.#stopped) return this.#group.stop();
    this.#group.membersChanged();
    this.#parts.transport.onHelloChanged();
    this.#compareMode(this.#group);
  }

  /** A `--mode` that is out of date is no reason to stay away: after a power cut all nodes must come back (rule H13). */
  #compareMode({ localWrites }: LogGroup): void {
    const { mode = null } = this.#options;
    if (mode === null || mode === localWrites.modeApplied) return;
    this.#parts.logger.warn(
      { mode: localWrites.modeApplied },
      `the cluster is in mode ${localWrites.modeApplied}, so --mode ${mode} of this node has no effect. Correct --mode, or switch the cluster with \`quorate cluster mode ${mode}\``,
    );
  }

  stop(): void {
    this.#stopped = true;
    this.#group?.stop();
  }

  /** After `stop`. A founding under way would otherwise go on with a closed log, and leave a replica and an index open. */
  async close(): Promise<void> {
    await this.#background;
    await this.#group?.close();
  }
}

/** Returns the term runs of the log, which Raft needs to start, or the damaged entry that hides a term boundary. */
async function findTerms(log: BlockLog): Promise<readonly TermRun[] | CorruptEntryError> {
  try {
    return await log.readTermRuns();
  } catch (error) {
    if (error instanceof CorruptEntryError) return error;
    throw error;
  }
}

/**
 * Like `findTerms`, but returns a damaged entry only if other nodes have it: the log holds its promise, and the commit
 * index covers the entry. Any other damaged entry may have been replaced on all other nodes, and then none could send
 * it. So the log is cut below it, and the node gets the rest from the others, bound by its promise (rule A2).
 */
async function findTermsOrCut(
  log: BlockLog,
  { promised, commit }: Pick<HardState, 'promised' | 'commit'>,
  logger: Logger,
): Promise<readonly TermRun[] | CorruptEntryError> {
  for (;;) {
    const terms = await findTerms(log);
    if (!(terms instanceof CorruptEntryError)) return terms;
    if (terms.index <= commit && (await log.contains(promised))) return terms;
    logger.warn(
      { end: terms.index - 1 },
      `the log is damaged (${terms.message}), so this node keeps the entries up to ${terms.index - 1}. It gets the others from the other nodes by itself`,
    );
    await log.deleteFrom(terms.index);
  }
}
