/**
 * Builds the edge tables of the service map in the background (rule S13 in docs/protocol.md): first those of the index
 * windows on disk, newest first, and then those of closed hours. Queries join the windows that it has not reached.
 */
import { toError } from '../common/errors.ts';
import { limits } from '../common/limits.ts';
import { BackgroundJob } from '../platform/background-job.ts';
import { unlimited } from '../platform/semaphore.ts';
import { Sleeper } from '../platform/timers.ts';
import type { ReadView } from '../query/read-view.ts';
import { type OrderedLog, orderLogs } from '../query/service-map/edge-join.ts';
import { mergeEdgeTablesTask } from '../query/service-map/edge-table-tasks.ts';
import type { EdgeTableCounts } from '../query/service-map/read-call-rows.ts';
import { WindowJoiner } from '../query/service-map/window-joiner.ts';
import { allTime } from '../query/time/time-range.ts';
import { minFormatLevelForEdgeTables } from '../raft/format-level.ts';
import { emptyLog } from '../raft/types.ts';
import type { LogGroup } from '../replication/log-group.ts';
import { findWindowOf } from '../store/index/duplicate-marks.ts';
import type { EncodedEdgeTable, MissingEdgeTable } from '../store/index/edge-table-store.ts';
import type { SearchableWindow } from '../store/index/searchable-window.ts';
import { hasIndexInRange } from '../store/log/sorted-indexes.ts';
import { raftLogName } from '../store/segments/segment-cache.ts';
import type { ReadViewFactory } from './views/read-views.ts';

/** Bounds how long a build can delay retention. */
const buildTimeoutMs = 60_000;
const retryDelayMs = 10_000;
/** While writes compete for the CPUs, the job rests as long as it has worked, up to this time. */
const maxRestMs = 2_000;
/** A window waits for its packs only if they are due within this time. */
const maxPackWaitMs = 4 * limits.packAfterMs;
const tablesPerMerge = 64;

export class EdgeTableBuilder {
  readonly job: BackgroundJob;
  /** Must be those of a client that sees all spans. */
  readonly #views: ReadViewFactory;
  readonly #sleeper: Sleeper;
  /** The monotonic times before which not to build a table again, by its kind and range. */
  readonly #retryTimesMs = new Map<string, number>();
  #cancelPoll: () => void = () => undefined;

  constructor(views: ReadViewFactory) {
    const { platform, logger } = views.node.context;
    this.#views = views;
    this.#sleeper = new Sleeper(platform.clock);
    this.job = new BackgroundJob({
      name: 'edge-tables',
      clock: platform.clock,
      logger,
      failureMessage: 'failed to build a table of the service map; queries join its spans on demand',
      onStop: () => {
        this.#cancelPoll();
        this.#sleeper.wake();
      },
    });
  }

  /** The number of tables that remain to be built. */
  get pendingCount(): number {
    return this.#listMissing().length;
  }

  get readCounts(): Readonly<EdgeTableCounts> {
    return this.#views.resources.edgeTableCounts;
  }

