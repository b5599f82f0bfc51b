/** Runs an aggregation on a node or a gateway, and reports how complete its result is, or why it is too large. */
import type { AggregateResponse } from '../common/aggregate-response.ts';
import { badRequest, type QuorateError } from '../common/errors.ts';
import { describeGaps, mergeGaps } from '../common/gaps.ts';
import { limits } from '../common/limits.ts';
import { formatMeasure } from '../common/measures.ts';
import { toCountBounds } from '../query/count-bounds.ts';
import type { KeyPartition } from '../query/budget/key-partition.ts';
import { createMemoryBusyError } from '../query/budget/memory-budget.ts';
import { explainCaveats, rejectWrongResults } from '../query/measure/caveats.ts';
import type { MeasureRequest } from '../query/measure/report/group-ranking.ts';
import type { MeasureResult } from '../query/measure/report/measure-report.ts';
import { isDistinctCount } from '../query/measure/measure-plan.ts';
import { TableOverflowError } from '../query/measure/measure-table.ts';
import { explainTrap } from '../query/vector/kernel.ts';
import { isOverflow, MeasurePasses, type MeasureReads } from './measure-passes.ts';
import type { AggregationResult, Consistency } from './views/consistency.ts';

export interface MeasuredSpans extends AggregationResult<MeasureResult & AggregateResponse> {
  /** See caveats.ts. */
  readonly caveats: ReadonlySet<string>;
}

/**
 * Rejects with `bad-request` if a measure is invalid or the aggregation is too large, with `overloaded` if other queries
 * hold the memory that it needs, and with the errors of any read.
 */
export const measureSpans = (
  reads: MeasureReads,
  consistency: Consistency | null,
  request: MeasureRequest,
): Promise<MeasuredSpans> =>
  runPasses(reads, consistency, request).catch((error: unknown) => {
    throw error instanceof TableOverflowError
      ? explainOverflow(error, request, reads.progress !== undefined)
      : explainTrap(error);
  });

/** Like `measureSpans`, for all groups of a hash partition. Resolves with null if the caller must divide the partition. */
export const measurePartition = (
  reads: MeasureReads,
  consistency: Consistency | null,
  request: MeasureRequest & { readonly rowPartition: KeyPartition },
): Promise<MeasuredSpans | null> =>
  runPasses(reads, consistency, request).catch((error: unknown) => {
    if (!(error instanceof TableOverflowError)) throw explainTrap(error);
    const { overflow, plan } = error;
    const isTooLarge = isOverflow(error, 'tallies') || isOverflow(error, 'values');
    if (!isTooLarge || overflow.isBusy === true || plan.keys.length === 0) throw explainOverflow(error, request, true);
    if (request.rowPartition.count < limits.exportPartitionsMax) return null;
    throw badRequest(
      'the groups are too many or too large to export: use a shorter step or time range, or estimate distinct counts',
    );
  });

async function runPasses(
  reads: MeasureReads,
  consistency: Consistency | null,
  request: MeasureRequest,
): Promise<MeasuredSpans> {
  const isLong = reads.progress !== undefined;
  const {
    result: report,
    freshness,
    notSearched,
    maxDuplicates,
    caveats,
  } = await new MeasurePasses(reads, consistency, request).run().catch((error: unknown) => {
    const needsEstimate = !isLong && isOverflow(error, 'values');
    if (!needsEstimate || (error as TableOverflowError).plan.distinctState !== 'values') throw error;
    return new MeasurePasses(reads, consistency, { ...request, isEstimate: true }).run();
  });
  rejectWrongResults(caveats, request.measures);
  const hasTimedOut = notSearched.some(({ reason }) => reason === 'timeout');
  const gaps = mergeGaps(freshness.gaps, hasTimedOut ? [{ kind: 'not-searched', reason: 'time' }] : []);
  const doubts = explainCaveats(caveats, request);
  const isInDoubt = request.measures.map(
    (measure) => maxDuplicates > 0 || doubts.some(({ affects }) => affects(measure)),
  );
  const result: MeasuredSpans['result'] = {
    ...report,
    measures: report.measures.map((measure, i) =>
      isInDoubt[i] === true ? { ...measure, isApproximate: true } : measure,
    ),
    counted: toCountBounds(report.total.spans, maxDuplicates),
    isComplete: gaps.length === 0,
    notSearched,
    warnings: [...describeGaps(gaps, 'time range'), ...doubts.map(({ message }) => message)],
  };
  return { ...freshness, gaps, result, caveats };
}

function explainOverflow(
  { overflow, plan }: TableOverflowError,
  { measures, by = [] }: MeasureRequest,
  isLong: boolean,
): QuorateError {
  if (overflow.isBusy === true) return createMemoryBusyError();
  const keys = by.join(', ');
  const [extent, limit] = isLong
    ? [`${limits.queryPartitionsMax} passes`, 'queryPartitionsMax']
    : ['one pass', 'queryMemoryBytes'];
  const advice = `${isLong ? '' : 'set timeout to allow more passes, '}narrow the query or the time range`;
  switch (overflow.cause) {
    case 'values': {
      const names = measures.filter(isDistinctCount).map(formatMeasure).join(', ');
      return badRequest(
        `there are too many different values to compute ${names} exactly in ${extent}: ${advice}, or set estimate=true for an estimate with a standard error of 1%`,
        { limit, details: { canEstimate: true } },
      );
    }
    case 'tallies':
      return plan.groupPartition === null
        ? badRequest(
            'the series of the aggregation do not fit in memory: use a longer step, a lower limit or fewer measures',
            { limit: 'queryMemoryBytes' },
          )
        : badRequest(
            `grouping by ${keys} gives too many groups to rank in ${extent}: ${advice}, or group by fewer keys`,
            { limit },
          );
    default:
      return overflow.cause satisfies never;
  }
}
