/**
 * Computes the edge table of a range of entries: it reads their spans, finds the earlier spans of the same traces
 * through the trace index, and joins both on a worker. The background job and queries use the same code.
 */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { minuteMs } from '../../common/units.ts';
import { TaskTimeoutError } from '../../platform/compute.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { type Fingerprint, FingerprintTable } from '../../store/blocks/fingerprint.ts';
import { findWindowOf } from '../../store/index/duplicate-marks.ts';
import type { EncodedEdgeTable } from '../../store/index/edge-table-store.ts';
import { listStartRanges } from '../../store/index/far-runs.ts';
import type { PostingVisitor, TraceSearch } from '../../store/index/index-scanner.ts';
import type { EntryRange } from '../../store/packs/pack-format.ts';
import { raftLogName } from '../../store/segments/segment-cache.ts';
import { everySpan } from '../language/query.ts';
import type { PinnedLog, ReadView, ScanWindow } from '../read-view.ts';
import { type CandidateBlock, estimateBlockBytes, groupBlocks, typicalSegmentBytes } from '../scan/candidate-blocks.ts';
import { rejectCrash, type ScanUnit } from '../scan/scan-dispatcher.ts';
import { SpanScan } from '../scan/span-scan.ts';
import { allTime, type TimeRangeNs } from '../time/time-range.ts';
import {
  type CallSpanParams,
  type CallSpans,
  callSpansTask,
  getSpanFingerprint,
  isRootSpan,
  spanNumbers,
} from './call-spans-task.ts';
import { edgeTableTask } from './edge-table-tasks.ts';

/** A log of a view, with its windows that have spans. */
export interface OrderedLog {
  readonly log: PinnedLog;
  readonly windows: readonly ScanWindow[];
  /** The position of an entry, minus its log index. */
  readonly offset: number;
}

/**
 * The Raft log, and then the local log of mode ap. An entry's *position* is its index in the Raft log, or the one that
 * it would have if the local log followed that. Duplicate marks use the same numbers.
 */
export type LogOrder = readonly OrderedLog[];

export function orderLogs(view: ReadView): LogOrder {
  const windowsByLog = Map.groupBy(view.windows(allTime), ({ log }) => log);
  let end = 0;
  return view.logs
    .toSorted((a, b) => Number(b.name === raftLogName) - Number(a.name === raftLogName))
    .map((log, rank) => {
      const offset = rank === 0 ? 0 : end - log.afterIndex;
      end = log.lastIndex + offset;
      return { log, windows: windowsByLog.get(log.name) ?? [], offset };
    });
}

/** Entries of one window. */
export interface WindowRange extends EntryRange {
  readonly source: OrderedLog;
  readonly window: ScanWindow;
}

export interface JoinedTable extends EncodedEdgeTable, EntryRange {
  /** False if some of its spans have not been checked for duplicates yet. */
  readonly isFinal: boolean;
}

export const createMapTimeoutError = (): QuorateError =>
  new QuorateError(
    'unavailable',
    'query timed out while joining spans that this node has not indexed for the service map yet: retry later, or narrow the time range',
  );

/** No period of the result lies partly in `time`. Rejects with `unavailable` at the view's deadline. */
export function joinEntries(view: ReadView, order: LogOrder, range: WindowRange, time: TimeRangeNs) {
  return new EntryJoin(view, order, range).run(time);
}

/** The entries that may hold earlier spans of a trace. */
interface EarlierEntries {
  readonly fingerprint: Fingerprint;
  /** In no particular order. */
  positions: number[];
  isTruncated: boolean;
}

/** Bounds the memory for a trace that has spans in nearly every block. */
const maxEarlierEntries = 2 ** 17;
/** A trace that exceeds `mapTraceSegmentsMax` usually does so in every later window, so it must then be cheap. */
const segmentsOfTruncatedTrace = 4;

class EntryJoin {
  readonly #view: ReadView;
  /** The logs up to that of the range. */
  readonly #sources: LogOrder;
  readonly #range: WindowRange;
  readonly #scan: SpanScan;
  #isFinal = true;

  constructor(view: ReadView, order: LogOrder, range: WindowRange) {
    this.#view = view;
    this.#sources = order.slice(0, order.indexOf(range.source) + 1);
    this.#range = range;
    this.#scan = new SpanScan(view, everySpan, allTime, { contents: 'spans', isDistinct: true, keepsVersions: true });
  }

