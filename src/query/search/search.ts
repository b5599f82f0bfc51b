/**
 * Finds the traces that match a query, newest first (rules S1 to S4). It keeps one queue of windows, blocks, traces and
 * results, each with a bound: a time above which nothing of it can rank. It always takes the item with the highest bound:
 *
 *   window -> its blocks that may hold a span  ->  the traces of the spans found  ->  results  ->  the caller
 *
 * A result that is first in the queue is final: nothing left can rank above it. So the search opens only what it needs, and
 * a page ends exactly where the next one begins.
 *
 * A gateway has no logs. There, other clusters find the traces, and stand in the queue in place of windows and blocks.
 */
import type { Clock } from '../../platform/clock.ts';
import type { Codec } from '../../platform/codec.ts';
import type { Executor } from '../../platform/executor.ts';
import type { LogIndex } from '../../raft/types.ts';
import type { Services } from '../../otlp/services.ts';
import { type Fingerprint, fingerprintOf } from '../../store/blocks/fingerprint.ts';
import type { SearchableWindow } from '../../store/index/searchable-window.ts';
import type { InTurn } from '../../store/log/disk-reads.ts';
import { BestFirst } from '../scan/best-first.ts';
import { type BlockSource, OpenBlocks, type OpenBlock } from '../scan/open-blocks.ts';
import { onlyOf } from '../language/counted-spans.ts';
import { BlockScan } from '../scan/block-scan.ts';
import { byId } from '../language/by-id.ts';
import { candidateBlocks, highestStart, minuteAbove } from '../scan/candidate-blocks.ts';
import { compilePruner, type Candidate, type Pruner } from '../filter/pruning.ts';
import type { SpanCondition, TraceCondition } from '../language/query.ts';
import { cheapestDriver, chosenDriver, type Driver, ranked } from './ranking.ts';
import { TraceChecker, type TimeSpan, type TraceSummary } from '../filter/trace-check.ts';
import { type FoundSpan, spansInSlices, spansOfTrace } from '../scan/trace-spans.ts';

/** A log with its index, as a search sees it. */
export interface SearchedLog extends BlockSource {
  readonly windows: readonly SearchableWindow[];
  /** The search covers the entries in (above, upTo]. */
  readonly above: LogIndex;
  readonly upTo: LogIndex;
  /** The entries that may hold a trace. */
  readonly lookup: (fingerprint: Fingerprint) => Promise<readonly LogIndex[]>;
  /** Whether the names in the summary of a window may be those of deleted traces. Absent: they never are. */
  readonly hasDeletedNames?: (window: Pick<SearchableWindow, 'first' | 'last'>) => Promise<boolean>;
}

/** Traces that other clusters have. A trace can have spans in several of them. */
export interface RemoteTraces {
  readonly finders: readonly TraceFinder[];
  /** TracesData messages with all spans of the trace. */
  readonly read: (traceId: Uint8Array) => Promise<readonly Uint8Array[]>;
}

/** Finds the traces of one cluster with a span that meets the condition and starts in the time: page by page, newest first. */
export type TraceFinder = (spans: SpanCondition, time: TimeSpan) => AsyncGenerator<FoundIds, void, void>;

export interface FoundIds {
  readonly traces: readonly {
    /** The 16 bytes as latin1. */
    readonly id: string;
    /** The start of its newest such span. */
    readonly newestNs: bigint;
  }[];
  /** Of all others, no such span starts later; null: there are no others. */
  readonly searchedToNs: bigint | null;
}

/** Where a page ends. */
export interface SearchPosition {
  /** All results up to this one in order are on earlier pages. */
  readonly rankNs: bigint;
  readonly traceId: string;
  /** No other result has a span that meets the driver and starts later. */
  readonly driverToNs: bigint;
  readonly choices: Driver['choices'];
}

export interface SearchRequest {
  readonly traces: TraceCondition;
  readonly time: TimeSpan;
  /** Only traces with a span that meets the driver and starts in this time. Other conditions may be met at any `time`. */
  readonly driverTime?: TimeSpan;
  /** Results on the page, at most. */
  readonly limit: number;
  /** The end of the page before; null for the first page. */
  readonly after: SearchPosition | null;
}

