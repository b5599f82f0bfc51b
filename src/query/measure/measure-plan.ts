/** What an aggregation asks for, and the summaries that it needs. Both are plain data, which workers can receive. */
import { durationOperand, type SpanMeasure } from '../../common/measures.ts';
import { badRequest } from '../../common/errors.ts';
import { hourMs, minuteMs, nsPerMs } from '../../common/units.ts';
import { type GroupKey, parseGroupKey } from '../language/group-key.ts';
import type { TraceCondition } from '../language/query.ts';
import { type StepGrid, toSingleStepGrid } from '../scan/step-grid.ts';
import type { TimeRangeNs } from '../time-range.ts';

export interface MeasureQuery {
  /** The measured spans are those that meet its primary span condition, in traces that match it. */
  readonly traces: TraceCondition;
  readonly time: TimeRangeNs;
  readonly measures: readonly SpanMeasure[];
  /** The grouping keys, as `parseGroupKey` accepts them. */
  readonly by?: readonly string[];
  /** A whole number of seconds. Without it, there are no series. */
  readonly stepMs?: number | null;
  /** The operand whose distribution is reported. */
  readonly heatmap?: string | null;
  /** The hashes of the only groups that must be kept apart. See `hashGroupKey`. */
  readonly selectedGroups?: readonly number[] | null;
}

export interface MeasurePlan {
  readonly grid: StepGrid;
  readonly keys: readonly GroupKey[];
  /** The inputs of numeric measures. `attribute` is null for the duration. */
  readonly numbers: readonly {
    readonly operand: string;
    readonly attribute: string | null;
    readonly hasDistribution: boolean;
  }[];
  /** The operands of distinct counts. Null stands for the trace ID. */
  readonly distincts: readonly (string | null)[];
  readonly selectedGroups: readonly number[] | null;
}

/** Throws `bad-request` if a numeric measure names a field that is not a number. */
export function planMeasures(query: MeasureQuery): MeasurePlan {
  const { time, measures, by = [], stepMs = null, heatmap = null, selectedGroups = null } = query;
  const needsDistribution = new Map(heatmap === null ? [] : [[heatmap, true]]);
  const distincts = new Set<string | null>();
  for (const measure of measures)
    if (measure.kind === 'traces') distincts.add(null);
    else if (measure.kind === 'distinct') distincts.add(measure.operand);
    else if ('operand' in measure && needsDistribution.get(measure.operand) !== true)
      needsDistribution.set(measure.operand, measure.kind === 'percentile');
  return {
    grid: stepMs === null ? toSingleStepGrid(time) : createGrid(time, stepMs),
    keys: by.map(parseGroupKey),
    numbers: Array.from(needsDistribution, ([operand, hasDistribution]) => ({
      operand,
      attribute: operand === durationOperand ? null : parseNumericAttribute(operand),
      hasDistribution,
    })),
    distincts: [...distincts],
    selectedGroups,
  };
}

function parseNumericAttribute(operand: string): string {
  const key = parseGroupKey(operand);
  if ('attribute' in key) return key.attribute;
  throw badRequest(`the field ${operand} is not a number: to measure an attribute with this name, write "${operand}"`);
}

/** Steps of whole minutes or hours are aligned to them, which lets rollups answer. */
function createGrid(time: TimeRangeNs, stepMs: number): StepGrid {
  const unitNs = BigInt([hourMs, minuteMs].find((unitMs) => stepMs % unitMs === 0) ?? 1_000) * nsPerMs;
  const [originNs, stepNs] = [time.fromNs - (time.fromNs % unitNs), BigInt(stepMs) * nsPerMs];
  return { originNs, stepNs, count: Math.max(1, Number((time.toNs - originNs + stepNs - 1n) / stepNs)), time };
}