  async run(time: TimeRangeNs): Promise<JoinedTable> {
    const { clock, compute, executor, deadlineMs } = this.#view;
    const { source, window, first, last } = this.#range;
    const { offset } = source;
    const { generation } = compute;
    const blocks = await this.#scan.findCandidates(window, (index) => index >= first && index <= last);
    const spans = await this.#readSpans(blocks, { offset, traces: 'all', maxSpans: Infinity });
    const { rooted = [], rootless = [] } = Object.groupBy(await executor.run(listTraces(spans)), ({ fromMs }) =>
      fromMs > 0 ? 'rooted' : 'rootless',
    );
    const earlier = [...(await this.#findEarlierEntries(rooted)), ...(await this.#findEarlierEntries(rootless))];
    const positions = await executor.run(this.#listPositions(earlier));
    const earlierSpans = await this.#readEarlierSpans(positions, earlier);
    const isTruncated = earlierSpans.some((batch) => batch.isTruncated);
    const truncatedTraces = earlier.flatMap((trace) => (isTruncated || trace.isTruncated ? [trace.fingerprint] : []));
    const input = { first: first + offset, last: last + offset, spans, earlierSpans, truncatedTraces, time };
    const output = await compute
      .run(edgeTableTask, input, { generation, timeoutMs: deadlineMs - clock.monotonicMs() })
      .catch((error: unknown) => rejectCrash(error instanceof TaskTimeoutError ? createMapTimeoutError() : error));
    const originals = [spans, ...earlierSpans].map(({ oldestOriginal }) => oldestOriginal);
    return {
      ...output,
      first,
      last,
      base: (this.#sources[0] as OrderedLog).log.afterIndex,
      oldestEntry: Math.min(positions[0] ?? first + offset, ...originals),
      isFinal: this.#isFinal,
    };
  }

  /** The blocks must be of one log, and in its order. */
  async #readSpans(blocks: readonly CandidateBlock[], params: CallSpanParams): Promise<CallSpans> {
    const { clock, deadlineMs } = this.#view;
    const { dispatcher, duplicates } = this.#scan;
    // A window learns of the finished versions of its spans once their window is marked, so that must come first.
    for (const window of new Set(blocks.map((block) => block.window).toReversed())) await duplicates?.load(window);
    this.#isFinal &&= blocks.every((block) => duplicates?.countUnresolved(block) !== Infinity);
    const units: ScanUnit[] = [];
    for (const group of groupBlocks(blocks, 'convert')) {
      if (clock.monotonicMs() >= deadlineMs) throw createMapTimeoutError();
      units.push(...(await dispatcher.findUnits(group)));
    }
    const result = await dispatcher.run({ task: callSpansTask, params, deadlineMs }, units);
    if (result === null) throw createMapTimeoutError();
    return result.output;
  }

  async #readEarlierSpans(positions: readonly number[], earlier: readonly EarlierEntries[]): Promise<CallSpans[]> {
    const traces = Float64Array.from(earlier, ({ fingerprint }) => fingerprint);
    const blocks = positions.flatMap((position) => this.#findBlock(position) ?? []);
    const batches: CallSpans[] = [];
    for (const { log, offset } of this.#sources.toReversed()) {
      const logBlocks = blocks.filter(({ window }) => window.log === log.name);
      if (logBlocks.length > 0)
        batches.unshift(await this.#readSpans(logBlocks, { offset, traces, maxSpans: limits.mapEarlierSpansMax }));
    }
    return batches;
  }

  #findBlock(position: number): CandidateBlock | null {
    const { windows, offset } = this.#sources.findLast(
      (source) => position - source.offset > source.log.afterIndex,
    ) as OrderedLog;
    const index = asIndex(position - offset);
    const window = findWindowOf(windows, index);
    return window === undefined ? null : { window, index, boundNs: window.boundNs };
  }

  /**
   * Searching a window costs about as much as joining a thousand spans, so a large index is not searched completely
   * for every trace. If a trace's root is in the range, its earlier spans descend from it, and so start after it, apart
   * from clock skew. It is looked up in the newest windows, and in those with such spans. Any other trace is looked up
   * in all windows. Either search ends after `mapLookupsMax` lookups. Otherwise, the cost of a join would grow with the
   * index until the node could not keep up, because every range has traces whose root is in another.
   */
  async #findEarlierEntries(traces: readonly SearchedTrace[]): Promise<EarlierEntries[]> {
    const fingerprints = traces.map(({ fingerprint }) => fingerprint);
    const found = new Map<number, EarlierEntries>();
    let windowCount = 0;
    let lookupCount = 0;
    for (const source of this.#sources.toReversed()) {
      const end = source === this.#range.source ? this.#range.first : Infinity;
      const searches: TraceSearch[] = [];
      for (const { first, last, times } of source.windows.toReversed()) {
        if (first >= end) continue;
        const isRecent = (windowCount += 1) <= limits.mapRecentWindows;
        const lastStartMs = isRecent ? Infinity : Math.max(...listStartRanges(times).map(({ max }) => max));
        const traceCount = countTracesFrom(traces, lastStartMs);
        if (!isRecent && (lookupCount += traceCount) > limits.mapLookupsMax) break;
        if (traceCount > 0) searches.push({ first, last: asIndex(Math.min(last, end - 1)), traceCount });
      }
      await lookUpTraces(source.log, fingerprints, searches.toReversed(), (trace, entries) => {
        const earlier = found.getOrInsertComputed(trace, () => ({
          fingerprint: fingerprints[trace] as Fingerprint,
          positions: [],
          isTruncated: false,
        }));
        for (const index of entries) earlier.positions.push(index + source.offset);
        if (earlier.positions.length < maxEarlierEntries) return;
        earlier.positions = sortNumbers(earlier.positions).slice(-maxEarlierEntries / 2);
        earlier.isTruncated = true;
      });
    }
    return [...found.values()];
  }

  /** Returns the entries of all traces in ascending order, after truncating the traces that are too large. */
  *#listPositions(traces: readonly EarlierEntries[]): Generator<void, number[], void> {
    const positions = new Set<number>();
    for (const trace of traces) {
      if (trace.positions.length > limits.mapTraceSegmentsMax) {
        const segments = this.#groupBySegment(sortNumbers(trace.positions));
        trace.isTruncated ||= segments.length > limits.mapTraceSegmentsMax;
        if (trace.isTruncated) trace.positions = segments.slice(-segmentsOfTruncatedTrace).flat();
        yield;
      }
      for (const position of trace.positions) positions.add(position);
    }
    return sortNumbers([...positions]);
  }

