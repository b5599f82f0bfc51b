/** Traces that reach beyond the time range, or beyond the uint32 `durationMs` of Tempo's API. */
import { describe, expect, onTestFinished, test } from 'vitest';
import { hourMs } from '../../../src/common/units.ts';
import { maxStraddlingCandidates } from '../../../src/query/traceql/find-traces.ts';
import { deriveTraceId, getJson, sendSpans, toNs } from '../../support/json-spans.ts';
import { TestNode } from '../test-node.ts';

test('a search keeps durationMs within uint32 if a trace has a span dated 1970', async () => {
  const node = await TestNode.start();
  onTestFinished(() => node.stop());
  const startNs = toNs(Date.now() - 60_000);
  await sendSpans(node.url, [
    { trace: 't', id: 'a', startNs, endNs: startNs + 1n },
    { trace: 't', id: 'b', parent: 'a', startNs: startNs / 1_000n, endNs: startNs / 1_000n + 1n },
  ]);
  expect(await getJson(`${node.url}/tempo/api/search`, { q: '{}' })).toMatchObject({
    traces: [{ durationMs: 2 ** 32 - 1 }],
  });
});

test('a search evaluates all spans of a trace that has one matching span in the range', async () => {
  const node = await TestNode.start();
  onTestFinished(() => node.stop());
  const nowMs = Date.now();
  const createSpans = (trace: string, childAgoMs: number) => [
    { trace, id: 'pipeline', startNs: toNs(nowMs - 7_200_000), endNs: toNs(nowMs) },
    {
      ...{ trace, id: 'deploy', parent: 'pipeline', fields: { status: { code: 2 } } },
      ...{ startNs: toNs(nowMs - childAgoMs), endNs: toNs(nowMs) },
    },
  ];
  await sendSpans(node.url, [...createSpans('straddling', 60_000), ...createSpans('earlier', 7_000_000)]);
  const range = { start: String(Math.floor(nowMs / 1_000) - 3_600), end: String(Math.ceil(nowMs / 1_000)) };
  const search = async (q: string): Promise<string[]> => {
    const { traces } = await getJson<{ traces: { traceID: string }[] }>(`${node.url}/tempo/api/search`, {
      q,
      ...range,
    });
    return traces.map(({ traceID }) => traceID.padStart(32, '0'));
  };
  const [root, child] = ['{ name = "pipeline" }', '{ status = error }'];
  for (const q of [
    ...['&&', '>', '>>', '&>', '&>>'].map((operator) => `${root} ${operator} ${child}`),
    ...['&&', '<', '<<', '&<', '&<<'].map((operator) => `${child} ${operator} ${root}`),
    `{ nestedSetParent < 0 } &>> ${child}`,
    `(${root} >> {}) || { name = "other" }`,
  ])
    expect(await search(q), q).toEqual([deriveTraceId('straddling')]);
  expect(await search(`${child} >> ${root}`)).toEqual([]);
});

describe('a search that leaves candidates untested', () => {
  const endMs = Date.now() - 2 * hourMs;
  const startMs = endMs - hourMs;
  const timesMs = { before: startMs - hourMs, inside: startMs + 60_000, after: endMs + hourMs };
  const createSpans = (name: string, place: keyof typeof timesMs, count: number) =>
    Array.from({ length: count }, (_, index) => {
      const startNs = toNs(timesMs[place] + index);
      // The oldest span of each name belongs to the only trace that can match.
      return { trace: index === 0 ? 'shared' : `${name} ${place} ${index}`, id: name, startNs, endNs: startNs + 1n };
    });
  /** Returns the gaps, followed by the root service of each row that Grafana gets. */
  async function search(spans: ReturnType<typeof createSpans>, q: string, limit: number): Promise<(string | null)[]> {
    const node = await TestNode.start();
    onTestFinished(() => node.stop());
    await sendSpans(node.url, spans);
    const query = new URLSearchParams({
      q,
      limit: String(limit),
      start: String(Math.floor(startMs / 1_000)),
      end: String(Math.floor(endMs / 1_000)),
    });
    const response = await fetch(`${node.url}/tempo/api/search?${String(query)}`, {
      headers: { 'user-agent': 'Grafana/12' },
    });
    const { traces } = (await response.json()) as { traces: { rootServiceName: string }[] };
    return [response.headers.get('quorate-gaps'), ...traces.map(({ rootServiceName }) => rootServiceName)];
  }

  // The search reads one further candidate to find out whether there are more.
  const many = maxStraddlingCandidates + 2;
  const complete = [null, 'shop'];
  const gap = ['not-searched; reason=sample', 'Incomplete result'];
  const both = '{ name = "pipeline" } && { name = "deploy" }';
  const either = '({ name = "pipeline" } || { name = "absent" }) && { name = "deploy" }';

  test.each([
    { q: both, place: 'before', pipelines: many, deploys: maxStraddlingCandidates, limit: 2, expected: complete },
    { q: both, place: 'before', pipelines: maxStraddlingCandidates, deploys: many, limit: 2, expected: complete },
    { q: both, place: 'after', pipelines: 1, deploys: many, limit: 2, expected: complete },
    { q: both, place: 'inside', pipelines: many, deploys: many, limit: 2, expected: complete },
    { q: both, place: 'before', pipelines: many, deploys: many, limit: 2, expected: gap },
    { q: both, place: 'after', pipelines: many, deploys: many, limit: 2, expected: gap },
    { q: both, place: 'before', pipelines: many, deploys: many - 1, limit: 1, expected: complete },
    { q: either, place: 'before', pipelines: many, deploys: many, limit: 2, expected: gap },
  ] as const)(
    '$q with $deploys deploys in the range, $pipelines pipelines $place it, and limit $limit returns $expected',
    async ({ q, place, pipelines, deploys, limit, expected }) => {
      const spans = [...createSpans('pipeline', place, pipelines), ...createSpans('deploy', 'inside', deploys)];
      expect(await search(spans, q, limit)).toEqual(expected);
    },
  );

  test('is complete if a required spanset is rare, although the other is common everywhere', async () => {
    const spans = [
      ...createSpans('pipeline', 'inside', 1),
      ...createSpans('deploy', 'inside', many),
      ...createSpans('deploy', 'before', many).slice(1),
    ];
    expect(await search(spans, both, 2)).toEqual(complete);
  });
});
