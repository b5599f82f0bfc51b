/** Tests the linearizability checker itself: it must reject stale reads from real nodes. */
import { expect, test } from 'vitest';
import { startTestCluster, useProductionDeadlines } from '../support/fixtures.ts';
import { assertLinearizable, checkHistory, HistoryRecorder } from '../support/history.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { TrafficGenerator } from '../support/traffic.ts';

useProductionDeadlines();

test('ordinary traffic detects nodes that serve reads without consulting the leader', async () => {
  const cluster = await startTestCluster({
    plant: {
      file: 'src/replication/replica/read-index-queue.ts',
      find: 'this.#readersAwaitingRequest.add(reader);',
      replace: 'reader.cancelDeadline(); resolve(this.#appliedIndex); return;',
    },
  });
  const traffic = new TrafficGenerator(cluster, 10);
  traffic.start();
  await traffic.waitForAcks(300);
  await traffic.stop();
  const verdict = checkHistory(traffic.recorder.history());
  if (verdict.ok) throw new Error(`no stale read was detected among ${verdict.linearizableReads} linearizable reads`);
  expect(verdict.fault).toMatch(/^(stale read|lost ack|read went backwards)$/);
});

test('detects a stale read from a lagging node that is recorded as linearizable', async () => {
  const cluster = await startTestCluster();
  const random = new SeededRandom(9);
  const { id: leader } = await cluster.leader();
  const [lagging, upToDate] = cluster.clientsExcept(leader);
  if (lagging === undefined || upToDate === undefined) throw new Error('three nodes are needed');
  const first = createSmallExport(random, { spans: 1 });
  const second = createSmallExport(random, { spans: 1, traceId: first.traceId });

  const recorder = new HistoryRecorder(() => performance.now());
  for (const { body, spanIds } of [first, second]) {
    const adds = spanIds.map((span) => recorder.add('writer', first.traceId, span));
    const { outcome } = await upToDate.export(body);
    for (const add of adds) add.finish(outcome);
    expect(outcome).toBe('ok');
    if (body === first.body) await cluster.node(lagging.id).kill('SIGKILL');
  }
  await Promise.all(cluster.clientsExcept(lagging.id).map(async ({ id }) => cluster.node(id).kill('SIGKILL')));
  // The node restarts without peers, so it cannot learn about the second span.
  cluster.node(lagging.id).spawn();
  const read = recorder.read(`reader of ${lagging.id}`, first.traceId, 'linearizable');
  read.complete(
    await eventually('a stale read', async () => lagging.fetchSpanIds(first.traceId, 'stale').catch(() => undefined)),
  );

  const history = recorder.history();
  const verdict = checkHistory(history);
  expect(verdict).toMatchObject({ ok: false, fault: 'lost ack' });
  if (!verdict.ok) expect(verdict.explanation).toMatch(/reader of n\d .* lacks .*, acked to writer/);
  // The same response is legal when it is recorded as a stale read.
  assertLinearizable(
    history.map((operation) => (operation.kind === 'read' ? { ...operation, consistency: 'stale' } : operation)),
  );
});