export interface SearchOptions {
  readonly logs: readonly SearchedLog[];
  /** Absent: there are none. */
  readonly remote?: RemoteTraces;
  readonly inTurn: InTurn;
  readonly clock: Pick<Clock, 'monotonicMs'>;
  readonly codec: Codec;
  readonly executor: Pick<Executor, 'run'>;
  /** The search finds what it would find if no other spans were stored. Absent: all. */
  readonly services?: Services;
  /**
   * Gets the spans of each trace that matches, before it is a result; also of some that come after the last one. If it
   * returns false, the trace is no result. `rankNs`: see ranking.ts. `time`: that of the search, the same on all pages.
   */
  readonly visit?: (
    traceId: string,
    spans: readonly FoundSpan[],
    rankNs: bigint,
    time: TimeSpan,
  ) => Iterable<void, boolean | void>;
  /** The search ends its page early at this monotonic time, as soon as it has got any further than the page before. */
  readonly untilMs: number;
  /** The same for a page without results. Each page begins some of the work anew. Absent: `untilMs`. */
  readonly emptyUntilMs?: number;
}

export interface SearchEnd {
  /** The end of this page; null if there is nothing after it. */
  readonly next: SearchPosition | null;
  /** Everything that ranks above this time is found; null: everything. */
  readonly searchedToNs: bigint | null;
  /** The page ended early. */
  readonly isCut: boolean;
}

interface Item {
  readonly boundNs: bigint;
  readonly order: string;
}
interface WindowItem extends Item {
  readonly kind: 'window';
  readonly log: SearchedLog;
  readonly window: SearchableWindow;
}
interface BlockItem extends Item {
  readonly kind: 'block';
  readonly log: SearchedLog;
  readonly candidate: Candidate;
}
interface RemoteItem extends Item {
  readonly kind: 'remote';
  readonly pages: AsyncGenerator<FoundIds, void, void>;
}
interface TraceItem extends Item {
  readonly kind: 'trace';
  /** The 16 bytes of its id as latin1. */
  readonly id: string;
}
interface ResultItem extends Item {
  readonly kind: 'result';
  readonly summary: TraceSummary;
  /** The newest span that met the driver. */
  readonly driverNs: bigint;
}
type QueueItem = WindowItem | BlockItem | RemoteItem | TraceItem | ResultItem;

/** Of equal bounds, a result comes last: what is before it could hold an equal one with a lower trace id. */
const orders = { remote: '0', window: '0', block: '1', trace: '2', result: '3' } as const;
/** Blocks or traces that are read side by side. */
const atOnce = 4;
/** Traces that other clusters are asked for at the same time. */
const remoteAtOnce = 16;
const traceIdBytes = 16;
/** Windows that are looked at to choose a driver. */
const sampledWindows = 2;

/** A trace that matches. */
export interface RankedSummary extends TraceSummary {
  /** See ranking.ts. */
  readonly rankNs: bigint;
  /** Spans of it came from the archive. */
  readonly isArchived?: boolean;
}

/** The results of one page, in order. */
export type SearchResults = AsyncGenerator<RankedSummary, SearchEnd, void>;

/** Rejects with `DamagedError`, or as the reads do. */
export async function* search(request: SearchRequest, options: SearchOptions): SearchResults {
  const condition = onlyOf(ranked(request.traces), options.services ?? null);
  const driver =
    request.after === null
      ? await chooseDriver(condition, request.time, options)
      : chosenDriver(condition, request.after.choices);
  return yield* new Search(condition, driver, request, options).run();
}

