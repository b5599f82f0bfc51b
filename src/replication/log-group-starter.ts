/**
 * Starts a node's `LogGroup` (rules A4, B1, B2 in docs/protocol.md). A node that belongs to a cluster starts it
 * immediately, or after repairing a corrupt entry. Any other node bootstraps a cluster with the nodes in `--cluster`,
 * or waits to be added to one. A node that was added first copies its data from another member (rule P10).
 */
import { toError } from '../common/errors.ts';
import { formatTransferProgress } from '../common/format.ts';
import { Bootstrapper } from './membership/bootstrap.ts';
import { createVoterConfiguration } from '../raft/configuration.ts';
import type { LogBase, Mode, NodeId, TermRun } from '../raft/types.ts';
import type { LogConsumer } from './replica/log-consumer.ts';
import { CorruptEntryError } from '../store/storage-errors.ts';
import type { HardState } from '../store/log/hard-state.ts';
import { needsStateTransfer, StateTransfer } from './transfer/state-transfer.ts';
import type { BootstrapRecord, Hello, TransferProgress } from './transport/transport.ts';
import { LogGroup, type LogGroupOptions, type NodeContext } from './log-group.ts';
import type { BlockLog } from '../store/log/block-log.ts';

export interface LogGroupStarterOptions {
  /** The nodes in `--cluster` and their addresses, including this node. Empty for a joining node. */
  readonly members: ReadonlyMap<NodeId, string>;
  /** The mode of a new cluster, CP by default. An existing cluster keeps its own mode (rule H13). */
  readonly mode?: Mode | null;
  /** Log consumers in addition to the built-in ones. */
  readonly consumers?: readonly LogConsumer[];
}

export class LogGroupStarter {
  readonly #context: NodeContext;
  readonly #options: LogGroupStarterOptions;
  readonly #broadcastReport: () => void;
  #exportQueue: LogGroupOptions['exportQueue'] = { isOverloaded: false };
  #group: LogGroup | null = null;
  #bootstrapper: Bootstrapper | null = null;
  #transfer: StateTransfer | null = null;
  /** A running or finished bootstrap, state transfer or repair. */
  #backgroundTask: Promise<void> | null = null;
  #stopped = false;

  constructor(context: NodeContext, options: LogGroupStarterOptions, broadcastReport: () => void) {
    this.#context = context;
    this.#options = options;
    this.#broadcastReport = broadcastReport;
  }

  /** Null until this node belongs to a cluster and has the entries that it needs to start. */
  get group(): LogGroup | null {
    return this.#group;
  }

