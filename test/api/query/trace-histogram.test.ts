/**
 * The histogram counts the same spans as a full scan, for any query and time range, and however late the spans arrived.
 */
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { CountAccuracy } from '../../../src/common/api-types.ts';
import { formatQuery } from '../../../src/query/language/format-query.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import type { SpanCondition } from '../../../src/query/language/query.ts';
import { matchesSpanCondition, type NaiveSpan } from '../../query/naive-search.ts';
import { RandomLog } from '../../query/random-log.ts';
import { generateSpanCondition } from '../../query/random-query.ts';
import { isDeep } from '../../support/depth.ts';
import { testSeed, SeededRandom } from '../../support/seeded-random.ts';
import { computeExportFingerprint } from '../export-fingerprint.ts';
import { TestNode } from '../test-node.ts';

const random = new SeededRandom(testSeed);
const log = new RandomLog(random, { entryCount: 60, includesEdgeCases: true });
const spans = log.getTraces(0, log.entries.length).flat();
const getStartNs = ({ startTimeUnixNano = '0' }: NaiveSpan): bigint => BigInt(startTimeUnixNano);
/** The start times of all spans except those with grossly wrong clocks. */
const starts = spans.map(getStartNs).filter((ns) => ns > 1_749_990_000_000_000_000n && ns < 1_750_500_000_000_000_000n);

/** Deduplicated, because a resent export would be counted twice. */
const exports = [...new Set(log.exports)];
/**
 * Distinct exports whose spans have the same IDs are mistaken for retries, and the count is then reported as a range.
 */
const hasUniqueFingerprints = new Set(exports.map(computeExportFingerprint)).size === exports.length;

let node: TestNode;
beforeAll(async () => {
  node = await TestNode.start();
  for (const body of exports) {
    const headers = { 'content-type': 'application/x-protobuf' };
    expect((await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: Buffer.from(body) })).status).toBe(
      200,
    );
  }
});
afterAll(() => node.stop());

/** Returns a random query. Skips those that the query language cannot express, such as negative durations. */
function generateQuery(): { readonly q: string; readonly condition: SpanCondition } {
  for (;;) {
    const generated = generateSpanCondition(random, random.pick(spans), 2);
    const q = formatQuery({ traces: { kind: 'some', spans: generated }, lastMs: null });
    if (/[<>=]-\d+\w*s\b/.test(q)) continue;
    // Formatting is lossy (an unnamed span kind becomes another kind), so use the condition that the text parses to.
    const condition = parseSpanCondition(q);
    if (condition !== null) return { q, condition };
  }
}

function parseSpanCondition(q: string): SpanCondition | null {
  try {
    const { traces } = parseQuery(q);
    return traces.kind === 'some' ? traces.spans : null;
  } catch {
    return null;
  }
}

test(`the histogram matches a full scan (SEED=${testSeed})`, async () => {
  let totalSpans = 0;
  for (let remaining = isDeep ? 1_000 : 60; remaining > 0; remaining -= 1) {
    const { q, condition } = remaining === 1 ? { q: 'root', condition: { kind: 'root' } as const } : generateQuery();
    const [from = 0n, to = 0n] = [random.pick(starts), random.pick(starts) + BigInt(random.below(3))].toSorted((a, b) =>
      a < b ? -1 : 1,
    );
    if (from === to) continue;
    const expected = spans.filter(
      (span) => getStartNs(span) >= from && getStartNs(span) < to && matchesSpanCondition(span, condition),
    ).length;
    const parameters = new URLSearchParams({ q, from: String(from), to: String(to) }).toString();
    const response = await fetch(`${node.url}/api/v1/traces/histogram?${parameters}`);
    const { counts, counted } = (await response.json()) as {
      readonly counts: readonly number[];
      readonly counted: CountAccuracy;
    };
    const sum = counts.reduce((total, count) => total + count, 0);
    const message = `${q} from ${from} to ${to}`;
    expect(sum, message).toBe(expected);
    if (hasUniqueFingerprints || typeof counted === 'string') expect(counted, message).toBe('all');
    else expect(counted, message).toMatchObject({ atMost: expected });
    totalSpans += sum;
  }
  expect(totalSpans).toBeGreaterThan(0);
});

test('the last line of an NDJSON histogram equals the JSON response', async () => {
  for (const q of ['root', 'root or http.status>=500']) {
    const url = `${node.url}/api/v1/traces/histogram?${new URLSearchParams({ q, from: '1749990000', to: '1750500000' }).toString()}`;
    const jsonResult = await (await fetch(url)).json();
    const ndjsonResponse = await fetch(url, { headers: { accept: 'application/x-ndjson' } });
    expect(ndjsonResponse.headers.get('content-type')).toBe('application/x-ndjson');
    expect(JSON.parse((await ndjsonResponse.text()).trimEnd().split('\n').at(-1) ?? '')).toEqual(jsonResult);
  }
  const invalidResponse = await fetch(`${node.url}/api/v1/traces/histogram?q=servce:`, {
    headers: { accept: 'application/x-ndjson' },
  });
  expect(invalidResponse.status).toBe(400);
});
