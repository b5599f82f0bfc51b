/**
 * Scans for the log records of the spans in a time range (rule S6 in docs/protocol.md). A record can be dated outside
 * the range of its span, so the cost of this scan is unrelated to the range. It therefore has a budget, beyond which
 * the caller starts from the spans instead, and finds their records through the trace index.
 */
import { MiB, nsPerMs } from '../../common/units.ts';
import { runWaitingJob, type WaitingJob } from '../../platform/waiting-job.ts';
import { sumCounts } from '../counts.ts';
import { compilePruner } from '../filter/pruning.ts';
import { everySpan } from '../language/query.ts';
import type { ReadView, ScanWindow, ViewWindow } from '../read-view.ts';
import { allTime, getStartUpperBound, type TimeRangeNs, toRecordTimeRange } from '../time/time-range.ts';
import {
  type CandidateBlock,
  type EntryTest,
  estimateBlockBytes,
  findCandidateBlocks,
  groupBlocks,
} from '../scan/candidate-blocks.ts';
import { runScanLoop, type RunVisitor } from '../scan/scan-loop.ts';
import type { SpanSink } from '../scan/span-sink.ts';
import type { SpanVisitor } from '../spans/span-slice.ts';

/** A `SpanScan` of stored records. */
export interface RecordScan {
  readonly findCandidates: (window: ViewWindow, includes?: EntryTest | null) => Promise<CandidateBlock[]>;
  readonly visit: (blocks: readonly CandidateBlock[], visitRecord: SpanVisitor) => Promise<void>;
}

/** The further members of a `SpanScan` that a scan of columns needs. */
export interface RecordColumnScan extends RecordScan {
  readonly waveSize: number;
  readonly createRunVisitor: (sink: SpanSink, deadlineMs: number) => RunVisitor | null;
  readonly visitWave: (
    groups: readonly (readonly CandidateBlock[])[],
    sink: SpanSink,
    deadlineMs: number,
  ) => WaitingJob<number>;
}

/**
 * Returns the windows with records that are dated within `recordTime`, and whose spans can start in `spanTime`. A record
 * that is dated before its span is found because it cannot have arrived much earlier than the span started.
 */
export function listRecordWindows(view: ReadView, spanTime: TimeRangeNs, recordTime = allTime): ScanWindow[] {
  const { fromNs } = toRecordTimeRange(spanTime);
  const fromMs = Number(fromNs / nsPerMs);
  return view
    .windows(recordTime, 'records')
    .filter(
      ({ times, timeMs }) =>
        Math.max(timeMs, (times.records?.max ?? 0) + 2) >= fromMs || getStartUpperBound(times, spanTime) !== null,
    );
}

/** With more windows than this, the partly covered ones at the ends of a range hardly affect its size. */
const maxMeasuredWindows = 4;
/** How many times more bytes of records can be scanned than bytes of spans can be looked up. */
const scanSpeedup = 32;
const minScannedBytes = 4 * MiB;

/** Estimates the stored size of the spans in a time range. */
export async function estimateSpanBytes(view: ReadView, time: TimeRangeNs): Promise<number> {
  const windows = view.windows(time);
  if (windows.length > maxMeasuredWindows) return sumCounts(windows.map(({ bytes }) => bytes));
  const pruner = compilePruner(everySpan);
  const blocks = await Promise.all(windows.map((window) => findCandidateBlocks(window, pruner, time, view)));
  return sumCounts(blocks.flat().map(estimateBlockBytes));
}

export interface RecordScanPlan {
  readonly spanTime: TimeRangeNs;
  /** Each scan with the range of record times that it covers. */
  readonly scans: readonly { readonly scan: RecordScan; readonly time: TimeRangeNs }[];
  /** Returns the number of records outside `spanTime` that cost as much as looking up this many bytes of spans. */
  readonly getMaxOutliers: (spanBytes: number) => number;
  readonly visitRecord?: SpanVisitor;
  readonly shouldStop?: () => boolean;
}

/** Resolves with false if it gave up, because looking up the spans is cheaper or because of `shouldStop`. */
export async function scanRecordsWithinBudget(view: ReadView, plan: RecordScanPlan): Promise<boolean> {
  const { spanTime, scans, getMaxOutliers, visitRecord, shouldStop } = plan;
  const { fromNs } = toRecordTimeRange(spanTime);
  const outliers = { count: 0, bytes: 0 };
  let spanBytes: number | null = null;
  const isOverBudget = (): boolean =>
    outliers.count > getMaxOutliers(spanBytes ?? 0) ||
    outliers.bytes > minScannedBytes + scanSpeedup * (spanBytes ?? 0) ||
    shouldStop?.() === true;
  const visit: SpanVisitor = (scope, bytes, fields) => {
    const { startNs } = fields;
    if (startNs < fromNs || startNs > spanTime.toNs) outliers.count += 1;
    if (!isOverBudget()) visitRecord?.(scope, bytes, fields);
  };
  for (const { scan, time } of scans)
    for (const window of listRecordWindows(view, spanTime, time)) {
      spanBytes ??= await estimateSpanBytes(view, spanTime);
      const isOutside = getStartUpperBound(window.times, spanTime, 'records') === null;
      // Reading the summary of a window also takes time.
      if (isOutside) outliers.bytes += window.bytes / scanSpeedup;
      for (const blocks of groupBlocks(await scan.findCandidates(window), 'read')) {
        if (isOutside) outliers.bytes += sumCounts(blocks.map(estimateBlockBytes));
        if (!isOverBudget()) await scan.visit(blocks, visit);
      }
      if (isOverBudget()) return false;
    }
  return true;
}

/**
 * Like `scanRecordsWithinBudget`, for a sink that reads columns, and so has no cost per record. Resolves with false if it
 * gave up.
 */
export async function scanRecordColumns(
  view: ReadView,
  scan: RecordColumnScan,
  sink: SpanSink,
  {
    spanTime,
    deadlineMs,
    shouldStop,
  }: { readonly spanTime: TimeRangeNs; readonly deadlineMs: number; readonly shouldStop: () => boolean },
): Promise<boolean> {
  const windows = listRecordWindows(view, spanTime);
  const outside = new Set<ViewWindow>(
    windows.filter(({ times }) => getStartUpperBound(times, spanTime, 'records') === null),
  );
  // Reading the summary of a window, or its part of a run index, also takes time.
  let remainingBytes = minScannedBytes - sumCounts(Array.from(outside, ({ bytes }) => bytes)) / scanSpeedup;
  if (outside.size > 0) remainingBytes += scanSpeedup * (await estimateSpanBytes(view, spanTime));
  const isOverBudget = (): boolean => remainingBytes < 0 || view.clock.monotonicMs() >= deadlineMs || shouldStop();
  const rest = await runScanLoop({
    scan: {
      get waveSize() {
        return scan.waveSize;
      },
      async findCandidates(window, includes) {
        const blocks = await scan.findCandidates(window, includes);
        if (outside.has(window)) remainingBytes -= sumCounts(blocks.map(estimateBlockBytes));
        return blocks;
      },
    },
    grouping: 'read',
    windows,
    getBoundNs: ({ boundNs }) => boundNs,
    runs: scan.createRunVisitor(sink, deadlineMs),
    visitWave: (groups) => runWaitingJob(view.executor, scan.visitWave(groups, sink, deadlineMs)),
    shouldStop: isOverBudget,
  });
  return rest === null && !shouldStop();
}