  /** The reason why there is no group yet. */
  get notReadyReason(): string {
    const progress = this.transferProgress;
    if (progress !== null) return `this node is ${formatTransferProgress(progress)}`;
    if (this.#transfer !== null) return 'this node is waiting for a member from which to copy its data';
    if (this.#bootstrapper !== null) return this.#bootstrapper.notReadyReason;
    return this.#context.logReader.corruptCount > 0
      ? 'this node is repairing a corrupt log entry from another node'
      : 'this node is starting';
  }

  /** Null unless this node is copying its data from a donor. */
  get transferProgress(): TransferProgress | null {
    return this.#transfer?.progress ?? null;
  }

  get clusterId(): string | null {
    return this.#hardState.clusterId ?? this.#context.log.clusterId;
  }

  /** The cluster's format level as known to this node, or null while it belongs to no cluster. */
  get formatLevel(): number | null {
    if (this.#group !== null) return this.#group.replica.status.formatLevel;
    const { base } = this.#context.log;
    const { clusterId, formatLevel } = this.#hardState;
    return base === null && clusterId === null ? null : Math.max(base?.formatLevel ?? 1, formatLevel);
  }

  get #hardState(): HardState {
    const { state } = this.#context.hardState;
    if (state === null) throw new Error('hard state is missing');
    return state;
  }

  /**
   * Starts the group, or prepares to bootstrap. Call it before this node connects to its peers. Resolves with an error
   * if a corrupt entry must be repaired first.
   */
  async start(exportQueue: LogGroupOptions['exportQueue']): Promise<CorruptEntryError | null> {
    this.#exportQueue = exportQueue;
    await this.#resumeBootstrap();
    const { base } = this.#context.log;
    // This incarnation belongs to a cluster only if its hard state and its log name the same one.
    if (base === null || base.clusterId !== this.#hardState.clusterId) {
      this.#bootstrapper = this.#createBootstrapper();
      return null;
    }
    if (needsStateTransfer(this.#context)) {
      void this.#runInBackground(this.#transferAndStart());
      return null;
    }
    const termRuns = await this.#findTermRunsOrTruncate();
    if (termRuns instanceof CorruptEntryError) return termRuns;
    await this.#startGroup(termRuns);
    return null;
  }

  /** Fetches a corrupt entry from a peer, and then starts the group. */
  repair(corruption: CorruptEntryError): void {
    void this.#runInBackground(this.#repairAndStart(corruption));
  }

  #runInBackground(work: Promise<void>): Promise<void> {
    this.#backgroundTask = work.catch((error: unknown) => this.#context.fatal(toError(error)));
    return this.#backgroundTask;
  }

  onPeerUp(hello: Hello): void {
    this.#bootstrapper?.onPeerUp(hello);
    this.#group?.offerBootstrapRecord(hello);
  }

  onPeerDown(node: NodeId): void {
    this.#bootstrapper?.onPeerDown(node);
    this.#group?.replica.onDisconnect(node);
  }

  /**
   * Completes a bootstrap that a crash interrupted after the bootstrap record was written but before the hard state
   * named the cluster. The record lists this exact incarnation, so this node proceeds without its peers, which may not
   * have the record yet.
   */
  async #resumeBootstrap(): Promise<void> {
    const { log, self } = this.#context;
    const { base } = log;
    if (base === null || this.#hardState.clusterId !== null) return;
    if (!base.configuration.voters.includes(self)) return;
    await this.#writeBootstrappedState(base);
  }

  #createBootstrapper(): Bootstrapper {
    return new Bootstrapper({
      ...this.#options,
      ...this.#context,
      ...this.#context.platform,
      clusterId: this.clusterId,
      joinCluster: (record) => this.#runInBackground(this.#joinCluster(record)),
    });
  }

  /** Syncs the bootstrap record, and then starts the replica. */
  async #joinCluster(record: BootstrapRecord): Promise<void> {
    const { log } = this.#context;
    if (log.base === null) {
      const { clusterId, voters, formatLevel, modeEpoch } = record;
      const configuration = createVoterConfiguration(voters);
      // On disk, `facts` is the log metadata, and `early` holds each disk's newest replicated local block.
      const metadataField = modeEpoch === 0 ? {} : { facts: { modeEpoch, early: {} } };
      await log.bootstrap({ clusterId, configuration, formatLevel, ...metadataField });
    }
    await this.#writeBootstrappedState(record);
    if (!this.#stopped) await this.#transferAndStart();
  }

  async #transferAndStart(): Promise<void> {
    if (needsStateTransfer(this.#context)) {
      this.#bootstrapper = null;
      this.#transfer = new StateTransfer(this.#context);
      await this.#transfer.run();
      this.#transfer = null;
    }
    if (this.#stopped) return;
    // A log that has lost its base record may also be corrupt elsewhere.
    const termRuns = await this.#findTermRunsOrTruncate();
    this.#bootstrapper = null;
    await (termRuns instanceof CorruptEntryError ? this.#repairAndStart(termRuns) : this.#startGroup(termRuns));
  }

  /**
   * Writes the hard state of a node that has the bootstrap record. It includes the format level, so that a binary that
   * cannot read that level fails to start.
   */
  #writeBootstrappedState(record: Pick<BootstrapRecord, 'clusterId' | 'formatLevel'>): Promise<void> {
    const { clusterId, formatLevel } = record;
    const state = this.#hardState;
    return this.#context.hardState.write({
      ...state,
      clusterId,
      formatLevel: Math.max(state.formatLevel, formatLevel),
      formatLevelWritten: Math.max(state.formatLevelWritten, formatLevel),
    });
  }

