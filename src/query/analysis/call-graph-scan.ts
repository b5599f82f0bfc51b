/** Plans the scan for the exact call graph of a time range, and gives up early if it cannot finish. */
import { limits } from '../../common/limits.ts';
import { nsPerMinute } from '../../common/units.ts';
import { sumCounts } from '../counts.ts';
import { everySpan } from '../language/query.ts';
import type { ReadView, ScanWindow } from '../read-view.ts';
import { type CandidateBlock, estimateBlockBytes, findSegment, groupBlocks } from '../scan/candidate-blocks.ts';
import type { ScanUnit } from '../scan/scan-dispatcher.ts';
import { SpanScan } from '../scan/span-scan.ts';
import type { TimeRangeNs } from '../time-range.ts';
import { mergeCallGraphs, type SampledCallGraph } from './call-graph-sampler.ts';
import { callGraphTask } from './call-graph-task.ts';

type BlockGroup = readonly CandidateBlock[];

/** The other side of a call is found if it starts at most this long before or after the time range. */
const marginNs = nsPerMinute;
/** The speed of a phase is not extrapolated before it has used this fraction of its time. */
const warmUpFraction = 1 / 4;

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
      return await (view.progress === undefined
        ? scanRange(view, time, limits.exactMapSpansMax)
        : scanInParts(view, time));
    } finally {
      this.#runningCount -= 1;
    }
  }
}

/**
 * Halves the time range until each part fits in memory. A call is missed if its two spans are in different parts and
 * start more than `marginNs` apart, so the calls between services are then marked as approximate.
 */
async function scanInParts(view: ReadView, time: TimeRangeNs): Promise<SampledCallGraph | null> {
  const [pending, graphs] = [[time], [] as SampledCallGraph[]];
  const report = view.progress?.beginScan();
  for (let part = pending.pop(); part !== undefined; part = pending.pop()) {
    const { fromNs, toNs } = part;
    // A task cannot be interrupted, so parts are small unless their margins would dominate.
    const isLargeAllowed = part === time || toNs - fromNs < 8n * marginNs;
    const graph = await scanRange(view, part, limits.exactMapSpansMax / (isLargeAllowed ? 1 : 4));
    if (graph !== null) {
      graphs.push(graph);
      report?.(Number(time.toNs - fromNs + 1n) / Number(time.toNs - time.fromNs + 1n));
    } else if (toNs - fromNs < marginNs || view.clock.monotonicMs() >= view.deadlineMs) return null;
    else pending.push({ fromNs, toNs: (fromNs + toNs) / 2n }, { fromNs: (fromNs + toNs) / 2n + 1n, toNs });
  }
  if (graphs.length === 1) return graphs[0] as SampledCallGraph;
  const merged = mergeCallGraphs(graphs, 1);
  const services = new Set(merged.nodes.filter(({ kind }) => kind === 'service').map(({ name }) => name));
  const edges = merged.edges.map((edge) =>
    services.has(edge.from) && services.has(edge.to) ? { ...edge, about: true as const } : edge,
  );
  return { ...merged, edges };
}

async function scanRange(view: ReadView, time: TimeRangeNs, maxSpans: number): Promise<SampledCallGraph | null> {
  const range = { fromNs: time.fromNs - marginNs, toNs: time.toNs + marginNs };
  const scan = new SpanScan(view, everySpan, range, { contents: 'spans' });
  const groups = await planScan(view, scan, range, maxSpans);
  return groups && joinSegments(view, time, scan, groups);
}

/** Resolves with the groups in log order, or with null if the client can see too many spans in the range. */
async function planScan(
  view: ReadView,
  scan: SpanScan,
  range: TimeRangeNs,
  maxSpans: number,
): Promise<BlockGroup[] | null> {
  const blocks: CandidateBlock[] = [];
  const windows = view.windows(range);
  const isBehind = createScheduleCheck(view);
  let spanCount = 0;
  for (const [position, window] of windows.entries()) {
    const candidates = await scan.findCandidates(window);
    if (candidates.length > 0) spanCount += await countVisibleSpans(view, window, range);
    if (spanCount > maxSpans || isBehind((position + 1) / windows.length)) return null;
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

async function joinSegments(
  view: ReadView,
  time: TimeRangeNs,
  { dispatcher }: SpanScan,
  groups: readonly BlockGroup[],
): Promise<SampledCallGraph | null> {
  const conversionBytes = groups.map((group) =>
    findSegment(group[0] as CandidateBlock) === null ? sumCounts(group.map(estimateBlockBytes)) : 0,
  );
  const [totalBytes, isBehind] = [Math.max(1, sumCounts(conversionBytes)), createScheduleCheck(view)];
  const units: ScanUnit[] = [];
  let convertedBytes = 0;
  for (const [position, group] of groups.entries()) {
    units.push(...(await dispatcher.findUnits(group)));
    convertedBytes += conversionBytes[position] as number;
    if (isBehind(convertedBytes / totalBytes)) return null;
  }
  const request = {
    task: callGraphTask,
    params: time,
    deadlineMs: view.deadlineMs,
    isBehind: createScheduleCheck(view),
  };
  return (await dispatcher.run(request, units))?.output ?? null;
}
