/**
 * The queries of the packs benchmark, and the results that they must return. The attribute keys are chosen from the
 * data set. Every search matches only one added span, which is older than all others, so it must cover the whole store.
 */
import type { DeletionPreviewChunk, GroupsResponse } from '../../src/common/api-types.ts';
import { minuteMs, nsPerMs } from '../../src/common/units.ts';
import { type AttributeValue, iterateSpans } from '../../src/otlp/read-trace.ts';
import type { HttpClient } from '../../test/support/http.ts';
import { bytesField, fixed64Field, messageField } from '../../test/support/protobuf-writer.ts';
import { encodeAttribute } from '../../test/support/shop-model.ts';
import { sendChecked, fetchJson, postJson } from '../harness/clients.ts';
import { sum, sumBy } from '../harness/statistics.ts';
import { runSearch } from '../search/search-client.ts';

export interface QueryResult {
  readonly value: unknown;
  /** Why the result is not exact, if the node reported that. */
  readonly caveat?: string | undefined;
}

export interface QueryCase {
  readonly label: string;
  readonly run: (client: HttpClient) => Promise<QueryResult>;
  /** If absent, the two nodes are compared only with each other. */
  readonly expected?: unknown;
  /** Whether a run takes so long that it is done once, without a warm-up. */
  readonly isSlow?: true;
}

interface MetricResponse {
  readonly series: readonly {
    readonly labels: readonly { readonly value: { readonly stringValue?: string } }[];
    readonly samples: readonly { readonly value?: number }[];
  }[];
}

const needle = { traceId: 'ab'.repeat(16), text: 'needle-QZQ47110', number: 2_000_000_000_000 };
const maxGroups = 8;

/** Counts the distinct spans that have each value of each attribute, and finds the oldest start time. */
function profileSpans(bodies: readonly Buffer[]): {
  counts: Map<string, Map<AttributeValue, number>>;
  oldestMs: number;
} {
  const counts = new Map<string, Map<AttributeValue, number>>();
  const seenIds = new Set<string>();
  let oldestMs = Infinity;
  for (const body of bodies)
    for (const { traceId, spanId, attributes, startTimeUnixNano } of iterateSpans(body)) {
      if (seenIds.has(traceId + spanId)) continue;
      seenIds.add(traceId + spanId);
      oldestMs = Math.min(oldestMs, Number(startTimeUnixNano / nsPerMs));
      for (const [key, value] of new Map(attributes)) {
        const values = counts.get(key) ?? new Map<AttributeValue, number>();
        counts.set(key, values.set(value, (values.get(value) ?? 0) + 1));
      }
    }
  return { counts, oldestMs };
}

