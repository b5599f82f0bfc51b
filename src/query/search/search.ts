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
import { traceIdBytes } from '../../otlp/constants.ts';
import { compilePruner, type Pruner } from '../filter/pruning.ts';
import { TraceChecker, type TraceSummary } from '../filter/trace-check.ts';
import { splitByTraceIds } from '../language/trace-id-conditions.ts';
import type { SpanCondition, TraceCondition } from '../language/query.ts';
import type { TraceIdPage, ReadView, ScanWindow } from '../read-view.ts';
import { BestFirst } from '../scan/best-first.ts';
import { BlockScan } from '../scan/block-scan.ts';
import { type CandidateBlock, candidateBlocks } from '../scan/candidate-blocks.ts';
import { type OpenBlock, OpenBlocks } from '../scan/open-blocks.ts';
import { type FoundSpan, readTraceSpans } from '../scan/trace-spans.ts';
import type { TimeRangeNs } from '../time-range.ts';
import { cheapestDriver, chosenDriver, type Driver, ranked } from './ranking.ts';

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
  readonly time: TimeRangeNs;
  /** Only traces with a span that meets the driver and starts in this time. Other conditions may be met at any `time`. */
  readonly driverTime?: TimeRangeNs;
  /** Results on the page, at most. */
  readonly limit: number;
  /** The end of the page before; null for the first page. */
  readonly after: SearchPosition | null;
}

/** A search ends its page at `untilMs`, provided that it has advanced beyond the previous page. */
export interface SearchOptions extends ReadView {
  /**
   * Gets the spans of each trace that matches, before it is a result; also of some that come after the last one. If it
   * returns false, the trace is no result. `rankNs`: see ranking.ts. `time`: that of the search, the same on all pages.
   */
  readonly visit?: (
    traceId: string,
    spans: readonly FoundSpan[],
    rankNs: bigint,
    time: TimeRangeNs,
  ) => Iterable<void, boolean | void>;
  /** Replaces `untilMs` while the page has no results, because each page repeats some of the work. */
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
  readonly window: ScanWindow;
}
interface BlockItem extends Item {
  readonly kind: 'block';
  readonly block: CandidateBlock;
}
interface RemoteItem extends Item {
  readonly kind: 'remote';
  readonly pages: AsyncGenerator<TraceIdPage, void, void>;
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
  const condition = options.visibility.restrictTraces(ranked(request.traces));
  const driver =
    request.after === null
      ? await chooseDriver(condition, request.time, options)
      : chosenDriver(condition, request.after.choices);
  return yield* new Search(condition, driver, request, options).run();
}

/** Where a choice is left, counts the blocks that each part of the query would open in the newest windows. */
async function chooseDriver(
  condition: TraceCondition,
  time: TimeRangeNs,
  { windows, executor }: ReadView,
): Promise<Driver> {
  const costs = new Map<SpanCondition, number>();
  const first = cheapestDriver(condition, (spans) => {
    costs.set(spans, 0);
    return 0;
  });
  if (first.choices.length === 0) return first;
  const summaries = await Promise.all(
    windows(time)
      .slice(-sampledWindows)
      .map((window) => window.summary()),
  );
  for (const spans of costs.keys()) {
    const pruner = compilePruner(spans);
    let blocks = 0;
    for (const summary of summaries)
      if (summary !== null) blocks += (await executor.run(pruner.candidates(summary, null))).length;
    if (splitByTraceIds(spans).rest === null) blocks = -1;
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
  readonly #time: TimeRangeNs;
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
    const { ids, rest } =
      request.driverTime === undefined ? splitByTraceIds(driver.spans) : { ids: [], rest: driver.spans };
    const spans = rest ?? noSpan;
    this.#pruner = compilePruner(spans);
    this.#scan = new BlockScan(spans, this.#time);
    this.#checker = new TraceChecker(condition, time);
    this.#blocks = new OpenBlocks(options.codec);
    for (const id of ids) this.#addTrace(Buffer.from(id, 'hex').toString('latin1'), this.#time.toNs);
    if (rest === null) return;
    for (const window of options.windows(this.#time))
      this.#queue.push({ kind: 'window', order: orders.window, boundNs: window.boundNs, window });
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
          if (!this.#options.isDeleted(top.summary.traceId)) yield { ...top.summary, rankNs: top.boundNs };
      }
    }
    return { next: null, searchedToNs: null, isCut: false };
  }

  get #tracesAtOnce(): number {
    return this.#options.remote === undefined ? atOnce : remoteAtOnce;
  }

  #isLate(hasResults: boolean): boolean {
    const { clock, untilMs: deadlineMs, emptyUntilMs = deadlineMs } = this.#options;
    return clock.monotonicMs() >= (hasResults ? deadlineMs : emptyUntilMs);
  }

  /**
   * A time down to which a page is whole, if it is down to `boundNs`. To a client that may not read all spans, this says
   * nothing of the times of others: it is the rank of the last result of the page, or a whole minute.
   */
  #tellable(boundNs: bigint, last: SearchPosition | null): bigint {
    const { visibility } = this.#options;
    return visibility.isRestricted && last !== null ? last.rankNs : visibility.roundProgress(boundNs);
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

  /** Puts the blocks of a window that may hold a span into the queue. */
  async #lookInto({ window }: WindowItem): Promise<void> {
    for (const block of await candidateBlocks(window, this.#pruner, this.#time, this.#options.executor))
      this.#queue.push({ kind: 'block', order: orders.block, boundNs: block.boundNs, block });
  }

  /** Takes the next traces that another cluster finds. */
  async #findOn({ pages, ...item }: RemoteItem): Promise<void> {
    const { value } = await pages.next();
    if (value === undefined) return;
    for (const { id, newestNs } of value.traces) this.#addTrace(id, newestNs);
    if (value.searchedToNs !== null) this.#queue.push({ ...item, pages, boundNs: value.searchedToNs });
  }

  async #searchBlocks(items: readonly BlockItem[]): Promise<void> {
    const blocks = await Promise.all(items.map(({ block }) => this.#blocks.open(block.window, block.index)));
    await this.#options.executor.run(this.#searching(items, blocks));
  }

  *#searching(items: readonly BlockItem[], blocks: readonly (OpenBlock | null)[]): Generator<void, void, void> {
    for (const [at, block] of blocks.entries())
      if (block !== null) yield* this.#searchingBlock(block, (items[at] as BlockItem).block.frames);
  }

  *#searchingBlock(block: OpenBlock, frames: number): Generator<void, void, void> {
    const newest = new Map<string, bigint>();
    let id = '';
    yield* this.#scan.searching(block, frames, (_, bytes, { traceIdOffset, startNs }) => {
      // The spans of a trace are adjacent, so most of them can reuse the previous ID.
      if (!isTraceIdAt(id, bytes, traceIdOffset))
        id = bytes.toString('latin1', traceIdOffset, traceIdOffset + traceIdBytes);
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
    const spans = await Promise.all(
      due.map(({ id }) => readTraceSpans(this.#options, Buffer.from(id, 'latin1'), this.#blocks)),
    );
    await this.#options.executor.run(this.#checking(due, spans));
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
