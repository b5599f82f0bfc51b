/** Helpers for the tests that export call trees, and compare the service map with the spans that its queries select. */
import { expect } from 'vitest';
import type { ApiResponse } from '../../../src/api/v1/client-types.ts';
import { type AttributeValues, getJson, type JsonSpan, toNs } from '../../support/json-spans.ts';

export const kinds = { internal: 1, server: 2, client: 3, producer: 4, consumer: 5 } as const;

export interface CallTree {
  readonly service: string;
  readonly kind: keyof typeof kinds;
  readonly values?: AttributeValues;
  readonly isFailed?: boolean;
  /** Whether the span has the ID of its parent, as the server spans of Zipkin can. */
  readonly sharesId?: boolean;
  /** Whether the span is not exported, so that its children are orphans. */
  readonly isLost?: boolean;
  /** Further fields of the span in OTLP JSON. */
  readonly fields?: object;
  readonly children?: readonly CallTree[];
}

/** Lists the spans of a trace. `getStartMs` is called once for each. */
export function listTreeSpans(trace: string, root: CallTree, getStartMs: () => number): JsonSpan[] {
  const visit = (tree: CallTree, path: string, above: Pick<JsonSpan, 'id' | 'parent'> | null): JsonSpan[] => {
    const { service, kind, values = {}, isFailed = false, children = [] } = tree;
    const ids = above === null ? { id: path } : tree.sharesId === true ? above : { id: path, parent: above.id };
    const startMs = getStartMs();
    const fields = { ...tree.fields, ...(isFailed && { status: { code: 2 } }) };
    const span = { trace, ...ids, service, kind: kinds[kind], startNs: toNs(startMs), endNs: toNs(startMs + 5) };
    return [
      ...(tree.isLost === true ? [] : [{ ...span, values, fields }]),
      ...children.flatMap((child, index) => visit(child, `${path}.${index}`, ids)),
    ];
  };
  return visit(root, trace, null);
}

export type ServiceMap = ApiResponse<'getServiceMap'>;
type Parameters = Readonly<Record<string, string>>;

export const toRange = (fromMs: number, toMs: number): Parameters => ({
  from: String(toNs(fromMs)),
  to: String(toNs(toMs)),
});

/** Lists the edges as `FROM > TO: CALLS/FAILURES`. */
export const formatEdges = ({ edges }: ServiceMap): string[] =>
  edges.map(({ from, to, calls, errors }) => `${from} > ${to}: ${calls}/${errors}`).toSorted();

/** Fetches the map, and checks that the query of each edge selects its calls and its failures. */
export async function fetchCheckedMap(url: string, range: Parameters, headers: Parameters = {}): Promise<ServiceMap> {
  const map = await getJson<ServiceMap>(`${url}/api/v1/map`, range, headers);
  const count = async (q: string): Promise<unknown> => {
    const parameters = { ...range, q, measure: 'count' };
    return (await getJson<ApiResponse<'aggregateSpans'>>(`${url}/api/v1/aggregate`, parameters, headers)).total
      .values[0];
  };
  for (const { query = '', calls, errors, durations } of map.edges) {
    expect([query, await count(query), await count(`${query} error`)]).toEqual([query, calls, errors]);
    expect(durations.reduce((sum, bucketCount) => sum + bucketCount, 0)).toBe(calls);
  }
  return map;
}