  /** Polls until `close` is called. */
  start(): void {
    const { platform, limits: nodeLimits } = this.#views.node.context;
    if (this.job.isStopped) return;
    this.#cancelPoll = platform.clock.after(nodeLimits.edgeTablePollMs, () => {
      this.start();
      if (!this.job.isRunning && this.#plan() !== undefined) this.job.poll(() => this.#buildAll());
    });
  }

  close(): Promise<void> {
    this.job.stop();
    return this.job.idle();
  }

  #listMissing(): MissingEdgeTable[] {
    const { group, context } = this.#views.node;
    // The level in the hard state keeps a binary that would not purge the tables from opening the data directory.
    if ((context.hardState.state?.formatLevel ?? 0) < minFormatLevelForEdgeTables) return [];
    return group?.index.listMissingEdgeTables() ?? [];
  }

  #plan(): MissingEdgeTable | undefined {
    const { group, context, stoppingError } = this.#views.node;
    if (group === null || this.job.isStopped || stoppingError !== null) return undefined;
    if (context.diskMonitor.level === 'reserve' || group.purger.isActive || group.tombstoneTracker.isRebuilding)
      return undefined;
    const nowMs = context.platform.clock.monotonicMs();
    for (const [key, retryAtMs] of this.#retryTimesMs) if (retryAtMs <= nowMs) this.#retryTimesMs.delete(key);
    const missing = this.#listMissing().filter((table) => !this.#retryTimesMs.has(toKey(table)));
    if (missing.length === 0) return undefined;
    const windows = group.index.getSearchableWindowsAfter(emptyLog.index);
    return missing.find(({ kind, last }) => {
      const window = findWindowOf(windows, last) as SearchableWindow;
      return kind === 'hour' || (window.duplicates.markedThrough >= last && !this.#awaitsPacks(group, window));
    });
  }

  /** Converting the entries to columns costs several times as much as the join, and the packer is about to do it. */
  #awaitsPacks({ packer }: LogGroup, { last, stats }: SearchableWindow): boolean {
    const { packs, segments, platform } = this.#views.node.context;
    if (packs.catalog.last >= last || (segments.findNextInMemory(raftLogName, last)?.first ?? Infinity) <= last)
      return false;
    const { state, afterMs, pendingBytes, error } = packer.status;
    if (state !== 'on' || error !== null || afterMs === null || afterMs > maxPackWaitMs) return false;
    return pendingBytes > 0 || platform.clock.nowMs() - stats.timeMs < 2 * afterMs;
  }

  async #buildAll(): Promise<void> {
    const { platform, log } = this.#views.node.context;
    const { clock } = platform;
    for (let table = this.#plan(); table !== undefined; table = this.#plan()) {
      const startMs = clock.monotonicMs();
      const lastIndex = log.last.index;
      const { first, last } = table;
      await this.#build(table).catch((error: unknown) => {
        // A rebuild of the index, or a shutdown, interrupts reads.
        if (!this.job.isStopped && this.#views.node.group?.index.isRebuilding === false)
          this.job.reportFailure(toError(error), { first, last });
      });
      // This has no effect if the table has been stored.
      this.#retryTimesMs.set(toKey(table), clock.monotonicMs() + retryDelayMs);
      if (this.job.isStopped) return;
      const isContended = log.last.index > lastIndex && platform.isCpuContended?.() === true;
      await this.#sleeper.sleep(isContended ? Math.min(maxRestMs, clock.monotonicMs() - startMs) : 0);
    }
  }

  async #build(missing: MissingEdgeTable): Promise<void> {
    const { node } = this.#views;
    const group = node.requireGroup();
    const deadlineMs = node.context.platform.clock.monotonicMs() + buildTimeoutMs;
    // This consistency selects only the Raft log. The entries are applied, so the build needs no read index.
    const context = { group, consistency: 'linearizable', applied: group.index.applied, deadlineMs } as const;
    const { view, release } = await this.#views.open(context, { kind: 'aggregation' });
    try {
      const order = orderLogs(view);
      const source = order[0] as OrderedLog;
      const unpurgedBlocks = (await source.log.listUnpurgedBlocks?.()) ?? [];
      if (missing.first <= source.log.afterIndex || hasIndexInRange(unpurgedBlocks, missing.first, missing.last))
        return;
      const throttled = { ...view, executor: this.#views.createExecutor('search') };
      if (missing.kind === 'hour') await this.#buildHour(throttled, source, missing);
      else await this.#buildWindow(throttled, source, missing);
    } finally {
      release();
    }
  }

  async #buildWindow(view: ReadView, source: OrderedLog, missing: MissingEdgeTable): Promise<void> {
    const { first, last } = missing;
    const cache = this.#views.resources.getCaches().edgeTables;
    const joiner = new WindowJoiner({ view, order: [source], cache, limiter: unlimited });
    const window = findWindowOf(source.windows, first);
    const range = window && { source, window, first, last };
    const tables = range === undefined ? [] : await joiner.joinWindow(range, allTime);
    if (!tables.every(({ isFinal }) => isFinal)) return;
    await this.#write(missing, await mergeTables(view, source, tables, { first, periodMinutes: 1 }));
    if (range !== undefined) joiner.evict(range);
  }

  async #buildHour(view: ReadView, source: OrderedLog, missing: MissingEdgeTable): Promise<void> {
    const { first, last } = missing;
    let tables: EncodedEdgeTable[] = [];
    let next: number = first;
    for (const { kind, read, ...table } of source.log.listEdgeTables?.() ?? []) {
      if (kind !== 'window' || table.first !== next || table.last > last) continue;
      const bytes = await read();
      if (bytes === null) return;
      next = table.last + 1;
      if (tables.push({ ...table, bytes }) === tablesPerMerge || next > last)
        tables = [await mergeTables(view, source, tables, { first, periodMinutes: 60 })];
    }
    if (next > last) await this.#write(missing, tables[0] as EncodedEdgeTable);
  }

  async #write(missing: MissingEdgeTable, table: EncodedEdgeTable): Promise<void> {
    if (this.job.isStopped) return;
    await missing.write(table);
    this.job.recordSuccess();
  }
}

const toKey = ({ kind, first, last }: MissingEdgeTable): string => `${kind} ${first} ${last}`;

async function mergeTables(
  { compute }: ReadView,
  { log }: OrderedLog,
  tables: readonly EncodedEdgeTable[],
  { first, periodMinutes }: { readonly first: number; readonly periodMinutes: number },
): Promise<EncodedEdgeTable> {
  const input = { tables: tables.map(({ bytes }) => bytes), periodMinutes };
  const [only] = tables.length === 1 && periodMinutes === 1 ? tables : [];
  return {
    base: log.afterIndex,
    oldestEntry: Math.min(first, ...tables.map(({ oldestEntry }) => oldestEntry)),
    times: {
      min: Math.min(...tables.map(({ times }) => times.min)),
      max: Math.max(...tables.map(({ times }) => times.max)),
    },
    bytes: only?.bytes ?? (await compute.run(mergeEdgeTablesTask, input)),
  };
}
