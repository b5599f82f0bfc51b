/** What an aggregation asks for, and the summaries that it needs. Both are plain data, which workers can receive. */
import { badRequest } from '../../common/errors.ts';
import { durationOperand, type SpanMeasure } from '../../common/measures.ts';
import { hourMs, minuteMs, nsPerMs } from '../../common/units.ts';
import type { CallCostEstimator } from '../agents/trace-calls.ts';
import { allKeys, type KeyPartition } from '../budget/key-partition.ts';
import { getRootKey, type GroupKey, listKeyAttributes, parseGroupKey } from '../language/group-key.ts';
import { getPrimarySpanCondition, hasOnlySpanConditions } from '../language/query-rewrites.ts';
import type { TraceCondition } from '../language/query.ts';
import { type StepGrid, toSingleStepGrid } from '../time/step-grid.ts';
import { type PortableCondition, toPortableCondition } from '../tasks/portable-condition.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import { listTestedAttributes } from './amounts/amount-conditions.ts';

/** What a table keeps for distinct counts. With `both`, it can discard the values, and still has an estimate. */
export const distinctStates = ['sketches', 'values', 'both'] as const;

/** Stands for the cost of model calls among the plan's numbers. No real operand is empty. */
export const costOperand = '';

/** Steps that follow the calendar or the hours of a time zone. */
export interface ZonedSteps {
  readonly timeZone: string;
  /** The `step` parameter that gives these steps, such as `1mo`. */
  readonly step: string;
  readonly startsMs: readonly number[];
}

export interface MeasureQuery {
  /** The measured spans are those that meet its primary span condition, in traces that match it. */
  readonly traces: TraceCondition;
  readonly time: TimeRangeNs;
  readonly includesArchive?: boolean;
  readonly measures: readonly SpanMeasure[];
  /** The grouping keys, as `parseGroupKey` accepts them. */
  readonly by?: readonly string[];
  /** A whole number of seconds. Without it, there are no series. */
  readonly stepMs?: number | null;
  /** The start of the first step, less than one step before `time`. By default, it is aligned as `createMeasureGrid` describes. */
  readonly originMs?: number | null;
  /** With these, `stepMs` is only the usual length of a step. */
  readonly zonedSteps?: ZonedSteps;
  /** The operand whose distribution is reported. */
  readonly heatmap?: string | null;
  /** The hashes of the only groups that must be kept apart. See `hashGroupKey`. */
  readonly selectedGroups?: readonly number[] | null;
  /** If present, the query only ranks these groups. It must then have one measure, and no steps or heat map. */
  readonly groupPartition?: KeyPartition | null;
  /** If present, only these groups are kept apart, with all their measures. An export lists each partition in turn. */
  readonly rowPartition?: KeyPartition | null;
  /** The distinct values to collect. Defaults to all. */
  readonly valuePartition?: KeyPartition | null;
  /** Prices the model calls for the measure `cost`. Without it, only the costs that spans report are known. */
  readonly estimateCost?: CallCostEstimator;
  /** Whether to use rollups even for few spans, because the caller needs no exact percentiles. */
  readonly prefersRollups?: boolean;
  /** If false, workers do not cache their partial results. */
  readonly isCached?: boolean;
  /** Defaults to `sketches`. */
  readonly distinctState?: MeasurePlan['distinctState'];
}

export interface MeasurePlan {
  readonly grid: StepGrid;
  readonly keys: readonly GroupKey[];
  /** The inputs of numeric measures. `attributes` is in order of precedence, null for the duration, and empty for the cost. */
  readonly numbers: readonly {
    readonly operand: string;
    readonly attributes: readonly string[] | null;
    readonly hasDistribution: boolean;
  }[];
  /** The condition on the measured spans, if amounts must be paired with it or with the keys. Otherwise null. */
  readonly amountCondition: PortableCondition | null;
  readonly countsErrors: boolean;
  /** The operands of distinct counts. Null stands for the trace ID. */
  readonly distincts: readonly (string | null)[];
  readonly selectedGroups: readonly number[] | null;
  readonly groupPartition: KeyPartition | null;
  readonly rowPartition: KeyPartition | null;
  readonly valuePartition: KeyPartition;
  readonly distinctState: (typeof distinctStates)[number];
}

