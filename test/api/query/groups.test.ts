/** Groups of spans, against a full scan: how many spans each value has, and that the query of a group finds exactly these. */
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
  naiveAttributes,
  naiveDuration,
  naiveMatches,
  naiveAddress,
  naiveService,
  naiveSpans,
  naiveVersion,
  type NaiveSpan,
} from '../../query/naive-search.ts';
import { RandomLog } from '../../query/random-log.ts';
import { generateSpanCondition } from '../../query/random-query.ts';
import { isDeep } from '../../support/depth.ts';
import { eventually } from '../../support/quorate-client.ts';
import { testSeed, SeededRandom } from '../../support/seeded-random.ts';
import { OneNode } from '../one-node.ts';

const random = new SeededRandom(testSeed);
const log = new RandomLog(random, { entries: 60, includesEdgeCases: true });
const spans = log.traces(0, log.entries.length).flat();
const startOf = ({ startTimeUnixNano = '0' }: NaiveSpan): bigint => BigInt(startTimeUnixNano);
/** All but those of wrong clocks. */
const starts = spans.map(startOf).filter((ns) => ns > 1_749_990_000_000_000_000n && ns < 1_750_500_000_000_000_000n);

const exportIdentities = [...new Set(log.exports)].map((request) => {
  const ids = naiveSpans(tracesToJson(encodeStoredSpans(request, walkExportSync(request, limits)))).map(
    ({ traceId, spanId }) => `${traceId}/${spanId}`,
  );
  return `${ids.length} ${ids[0]} ${ids.at(-1)}`;
});
const hasLookalikeExports = new Set(exportIdentities).size < exportIdentities.length;

let node: OneNode;
beforeAll(async () => {
  node = await OneNode.start();
  // An export that was sent twice would count twice.
  for (const body of new Set(log.exports)) {
    const headers = { 'content-type': 'application/x-protobuf' };
    const sent = await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: Buffer.from(body) });
    expect(sent.status).toBe(200);
  }
});
afterAll(() => node.stop());

/** All single values, as text. */
function textsIn({ arrayValue, kvlistValue, ...single }: AnyValue): string[] {
  if (arrayValue) return (arrayValue.values ?? []).flatMap(textsIn);
  if (kvlistValue) return (kvlistValue.values ?? []).flatMap(({ value = {} }) => textsIn(value));
  const { stringValue, boolValue, intValue, doubleValue } = single;
  if (doubleValue !== undefined) return Number.isFinite(Number(doubleValue)) ? [String(Number(doubleValue) + 0)] : [];
  const text = stringValue ?? intValue ?? (boolValue === undefined ? undefined : String(boolValue));
  return text === undefined || text.includes('\uFFFD') || text.length > 1_024 ? [] : [text];
}

const kinds = ['unspecified', 'internal', 'server', 'client', 'producer', 'consumer'];
const fields: Readonly<Record<string, (span: NaiveSpan) => string | undefined>> = {
  service: naiveService,
  version: naiveVersion,
  to: naiveAddress,
  operation: ({ name = '' }) => (Buffer.byteLength(name) > 128 ? name.slice(0, 128) : name),
  kind: ({ kind = 0 }) => kinds[kind],
  status: ({ status }) => ['unset', 'ok', 'error'][status?.code ?? 0],
};

/** null: the span lacks the attribute. */
function naiveGroups(span: NaiveSpan, by: string): Set<string> | null {
  const field = fields[by];
  if (field !== undefined) return new Set([field(span) ?? '\uFFFD'].filter((text) => !text.includes('\uFFFD')));
  const found = naiveAttributes(span).filter(({ key = '' }) => key === by);
  return found.length === 0 ? null : new Set(found.flatMap(({ value = {} }) => textsIn(value)));
}

const sumOf = (counts: readonly number[] = []): number => counts.reduce((sum, count) => sum + count, 0);
const keys = [...new Set(spans.flatMap((span) => naiveAttributes(span).map(({ key = '' }) => key)))].filter(
  (key) =>
    key !== '' &&
    !/^service\.(name|version)$/.test(key) &&
    key !== 'name' &&
    !key.includes('\uFFFD') &&
    !Object.hasOwn(fields, key),
);

