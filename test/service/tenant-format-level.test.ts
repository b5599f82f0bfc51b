/** Nodes record no tenant or writer until every member can read them (rules B4 and C9 in docs/protocol.md). */
import { expect, test } from 'vitest';
import { splitByScope } from '../../src/otlp/logs/scoped-spans.ts';
import { type Provenance, readProvenance } from '../../src/otlp/provenance.ts';
import { minFormatLevelForTenants, supportedFormatLevels } from '../../src/raft/format-level.ts';
import { modes } from '../../src/raft/types.ts';
import type { ExportSource, WriteResult } from '../../src/service/ingest.ts';
import { RecordGenerator } from '../sim/log-records.ts';
import { makeTraceId } from '../store/export-fixtures.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { restartNode } from './packing-cluster.ts';
import { createSingleSpanExport, StoreCluster } from './store-cluster.ts';

test.each(modes)('in %s mode, only the default tenant can write until the last node is upgraded', async (mode) => {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  const [node, , oldNode] = cluster.nodes;
  for (const member of cluster.nodes) member.mode = mode;
  oldNode.formats = { ...supportedFormatLevels, newest: minFormatLevelForTenants - 1 };
  await cluster.start(...cluster.nodes);
  const waitForLevel = (level: number): Promise<void> =>
    cluster.runUntil(() => node.runningStore.ready && node.runningStore.cluster.replicaStatus?.formatLevel === level);
  const [random, records] = [new SeededRandom(1), new RecordGenerator(cluster.random.fork('records'))];

  /** Sends a span and its log records. */
  const write = (trace: number, source: ExportSource): Promise<PromiseSettledResult<WriteResult | undefined>[]> => {
    const traceId = Buffer.from(makeTraceId(trace)).toString('hex');
    const { body, spanIds } = createSmallExport(random, { spans: 1, traceId });
    const store = node.runningStore;
    return cluster.scheduler.complete(
      Promise.allSettled([
        store.write(body, source),
        store.writeLogs?.(records.createExport(traceId, spanIds).body, source),
      ]),
    );
  };
  const read = async (trace: number): Promise<Provenance[]> => {
    const page = await cluster.scheduler.complete(
      node.runningStore.read(makeTraceId(trace), null, { contents: 'both' }),
    );
    return Array.from(splitByScope(page.trace ?? new Uint8Array(0)), ({ scope }) => readProvenance(scope));
  };
  const twice = (item: object): object[] => [item, item];
  const [inDefault, inProd] = [
    { tenant: 'default', writer: 'shop' },
    { tenant: 'prod', writer: 'shop' },
  ];

  await waitForLevel(oldNode.formats.newest);
  await write(1, inDefault);
  expect(await write(2, inProd)).toMatchObject(
    twice({
      reason: { code: 'unavailable', message: expect.stringContaining(`format level ${minFormatLevelForTenants}`) },
    }),
  );
  expect(await read(2)).toEqual([]);

  await restartNode(cluster, oldNode, { formats: supportedFormatLevels });
  await waitForLevel(supportedFormatLevels.newest);
  await write(2, inProd);
  await write(3, inDefault);
  expect(await read(1)).toEqual(twice({ tenant: 'default', writer: null }));
  expect(await read(2)).toEqual(twice(inProd));
  expect(await read(3)).toEqual(twice(inDefault));
});

test('a node that has lost its hard state accepts tenants again, although its base predates the upgrade', async () => {
  // Startup verifies only the last few entries, so it does not see the entry that raised the level.
  const cluster = new StoreCluster({ logVerifyBytes: 500 });
  const [node, , oldNode] = cluster.nodes;
  oldNode.formats = { ...supportedFormatLevels, newest: minFormatLevelForTenants - 1 };
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await restartNode(cluster, oldNode, { formats: supportedFormatLevels });
  const getLevel = (): number | undefined => node.runningStore.cluster.replicaStatus?.formatLevel;
  await cluster.runUntil(() => node.runningStore.ready && getLevel() === supportedFormatLevels.newest);
  await cluster.write(node, [1, 2, 3, 4, 5, 6, 7, 8, 9, 10]);

  node.crash();
  node.disk.slotFiles.delete('hard-state');
  await cluster.start(node);
  await cluster.runFor(10_000);

  expect(node.runningStore.cluster.replicaStatus?.role).toBe('follower');
  expect(getLevel()).toBe(supportedFormatLevels.newest);
  const written = node.runningStore.write(createSingleSpanExport(11), { tenant: 'prod', writer: 'shop' });
  await expect(cluster.scheduler.complete(written)).resolves.toMatchObject({ mode: 'cp' });
});