  /**
   * Like `findTermRuns`, but returns the error for a corrupt entry only if another node is certain to have that entry:
   * it is committed, and the log still contains its durable tail. Any other entry may have been replaced on all other
   * nodes, so none could serve it. In that case, the log is truncated before the entry, and the node recovers the rest
   * from its peers (rule A2).
   */
  async #findTermRunsOrTruncate(): Promise<readonly TermRun[] | CorruptEntryError> {
    const { log, logger } = this.#context;
    const { promised: durableTail, commit } = this.#hardState;
    for (;;) {
      const termRuns = await findTermRuns(log);
      if (!(termRuns instanceof CorruptEntryError)) return termRuns;
      if (termRuns.index <= commit && (await log.contains(durableTail))) return termRuns;
      logger.warn(
        { end: termRuns.index - 1, reason: termRuns.message },
        'truncating corrupt log; the dropped entries will be fetched from other nodes',
      );
      await log.deleteFrom(termRuns.index);
    }
  }

  /**
   * Fetches a corrupt entry that hides a term boundary from a peer, and then starts the replica. A peer can serve the
   * entry even if its own replica is not running.
   */
  async #repairAndStart(corruption: CorruptEntryError): Promise<void> {
    const { log, logReader, link } = this.#context;
    const { commit } = this.#hardState;
    logReader.setRaftState({ committed: () => commit, termAt: () => undefined });
    let termRuns: readonly TermRun[] | CorruptEntryError = corruption;
    while (termRuns instanceof CorruptEntryError) {
      const offeredBase = new Promise<LogBase>((resolve) => link.register({ trimmed: ({ base }) => resolve(base) }));
      const result = await Promise.race([logReader.read(termRuns.index), offeredBase]);
      // If the entry has expired in the meantime, this node no longer needs it.
      if ('position' in result) await log.adoptBase(result);
      termRuns = await findTermRuns(log);
    }
    if (!this.#stopped) await this.#startGroup(termRuns);
  }

  async #startGroup(termRuns: readonly TermRun[]): Promise<void> {
    const { consumers = [] } = this.#options;
    const options = { termRuns, consumers, exportQueue: this.#exportQueue, broadcastReport: this.#broadcastReport };
    this.#group = await LogGroup.start(this.#context, options);
    // The node may have been stopped in the meantime, before there was a group to stop.
    if (this.#stopped) return this.#group.stop();
    this.#group.onMembershipChange();
    this.#context.transport.onHelloChanged();
    this.#warnOnModeMismatch(this.#group);
  }

  /** A stale `--mode` is only a warning, because all nodes must be able to restart after a power failure (rule H13). */
  #warnOnModeMismatch({ localWrites }: LogGroup): void {
    const { mode = null } = this.#options;
    if (mode === null || mode === localWrites.appliedMode) return;
    this.#context.logger.warn(
      { mode: localWrites.appliedMode },
      `ignoring --mode ${mode} because the cluster is in ${localWrites.appliedMode} mode; update the flag, or run \`quorate cluster mode ${mode}\``,
    );
  }

  stop(): void {
    this.#stopped = true;
    this.#transfer?.stop();
    this.#group?.stop();
  }

  /**
   * Call after `stop`. Waits for a running bootstrap, which would otherwise use a closed log and leak a replica and a
   * trace index.
   */
  async close(): Promise<void> {
    await this.#backgroundTask;
    await this.#group?.close();
  }
}

/** Returns the term runs that Raft needs to start, or the error for a corrupt entry that hides a term boundary. */
async function findTermRuns(log: BlockLog): Promise<readonly TermRun[] | CorruptEntryError> {
  try {
    return await log.readTermRuns();
  } catch (error) {
    if (error instanceof CorruptEntryError) return error;
    throw error;
  }
}
