/** Traces that reach beyond the time range, or beyond the uint32 `durationMs` of Tempo's API. */
import { afterAll, beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { dayMs, hourMs, minuteMs } from '../../../src/common/units.ts';
import { FederatedCells } from '../../gateway/federation/federated-cells.ts';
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

describe('among many other traces', () => {
  const endMs = Date.now() - 4 * dayMs;
  const range = { start: String(Math.floor((endMs - hourMs) / 1_000)), end: String(Math.floor(endMs / 1_000)) };
  const createSpan = (trace: string, id: string, offsetMs: number, parent?: string) => {
    const startNs = toNs(endMs - 30 * minuteMs + offsetMs);
    return { trace, id, ...(parent !== undefined && { parent }), startNs, endNs: startNs + 1n };
  };
  const offsetsMs = { near: -minuteMs, hours: -2 * hourMs, days: -3 * dayMs, later: 3 * dayMs };
  let node: TestNode;
  let cells: FederatedCells;

  beforeAll(async () => {
    node = await TestNode.start();
    await sendSpans(node.url, [
      ...Object.entries(offsetsMs).flatMap(([trace, offsetMs]) => [
        createSpan(trace, 'checkout', offsetMs),
        createSpan(trace, 'pay', 0, 'checkout'),
      ]),
      ...Array.from({ length: 1_100 }, (_, n) => createSpan(`other ${n}`, 'pay', n + 1)),
      ...Array.from({ length: 600 }, (_, n) => createSpan(`abandoned ${n}`, 'checkout', -2 * hourMs + n)),
    ]);
    cells = await FederatedCells.fromNodes([node]);
  });
  afterAll(() => cells.stop());

  describe.each(['node', 'gateway'])('a %s', (target) => {
    async function read<Body>(path: string, q: string): Promise<Body> {
      const query = new URLSearchParams({ q, ...range });
      const response = await fetch(`${(target === 'node' ? node : cells).url}/tempo/api/${path}?${String(query)}`);
      expect([response.status, response.headers.get('quorate-gaps')]).toEqual([200, null]);
      return (await response.json()) as Body;
    }

    test.each([
      ['{ name = "checkout" } >> { name = "pay" }', 4],
      ['{ name = "checkout" } && { name = "pay" }', 5],
      ['{ name = "checkout" } &> { name = "pay" && duration * 2 > 0 }', 5],
      ['{ name = "pay" } << { name = "checkout" }', 1],
    ])('tests %s on whole traces, and counts %i spans', async (q, value) => {
      expect(await read('metrics/query', `${q} | count_over_time()`)).toMatchObject({ series: [{ value }] });
      const { traces } = await read<{ traces: { traceID: string }[] }>('search', q);
      expect(traces.map(({ traceID }) => traceID.padStart(32, '0')).toSorted()).toEqual(
        Object.keys(offsetsMs).map(deriveTraceId).toSorted(),
      );
    });
  });
});
