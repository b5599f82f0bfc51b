/** The HTTP client that the search benchmarks use to fetch the newest traces matching a query. */
import type { HttpClient } from '../../test/support/http.ts';
import type { SearchPage } from '../../test/support/quorate-client.ts';
import { fetchJson, requestTimeoutMs } from '../harness/clients.ts';

/** Number of traces requested per search. */
export const searchLimit = 20;

export interface SearchOutcome {
  readonly elapsedMs: number;
  readonly traceIds: readonly string[];
  readonly pageCount: number;
  /** False if the search was abandoned before it finished. */
  readonly isComplete: boolean;
}

/** Follows truncated pages until the result is complete, or until `maxMs` has elapsed. */
export async function runSearch(
  client: HttpClient,
  query: string,
  maxMs = Infinity,
  parameters: Readonly<Record<string, string>> = {},
): Promise<SearchOutcome> {
  const startedMs = performance.now();
  const traceIds: string[] = [];
  let pageCount = 0;
  for (let cursorParameter = ''; ;) {
    const params = new URLSearchParams({ ...parameters, q: query, limit: `${searchLimit - traceIds.length}` });
    const page = await fetchJson<SearchPage>(
      client,
      `/api/v1/traces?${params.toString()}${cursorParameter}`,
      requestTimeoutMs,
    );
    traceIds.push(...page.traces.map(({ traceId }) => traceId));
    pageCount += 1;
    const elapsedMs = performance.now() - startedMs;
    const isComplete = !page.truncated || page.next === null;
    if (isComplete || elapsedMs >= maxMs) return { elapsedMs, traceIds, pageCount, isComplete };
    cursorParameter = `&after=${page.next}`;
  }
}
