/** Traces that reach beyond the time range, or beyond the uint32 `durationMs` of Tempo's API. */
import { expect, onTestFinished, test } from 'vitest';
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

test('a search is incomplete if it leaves candidates untested and does not fill its limit', async () => {
  const node = await TestNode.start();
  onTestFinished(() => node.stop());
  const nowMs = Date.now();
  const createSpan = (trace: string, id: string, agoMs: number) => ({
    trace,
    id,
    startNs: toNs(nowMs - agoMs),
    endNs: toNs(nowMs),
  });
  const sendDeploys = (from: number, count: number) =>
    sendSpans(
      node.url,
      Array.from({ length: count }, (_, index) => createSpan(`${from + index}`, 'deploy', 60_000 + from + index)),
    );
  const search = async (limit: number) => {
    const query = new URLSearchParams({ q: '{ name = "pipeline" } && { name = "deploy" }', limit: `${limit}` });
    const response = await fetch(`${node.url}/tempo/api/search?${String(query)}`, {
      headers: { 'user-agent': 'Grafana/12' },
    });
    const { traces } = (await response.json()) as { traces: { rootServiceName: string }[] };
    return [response.headers.get('quorate-gaps'), ...traces.map(({ rootServiceName }) => rootServiceName)];
  };
  await sendSpans(node.url, [createSpan('0', 'pipeline', 7_200_000)]);
  await sendDeploys(0, maxStraddlingCandidates);
  expect(await search(2)).toEqual([null, 'shop']);

  // The search reads one further candidate to find out whether there are more.
  await sendDeploys(maxStraddlingCandidates, 2);
  expect(await search(2)).toEqual(['not-searched; reason=sample', 'Incomplete result', 'shop']);
  expect(await search(1)).toEqual([null, 'shop']);
});