/** Where a choice is left, counts the blocks that each part of the query would open in the newest windows. */
async function chooseDriver(
  condition: TraceCondition,
  time: TimeSpan,
  { logs, inTurn, executor }: SearchOptions,
): Promise<Driver> {
  const costs = new Map<SpanCondition, number>();
  const first = cheapestDriver(condition, (spans) => {
    costs.set(spans, 0);
    return 0;
  });
  if (first.choices.length === 0) return first;
  const windows = logs.flatMap((log) => log.windows).filter(({ times }) => highestStart(times, time) !== null);
  const summaries = await Promise.all(windows.slice(-sampledWindows).map((window) => window.summary(inTurn)));
  for (const spans of costs.keys()) {
    const pruner = compilePruner(spans);
    let blocks = 0;
    for (const summary of summaries)
      if (summary !== null) blocks += (await executor.run(pruner.candidates(summary, null))).length;
    if (byId(spans).rest === null) blocks = -1;
    // In as many blocks, fewer spans have an attribute than are, for example, a root.
    costs.set(spans, hasAttribute(spans) ? blocks : blocks + 0.5);
  }
  return cheapestDriver(condition, (spans) => costs.get(spans) ?? 0);
}

/** Whether every span that meets the condition has an attribute that the query names. */
function hasAttribute(condition: SpanCondition): boolean {
  if (condition.kind === 'and') return condition.of.some(hasAttribute);
  if (condition.kind === 'or') return condition.of.every(hasAttribute);
  if (condition.kind === 'checked') return hasAttribute(condition.of);
  return condition.kind === 'attribute';
}

const noSpan: SpanCondition = { kind: 'or', of: [] };

class Search {
  readonly #options: SearchOptions;
  readonly #request: SearchRequest;
  readonly #driver: Driver;
  /** The time in which spans that meet the driver are looked for. */
  readonly #time: TimeSpan;
  readonly #pruner: Pruner;
  readonly #scan: BlockScan;
  readonly #checker: TraceChecker;
  readonly #blocks: OpenBlocks;
  readonly #queue = new BestFirst<QueueItem>();
  /** By id: the highest bound of a trace that was found. */
  readonly #found = new Map<string, bigint>();
  readonly #checked = new Set<string>();

