/** Asks a node for the newest traces that match a query, as the benchmarks of searches do. */
import type { HttpClient } from '../../test/support/http.ts';

/** Traces that are asked for. */
export const limit = 20;
export const timeoutMs = 60_000;

export interface Answer {
  readonly ms: number;
  /** Their ids. */
  readonly traces: readonly string[];
  readonly pages: number;
  /** No trace is missing. */
  readonly isWhole: boolean;
}

interface Page {
  readonly traces: readonly { readonly traceId: string }[];
  readonly next: string | null;
  readonly truncated: boolean;
}

/** Continues pages that the node has cut, because only a whole answer counts. Gives up after `msMax`. */
export async function answer(client: HttpClient, query: string, msMax = Infinity): Promise<Answer> {
  const sinceMs = performance.now();
  const traces: string[] = [];
  let pages = 0;
  for (let after = ''; ;) {
    const asked = new URLSearchParams({ q: query, limit: `${limit - traces.length}` });
    const page = await ask<Page>(client, `?${asked.toString()}${after}`);
    traces.push(...page.traces.map(({ traceId }) => traceId));
    pages += 1;
    const ms = performance.now() - sinceMs;
    const isWhole = !page.truncated || page.next === null;
    if (isWhole || ms >= msMax) return { ms, traces, pages, isWhole };
    after = `&after=${page.next}`;
  }
}

export async function ask<Body>(client: HttpClient, path: string): Promise<Body> {
  const { status, body } = await client.send({ path: `/api/v1/traces${path}`, timeoutMs });
  const text = body.toString('utf8');
  if (status !== 200) throw new Error(`${path} was answered with ${status}: ${text}`);
  return JSON.parse(text) as Body;
}
