/**
 * Builds the edge tables of the service map in the background (rule S13 in docs/protocol.md): first those of the index
 * windows on disk, newest first, and then those of closed hours. Queries join the windows that it has not reached.
 *
 * It also joins the open window in slices as that grows, and keeps them in memory. A query then joins at most one
 * slice, and the window's table is the sum of the slices.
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
import { asIndex, emptyLog } from '../raft/types.ts';
import type { LogGroup } from '../replication/log-group.ts';
import { findWindowOf } from '../store/index/duplicate-marks.ts';
import type { EncodedEdgeTable, MissingEdgeTable } from '../store/index/edge-table-store.ts';
import type { SearchableWindow } from '../store/index/searchable-window.ts';
import { hasIndexInRange } from '../store/log/sorted-indexes.ts';
import type { EntryRange } from '../store/packs/pack-format.ts';
import { raftLogName } from '../store/segments/segment-cache.ts';
import type { ReadViewFactory } from './views/read-views.ts';

/** Bounds how long a build can delay retention. */
const buildTimeoutMs = 60_000;
const retryDelayMs = 10_000;
/** After a slow attempt, the delay is this many times its duration, so that other tables get their turn. */
const retryDelayFactor = 10;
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
  /** The last entry of the open window for which a join has been started. */
  #preparedThrough = emptyLog.index;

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
      if (this.job.isRunning) return;
      if (this.#plan() !== undefined) return this.job.poll(() => this.#buildAll());
      const slice = this.#planSlice();
      if (slice !== null) this.job.poll(() => this.#prepare(slice));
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

  /** Null while the job must not run. */
  get #group(): LogGroup | null {
    const { group, context, stoppingError, barrierError } = this.#views.node;
    if (group === null || this.job.isStopped || (stoppingError ?? barrierError) !== null) return null;
    const isBusy = group.purger.isActive || group.tombstoneTracker.isRebuilding || group.index.isRebuilding;
    return isBusy || context.diskMonitor.level === 'reserve' ? null : group;
  }

  /** Returns the first entries of the open window, once another slice of them is marked and has segments. */
  #planSlice(): EntryRange | null {
    const { segments } = this.#views.node.context;
    const index = this.#group?.index;
    if (index === undefined || index.applied === this.#preparedThrough) return null;
    const window = index.getSearchableWindowsAfter(emptyLog.index).at(-1);
    if (window === undefined || window.last <= index.flushedIndex) return null;
    const start = Math.max(this.#preparedThrough, window.first - 1);
    let last = asIndex(start);
    for (
      let segment;
      (segment = segments.findNextInMemory(raftLogName, asIndex(last + 1))) !== null;
      last = segment.last
    )
      if (segment.last > window.duplicates.markedThrough) break;
    const bytes = (window.stats.bytes * (last - start)) / (window.last - window.first + 1);
    return bytes < limits.mapSliceBytes / 2 ? null : { first: window.first, last };
  }

  #prepare({ first, last }: EntryRange): Promise<void> {
    this.#preparedThrough = last;
    return this.#withView(async (view, source) => {
      const window = findWindowOf(source.windows, first);
      if (window?.first === first) await this.#createJoiner(view, source).prepare({ source, window, first, last });
    });
  }

  #plan(): MissingEdgeTable | undefined {
    const { context } = this.#views.node;
    const group = this.#group;
    if (group === null) return undefined;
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
      const delayMs = Math.max(retryDelayMs, retryDelayFactor * (clock.monotonicMs() - startMs));
      this.#retryTimesMs.set(toKey(table), clock.monotonicMs() + delayMs);
      if (this.job.isStopped) return;
      const isContended = log.last.index > lastIndex && platform.isCpuContended?.() === true;
      await this.#sleeper.sleep(isContended ? Math.min(maxRestMs, clock.monotonicMs() - startMs) : 0);
    }
  }

  async #withView(read: (view: ReadView, source: OrderedLog) => Promise<void>): Promise<void> {
    const { node } = this.#views;
    const group = node.requireGroup();
    const deadlineMs = node.context.platform.clock.monotonicMs() + buildTimeoutMs;
    // This consistency selects only the Raft log. The entries are applied, so the build needs no read index.
    const context = { group, consistency: 'linearizable', applied: group.index.applied, deadlineMs } as const;
    const { view, release } = await this.#views.open(context, { kind: 'aggregation' });
    try {
      await read({ ...view, executor: this.#views.createExecutor('search') }, orderLogs(view)[0] as OrderedLog);
    } finally {
      release();
    }
  }

  #createJoiner(view: ReadView, source: OrderedLog): WindowJoiner {
    const cache = this.#views.resources.getCaches().edgeTables;
    return new WindowJoiner({ view, order: [source], cache, limiter: unlimited });
  }

  #build(missing: MissingEdgeTable): Promise<void> {
    return this.#withView(async (view, source) => {
      const { kind, first, last } = missing;
      const unpurgedBlocks = (await source.log.listUnpurgedBlocks?.()) ?? [];
      if (first <= source.log.afterIndex || hasIndexInRange(unpurgedBlocks, first, last)) return;
      await (kind === 'hour' ? this.#buildHour(view, source, missing) : this.#buildWindow(view, source, missing));
    });
  }

  async #buildWindow(view: ReadView, source: OrderedLog, missing: MissingEdgeTable): Promise<void> {
    const { first, last } = missing;
    const joiner = this.#createJoiner(view, source);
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
