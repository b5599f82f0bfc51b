/** The cluster status and history that a node reports for monitoring. See docs/http.md. */
import { afterAll, beforeAll, expect, onTestFinished, test } from 'vitest';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { eventually } from '../../support/quorate-client.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { TestNode } from '../test-node.ts';
import { TestGateway } from '../../gateway/test-gateway.ts';
import { sendLogs } from '../../support/json-logs.ts';

let node: TestNode;
beforeAll(async () => (node = await TestNode.start()));
afterAll(() => node.stop());

const get = async (path: string): Promise<Record<string, unknown>> =>
  (await (await fetch(node.url + path)).json()) as Record<string, unknown>;

test('an export appears in the acknowledgment statistics, the timing of the last write, and the history', async () => {
  expect(await get('/api/v1/cluster')).toMatchObject({ acks: null, lastWrite: null, stalledMs: null });
  const { body } = createSmallExport(new SeededRandom(1), { spans: 3 });
  const headers = { 'content-type': 'application/x-protobuf' };
  expect((await fetch(`${node.url}/v1/traces`, { method: 'POST', headers, body })).status).toBe(200);

  let cluster: Record<string, unknown> = {};
  await eventually('the timing of the last write', async () => {
    cluster = await get('/api/v1/cluster');
    return cluster['lastWrite'] !== null;
  });
  const { lastIndex } = cluster;
  expect(cluster).toMatchObject({
    leaderSinceMs: expect.any(Number),
    voterSets: [['n1']],
    acks: { perSecond: expect.any(Number), p50Ms: expect.any(Number), p99Ms: expect.any(Number) },
    lastWrite: { index: lastIndex, committedMicros: expect.any(Number), onDiskMicros: { n1: expect.any(Number) } },
    members: [{ id: 'n1', firstIndex: 1, lastIndex, behind: 0, behindMs: 0, disk: { level: 'ample' } }],
  });

  const { spans, leaders, changes } = (await get('/api/v1/cluster/history')) as Record<string, readonly number[]>;
  // The history has one span count for each second of the last ten minutes.
  expect(spans).toHaveLength(600);
  expect(spans?.reduce((sum, count) => sum + count, 0)).toBe(3);
  expect(leaders).toMatchObject([{ leader: 'n1', before: null, gapMs: null }]);
  expect(changes).toEqual([]);
});

test('reports the log records that --logs all would have kept, whether a node or a gateway dropped them', async () => {
  const gateway = await TestGateway.start({ members: [node.url], logs: 'events' });
  onTestFinished(() => gateway.stop());
  const records = [
    { trace: 'a', span: 's', body: 'ordinary' },
    { trace: 'a', eventName: 'spanless' },
    { body: 'untraced' },
  ];
  for (const { url } of [node, gateway]) await sendLogs(url, records);
  // A member's statistics are refreshed periodically.
  await expect.poll(() => get('/api/v1/cluster')).toMatchObject({ members: [{ droppedLogRecords: 4 }] });
});