  #groupBySegment(positions: readonly number[]): number[][] {
    const findSegment = (position: number): unknown => {
      const block = this.#findBlock(position);
      if (block === null) return null;
      const blocksPerSegment = Math.ceil(typicalSegmentBytes / estimateBlockBytes(block));
      return block.window.packs?.find(block.index) ?? position - (position % blocksPerSegment);
    };
    return [...Map.groupBy(positions, findSegment).values()];
  }
}

const sortNumbers = (numbers: readonly number[]): number[] => [...Float64Array.from(numbers).toSorted()];

interface SearchedTrace {
  readonly fingerprint: Fingerprint;
  /** Its earlier spans start at or after this time. */
  readonly fromMs: number;
}

const spansPerYield = 8_192;

/** Returns the traces in ascending order of `fromMs`. */
function* listTraces(spans: CallSpans): Generator<void, SearchedTrace[], void> {
  const table = new FingerprintTable();
  const firstMinutes: number[] = [];
  const rootedTraces = new Set<number>();
  for (let span = 0; span < spans.count; span += 1) {
    if (span % spansPerYield === 0) yield;
    const trace = table.add(getSpanFingerprint(spans, span));
    const minute = spans.numbers[spanNumbers.count * span + spanNumbers.minute] as number;
    firstMinutes[trace] = Math.min(firstMinutes[trace] ?? minute, minute);
    if (isRootSpan(spans, span)) rootedTraces.add(trace);
  }
  return firstMinutes
    .map((minute, trace) => ({
      fingerprint: table.at(trace),
      fromMs: rootedTraces.has(trace) ? Math.max(0, minute * minuteMs - limits.mapClockSkewMs) : 0,
    }))
    .toSorted((a, b) => a.fromMs - b.fromMs);
}

/** Counts the traces whose `fromMs` is at most `timeMs`. */
function countTracesFrom(traces: readonly SearchedTrace[], timeMs: number): number {
  let low = 0;
  for (let high = traces.length; low < high;) {
    const middle = (low + high) >>> 1;
    if ((traces[middle] as SearchedTrace).fromMs <= timeMs) low = middle + 1;
    else high = middle;
  }
  return low;
}

async function lookUpTraces(
  { lookup, lookupMany }: PinnedLog,
  traces: readonly Fingerprint[],
  searches: readonly TraceSearch[],
  visit: PostingVisitor,
): Promise<void> {
  if (searches.length === 0) return;
  if (lookupMany !== undefined) return lookupMany(traces, searches, visit);
  const isSearched = (index: LogIndex): boolean => findWindowOf(searches, index) !== undefined;
  for (const [trace, fingerprint] of traces.entries()) {
    const entries = (await lookup(fingerprint)).filter(isSearched);
    if (entries.length > 0) visit(trace, entries);
  }
}
