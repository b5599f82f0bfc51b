/** Warns about the amounts that a report omits because their log records have no stored span. */
import { QuorateError } from '../../common/errors.ts';
import { pluralize } from '../../common/format.ts';
import { limits } from '../../common/limits.ts';
import { durationOperand, type SpanMeasure } from '../../common/measures.ts';
import { placeholderKey } from '../../otlp/logs/placeholder.ts';
import { listKeyAttributes, parseGroupKey } from '../../query/language/group-key.ts';
import { getPrimarySpanCondition } from '../../query/language/query-rewrites.ts';
import type { SpanCondition, TraceCondition } from '../../query/language/query.ts';
import { hasAttribute } from '../../query/language/record-condition.ts';
import {
  findOrphans,
  matchAmounts,
  noOrphans,
  type OrphanQuery,
  type Orphans,
  toOriginCondition,
  uncheckedOrphans,
} from '../../query/measure/amounts/orphan-records.ts';
import type { TimeRangeNs } from '../../query/time/time-range.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import type { Consistency } from '../../service/views/consistency.ts';
import { isStaleSnapshotError } from '../../service/views/long-query.ts';

export interface AmountSelection {
  readonly traces: TraceCondition;
  readonly time: TimeRangeNs;
  /** The operands or columns. */
  readonly names: readonly string[];
  readonly consistency: Consistency | null;
  readonly includesArchive?: boolean | undefined;
}

export interface ReportReads {
  /** Those of the report, which may be a long query. */
  readonly reads: TraceReadApi;
  /** Those of the client. A search of the archive cannot be part of a long query. */
  readonly clientReads: TraceReadApi;
}

const maxSearchedTraces = 100;
const maxListedNames = 3;

export const listAmountOperands = (measures: readonly SpanMeasure[]): string[] =>
  measures.flatMap((measure) =>
    'operand' in measure && measure.kind !== 'distinct' && measure.operand !== durationOperand ? measure.operand : [],
  );

export async function listOrphanWarnings(reads: ReportReads, selection: AmountSelection): Promise<string[]> {
  const names = [...new Set(selection.names)].filter((name) => 'attribute' in parseGroupKey(name));
  const attributes = names.flatMap((name) => listKeyAttributes(parseGroupKey(name)));
  if (attributes.length === 0) return [];
  const { traceCount, traceId, isComplete } = await findAnywhere(reads, { ...selection, attributes }).catch(
    (error: unknown) => {
      if (!(error instanceof QuorateError) || isStaleSnapshotError(error)) throw error;
      return uncheckedOrphans;
    },
  );
  const subject = names.length > maxListedNames ? 'the columns' : names.join(' or ');
  if (traceCount > 0)
    return [
      `The result omits numbers of ${subject} in log records without a stored span, in ${isComplete ? '' : 'at least '}${pluralize(traceCount, 'trace')}, such as ${traceId}: search for ${placeholderKey}=true to list them.`,
    ];
  return isComplete
    ? []
    : [
        `The result omits any numbers of ${subject} in log records without a stored span, and not all records could be checked for one: narrow the time range.`,
      ];
}

async function findAnywhere(
  { reads, clientReads }: ReportReads,
  query: OrphanQuery & AmountSelection,
): Promise<Orphans> {
  const { time, consistency, includesArchive = false } = query;
  const { orphans } = await reads.searches.withSearchView(
    limits.searchStreamMs / 2,
    consistency,
    async (view) => {
      if (view.remote === undefined && view.archive === undefined) return { orphans: await findOrphans(view, query) };
      const hasNoRecords = view.archive?.mayHaveRecords(time) === false && view.windows(time, 'records').length === 0;
      return { orphans: hasNoRecords ? noOrphans : null };
    },
    includesArchive,
  );
  return orphans ?? searchPlaceholders(includesArchive ? clientReads : reads, query);
}

/** Only a search assembles the traces that are spread over cells, or over the log and the archive. */
async function searchPlaceholders(
  { searches }: TraceReadApi,
  { traces, time, attributes, consistency, includesArchive = false }: OrphanQuery & AmountSelection,
): Promise<Orphans> {
  const origin = toOriginCondition(getPrimarySpanCondition(traces));
  const spans: SpanCondition = {
    kind: 'and',
    operands: [hasAttribute(placeholderKey), matchAmounts(attributes), origin],
  };
  const page = await searches.readPage(
    {
      query: { traces: { kind: 'some', spans }, lastMs: null },
      time,
      limit: maxSearchedTraces,
      after: null,
      timeBudgetMs: includesArchive ? limits.archiveSearchMs / 2 : limits.searchStreamMs,
      ...(includesArchive && { archive: new AbortController().signal }),
    },
    consistency,
  );
  const isComplete = page.end.next === null && !page.end.isTruncated;
  return { traceCount: page.traces.length, traceId: page.traces[0]?.traceId, isComplete };
}
