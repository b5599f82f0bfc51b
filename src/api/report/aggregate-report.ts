/** Runs an aggregation for a client, and adds what its reader must know to reconcile the rows with the stored spans. */
import type { AggregateResponse } from '../../common/aggregate-response.ts';
import { describeGroupOverlap } from '../../common/aggregate-table.ts';
import { needsJoin } from '../../query/measure/measure-plan.ts';
import type { MeasureRequest } from '../../query/measure/report/group-ranking.ts';
import { measureSpans } from '../../service/measure-spans.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import type { AggregationResult, Consistency } from '../../service/views/consistency.ts';
import type { Report } from './report-request.ts';
import { readFromSources, type SourceRequest } from '../../service/read-sources.ts';

export const describeAbsentName = (kind: 'key' | 'column', name: string): string =>
  `No span in the result has a value for the ${kind} ${name}: check its spelling.`;

export async function runAggregateReport(
  reads: TraceReadApi,
  consistency: Consistency | null,
  { request, scope, warnings }: Report<MeasureRequest & SourceRequest>,
): Promise<AggregationResult<AggregateResponse>> {
  const sources = { ...request, dependsOnWholeTraces: needsJoin(request) };
  const { result, ...freshness } = await readFromSources(reads.searches, sources, (includesArchive) =>
    measureSpans(reads, consistency, { ...request, includesArchive }),
  );
  const { by, total } = result;
  const allWarnings = [
    ...result.warnings,
    ...warnings,
    ...[describeGroupOverlap(result)].filter((warning) => warning !== null),
    // The spans that an incomplete result lacks may have the key.
    ...by
      .filter(({ missing }) => result.isComplete && total.spans > 0 && missing === total.spans)
      .map(({ name }) => describeAbsentName('key', name)),
  ];
  return { ...freshness, result: { ...result, warnings: allWarnings, scope } };
}
