/**
 * Lists the matching spans in order of time, one page at a time. Each page has its own snapshot, so a deletion takes
 * effect at the next one. Pages are disjoint, so no span is exported twice.
 *
 * Counts divide the time range into slices of about one page. They affect only the cost: the slices cover the whole
 * range whatever the counts are.
 */
import { limits } from '../../common/limits.ts';
import { nsPerMs, nsPerSecond } from '../../common/units.ts';
import { getKeyStartNs, readSpanPage, type SpanEncoding, type SpanPage } from '../../query/export/span-page.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import { createMeasureGrid } from '../../query/measure/measure-plan.ts';
import { getStepRange } from '../../query/scan/step-grid.ts';
import { intersectTimeRanges, type TimeRangeNs } from '../../query/time-range.ts';
import type { Consistency } from '../../service/views/consistency.ts';
import { measureSpans } from '../../service/measure-spans.ts';
import { resolveMeasureSteps } from '../parameters/measure-steps.ts';
import type { RunQuery } from './export-response.ts';

export interface SpanExportRequest {
  readonly traces: TraceCondition;
  readonly time: TimeRangeNs;
  readonly createEncoding: () => SpanEncoding;
  readonly consistency: Consistency | null;
  readonly nowMs: number;
  readonly includesArchive: boolean;
}

interface Slice extends TimeRangeNs {
  /** An estimate of its spans. */
  readonly count: number;
}

export async function* listSpanPages(
  run: RunQuery,
  request: SpanExportRequest,
): AsyncGenerator<SpanPage & { readonly fraction: number }> {
  const { time, nowMs } = request;
  // Few spans lie in the future, so an open end is not divided.
  const past = intersectTimeRanges(time, { fromNs: 0n, toNs: BigInt(Math.floor(nowMs)) * nsPerMs });
  const steps = past.fromNs < past.toNs ? await countSteps(run, request, past) : [];
  // Only a count is refused by a gateway that cannot read the archive.
  if (steps.length === 0 && request.includesArchive)
    await countSteps(run, request, { ...time, toNs: time.fromNs + 1n });
  const restFromNs = steps.length === 0 ? time.fromNs : past.toNs + 1n;
  if (restFromNs <= time.toNs) steps.push({ fromNs: restFromNs, toNs: time.toNs, count: 0 });
  const totalCount = Math.max(
    1,
    steps.reduce((sum, { count }) => sum + count, 0),
  );
  let doneCount = 0;
  for await (const slice of listSlices(run, request, steps)) {
    let sliceCount = 0;
    for await (const page of readSlice(run, request, slice)) {
      sliceCount += page.spans.length;
      yield { ...page, fraction: (doneCount + Math.min(sliceCount, slice.count)) / totalCount };
    }
    doneCount += slice.count;
  }
}

/** Counts the whole query, because each slice repeats its join. A join with few results then needs only one slice. */
async function countSteps(
  run: RunQuery,
  { traces, consistency, includesArchive }: SpanExportRequest,
  time: TimeRangeNs,
): Promise<Slice[]> {
  const steps = { time, ...resolveMeasureSteps(1_000, time, null) };
  const { result } = await run((reads) =>
    measureSpans(reads, consistency, { traces, includesArchive, measures: [{ kind: 'count' }], ...steps }),
  );
  const grid = createMeasureGrid(steps);
  return Array.from({ length: grid.count }, (_, step) => ({
    ...getStepRange(grid, step),
    count: Number(result.total.series?.[0]?.[step] ?? 0),
  }));
}

/** Combines small steps, and divides large ones. */
async function* listSlices(run: RunQuery, request: SpanExportRequest, steps: readonly Slice[]): AsyncGenerator<Slice> {
  const slices: Slice[] = [];
  for (const step of steps) {
    const last = slices.at(-1);
    if (last === undefined || last.count + step.count > limits.exportSliceSpans) slices.push(step);
    else slices[slices.length - 1] = { ...last, toNs: step.toNs, count: last.count + step.count };
  }
  for (const { count, ...time } of slices)
    if (count <= limits.exportSliceSpans || time.toNs - time.fromNs <= nsPerSecond) yield { count, ...time };
    else yield* listSlices(run, request, await countSteps(run, request, time));
}

async function* readSlice(run: RunQuery, request: SpanExportRequest, slice: TimeRangeNs): AsyncGenerator<SpanPage> {
  const { createEncoding, consistency, includesArchive } = request;
  let after: string | null = null;
  for (let fromNs = slice.fromNs, lengthNs = slice.toNs - fromNs + 1n; fromNs <= slice.toNs;) {
    const time = intersectTimeRanges(slice, { fromNs, toNs: fromNs + lengthNs });
    const pageRequest = { time, after };
    const page: SpanPage = await run(({ searches }) =>
      searches.withSearchView(
        limits.searchStreamMs,
        consistency,
        (view) => readSpanPage(view, { ...pageRequest, encoding: createEncoding() }),
        includesArchive,
      ),
    );
    yield page;
    const [first, last] = [page.spans[0], page.spans.at(-1)];
    if (page.hasMore && first !== undefined && last !== undefined) {
      // Large spans fill many pages. Each should scan little more than what it returns.
      after = last.key;
      fromNs = getKeyStartNs(last.key);
      lengthNs = fromNs - getKeyStartNs(first.key) + nsPerMs;
    } else {
      fromNs = time.toNs + 1n;
      lengthNs *= page.spans.length === 0 ? 16n : 2n;
    }
  }
}