async function groupsOf(parameters: Readonly<Record<string, string>>): Promise<GroupsResponse> {
  // On a busy machine, a node can take too long.
  const answer = await eventually('an answer with groups', async () => {
    const given = await fetch(`${node.url}/api/v1/groups?${new URLSearchParams(parameters).toString()}`);
    return given.status !== 503 && given;
  });
  const body = await answer.text();
  expect(answer.status, `${JSON.stringify(parameters)} ${body.slice(0, 300)}`).toBe(200);
  return JSON.parse(body) as GroupsResponse;
}

function randomQuery(): { readonly q: string; readonly condition: SpanCondition } {
  for (;;) {
    const q = formatQuery({
      traces: { kind: 'some', spans: generateSpanCondition(random, random.pick(spans), 2) },
      lastMs: null,
    });
    const condition = random.below(2) === 0 ? conditionIn('') : conditionIn(q);
    if (condition !== null && !/[<>=]-\d+\w*s\b/.test(q))
      return { q: condition.kind === 'and' && condition.of.length === 0 ? '' : q, condition };
  }
}

/** Not all that is in spans can be written. */
function conditionIn(q: string): SpanCondition | null {
  try {
    const { traces } = parseQuery(q);
    return traces.kind === 'some' ? traces.spans : null;
  } catch {
    return null;
  }
}

test(`groups have the spans of a full scan, and so have their queries (SEED=${testSeed})`, async () => {
  let listed = 0;
  for (let left = isDeep ? 1_000 : 40; left > 0; left -= 1) {
    const { q, condition } = randomQuery();
    const by = random.below(3) === 0 ? random.pick(Object.keys(fields)) : random.pick(keys);
    const [from = 0n, to = 0n] = [random.pick(starts), random.pick(starts)].toSorted((a, b) => (a < b ? -1 : 1));
    if (from === to) continue;
    const about = `${q} by ${by} from ${from} to ${to}`;
    const counted = spans.filter(
      (span) => startOf(span) >= from && startOf(span) <= to && naiveMatches(span, condition),
    );
    const answer = await groupsOf({ q, by, from: String(from), to: String(to), limit: '1000' });
    expect(answer.summarisedFrom, about).toBeNull();
    // Two exports whose first and last spans have the same IDs look like a retry. The count is then reported as a range.
    const { counted: accuracy } = answer;
    if (accuracy !== 'all') {
      expect(hasLookalikeExports, about).toBe(true);
      expect(accuracy, about).toMatchObject({ atMost: counted.length });
    }
    const found = answer.groups.map(({ value, calls }) => [value, sumOf(calls)]);
    const grouped = counted.map((span) => ({ span, texts: naiveGroups(span, by) }));
    const each = grouped.flatMap(({ span, texts }) => Array.from(texts ?? [], (text) => ({ span, text })));
    const expected = Map.groupBy(each, ({ text }) => text);
    const sizes = Array.from(expected, ([text, alike]) => [text, alike.length]);
    expect(Object.fromEntries(found), about).toEqual(Object.fromEntries(sizes));
    const agrees = (group: GroupStatistics | null, alike: readonly NaiveSpan[]): void => {
      const durations = alike.map((span) => Number(naiveDuration(span))).toSorted((a, b) => a - b);
      const longest = durations.at(-1) ?? 0;
      expect(sumOf(group?.calls), about).toBe(alike.length);
      expect(sumOf(group?.errors), about).toBe(alike.filter(({ status }) => status?.code === 2).length);
      if (group === null) return;
      expect(group.longestNs, about).toBeGreaterThanOrEqual(longest);
      expect(group.longestNs, about).toBeLessThanOrEqual(Math.max(longest + 1_000, 1.0625 * longest));
      const median = durations[Math.ceil(durations.length / 2) - 1] ?? 0;
      expect(group.p50Ns, about).toBeGreaterThanOrEqual(median);
      const own = conditionIn(group.query ?? '');
      if (own === null) throw new Error(`${group.query} is no query: ${about}`);
      const byQuery = spans.filter((span) => startOf(span) >= from && startOf(span) <= to && naiveMatches(span, own));
      expect(byQuery.length, `${group.query}, ${about}`).toBe(alike.length);
    };
    for (const group of answer.groups.slice(-8))
      agrees(
        group,
        (expected.get(group.value) ?? []).map(({ span }) => span),
      );
    const without = (size: number | undefined): NaiveSpan[] =>
      grouped.flatMap(({ span, texts }) => (texts?.size === size ? [span] : []));
    agrees(answer.others, without(0));
    agrees(answer.without, without(undefined));
    listed += answer.groups.length;
  }
  expect(listed).toBeGreaterThan(0);
});
