/** A chart has as many spans as a full scan finds, whatever the query and the time, and however late the spans came. */
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { CountAccuracy } from '../../../src/common/api-types.ts';
import { formatQuery } from '../../../src/query/language/format-query.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import type { SpanCondition } from '../../../src/query/language/query.ts';
import { naiveMatches, type NaiveSpan } from '../../query/naive-search.ts';
import { RandomLog } from '../../query/random-log.ts';
import { generateSpanCondition } from '../../query/random-query.ts';
import { isDeep } from '../../support/depth.ts';
import { testSeed, SeededRandom } from '../../support/seeded-random.ts';
import { computeExportFingerprint } from '../export-fingerprint.ts';
import { OneNode } from '../one-node.ts';

const random = new SeededRandom(testSeed);
const log = new RandomLog(random, { entries: 60, includesEdgeCases: true });
const spans = log.traces(0, log.entries.length).flat();
const startOf = ({ startTimeUnixNano = '0' }: NaiveSpan): bigint => BigInt(startTimeUnixNano);
/** All but those of wrong clocks. */
const starts = spans.map(startOf).filter((ns) => ns > 1_749_990_000_000_000_000n && ns < 1_750_500_000_000_000_000n);

/** An export that was sent twice would count twice. */
const exports = [...new Set(log.exports)];
/** Some look as if they came again, because their spans have the same ids. */
const isClear = new Set(exports.map(computeExportFingerprint)).size === exports.length;

let node: OneNode;
beforeAll(async () => {
  node = await OneNode.start();
  for (const body of exports) {
    const headers = { 'content-type': 'application/x-protobuf' };
    expect((await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body: Buffer.from(body) })).status).toBe(
      200,
    );
  }
});
afterAll(() => node.stop());

/** One that people can write: durations are not negative there. */
function randomQuery(): { readonly q: string; readonly condition: SpanCondition } {
  for (;;) {
    const wanted = generateSpanCondition(random, random.pick(spans), 2);
    const q = formatQuery({ traces: { kind: 'some', spans: wanted }, lastMs: null });
    if (/[<>=]-\d+\w*s\b/.test(q)) continue;
    // Not all that is in spans can be written: a kind without a name becomes another one.
    const condition = readAgain(q);
    if (condition !== null) return { q, condition };
  }
}

function readAgain(q: string): SpanCondition | null {
  try {
    const { traces } = parseQuery(q);
    return traces.kind === 'some' ? traces.spans : null;
  } catch {
    return null;
  }
}

test(`a chart has the spans of a full scan (SEED=${testSeed})`, async () => {
  let found = 0;
  for (let left = isDeep ? 1_000 : 60; left > 0; left -= 1) {
    const { q, condition } = left === 1 ? { q: 'root', condition: { kind: 'root' } as const } : randomQuery();
    const [from = 0n, to = 0n] = [random.pick(starts), random.pick(starts) + BigInt(random.below(3))].toSorted(
      (a, b) => (a < b ? -1 : 1),
    );
    if (from === to) continue;
    const expected = spans.filter(
      (span) => startOf(span) >= from && startOf(span) <= to && naiveMatches(span, condition),
    ).length;
    const parameters = new URLSearchParams({ q, from: String(from), to: String(to) }).toString();
    const answer = await fetch(`${node.url}/api/v1/traces/histogram?${parameters}`);
    const { counts, counted } = (await answer.json()) as {
      readonly counts: readonly number[];
      readonly counted: CountAccuracy;
    };
    const sum = counts.reduce((all, count) => all + count, 0);
    const message = `${q} from ${from} to ${to}`;
    expect(sum, message).toBe(expected);
    if (isClear || typeof counted === 'string') expect(counted, message).toBe('all');
    else expect(counted, message).toMatchObject({ atMost: expected });
    found += sum;
  }
  expect(found).toBeGreaterThan(0);
});

test('a chart as NDJSON ends with the whole answer', async () => {
  for (const q of ['root', 'root or http.status>=500']) {
    const url = `${node.url}/api/v1/traces/histogram?${new URLSearchParams({ q, from: '1749990000', to: '1750500000' }).toString()}`;
    const whole = await (await fetch(url)).json();
    const lines = await fetch(url, { headers: { accept: 'application/x-ndjson' } });
    expect(lines.headers.get('content-type')).toBe('application/x-ndjson');
    expect(JSON.parse((await lines.text()).trimEnd().split('\n').at(-1) ?? '')).toEqual(whole);
  }
  const wrong = await fetch(`${node.url}/api/v1/traces/histogram?q=servce:`, {
    headers: { accept: 'application/x-ndjson' },
  });
  expect(wrong.status).toBe(400);
});
