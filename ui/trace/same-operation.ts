/**
 * Finds other traces with the same root operation: the previous one, the next one, and those in the surrounding hour.
 */
import { getJson } from '../api.ts';
import { formatQueryValue } from '../search-box/query-syntax.ts';
import { getReportedStartNs, getSpanOperation, type Trace } from './trace.ts';
import type { ApiResponse } from '../../src/api/v1/client-types.ts';

export interface RootOperation {
  readonly service: string;
  readonly name: string;
  /** Nanoseconds since the epoch. */
  readonly startNs: bigint;
}

export const getRootOperation = (trace: Trace, span: number): RootOperation => ({
  ...getSpanOperation(trace, span),
  startNs: getReportedStartNs(trace, span),
});

interface SearchPage extends Pick<ApiResponse<'searchTraces'>, 'next'> {
  readonly traces: readonly Pick<ApiResponse<'searchTraces'>['traces'][number], 'traceId'>[];
}
/** Searches like `GET /api/v1/traces`, newest first. Both bounds are inclusive, in ns since the epoch. */
export type SearchFunction = (range: {
  readonly from: bigint;
  readonly to: bigint;
  readonly limit: number;
}) => Promise<SearchPage>;

const secondNs = 1_000_000_000n;
const pageSize = 50;

const buildRootQuery = ({ service, name }: Pick<RootOperation, 'service' | 'name'>): string =>
  `root service:${formatQueryValue(service)} operation:${formatQueryValue(name)}`;

const halfHourNs = 1_800_000_000_000n;

/** Returns the request parameters for traces of the same operation in the hour around `root`. */
export const getSurroundingHourParameters = (
  root: RootOperation,
): { readonly q: string; readonly from: string; readonly to: string } => ({
  q: buildRootQuery(root),
  from: String(root.startNs - halfHourNs),
  to: String(root.startNs + halfHourNs),
});

const createSearch =
  (root: RootOperation): SearchFunction =>
  ({ from, to, limit }) =>
    getJson<SearchPage>('/api/v1/traces', {
      q: buildRootQuery(root),
      from: String(from),
      to: String(to),
      limit,
    });

/** Returns the ID of the latest trace that started before `root`, or null. Rejects if the search times out. */
export async function findPreviousTrace(
  root: RootOperation,
  search: SearchFunction = createSearch(root),
): Promise<string | null> {
  const { traces, next: nextCursor } = await search({ from: 0n, to: root.startNs - 1n, limit: 1 });
  if (traces.length === 0 && nextCursor !== null)
    throw new Error('The search for an earlier trace timed out. Search for the operation in the trace list.');
  return traces[0]?.traceId ?? null;
}

/**
 * Returns the ID of the earliest trace that started after `root`, or null. The API returns the newest traces first, so
 * this uses a galloping search: the time range grows while it is empty, and shrinks while its results overflow a page.
 */
export async function findNextTrace(
  root: RootOperation,
  nowNs: bigint,
  search: SearchFunction = createSearch(root),
): Promise<string | null> {
  let fromNs = root.startNs + 1n;
  let rangeNs = secondNs;
  while (fromNs <= nowNs) {
    const { traces, next: nextCursor } = await search({ from: fromNs, to: fromNs + rangeNs - 1n, limit: pageSize });
    const isLastPage = nextCursor === null;
    if (isLastPage && traces.length > 0) return traces.at(-1)?.traceId ?? null;
    if (isLastPage) {
      fromNs += rangeNs;
      rangeNs *= 8n;
    } else if (rangeNs > 1n) rangeNs = rangeNs / 16n + 1n;
    // More than a page of traces started at the same instant, so any of them will do.
    else return traces.at(-1)?.traceId ?? null;
  }
  return null;
}