/** Returns the queries for `passCount` passes over `bodies`, and an export that must be stored before them. */
export function createQueryCases(
  bodies: readonly Buffer[],
  passCount: number,
): { readonly cases: readonly QueryCase[]; readonly needleExport: Buffer } {
  const { counts, oldestMs } = profileSpans(bodies);
  /** Returns the first preferred key that is suitable, or else the suitable key that most spans have. */
  const chooseKey = (preferred: readonly string[], isSuitable: (values: AttributeValue[]) => boolean): string => {
    const keys = [...counts]
      .filter(([key, values]) => /^[\w.]+$/.test(key) && isSuitable([...values.keys()]))
      .toSorted(([, a], [, b]) => sum([...b.values()]) - sum([...a.values()]))
      .map(([key]) => key);
    const key = preferred.find((candidate) => keys.includes(candidate)) ?? keys[0];
    if (key === undefined) throw new Error(`the data set has no attribute that is similar to ${preferred[0]}`);
    return key;
  };
  const areStrings = (values: AttributeValue[]): boolean => values.every((value) => typeof value === 'string');
  const textKey = chooseKey(['http.url', 'http.target'], (values) => areStrings(values) && values.length > maxGroups);
  const groupKey = chooseKey(['http.method'], (values) => areStrings(values) && values.length <= maxGroups);
  const numberKey = chooseKey(['db.rows'], (values) =>
    values.every((value) => typeof value === 'bigint' && value < needle.number),
  );
  const fromMs = minuteMs * Math.floor((oldestMs - 1_000 * passCount) / minuteMs - 1);
  const toMs = minuteMs * Math.ceil(Date.now() / minuteMs);
  const groupCounts = new Map(Array.from(counts.get(groupKey) ?? [], ([value, count]) => [value, count * passCount]));

  const search = (query: string): QueryCase => ({
    label: query,
    expected: [needle.traceId],
    run: async (client) => ({ value: (await runSearch(client, query)).traceIds }),
  });
  const traceql = `{} | count_over_time() by (span.${groupKey})`;
  const cases: QueryCase[] = [
    search(`${textKey}=/needle-.*[0-9]+/`),
    // This pattern has no literal by which to skip data.
    search(`${textKey}=/[QZ]{3}[0-9]{5}$/`),
    search(`${numberKey}>=${needle.number}`),
    search(`*=${needle.text}`),
    search(`text:${needle.text}`),
    {
      label: `group by ${groupKey}`,
      expected: groupCounts,
      run: (client) => countGroups(client, { by: groupKey, from: String(fromMs), to: String(toMs) }),
    },
    {
      label: traceql,
      expected: groupCounts,
      run: (client) =>
        countWithTraceql(client, { q: traceql, start: String(fromMs / 1_000), end: String(toMs / 1_000), step: '60s' }),
    },
    {
      label: `deletion search for ${groupKey}=*`,
      isSlow: true,
      run: (client) => findDeletable(client, `${groupKey}=*`),
    },
  ];
  const startNs = BigInt(fromMs + 1) * nsPerMs;
  const span = messageField(2, [
    bytesField(1, Buffer.from(needle.traceId, 'hex')),
    bytesField(2, Buffer.alloc(8, 1)),
    bytesField(5, 'added'),
    fixed64Field(7, startNs),
    fixed64Field(8, startNs + nsPerMs),
    encodeAttribute(9, textKey, needle.text),
    encodeAttribute(9, numberKey, needle.number),
  ]);
  return { cases, needleExport: messageField(1, [messageField(2, [span])]) };
}

async function countGroups(client: HttpClient, parameters: Record<string, string>): Promise<QueryResult> {
  const path = `/api/v1/groups?${new URLSearchParams(parameters).toString()}`;
  const { groups, counted, summarisedFrom } = await fetchJson<GroupsResponse>(client, path);
  const isExact = counted === 'all' && summarisedFrom === null;
  return {
    value: new Map(groups.map(({ value, calls }) => [value, sum(calls)])),
    caveat: isExact ? undefined : JSON.stringify({ counted, summarisedFrom }),
  };
}

async function countWithTraceql(client: HttpClient, parameters: Record<string, string>): Promise<QueryResult> {
  const path = `/tempo/api/metrics/query_range?exemplars=0&${new URLSearchParams(parameters).toString()}`;
  const { body, headers } = await sendChecked(client, { path });
  const counts = (JSON.parse(String(body)) as MetricResponse).series.map(
    ({ labels, samples }) => [labels[0]?.value.stringValue ?? 'nil', sumBy(samples, ({ value = 0 }) => value)] as const,
  );
  const partial = headers['quorate-partial'];
  return {
    value: new Map(counts.filter(([label]) => label !== 'nil')),
    caveat: partial === undefined ? undefined : `partial: ${String(partial)}`,
  };
}

async function findDeletable(client: HttpClient, where: string): Promise<QueryResult> {
  const { body } = await postJson(client, '/api/v1/deletions/found', { where }, 'application/x-ndjson');
  const lines = String(body).trimEnd().split('\n');
  const chunks = lines.map((line) => JSON.parse(line) as DeletionPreviewChunk);
  if (chunks.at(-1)?.complete !== true) throw new Error(`the deletion search is incomplete: ${lines.at(-1)}`);
  return { value: new Set(chunks.flatMap(({ traceIds }) => traceIds)) };
}
