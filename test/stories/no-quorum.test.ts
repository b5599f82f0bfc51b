/**
 * Without a quorum, a node returns an error within its deadline. It resumes automatically when the quorum is restored.
 */
import { expect, onTestFinished, test } from 'vitest';
import { limits } from '../../src/common/limits.ts';
import { isDeep } from '../support/depth.ts';
import { startTestCluster, useProductionDeadlines } from '../support/fixtures.ts';
import { HttpClient } from '../support/http.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';

useProductionDeadlines();

test('without a quorum, writes and linearizable reads return 503 in time and stale reads succeed, until a node rejoins', async () => {
  const cluster = await startTestCluster();
  const random = new SeededRandom(7);
  const acked = createSmallExport(random, { spans: 2 });
  const { id: leader } = await cluster.leader();
  const survivor = random.pick(cluster.clientsExcept(leader));
  // These nodes have the real deadlines, so a request may time out on a busy machine.
  await eventually('an ack', async () => (await survivor.export(acked.body)).outcome === 'ok');
  expect(await eventually('a lookup', () => survivor.fetchSpanIds(acked.traceId).catch(() => undefined))).toHaveLength(
    2,
  );
  const killed = cluster.clientsExcept(survivor.id);
  await Promise.all(killed.map(async ({ id }) => cluster.node(id).kill('SIGKILL')));

  const http = new HttpClient(survivor.url);
  onTestFinished(() => http.close());
  // Only `make test-deep` bounds the response time, because it runs one file at a time. The tests in test/service check
  // the deadline in simulated time.
  const timeoutMs = isDeep ? Math.max(limits.writeDeadlineMs, limits.readDeadlineMs) + 2_000 : hangTimeoutMs;
  const rejected = createSmallExport(random, { spans: 1, traceId: acked.traceId });
  const headers = { 'content-type': 'application/x-protobuf' };
  const [write, read] = await Promise.all([
    http.send({ method: 'POST', path: '/v1/traces', headers, body: rejected.body, timeoutMs }),
    http.send({ path: `/api/v1/traces/${acked.traceId}`, timeoutMs }),
  ]);
  expect(write.status).toBe(503);
  // Without Retry-After, exporters use their own backoff and keep retrying for longer.
  expect(write.headers['retry-after']).toBeUndefined();
  expect(write.headers['content-type']).toContain('application/x-protobuf');
  // Field 1 of google.rpc.Status is the code, and 14 is UNAVAILABLE.
  expect([...write.body.subarray(0, 2)]).toEqual([8, 14]);
  expect(read.status).toBe(503);
  expect(Number(read.headers['retry-after'])).toBeGreaterThan(0);
  expect(JSON.parse(read.body.toString('utf8'))).toMatchObject({
    error: { code: expect.any(String), message: expect.any(String) },
  });
  expect(new Set(await survivor.fetchSpanIds(acked.traceId, 'stale', hangTimeoutMs))).toEqual(new Set(acked.spanIds));
  expect(await survivor.isReady()).toBe(false);

  const restarted = random.pick(killed);
  await cluster.node(restarted.id).start();
  const written = await eventually('an ack after the quorum is restored', async () => {
    const response = await survivor.export(rejected.body);
    return response.outcome === 'ok' && response;
  });
  expect(written.outcome).toBe('ok');
  const spanIds = await eventually('a lookup', () => restarted.fetchSpanIds(acked.traceId).catch(() => undefined));
  expect(new Set(spanIds)).toEqual(new Set([...acked.spanIds, ...rejected.spanIds]));
});
