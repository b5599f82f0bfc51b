/**
 * Reads the spans of an aggregation into a `MeasureTable`. It never samples, because a sample cannot estimate a sum of
 * amounts, an extreme or a distinct count. It reads the newest spans first, and reports how far it got.
 */
import { limits } from '../../common/limits.ts';
import { nsPerMs } from '../../common/units.ts';
import { type Aggregated, aggregateRollups } from '../aggregate/aggregate.ts';
import { getMaxDuplicates } from '../aggregate/count-bounds.ts';
import { TraceSpanFeeder } from '../aggregate/trace-span-feeder.ts';
import { parseGroupKey } from '../language/group-key.ts';
import { getPrimarySpanCondition, hasOnlySpanConditions } from '../language/query-rewrites.ts';
import type { SpanCondition } from '../language/query.ts';
import { hasAttribute } from '../language/record-condition.ts';
import type { ReadView } from '../read-view.ts';
import { computeCompleteFromMs } from '../scan/rollups.ts';
import { scanSpans } from '../scan/span-scan.ts';
import { computeCoveringStepMs, createStepsWithin } from '../scan/time-steps.ts';
import { drainSearch, search } from '../search/search.ts';
import { estimateScanBytes } from '../traceql/metrics.ts';
import { canMeasureRollups, MeasureAggregator } from './measure-aggregator.ts';
import { type MeasurePlan, type MeasureQuery, planMeasures } from './measure-plan.ts';
import { MeasureSink } from './measure-sink.ts';
import { MeasureTable } from './measure-table.ts';

export interface Tabulation {
  readonly table: MeasureTable;
  /** An upper bound on the number of added spans that are copies of others. */
  readonly maxDuplicates: number;
  /** After a timeout, spans that start before this time may be missing. Otherwise 0. */
  readonly completeFromMs: number;
}

/** A gateway's view suffices only if the query has conditions on several spans. Throws `bad-request`. */
export async function tabulateSpans(view: ReadView, query: MeasureQuery): Promise<Tabulation> {
  const plan = planMeasures(query);
  if (!hasOnlySpanConditions(query.traces)) return tabulateTraces(view, query, plan);
  const prefersRollups =
    canMeasureRollups(query, plan) && estimateScanBytes(query.time, view) > limits.aggregateScanBytesMax;
  return (prefersRollups ? await tabulateRollups(view, query, plan) : null) ?? tabulateSegments(view, query, plan);
}

async function tabulateRollups(view: ReadView, query: MeasureQuery, plan: MeasurePlan): Promise<Tabulation | null> {
  const [{ traces, time }, { grid }] = [query, plan];
  const stepMs = query.stepMs ?? computeCoveringStepMs(Number((time.toNs - time.fromNs) / nsPerMs));
  const steps = createStepsWithin(time, stepMs, Number(grid.originNs / nsPerMs));
  const request = { condition: getPrimarySpanCondition(traces), grid, steps };
  const result = await aggregateRollups(view, request, () => new MeasureAggregator(plan));
  return result && toTabulation(result);
}

const toTabulation = (result: Aggregated<Pick<Tabulation, 'table'>>): Tabulation => ({
  table: result.table,
  maxDuplicates: getMaxDuplicates(result),
  completeFromMs: computeCompleteFromMs(result.uncountedWindows) ?? 0,
});

async function tabulateSegments(
  view: ReadView,
  { traces, time }: MeasureQuery,
  plan: MeasurePlan,
): Promise<Tabulation> {
  const table = new MeasureTable(plan);
  const selection = { condition: getPrimarySpanCondition(traces), time, visitedRecords: selectMeasuredRecords(plan) };
  const end = await scanSpans(
    { ...selection, isDistinct: true },
    view,
    new MeasureSink(table),
    () => table.hasOverflowed,
  );
  const maxDuplicates = Math.min(end.maxCopies, table.spanCount);
  return { table, maxDuplicates, completeFromMs: toCompleteFromMs(end.searchedToNs) };
}

/** Selects the log records that have any attribute which the plan reads. */
export function selectMeasuredRecords({ keys, numbers, distincts }: MeasurePlan): SpanCondition | undefined {
  const inputs = [...keys, ...numbers, ...distincts.filter((operand) => operand !== null).map(parseGroupKey)];
  const attributes = inputs.flatMap((input) => ('attribute' in input ? (input.attribute ?? []) : []));
  return attributes.length === 0 ? undefined : { kind: 'or', operands: attributes.map(hasAttribute) };
}

/** Assembled traces hold no duplicate spans. */
async function tabulateTraces(view: ReadView, { traces, time }: MeasureQuery, plan: MeasurePlan): Promise<Tabulation> {
  const table = new MeasureTable(plan);
  const feeder = new TraceSpanFeeder(traces, time, new MeasureSink(table));
  const { isTruncated, searchedToNs } = await drainSearch(
    search(
      { traces, time, limit: Infinity, after: null },
      { ...view, isOnlyPage: true, visit: (_, spans) => feeder.add(spans) },
    ),
  );
  return { table, maxDuplicates: 0, completeFromMs: toCompleteFromMs(isTruncated ? searchedToNs : null) };
}

const toCompleteFromMs = (searchedToNs: bigint | null): number =>
  searchedToNs === null ? 0 : Number(searchedToNs / nsPerMs) + 1;
