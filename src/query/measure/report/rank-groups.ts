/** Ranks the groups of a `MeasureTable`. The operators discard all but the top ones, which alone become objects. */
import type { SpanMeasure } from '../../../common/measures.ts';
import { toSingleStepGrid } from '../../time/step-grid.ts';
import type { Doubles, Vector } from '../../vector/operators.ts';
import {
  rejected,
  scoreErrorRate,
  scoreErrors,
  scoreMax,
  scoreMean,
  scoreMin,
  scorePercentile,
  scoreSketch,
  scoreSpans,
  scoreSum,
  scoreValueCount,
  unresolved,
} from '../../vector/vector-constants.ts';
import type { GroupRanking, MeasureRequest } from './group-ranking.ts';
import { costOperand, isDistinctCount, type MeasurePlan } from '../measure-plan.ts';
import { createMeasureReader } from './measure-reader.ts';
import { MeasureTable } from '../measure-table.ts';

const scoresPerYield = 4_096;
/** A percentile sorts up to a thousand values of each row. */
const percentilesPerYield = 64;
const candidatesPerYield = 128;

const scoreKinds = {
  count: scoreSpans,
  rate: scoreSpans,
  errors: scoreErrors,
  error_rate: scoreErrorRate,
  sum: scoreSum,
  cost: scoreSum,
  avg: scoreMean,
  min: scoreMin,
  max: scoreMax,
  percentile: scorePercentile,
} as const;

/** Returns the position of a measure's input among the plan's numbers or distinct counts. */
function findPosition({ numbers, distincts }: MeasurePlan, measure: SpanMeasure): number {
  if (measure.kind === 'traces') return distincts.indexOf(null);
  if (measure.kind === 'distinct') return distincts.indexOf(measure.operand);
  const operand = 'operand' in measure ? measure.operand : costOperand;
  return numbers.findIndex((input) => input.operand === operand);
}

/** Adds all groups of the table to a ranking. */
export function* rankGroups(
  table: MeasureTable,
  request: MeasureRequest,
  ranking: GroupRanking,
): Generator<void, GroupRanking, void> {
  const { plan } = table;
  const measure = request.measures[request.sortPosition ?? 0] as SpanMeasure;
  if (plan.keys.length === 0) return ranking;
  if (table.hasOneRowPerGroup) return yield* rankRows(table, measure, ranking);
  return yield* table.withKernel(function* (kernel) {
    const totals = new MeasureTable({ ...plan, grid: toSingleStepGrid(plan.grid.time) }, { kernel, isRanking: true });
    totals.hasValues = table.hasValues;
    yield* totals.merge(table.toPart({ hasValues: table.hasValues && isDistinctCount(measure) }));
    return yield* rankRows(totals, measure, ranking);
  });
}

function* rankRows(
  table: MeasureTable,
  measure: SpanMeasure,
  ranking: GroupRanking,
): Generator<void, GroupRanking, void> {
  const { rows, plan } = table;
  const { kernel, address, rowCount } = rows;
  const { op } = kernel;
  const hasValueCounts = table.hasValues || plan.distinctState === 'values';
  const distinctKind = hasValueCounts ? scoreValueCount : scoreSketch;
  const kind = measure.kind === 'traces' || measure.kind === 'distinct' ? distinctKind : scoreKinds[measure.kind];
  const percent = measure.kind === 'percentile' ? measure.percent : 0;
  const stride = kind === scorePercentile || kind === scoreSketch ? percentilesPerYield : scoresPerYield;
  const mark = op.markScratch();
  const scores = op.allocateScratch(8 * rowCount) as Doubles;
  const states = op.allocateScratch(4 * rowCount) as Vector;
  for (let start = 0; start < rowCount; start += stride) {
    op.scoreRows(
      address,
      start,
      Math.min(rowCount, start + stride),
      kind,
      findPosition(plan, measure),
      percent,
      scores,
      states,
    );
    yield;
  }
  const candidates = [
    ...kernel.copyList(op.selectTopRows(address, scores, states, Math.min(rowCount, ranking.limit), ranking.direction)),
    ...kernel.copyList(op.listEqual(states, rowCount, unresolved)),
  ];
  ranking.groupCount += rowCount - op.countEqual(states, rowCount, rejected) - candidates.length;
  op.releaseScratch(mark);
  const reader = createMeasureReader(plan, measure);
  for (const [count, row] of candidates.entries()) {
    const id = JSON.stringify(rows.readKeyValues(row).map((values) => values?.[0] ?? null));
    ranking.add({ id, value: reader.read(rows.readTally(row, hasValueCounts), 1) });
    if (count % candidatesPerYield === 0) yield;
  }
  return ranking;
}
