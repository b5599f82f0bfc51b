/** Without a majority a node says so inside its deadline; with one again it goes on by itself. */
import { expect, onTestFinished, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { isDeep } from '../support/depth.ts';
import { clusterForTest } from '../support/for-test.ts';
import { HttpClient } from '../support/http.ts';
import { smallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';

test('two of three killed: writes and linearizable reads answer 503 in time, stale reads answer; then back', async () => {
  const cluster = await clusterForTest();
  const random = new SeededRandom(7);
  const acked = smallExport(random, { spans: 2 });
  const { id: leader } = await cluster.leader();
  const alone = random.pick(cluster.others(leader));
  // These nodes have the real deadlines, so a request may time out on a busy machine.
  await eventually('an ack', async () => (await alone.export(acked.body)).outcome === 'ok');
  expect(await eventually('a lookup', () => alone.spanIds(acked.traceId).catch(() => undefined))).toHaveLength(2);
  const killed = cluster.others(alone.id);
  await Promise.all(killed.map(async ({ id }) => cluster.node(id).kill('SIGKILL')));

  const http = new HttpClient(alone.url);
  onTestFinished(() => http.close());
  // Only the deep tier bounds the response time, because it runs one file at a time. test/service checks it in simulated time.
  const timeoutMs = isDeep ? Math.max(limits.writeDeadlineMs, limits.readDeadlineMs) + 2_000 : hangTimeoutMs;
  const refused = smallExport(random, { spans: 1, traceId: acked.traceId });
  const headers = { 'content-type': 'application/x-protobuf' };
  const [write, read] = await Promise.all([
    http.send({ method: 'POST', path: '/v1/traces', headers, body: refused.body, timeoutMs }),
    http.send({ path: `/api/v1/traces/${acked.traceId}`, timeoutMs }),
  ]);
  expect(write.status).toBe(503);
  // Exporters without a time back off by themselves, and try longer.
  expect(write.headers['retry-after']).toBeUndefined();
  expect(write.headers['content-type']).toContain('application/x-protobuf');
  // google.rpc.Status: code 14, UNAVAILABLE, is field 1.
  expect([...write.body.subarray(0, 2)]).toEqual([8, 14]);
  expect(read.status).toBe(503);
  expect(Number(read.headers['retry-after'])).toBeGreaterThan(0);
  expect(JSON.parse(read.body.toString('utf8'))).toMatchObject({
    error: { code: expect.any(String), message: expect.any(String) },
  });
  expect(new Set(await alone.spanIds(acked.traceId, 'stale', hangTimeoutMs))).toEqual(new Set(acked.spanIds));
  expect(await alone.isReady()).toBe(false);

  const back = random.pick(killed);
  await cluster.node(back.id).start();
  const written = await eventually('an ack once there are two', async () => {
    const answer = await alone.export(refused.body);
    return answer.outcome === 'ok' && answer;
  });
  expect(written.outcome).toBe('ok');
  const found = await eventually('a lookup', () => back.spanIds(acked.traceId).catch(() => undefined));
  expect(new Set(found)).toEqual(new Set([...acked.spanIds, ...refused.spanIds]));
});
