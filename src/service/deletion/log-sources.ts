/**
 * A search tests the content of a log record, but not its source: its own resource and scope. A deletion selects what the
 * search shows, so it reports the traces that match only through such a source, and selects them on request.
 */
import { isDeepStrictEqual } from 'node:util';
import type { DeletionGap } from '../../common/api-types.ts';
import { negateQuery } from '../../query/language/query-rewrites.ts';
import type { SpanCondition, TraceCondition } from '../../query/language/query.ts';
import { includePlaceholderSpans } from '../../query/language/record-condition.ts';
import { createGap } from './gaps.ts';
import { type DeletionCriteria, type DeletionSearchService, findExampleTraces } from './traces-to-delete.ts';

const isIdList = (condition: TraceCondition | SpanCondition): boolean =>
  condition.kind === 'some'
    ? isIdList(condition.spans)
    : condition.kind === 'trace-id' || (condition.kind === 'or' && condition.operands.every(isIdList));

/** Returns the condition that selects the traces to delete. An ID selects its trace whatever that consists of. */
export const applyLogSources = (
  traces: TraceCondition,
  { includesLogSources = false }: Pick<DeletionCriteria, 'includesLogSources'>,
): TraceCondition => (includesLogSources || isIdList(traces) ? includePlaceholderSpans(traces) : traces);

export const createLogSourceGap = (traceId: string): DeletionGap =>
  createGap(
    'log-source',
    [],
    `Some traces, such as ${traceId}, match only by the resource or scope of a log record, which a search does not test. To delete them too, repeat the deletion with --log-sources, or with ?logSources=true in the API.`,
  );

/** `traces` is the condition of the search plan. */
export async function findLogSourceGaps(
  searches: DeletionSearchService,
  traces: TraceCondition,
  criteria: DeletionCriteria,
  signal: AbortSignal,
): Promise<DeletionGap[]> {
  const extended = includePlaceholderSpans(traces);
  if (isDeepStrictEqual(extended, applyLogSources(traces, criteria))) return [];
  const missed: TraceCondition = { kind: 'and', operands: [extended, negateQuery(traces)] };
  return (await findExampleTraces(searches, { traces: missed, time: criteria.time }, signal)).map(createLogSourceGap);
}
