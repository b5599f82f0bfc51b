/**
 * Compares `GET /api/v1/groups` with a full scan: the number of spans for each value, and that each group's query
 * matches exactly its spans, among those for which a search and a grouping see the same values.
 */
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { GroupStatistics, GroupsResponse } from '../../../src/common/api-types.ts';
import { limits } from '../../../src/common/limits.ts';
import { tracesToJson } from '../../../src/otlp/json/json-encode.ts';
import { walkExportSync } from '../../../src/otlp/walk.ts';
import { formatQuery } from '../../../src/query/language/format-query.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import type { SpanCondition } from '../../../src/query/language/query.ts';
import { encodeStoredSpans } from '../../fuzz/stored-spans.ts';
import {
  type AnyValue,
  listSpanAttributes,
  getSpanDurationNs,
  matchesSpanCondition,
  getCalledAddress,
  getSpanService,
  parseNaiveSpans,
  getSpanVersion,
  type NaiveSpan,
} from '../../query/naive-search.ts';
import { RandomLog } from '../../query/random-log.ts';
import { generateSpanCondition } from '../../query/random-query.ts';
import { isDeep } from '../../support/depth.ts';
import { eventually } from '../../support/quorate-client.ts';
import { testSeed, SeededRandom } from '../../support/seeded-random.ts';
import { TestNode } from '../test-node.ts';

const random = new SeededRandom(testSeed);
const log = new RandomLog(random, { entryCount: 60, includesEdgeCases: true });
const spans = log.getTraces(0, log.entries.length).flat();
const getStartNs = ({ startTimeUnixNano = '0' }: NaiveSpan): bigint => BigInt(startTimeUnixNano);
/** The start times of all spans except those with grossly wrong clocks. */
const starts = spans.map(getStartNs).filter((ns) => ns > 1_749_990_000_000_000_000n && ns < 1_750_500_000_000_000_000n);

/** A node recognizes a resent export by its span count, and the IDs of its first and last spans. */
const exportIdentities = [...new Set(log.exports)].map((request) => {
  const ids = parseNaiveSpans(tracesToJson(encodeStoredSpans(request, walkExportSync(request, limits)))).map(
    ({ traceId, spanId }) => `${traceId}/${spanId}`,
  );
  return `${ids.length} ${ids[0]} ${ids.at(-1)}`;
});
const hasLookalikeExports = new Set(exportIdentities).size < exportIdentities.length;

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
  // Deduplicate, because a resent export would be counted twice.
  for (const body of new Set(log.exports)) {
    const headers = { 'content-type': 'application/x-protobuf' };
    const response = await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: Buffer.from(body) });
    expect(response.status).toBe(200);
  }
});
afterAll(() => node.stop());

/** Returns the scalars in the value that can name a group, as strings. A map has none. */
function flattenValue({ arrayValue, ...scalar }: AnyValue): string[] {
  if (arrayValue) return (arrayValue.values ?? []).flatMap(flattenValue);
  const { stringValue, boolValue, intValue, doubleValue } = scalar;
  if (doubleValue !== undefined) return Number.isFinite(Number(doubleValue)) ? [String(Number(doubleValue) + 0)] : [];
  const text = stringValue ?? intValue ?? (boolValue === undefined ? undefined : String(boolValue));
  return text === undefined || text.includes('\uFFFD') || text.length > 1_024 ? [] : [text];
}

const kinds = ['unspecified', 'internal', 'server', 'client', 'producer', 'consumer'];
const fields: Readonly<Record<string, (span: NaiveSpan) => string | undefined>> = {
  service: getSpanService,
  version: getSpanVersion,
  to: getCalledAddress,
  operation: ({ name = '' }) => name,
  kind: ({ kind = 0 }) => kinds[kind],
  status: ({ status }) => ['unset', 'ok', 'error'][status?.code ?? 0],
};

/** Returns the groups that the span belongs to, or null if it lacks the attribute. */
function naiveGroups(span: NaiveSpan, by: string): Set<string> | null {
  const field = fields[by];
  if (field !== undefined) return new Set([field(span) ?? '\uFFFD'].filter((text) => !text.includes('\uFFFD')));
  const attributes = listGroupingAttributes(span, by);
  return attributes.length === 0 ? null : new Set(attributes.flatMap(({ value = {} }) => flattenValue(value)));
}

/** Each owner has the last value of a repeated key, and the span's value overrides those of its scope and resource. */
function listGroupingAttributes(span: NaiveSpan, by: string): ReturnType<typeof listSpanAttributes> {
  const findLast = ({ attributes = [] }: Pick<NaiveSpan, 'attributes'>) => attributes.findLast(({ key }) => key === by);
  const nested = [...(span.events ?? []), ...(span.links ?? [])].map(findLast);
  const own = findLast(span) ?? findLast(span.scope) ?? findLast(span.resource);
  return [own, ...nested].filter((attribute) => attribute !== undefined);
}

/** Whether a search sees values of the key that do not name a group: overridden ones, or those inside a map. */
function hasHiddenValues(span: NaiveSpan, by: string): boolean {
  const all = Object.hasOwn(fields, by) ? [] : listSpanAttributes(span).filter(({ key }) => key === by);
  const isOverridden = all.length > listGroupingAttributes(span, by).length;
  return isOverridden || JSON.stringify(all).includes('"kvlistValue"');
}

