/** The traces that began with the same operation as another one: those before and after it, and around it. */
import { getJson } from '../api.ts';
import { formatQueryValue } from '../search-box/query-syntax.ts';
import { nameOf, sentNsOf, serviceOf, type Trace } from './trace.ts';

export interface Root {
  readonly service: string;
  readonly name: string;
  /** ns since 1970 */
  readonly startNs: bigint;
}

/** What a trace that begins with this span is compared by. */
export const rootOf = (trace: Trace, span: number): Root => ({
  service: serviceOf(trace, span),
  name: nameOf(trace, span),
  startNs: sentNsOf(trace, span),
});

interface Page {
  readonly traces: readonly { readonly traceId: string }[];
  readonly next: string | null;
}
/** Searches as `GET /api/v1/traces` does: the newest come first. Both times in ns since 1970, and included. */
export type Search = (range: { readonly from: bigint; readonly to: bigint; readonly limit: number }) => Promise<Page>;

const second = 1_000_000_000n;
const pageSize = 50;

/** The query for traces that begin with this operation. */
const queryFor = ({ service, name }: Pick<Root, 'service' | 'name'>): string =>
  `root service:${formatQueryValue(service)} operation:${formatQueryValue(name)}`;

const halfHourNs = 1_800_000_000_000n;

/** Parameters of a request for the traces of the same operation in the hour around this one. */
export const hourAround = (root: Root): { readonly q: string; readonly from: string; readonly to: string } => ({
  q: queryFor(root),
  from: String(root.startNs - halfHourNs),
  to: String(root.startNs + halfHourNs),
});

const searchFor =
  (root: Root): Search =>
  ({ from, to, limit }) =>
    getJson<Page>('/api/v1/traces', {
      q: queryFor(root),
      from: String(from),
      to: String(to),
      limit,
    });

/** The id of the last one that began before; null: there is none. */
export async function traceBefore(root: Root, search: Search = searchFor(root)): Promise<string | null> {
  const { traces } = await search({ from: 0n, to: root.startNs - 1n, limit: 1 });
  return traces[0]?.traceId ?? null;
}

/**
 * The id of the first one that began after; null: there is none. A search gives the newest first, so this one looks at a
 * short time, and makes it longer until something is there.
 */
export async function traceAfter(root: Root, nowNs: bigint, search: Search = searchFor(root)): Promise<string | null> {
  let from = root.startNs + 1n;
  let length = second;
  while (from <= nowNs) {
    const { traces, next } = await search({ from, to: from + length - 1n, limit: pageSize });
    const isAll = next === null;
    if (isAll && traces.length > 0) return traces.at(-1)?.traceId ?? null;
    if (isAll) {
      from += length;
      length *= 8n;
    } else if (length > 1n) length = length / 16n + 1n;
    // More traces than fit on a page began at the same moment. Any of them will do.
    else return traces.at(-1)?.traceId ?? null;
  }
  return null;
}
