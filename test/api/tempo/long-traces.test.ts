/** Traces that reach beyond the time range, or beyond the uint32 `durationMs` of Tempo's API. */
import { expect, onTestFinished, test } from 'vitest';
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
