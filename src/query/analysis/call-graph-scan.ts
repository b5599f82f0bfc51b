/**
 * Computes the exact call graph of a time range, in two passes over its segments, each of which is a pack or a few
 * unpacked blocks. The first pass reads only trace fingerprints, and finds the last segment of each trace. The second
 * joins the spans of each trace to their parents once the trace is complete. Memory therefore holds only the incomplete
 * traces, however far apart their spans are stored.
 */
import { limits } from '../../common/limits.ts';
import { nsPerMinute } from '../../common/units.ts';
import { asIndex, type LogIndex } from '../../raft/types.ts';
import { type Fingerprint, FingerprintTable } from '../../store/blocks/fingerprint.ts';
import { Arena } from '../../store/packs/arena.ts';
import type { EntryRange } from '../../store/packs/pack-format.ts';
import { Pack } from '../../store/packs/pack.ts';
import { PackedBlock } from '../../store/packs/packed-block.ts';
import type { LogBlockSource, ReadView, ViewWindow } from '../read-view.ts';
import { type OpenBlock, openBlock } from '../scan/block-cache.ts';
import { scanConcurrency } from '../scan/candidate-blocks.ts';
import { estimateBatchScanBytes } from '../scan/span-scan.ts';
import type { TimeRangeNs } from '../time-range.ts';
import type { SampledCallGraph } from './call-graph-sampler.ts';
import { CallGraphBuilder } from './call-graph.ts';

interface Segment {
  readonly source: LogBlockSource;
  readonly pack: EntryRange | null;
  readonly first: LogIndex;
  last: LogIndex;
}

/** The other side of a call is found if it starts at most this long before or after the time range. */
const marginNs = nsPerMinute;
/** The speed of joining packed spans, relative to unpacked ones. */
const packSpeedup = 6;
// These three limits bound the memory of a scan.
const maxTraces = 1_000_000;
const maxWaitingSpans = 200_000;
const maxCounters = 20_000;
/** Each join also visits the spans of incomplete traces. A minimum batch size amortizes that cost. */
const minSpansPerJoin = 16_384;
/** The speed of a scan is not extrapolated before it has used this fraction of its time. */
const warmUpFraction = 1 / 4;

export class CallGraphScanner {
  #runningCount = 0;

  /**
   * Resolves with null if the scan would cost too much time or memory, or as soon as it appears unable to finish by the
   * view's deadline.
   */
  async scan(view: ReadView, time: TimeRangeNs): Promise<SampledCallGraph | null> {
    const windows = await view.rollupWindows({ fromNs: time.fromNs - marginNs, toNs: time.toNs + marginNs });
    if (
      this.#runningCount >= limits.searchesAtOnce ||
      estimateBatchScanBytes(windows, packSpeedup) > limits.exactMapBytesMax
    )
      return null;
    this.#runningCount += 1;
    try {
      return await scanSegments(view, time, listSegments(windows.toReversed()));
    } finally {
      this.#runningCount -= 1;
    }
  }
}

/** `windows` must be ordered oldest first. */
function listSegments(windows: readonly ViewWindow[]): Segment[] {
  const segments: Segment[] = [];
  for (const source of windows)
    for (let first = source.first; first <= source.last;) {
      const pack = source.packs?.find(first) ?? null;
      const last = asIndex(Math.min(source.last, pack?.last ?? first));
      const previous = segments.at(-1);
      const isAdjacent = previous?.source.log === source.log && previous.last + 1 === first && previous.pack === pack;
      if (isAdjacent && (pack !== null || first - previous.first < scanConcurrency)) previous.last = last;
      else segments.push({ source, pack, first, last });
      first = asIndex(last + 1);
    }
  return segments;
}

async function scanSegments(
  view: ReadView,
  time: TimeRangeNs,
  segments: readonly Segment[],
): Promise<SampledCallGraph | null> {
  const { clock, executor, deadlineMs } = view;
  const arena = new Arena();
  const traces = new FingerprintTable();
  // A fingerprint collision is harmless: it only delays a trace's join until the other trace's last segment.
  const lastSegments: number[] = [];
  const recordTraces = (part: Pack | OpenBlock, segment: number): void => {
    for (const trace of listFingerprints(part)) lastSegments[traces.add(trace as Fingerprint)] = segment;
  };
  for (const [segmentIndex, segment] of segments.entries())
    for await (const part of readSegment(segment, view, arena)) {
      recordTraces(part, segmentIndex);
      if (traces.size > maxTraces || clock.monotonicMs() >= deadlineMs) return null;
    }

  const builder = new CallGraphBuilder(view.visibility, time, {
    getLastSegment: (trace) => lastSegments[traces.find(trace)] ?? segments.length,
  });
  const startMs = clock.monotonicMs();
  let nextJoinSpanCount = minSpansPerJoin;
  for (const [segmentIndex, segment] of segments.entries()) {
    for await (const part of readSegment(segment, view, arena)) {
      await executor.run(part instanceof Pack ? builder.addPack(part, segment) : builder.add(part, 'all'));
      // Give up if the scan is behind schedule. All segments take about equally long, whether or not they are packed.
      const allowedFraction = Math.max(warmUpFraction, (segmentIndex + 1) / segments.length);
      if (clock.monotonicMs() - startMs > allowedFraction * (deadlineMs - startMs)) return null;
    }
    if (builder.waitingSpanCount >= nextJoinSpanCount) {
      await executor.run(builder.join(segmentIndex));
      if (builder.waitingSpanCount > maxWaitingSpans) return null;
      nextJoinSpanCount = Math.max(minSpansPerJoin, 2 * builder.waitingSpanCount);
    }
    if (builder.counterCount > maxCounters) return null;
  }
  await executor.run(builder.join());
  const { spanCount, firstMs } = builder;
  // An exact scan is reported as a sample of all spans.
  return { ...builder.result(), sample: { spans: spanCount, of: spanCount }, firstMs };
}

/** Yields the segment's pack, which is valid until the arena's next use, or its blocks if no pack can be read. */
async function* readSegment(
  { source, pack: range, first, last }: Segment,
  { codec }: ReadView,
  arena: Arena,
): AsyncGenerator<Pack | OpenBlock, void, void> {
  const pack = range === null ? null : ((await source.packs?.open(first, arena)) ?? null);
  // Packing may have changed since the segments were listed.
  if (pack !== null && pack.first <= first && pack.last >= last) {
    yield pack;
    return;
  }
  for (let start: number = first; start <= last; start += scanConcurrency) {
    const indexes = Array.from({ length: Math.min(scanConcurrency, last + 1 - start) }, (_, n) => asIndex(start + n));
    for (const block of await Promise.all(indexes.map((index) => openBlock(source, index, codec))))
      if (block !== null) yield block;
  }
}

function listFingerprints(part: Pack | OpenBlock): Iterable<number> {
  if (part instanceof Pack) return part.fingerprints;
  return part instanceof PackedBlock ? part.listFingerprints() : part.fingerprints();
}
