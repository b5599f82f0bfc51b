/** Builds and verifies the indexes of runs of packs (rules P15 to P17 in docs/protocol.md). */
import type { PackInfo } from '../../store/packs/pack-catalog.ts';
import { computeMaxRunBytes, planRuns } from '../../store/packs/run-planner.ts';
import { type BuiltRunIndex, encodeRunRecords } from '../../store/packs/run-records.ts';
import type { IndexedRun } from '../../store/packs/run-store.ts';
import { buildRunIndexTask, verifyRunIndexTask } from '../../store/runs/run-builder.ts';
import {
  Indexer,
  type IndexerOptions,
  type IndexKind,
  type IndexSource,
  type RunTask,
  type StoredIndex,
} from './indexer.ts';
import type { IngestMonitor } from './ingest-monitor.ts';

export interface RunIndexerOptions extends IndexerOptions {
  readonly columnCacheBytes: number;
  readonly ingestMonitor: Pick<IngestMonitor, 'isIdle'>;
  /** A purge waits for the workers' tasks, and would drop many of the new runs again. */
  readonly isPurging: () => boolean;
}

const runIndexKind: Omit<IndexKind, 'recomputeDelayMs'> = {
  jobName: 'run-indexing',
  sourcesPerRound: 1,
  messages: {
    buildFailed: 'failed to build a run index; will retry',
    corrupt: 'log scrub found a corrupt run index; rebuilding it',
    mismatch:
      'run index does not match its packs, so queries may have missed spans; rebuilding it. Please report this bug',
  },
};

/** A backlog of fewer packs, as after a purge, is not worth a log message. */
const minLoggedPacks = 256;

/** Valid while its inputs are unchanged, so that an idle node does not plan at every poll. */
interface CachedPlan {
  readonly version: number;
  readonly isIdle: boolean;
  readonly isTrimmed: boolean;
  readonly runs: readonly IndexSource[];
}

export class RunIndexer extends Indexer<BuiltRunIndex> {
  readonly #options: RunIndexerOptions;
  #plan: CachedPlan | null = null;
  #hasLoggedBacklog = false;

  constructor(options: RunIndexerOptions) {
    // Recomputing a run occupies a worker for long enough to delay the first queries after a restart.
    super(options, { ...runIndexKind, recomputeDelayMs: options.limits.scrubRunIndexDelayMs });
    this.#options = options;
  }

  /** The number of packs that are waiting for the index of their run. */
  get pendingPackCount(): number {
    return this.#plannedRuns.reduce((sum, { length }) => sum + length, 0);
  }

  get #plannedRuns(): readonly IndexSource[] {
    const { packs, limits, log, ingestMonitor, columnCacheBytes } = this.#options;
    const version = packs.catalog.version + packs.runs.version;
    const isIdle = ingestMonitor.isIdle();
    const isTrimmed = (log.base?.position.index ?? 0) > 0;
    if (this.#plan?.version !== version || this.#plan.isIdle !== isIdle || this.#plan.isTrimmed !== isTrimmed) {
      const maxRunBytes = computeMaxRunBytes(columnCacheBytes);
      const runs = planRuns(packs.catalog, packs.runs, { runPacks: limits.runPacks, maxRunBytes, isIdle, isTrimmed });
      this.#plan = { version, isIdle, isTrimmed, runs };
    }
    return this.#plan.runs;
  }

  protected plan(): IteratorObject<IndexSource> {
    return Iterator.from(this.#options.isPurging() ? [] : this.#plannedRuns);
  }

  protected override async prepare(round: readonly IndexSource[]): Promise<void> {
    this.#logBacklog();
    // This frees most of the space that the new index takes.
    await this.#options.packs.eraseIndexColumns(round.flat());
  }

  protected async build(source: IndexSource, records: readonly Uint8Array[], runTask: RunTask): Promise<BuiltRunIndex> {
    return encodeRunRecords(source, await runTask(buildRunIndexTask, records));
  }

  protected async install(indexes: readonly BuiltRunIndex[]): Promise<void> {
    for (const index of indexes) await this.#options.packs.installRunIndex(index);
    this.#logBacklog();
  }

  #logBacklog(): void {
    const { logger } = this.#options;
    const packs = this.pendingPackCount;
    if (this.#hasLoggedBacklog ? packs > 0 : packs < minLoggedPacks) return;
    this.#hasLoggedBacklog = packs > 0;
    if (packs > 0) logger.info({ packs }, 'building run indexes; queries are slower until they are complete');
    else logger.info({}, 'run indexes are complete');
  }

  protected findStored(info: PackInfo): StoredIndex | null {
    const { packs } = this.#options;
    const [run] = packs.runs.list(info.first, info.first);
    if (run?.first !== info.first) return null;
    return {
      source: packs.runs.listPacks(run),
      read: async () => {
        const chunks = await packs.runs.read(run, listAllChunks(run));
        return chunks ?? (packs.runs.isCorrupt(run) ? 'corrupt' : 'gone');
      },
      isListed: () => packs.runs.has(run),
      matches: (records, chunks, runTask) => runTask(verifyRunIndexTask, { records, chunks }),
      discard: () => packs.discardRunIndex(run),
    };
  }
}

const listAllChunks = ({ chunkCount }: IndexedRun): number[] => Array.from({ length: chunkCount }, (_, chunk) => chunk);