  constructor(condition: TraceCondition, driver: Driver, request: SearchRequest, options: SearchOptions) {
    const { time, driverTime = time, after } = request;
    this.#options = options;
    this.#request = request;
    this.#driver = driver;
    this.#time =
      after === null || after.driverToNs > driverTime.toNs ? driverTime : { ...driverTime, toNs: after.driverToNs };
    const { ids, rest } = request.driverTime === undefined ? byId(driver.spans) : { ids: [], rest: driver.spans };
    const spans = rest ?? noSpan;
    this.#pruner = compilePruner(spans);
    this.#scan = new BlockScan(spans, this.#time);
    this.#checker = new TraceChecker(condition, time);
    this.#blocks = new OpenBlocks(options.codec);
    for (const id of ids) this.#addTrace(Buffer.from(id, 'hex').toString('latin1'), this.#time.toNs);
    if (rest === null) return;
    for (const log of options.logs) for (const window of log.windows) this.#addWindow(log, window);
    for (const find of options.remote?.finders ?? []) {
      const pages = find(rest, this.#time);
      this.#queue.push({ kind: 'remote', order: orders.remote, boundNs: this.#time.toNs, pages });
    }
  }

  async *run(): SearchResults {
    const { limit, after } = this.#request;
    const queue = this.#queue;
    // A page that ends early must end behind the page before, or the next one would do the same again.
    const firstNs = queue.first?.boundNs ?? 0n;
    const beginNs = after !== null && after.rankNs < firstNs ? after.rankNs : firstNs;
    let last = after;
    let results = 0;
    let windowsAtOnce = 1;
    for (let top = queue.first; top !== undefined; top = queue.first) {
      const endNs = this.#tellable(top.boundNs, results === 0 ? null : last);
      const isCut = this.#isLate(results > 0) && (results > 0 || endNs < beginNs);
      if (results === limit || isCut) return { ...this.#endAt(endNs, last), isCut: isCut && results < limit };
      switch (top.kind) {
        case 'window':
          // Most searches end in the first window. Those that go on would spend half of their time waiting for the disk.
          await Promise.all(this.#take('window', windowsAtOnce).map((window) => this.#lookInto(window)));
          windowsAtOnce = atOnce;
          break;
        case 'remote':
          await Promise.all(this.#take('remote', Infinity).map((item) => this.#findOn(item)));
          break;
        case 'block':
          await this.#searchBlocks(this.#take('block', atOnce));
          break;
        case 'trace':
          await this.#checkTraces(this.#take('trace', Math.min(this.#tracesAtOnce, limit - results)));
          break;
        default:
          queue.pop();
          results += 1;
          last = { rankNs: top.boundNs, traceId: top.summary.traceId, driverToNs: 0n, choices: [] };
          yield { ...top.summary, rankNs: top.boundNs };
      }
    }
    return { next: null, searchedToNs: null, isCut: false };
  }

  get #tracesAtOnce(): number {
    return this.#options.remote === undefined ? atOnce : remoteAtOnce;
  }

  #isLate(hasResults: boolean): boolean {
    const { clock, untilMs, emptyUntilMs = untilMs } = this.#options;
    return clock.monotonicMs() >= (hasResults ? untilMs : emptyUntilMs);
  }

  /**
   * A time down to which a page is whole, if it is down to `boundNs`. To a client that may not read all spans, this says
   * nothing of the times of others: it is the rank of the last result of the page, or a whole minute.
   */
  #tellable(boundNs: bigint, last: SearchPosition | null): bigint {
    if ((this.#options.services ?? null) === null) return boundNs;
    return last?.rankNs ?? minuteAbove(boundNs);
  }

  /** The end of a page on which everything above `boundNs` is. */
  #endAt(boundNs: bigint, last: SearchPosition | null): Omit<SearchEnd, 'isCut'> {
    const isBehindLast = last !== null && last.rankNs <= boundNs;
    let driverToNs = boundNs;
    for (const item of this.#queue.items)
      if (item.kind === 'result' && item.driverNs > driverToNs) driverToNs = item.driverNs;
    const next = {
      rankNs: isBehindLast ? last.rankNs : boundNs,
      traceId: isBehindLast ? last.traceId : '',
      driverToNs,
      choices: this.#driver.choices,
    };
    return { next, searchedToNs: boundNs };
  }

  /** Takes up to `count` items of this kind that come one after the other. */
  #take<Kind extends QueueItem['kind']>(kind: Kind, count: number): Extract<QueueItem, { kind: Kind }>[] {
    const items: Extract<QueueItem, { kind: Kind }>[] = [];
    while (items.length < count && this.#queue.first?.kind === kind)
      items.push(this.#queue.pop() as Extract<QueueItem, { kind: Kind }>);
    return items;
  }

  #addWindow(log: SearchedLog, window: SearchableWindow): void {
    if (window.first > log.upTo || window.last <= log.above) return;
    const boundNs = highestStart(window.times, this.#time);
    if (boundNs !== null) this.#queue.push({ kind: 'window', order: orders.window, boundNs, log, window });
  }

  /** Puts the blocks of a window that may hold a span into the queue. */
  async #lookInto({ log, window }: WindowItem): Promise<void> {
    for (const found of await candidateBlocks(log, window, this.#pruner, this.#time, this.#options))
      this.#queue.push({ kind: 'block', order: orders.block, log, ...found });
  }

  /** Takes the next traces that another cluster finds. */
  async #findOn({ pages, ...item }: RemoteItem): Promise<void> {
    const { value } = await pages.next();
    if (value === undefined) return;
    for (const { id, newestNs } of value.traces) this.#addTrace(id, newestNs);
    if (value.searchedToNs !== null) this.#queue.push({ ...item, pages, boundNs: value.searchedToNs });
  }

  async #searchBlocks(items: readonly BlockItem[]): Promise<void> {
    const blocks = await Promise.all(items.map(({ log, candidate }) => this.#blocks.open(log, candidate.block.index)));
    await this.#options.executor.run(this.#searching(items, blocks));
  }

  *#searching(items: readonly BlockItem[], blocks: readonly (OpenBlock | null)[]): Generator<void, void, void> {
    for (const [at, block] of blocks.entries())
      if (block !== null) yield* this.#searchingBlock(block, (items[at] as BlockItem).candidate.frames);
  }

  *#searchingBlock(block: OpenBlock, frames: number): Generator<void, void, void> {
    const newest = new Map<string, bigint>();
    let id = '';
    yield* this.#scan.searching(block, frames, (_, bytes, { traceIdAt, startNs }) => {
      // The spans of a trace are adjacent, so most of them can reuse the previous ID.
      if (!isTraceIdAt(id, bytes, traceIdAt)) id = bytes.toString('latin1', traceIdAt, traceIdAt + traceIdBytes);
      if (startNs > (newest.get(id) ?? -1n)) newest.set(id, startNs);
    });
    for (const [traceId, boundNs] of newest) this.#addTrace(traceId, boundNs);
  }

  #addTrace(id: string, boundNs: bigint): void {
    if (this.#checked.has(id) || boundNs <= (this.#found.get(id) ?? -1n)) return;
    this.#found.set(id, boundNs);
    this.#queue.push({ kind: 'trace', order: orders.trace, boundNs, id });
  }

  /** Reads whole traces, and puts those that match into the queue. */
  async #checkTraces(items: readonly TraceItem[]): Promise<void> {
    // A trace that was found again, with a newer span, is further up in the queue, too.
    const due = items.filter(({ id, boundNs }) => !this.#checked.has(id) && this.#found.get(id) === boundNs);
    for (const { id } of due) this.#checked.add(id);
    const spans = await Promise.all(due.map(({ id }) => this.#spansOf(Buffer.from(id, 'latin1'))));
    await this.#options.executor.run(this.#checking(due, spans));
  }

  /** Reads what holds the trace. The spans in it are found by a job that can pause. */
  async #spansOf(traceId: Buffer): Promise<Generator<void, FoundSpan[], void>> {
    const { remote, services = null } = this.#options;
    return remote === undefined
      ? spansOfTrace(await this.#blocksOf(traceId), traceId, services)
      : spansInSlices(await remote.read(traceId), traceId, services);
  }

  /** All blocks of the search that may hold the trace. */
  async #blocksOf(traceId: Uint8Array): Promise<OpenBlock[]> {
    const fingerprint = fingerprintOf(traceId);
    const blocks: (OpenBlock | null)[] = [];
    for (const log of this.#options.logs) {
      const indices = (await log.lookup(fingerprint)).filter((index) => index > log.above && index <= log.upTo);
      for (let at = 0; at < indices.length; at += atOnce)
        blocks.push(
          ...(await Promise.all(indices.slice(at, at + atOnce).map((index) => this.#blocks.open(log, index)))),
        );
    }
    return blocks.filter((block) => block !== null);
  }

  *#checking(
    items: readonly TraceItem[],
    found: readonly Generator<void, FoundSpan[], void>[],
  ): Generator<void, void, void> {
    const checker = this.#checker;
    for (const [at, { id, boundNs: driverNs }] of items.entries()) {
      const traceId = Buffer.from(id, 'latin1');
      const spans = yield* found[at] as Generator<void, FoundSpan[], void>;
      yield* checker.check(spans);
      const boundNs = checker.rank;
      if (boundNs === null || !this.#isAfterPage(boundNs, traceId.toString('hex'))) continue;
      const summary = checker.summary(traceId.toString('hex'));
      if ((yield* this.#options.visit?.(summary.traceId, spans, boundNs, this.#request.time) ?? []) === false) continue;
      this.#queue.push({ kind: 'result', order: `${orders.result}${summary.traceId}`, boundNs, summary, driverNs });
    }
  }

  #isAfterPage(rankNs: bigint, traceId: string): boolean {
    const { after } = this.#request;
    return after === null || rankNs < after.rankNs || (rankNs === after.rankNs && traceId > after.traceId);
  }
}

/** `id` is a trace ID in latin1. */
function isTraceIdAt(id: string, bytes: Uint8Array, at: number): boolean {
  if (id.length !== traceIdBytes) return false;
  for (let byte = 0; byte < traceIdBytes; byte += 1) if (id.charCodeAt(byte) !== bytes[at + byte]) return false;
  return true;
}
