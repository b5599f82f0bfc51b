/**
 * Computes the exact call graph of a time range, in two passes over the segments that hold visible spans. The first
 * pass reads only trace fingerprints, and finds the last segment of each trace. The second joins the spans of each
 * trace to their parents once the trace is complete. Memory therefore holds only the incomplete traces, however far
 * apart their spans are stored.
 */
import { limits } from '../../common/limits.ts';
import { nsPerMinute } from '../../common/units.ts';
import { runWaitingJob, type WaitingJob } from '../../platform/waiting-job.ts';
import { type Fingerprint, FingerprintTable } from '../../store/blocks/fingerprint.ts';
import { traceColumn } from '../../store/segments/columns.ts';
import { sumCounts } from '../counts.ts';
import { everySpan } from '../language/query.ts';
import type { ReadView, ScanWindow } from '../read-view.ts';
import { type CandidateBlock, estimateBlockBytes, findSegment, groupBlocks } from '../scan/candidate-blocks.ts';
import type { SelectionVisitor } from '../scan/segment-scan.ts';
import { SpanScan } from '../scan/span-scan.ts';
import type { TimeRangeNs } from '../time-range.ts';
import type { SampledCallGraph } from './call-graph-sampler.ts';
import { CallGraphBuilder } from './call-graph.ts';

type BlockGroup = readonly CandidateBlock[];

/** The other side of a call is found if it starts at most this long before or after the time range. */
const marginNs = nsPerMinute;
// These three limits bound the memory of a scan.
const maxTraces = 2_000_000;
const maxWaitingSpans = 1_200_000;
const maxCounters = 20_000;
/** Each join also visits the spans of incomplete traces. A minimum batch size amortizes that cost. */
const minSpansPerJoin = 16_384;
/** The speed of a pass is not extrapolated before it has used this fraction of its time. */
const warmUpFraction = 1 / 4;
/** How many times longer the first pass takes for blocks that it must convert to a segment. */
const conversionCost = 32;

export class CallGraphScanner {
  #runningCount = 0;

  /**
   * Resolves with null if the scan would cost too much time or memory, or as soon as it appears unable to finish by the
   * view's deadline.
   */
  async scan(view: ReadView, time: TimeRangeNs): Promise<SampledCallGraph | null> {
    if (this.#runningCount >= limits.searchesAtOnce) return null;
    this.#runningCount += 1;
    try {
      const range = { fromNs: time.fromNs - marginNs, toNs: time.toNs + marginNs };
      const scan = new SpanScan(view, everySpan, range, { contents: 'spans' });
      const groups = await planScan(view, scan, range);
      return groups && (await runWaitingJob(view.executor, joinSegments(view, time, scan, groups)));
    } finally {
      this.#runningCount -= 1;
    }
  }
}

/** Resolves with the groups in log order, or with null if the client can see too many spans in the range. */
async function planScan(view: ReadView, scan: SpanScan, range: TimeRangeNs): Promise<BlockGroup[] | null> {
  const blocks: CandidateBlock[] = [];
  const windows = view.windows(range);
  const isBehind = createScheduleCheck(view);
  let spanCount = 0;
  for (const [position, window] of windows.entries()) {
    const candidates = await scan.findCandidates(window);
    if (candidates.length > 0) spanCount += await countVisibleSpans(view, window, range);
    if (spanCount > limits.exactMapSpansMax || isBehind((position + 1) / windows.length)) return null;
    for (const block of candidates) blocks.push(block);
  }
  return groupBlocks(blocks, 'convert');
}

/** An estimate, from the minutes that overlap the range. */
async function countVisibleSpans({ visibility }: ReadView, window: ScanWindow, range: TimeRangeNs): Promise<number> {
  const rollups = await window.readRollups();
  const [firstMinute, lastMinute] = [Number(range.fromNs / nsPerMinute), Number(range.toNs / nsPerMinute)];
  let spanCount = 0;
  for (const { minute, counts } of rollups === null ? [] : visibility.filterRollups(rollups).rows)
    if (minute >= firstMinute && minute <= lastMinute) spanCount += sumCounts(counts);
  return spanCount;
}

/** Starts a phase. The returned function reports whether it is too slow to finish, given the fraction that is done. */
function createScheduleCheck({ clock, deadlineMs }: ReadView): (fraction: number) => boolean {
  const startMs = clock.monotonicMs();
  return (fraction) => clock.monotonicMs() - startMs > Math.max(warmUpFraction, fraction) * (deadlineMs - startMs);
}

/** Returns the fraction of the work that is done after each group. */
function computeProgress(groups: readonly BlockGroup[], getCost: (block: CandidateBlock) => number): number[] {
  let total = 0;
  const sums = groups.map((group) => (total += group.length * getCost(group[0] as CandidateBlock)));
  return sums.map((sum) => sum / total);
}

function* joinSegments(
  view: ReadView,
  time: TimeRangeNs,
  scan: SpanScan,
  groups: readonly BlockGroup[],
): WaitingJob<SampledCallGraph | null> {
  const traces = new FingerprintTable();
  // A fingerprint collision is harmless: it only delays a trace's join until the other trace's last segment.
  const lastSegments: number[] = [];
  const firstProgress = computeProgress(
    groups,
    (block) => estimateBlockBytes(block) * (findSegment(block) === null ? conversionCost : 1),
  );
  let isBehind = createScheduleCheck(view);
  for (const [position, group] of groups.entries()) {
    yield* scan.visitSelections(group, function* ({ reader }) {
      const { fingerprints } = yield* reader.read(traceColumn);
      for (const trace of fingerprints) lastSegments[traces.add(trace as Fingerprint)] = position;
    });
    if (traces.size > maxTraces || isBehind(firstProgress[position] as number)) return null;
  }

  const builder = new CallGraphBuilder(view.visibility, time, {
    getLastSegment: (trace) => lastSegments[traces.find(trace)] ?? groups.length,
  });
  const addSelection: SelectionVisitor = (selection) => builder.addSelection(selection);
  const secondProgress = computeProgress(groups, estimateBlockBytes);
  let nextJoinSpanCount = minSpansPerJoin;
  isBehind = createScheduleCheck(view);
  for (const [position, group] of groups.entries()) {
    yield* scan.visitSelections(group, addSelection);
    if (isBehind(secondProgress[position] as number)) return null;
    if (builder.waitingSpanCount >= nextJoinSpanCount) {
      yield* builder.join(position);
      if (builder.waitingSpanCount > maxWaitingSpans) return null;
      nextJoinSpanCount = Math.max(minSpansPerJoin, 2 * builder.waitingSpanCount);
    }
    if (builder.counterCount > maxCounters) return null;
  }
  yield* builder.join();
  const { spanCount, firstMs } = builder;
  // An exact scan is reported as a sample of all spans.
  return { ...builder.result(), sample: { spans: spanCount, of: spanCount }, firstMs };
}