const sumValues = (counts: readonly number[] = []): number => counts.reduce((sum, count) => sum + count, 0);
/** The attribute keys to group by, without those that `by` would interpret as a built-in field. */
const attributeKeys = [...new Set(spans.flatMap((span) => listSpanAttributes(span).map(({ key = '' }) => key)))].filter(
  (key) =>
    key !== '' &&
    !/^service\.(name|version)$/.test(key) &&
    key !== 'name' &&
    !key.includes('\uFFFD') &&
    !Object.hasOwn(fields, key),
);

async function fetchGroups(parameters: Readonly<Record<string, string>>): Promise<GroupsResponse> {
  // On a busy machine, the query can time out.
  const response = await eventually('a response with groups', async () => {
    const attempt = await fetch(`${node.url}/api/v1/groups?${new URLSearchParams(parameters).toString()}`);
    return attempt.status !== 503 && attempt;
  });
  const body = await response.text();
  expect(response.status, `${JSON.stringify(parameters)} ${body.slice(0, 300)}`).toBe(200);
  return JSON.parse(body) as GroupsResponse;
}

/** Returns the empty query half of the time. Skips negative durations, which the query language cannot express. */
function generateQuery(): { readonly q: string; readonly condition: SpanCondition } {
  for (;;) {
    const q = formatQuery({
      traces: { kind: 'some', spans: generateSpanCondition(random, random.pick(spans), 2) },
      lastMs: null,
    });
    const condition = random.below(2) === 0 ? parseSpanCondition('') : parseSpanCondition(q);
    if (condition !== null && !/[<>=]-\d+\w*s\b/.test(q))
      return { q: condition.kind === 'and' && condition.operands.length === 0 ? '' : q, condition };
  }
}

/** Returns null if `q` does not parse, since the query language cannot express every span value. */
function parseSpanCondition(q: string): SpanCondition | null {
  try {
    const { traces } = parseQuery(q);
    return traces.kind === 'some' ? traces.spans : null;
  } catch {
    return null;
  }
}

test(`groups and their queries match a full scan (SEED=${testSeed})`, async () => {
  let totalGroups = 0;
  for (let remaining = isDeep ? 1_000 : 40; remaining > 0; remaining -= 1) {
    const { q, condition } = generateQuery();
    const by = random.below(3) === 0 ? random.pick(Object.keys(fields)) : random.pick(attributeKeys);
    const [from = 0n, to = 0n] = [random.pick(starts), random.pick(starts)].toSorted((a, b) => (a < b ? -1 : 1));
    if (from === to) continue;
    const context = `${q} by ${by} from ${from} to ${to}`;
    const matching = spans.filter(
      (span) => getStartNs(span) >= from && getStartNs(span) < to && matchesSpanCondition(span, condition),
    );
    const result = await fetchGroups({ q, by, from: String(from), to: String(to), limit: '1000' });
    // Null means that the counts cover the whole time range.
    expect(result.summarisedFrom, context).toBeNull();
    // Two exports whose first and last spans have the same IDs look like a retry. The count is then reported as a
    // range.
    const { counted: accuracy } = result;
    if (accuracy !== 'all') {
      expect(hasLookalikeExports, context).toBe(true);
      expect(accuracy, context).toMatchObject({ atMost: matching.length });
    }
    const actualSizes = result.groups.map(({ value, calls }) => [value, sumValues(calls)]);
    const grouped = matching.map((span) => ({ span, texts: naiveGroups(span, by) }));
    const memberships = grouped.flatMap(({ span, texts }) => Array.from(texts ?? [], (text) => ({ span, text })));
    const expected = Map.groupBy(memberships, ({ text }) => text);
    const expectedSizes = Array.from(expected, ([text, members]) => [text, members.length]);
    expect(Object.fromEntries(actualSizes), context).toEqual(Object.fromEntries(expectedSizes));
    const expectGroup = (group: GroupStatistics | null, members: readonly NaiveSpan[]): void => {
      const durations = members.map((span) => Number(getSpanDurationNs(span))).toSorted((a, b) => a - b);
      const longest = durations.at(-1) ?? 0;
      expect(sumValues(group?.calls), context).toBe(members.length);
      expect(sumValues(group?.errors), context).toBe(members.filter(({ status }) => status?.code === 2).length);
      if (group === null) return;
      expect(group.longestNs, context).toBeGreaterThanOrEqual(longest);
      expect(group.longestNs, context).toBeLessThanOrEqual(Math.max(longest + 1_000, 1.0625 * longest));
      const median = durations[Math.ceil(durations.length / 2) - 1] ?? 0;
      expect(group.p50Ns, context).toBeGreaterThanOrEqual(median);
      const groupCondition = parseSpanCondition(group.query ?? '');
      if (groupCondition === null) throw new Error(`${group.query} is not a valid query: ${context}`);
      const byQuery = spans.filter(
        (span) => getStartNs(span) >= from && getStartNs(span) < to && matchesSpanCondition(span, groupCondition),
      );
      const countPlain = (selected: readonly NaiveSpan[]): number =>
        selected.filter((span) => !hasHiddenValues(span, by)).length;
      expect(countPlain(byQuery), `${group.query}, ${context}`).toBe(countPlain(members));
    };
    for (const group of result.groups.slice(-8))
      expectGroup(
        group,
        (expected.get(group.value) ?? []).map(({ span }) => span),
      );
    const selectByValueCount = (size: number | undefined): NaiveSpan[] =>
      grouped.flatMap(({ span, texts }) => (texts?.size === size ? [span] : []));
    // `others` has the spans whose value cannot name a group, and `without` has those that lack the attribute.
    expectGroup(result.others, selectByValueCount(0));
    expectGroup(result.without, selectByValueCount(undefined));
    totalGroups += result.groups.length;
  }
  expect(totalGroups).toBeGreaterThan(0);
});
