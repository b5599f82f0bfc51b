/**
 * The rows of an aggregation with the shape `groups`: counts for each step, and one histogram of the durations. Only
 * that histogram needs a `Tally`, which makes this several times faster than the general report.
 */
import type { AggregateGroup, AggregateRow } from '../../../common/aggregate-response.ts';
import { toFineBucket } from '../../../common/duration-buckets.ts';
import { type DurationHistogram, mergeDurations } from '../../../common/duration-histogram.ts';
import { durationOperand } from '../../../common/measures.ts';
import type { NumberSummary } from '../../accumulators/number-summary.ts';
import { getSketchBucketBound } from '../../accumulators/quantile-sketch.ts';
import type { Tally } from '../../accumulators/tally.ts';
import { addToCount, sumCounts } from '../../counts.ts';
import { roundLikeRollups } from '../../rollups/span-labels.ts';
import type { GroupTable } from '../../vector/group-table.ts';
import type { Doubles, Vector } from '../../vector/operators.ts';
import { scoreErrors, scoreSpans } from '../../vector/vector-constants.ts';
import type { GroupKeyValues } from '../group-keys.ts';
import type { MeasureTable } from '../measure-table.ts';
import { getNumberSummary } from './measure-reader.ts';
import { assignBundles, sumBundles } from './reduced-table.ts';

export interface ReportRow extends AggregateRow {
  /** Present only with the shape `groups`. */
  readonly durations?: DurationHistogram;
}

interface CountRows {
  readonly groups: readonly (AggregateGroup & ReportRow)[];
  readonly others: ReportRow | null;
  readonly total: AggregateRow;
}

const rowsPerYield = 8_192;

interface Section {
  readonly spans: number[];
  readonly errors: number[];
  readonly durations: DurationHistogram[];
}

/** The measures must be `count` and `errors`. An empty step is zero even if it was not searched. */
export function* buildCountRows(
  table: MeasureTable,
  keys: readonly GroupKeyValues[],
): Generator<void, CountRows, void> {
  const stepCount = table.plan.grid.count;
  const createSection = (): Section => ({
    spans: Array<number>(stepCount).fill(0),
    errors: Array<number>(stepCount).fill(0),
    durations: [],
  });
  const listed = keys.map(createSection);
  const others = createSection();
  const total = createSection();
  const listSections = (groups: readonly number[]): Section[] =>
    groups.length === 0 ? [others] : groups.map((group) => listed[group] as Section);

  const { addresses, bundleGroups } = yield* assignBundles(table, keys);
  const sectionsByBundle = bundleGroups.map((groups) => [total, ...listSections(groups)]);
  const spanCounts = readCounts(table.rows, scoreSpans);
  const errorCounts = readCounts(table.rows, scoreErrors);
  for (let row = 0; row < addresses.length; row += 1) {
    if (row % rowsPerYield === 0) yield;
    const address = addresses[row] as number;
    if (address < 0) continue;
    const step = address % stepCount;
    for (const { spans, errors } of sectionsByBundle[(address - step) / stepCount] as Section[]) {
      spans[step] = (spans[step] as number) + (spanCounts[row] as number);
      errors[step] = (errors[step] as number) + (errorCounts[row] as number);
    }
    // The durations of all steps are summed in the first.
    addresses[row] = address - step;
  }

  const { bundles } = yield* table.withKernel((kernel) => sumBundles(table, { addresses, bundleGroups }, kernel));
  for (const { groups, talliesByStep } of bundles) {
    const histogram = toDurationHistogram(getNumberSummary(table.plan, talliesByStep.get(0) as Tally, durationOperand));
    for (const { durations } of listSections(groups)) durations.push(histogram);
    yield;
  }
  return {
    groups: listed.flatMap((section, position) =>
      section.durations.length === 0 ? [] : { key: keys[position] as GroupKeyValues, ...toRow(section) },
    ),
    others: others.durations.length === 0 ? null : toRow(others),
    total: toRow(total),
  };
}

function toRow({ spans, errors, durations }: Section): ReportRow {
  const spanCount = sumCounts(spans);
  const values = [spanCount, sumCounts(errors)];
  return { spans: spanCount, values, series: [spans, errors], query: null, durations: mergeDurations(durations) };
}

/** Returns the number of spans or errors in each row. */
function readCounts({ kernel, address, rowCount }: GroupTable, kind: number): Float64Array {
  const { op } = kernel;
  const mark = op.markScratch();
  const scores = op.allocateScratch(8 * rowCount) as Doubles;
  op.scoreRows(address, 0, rowCount, kind, 0, 0, scores, op.allocateScratch(4 * rowCount) as Vector);
  const counts = new Float64Array(kernel.copyBytes(scores, 8 * rowCount).buffer);
  op.releaseScratch(mark);
  return counts;
}

/** The conversion is exact, because each bucket of a sketch lies within one fine bucket. */
function toDurationHistogram({ distribution, max }: NumberSummary): DurationHistogram {
  const countsByBucket = new Map<number, number>();
  distribution?.visitBuckets((bucket, count) =>
    addToCount(countsByBucket, toFineBucket(Math.ceil(getSketchBucketBound(bucket))), count),
  );
  const entries = [...countsByBucket].toSorted(([a], [b]) => a - b);
  // The result must not depend on whether the spans were scanned or counted from rollups.
  return roundLikeRollups({
    longestNs: entries.length === 0 ? 0 : Number(max),
    buckets: entries.map(([bucket]) => bucket),
    counts: entries.map(([, count]) => count),
  });
}