/** Throws `bad-request` if a numeric measure names a field that is not a number. */
export function planMeasures(query: MeasureQuery): MeasurePlan {
  const { measures, by = [], stepMs = null, heatmap = null, selectedGroups = null } = query;
  const { groupPartition = null, valuePartition, distinctState = 'sketches' } = query;
  if (groupPartition !== null && (measures.length > 1 || (stepMs ?? heatmap ?? selectedGroups) !== null))
    throw badRequest('groupPartition requires a single measure, and excludes step, heatmap and selectedGroups');
  const needsDistribution = new Map(heatmap === null ? [] : [[heatmap, true]]);
  const distincts = new Set<string | null>();
  for (const measure of measures)
    if (measure.kind === 'traces') distincts.add(null);
    else if (measure.kind === 'distinct') distincts.add(measure.operand);
    else if (measure.kind === 'cost') needsDistribution.set(costOperand, false);
    else if ('operand' in measure && needsDistribution.get(measure.operand) !== true)
      needsDistribution.set(measure.operand, measure.kind === 'percentile');
  const [keys, condition] = [by.map(parseGroupKey), getPrimarySpanCondition(query.traces)];
  const hasAmounts = needsDistribution.keys().some((operand) => operand !== durationOperand && operand !== costOperand);
  const isPaired = hasAmounts && [...keys.flatMap(listKeyAttributes), ...listTestedAttributes(condition)].length > 0;
  return {
    amountCondition: isPaired ? toPortableCondition(condition) : null,
    grid: createMeasureGrid(query),
    keys,
    numbers: Array.from(needsDistribution, ([operand, hasDistribution]) => ({
      operand,
      attributes: operand === durationOperand ? null : parseNumericAttributes(operand),
      hasDistribution,
    })),
    countsErrors: measures.some(({ kind }) => kind === 'errors' || kind === 'error_rate'),
    distincts: [...distincts],
    selectedGroups,
    groupPartition,
    rowPartition: query.rowPartition ?? null,
    valuePartition: valuePartition ?? allKeys,
    distinctState: distincts.size === 0 ? 'sketches' : distinctState,
  };
}

function parseNumericAttributes(operand: string): string[] {
  if (operand === costOperand) return [];
  const key = parseGroupKey(operand);
  if ('attribute' in key) return listKeyAttributes(key);
  throw badRequest(`the field ${operand} is not a number: to measure an attribute with this name, write "${operand}"`);
}

/** Steps of whole minutes or hours are aligned to them, which lets rollups answer. */
export function createMeasureGrid(query: Pick<MeasureQuery, 'time' | 'stepMs' | 'originMs' | 'zonedSteps'>): StepGrid {
  const { time, stepMs = null, originMs = null, zonedSteps } = query;
  if (stepMs === null) return toSingleStepGrid(time);
  if (zonedSteps !== undefined) {
    const startsNs = zonedSteps.startsMs.map((ms) => BigInt(ms) * nsPerMs);
    return {
      originNs: startsNs[0] as bigint,
      stepNs: BigInt(stepMs) * nsPerMs,
      count: startsNs.length,
      startsNs,
      time,
    };
  }
  const unitNs = BigInt([hourMs, minuteMs].find((unitMs) => stepMs % unitMs === 0) ?? 1_000) * nsPerMs;
  const originNs = originMs === null ? time.fromNs - (time.fromNs % unitNs) : BigInt(originMs) * nsPerMs;
  const stepNs = BigInt(stepMs) * nsPerMs;
  return { originNs, stepNs, count: Math.max(1, Number((time.toNs - originNs + stepNs - 1n) / stepNs)), time };
}

/** Returns the grouping keys, and the keys whose distinct values are counted. */
export const listPlanKeys = ({ keys, distincts }: MeasurePlan): GroupKey[] => [
  ...keys,
  ...distincts.filter((operand) => operand !== null).map(parseGroupKey),
];

/** Returns the keys that read the root span, each with what it reads there. */
export const listRootKeys = (plan: MeasurePlan): { readonly key: GroupKey; readonly rootKey: GroupKey }[] =>
  listPlanKeys(plan).flatMap((key) => {
    const rootKey = getRootKey(key);
    return rootKey === null ? [] : { key, rootKey };
  });

/** Returns the attributes of each amount, in order of precedence. */
export const listAmountAttributes = ({ numbers }: MeasurePlan): (readonly string[])[] =>
  numbers.flatMap(({ attributes }) => (attributes === null || attributes.length === 0 ? [] : [attributes]));

export const measuresCost = ({ numbers }: MeasurePlan): boolean =>
  numbers.some(({ operand }) => operand === costOperand);

/** Whether the plan reads other spans of a trace than the measured ones, which may be in other cells. */
export const needsWholeTraces = (plan: MeasurePlan): boolean => measuresCost(plan) || listRootKeys(plan).length > 0;

/** Whether the query or its plan reads other spans of a trace than the measured ones. */
export const needsJoin = (query: MeasureQuery): boolean =>
  !hasOnlySpanConditions(query.traces) || needsWholeTraces(planMeasures(query));

export const isDistinctCount = ({ kind }: SpanMeasure): boolean => kind === 'traces' || kind === 'distinct';
