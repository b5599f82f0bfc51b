/** The HTTP client that the search benchmarks use to fetch the newest traces matching a query. */
import type { HttpClient } from '../../test/support/http.ts';

/** Number of traces requested per search. */
export const searchLimit = 20;
export const requestTimeoutMs = 60_000;

export interface SearchOutcome {
  readonly elapsedMs: number;
  readonly traceIds: readonly string[];
  readonly pageCount: number;
  /** False if the search was abandoned before it finished. */
  readonly isComplete: boolean;
}

interface Page {
  readonly traces: readonly { readonly traceId: string }[];
  readonly next: string | null;
  readonly truncated: boolean;
}

/** Follows truncated pages until the result is complete, or until `maxMs` has elapsed. */
export async function runSearch(client: HttpClient, query: string, maxMs = Infinity): Promise<SearchOutcome> {
  const startedMs = performance.now();
  const traceIds: string[] = [];
  let pageCount = 0;
  for (let cursorParameter = ''; ;) {
    const params = new URLSearchParams({ q: query, limit: `${searchLimit - traceIds.length}` });
    const page = await fetchTracesApi<Page>(client, `?${params.toString()}${cursorParameter}`);
    traceIds.push(...page.traces.map(({ traceId }) => traceId));
    pageCount += 1;
    const elapsedMs = performance.now() - startedMs;
    const isComplete = !page.truncated || page.next === null;
    if (isComplete || elapsedMs >= maxMs) return { elapsedMs, traceIds, pageCount, isComplete };
    cursorParameter = `&after=${page.next}`;
  }
}

export async function fetchTracesApi<Body>(client: HttpClient, path: string): Promise<Body> {
  const { status, body } = await client.send({ path: `/api/v1/traces${path}`, timeoutMs: requestTimeoutMs });
  const text = body.toString('utf8');
  if (status !== 200) throw new Error(`${path} returned ${status}: ${text}`);
  return JSON.parse(text) as Body;
}
