/** A deletion affects one tenant, although other tenants have a trace with the same ID in the same blocks and packs. */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { planCompliance } from '../../../src/archive/take-over/compliance-plan.ts';
import { getClusterEpoch } from '../../../src/store/epoch.ts';
import { BackupPurger } from '../../../src/recovery/backup-purger.ts';
import { dropHoldsOnDeletedTraces } from '../../../src/recovery/inherited-archive.ts';
import { restoreBackup } from '../../../src/recovery/restore-backup.ts';
import { readStoredHardState } from '../../../src/recovery/stored-state.ts';
import { parseQuery } from '../../../src/query/language/parse-query.ts';
import { allTime } from '../../../src/query/time/time-range.ts';
import { minFormatLevelForTenants } from '../../../src/raft/format-level.ts';
import { asIndex, asNodeId, emptyLog } from '../../../src/raft/types.ts';
import { FilteredLog } from '../../../src/replication/filtered-log.ts';
import type { NodeReadApi } from '../../../src/service/trace-store.ts';
import {
  decodeDeletions,
  type DeletionList,
  encodeDeletions,
  mergeDeletionLists,
} from '../../../src/store/log/deletion-list.ts';
import { encodeTombstoneRecord } from '../../../src/store/log/tombstone-record.ts';
import { toHex } from '../../../src/store/record.ts';
import { toTraceSet } from '../../../src/store/tombstone-set.ts';
import {
  bootPlatform,
  createBackup,
  createOldBackup,
  startSingleNode,
  toBackupFile,
} from '../../recovery/simulated-recovery.ts';
import { simCodec } from '../../sim/platform/codec.ts';
import { SimDiskState } from '../../sim/platform/disk-state.ts';
import { decodeTestSpans, encodeTestExport, makeTraceId } from '../../store/export-fixtures.ts';
import { startPackingCluster, verifyNode, waitUntilPacked } from '../packing-cluster.ts';
import { type ClusterNode, StoreCluster } from '../store-cluster.ts';

const tenants = ['a', 'b', 'default'];
const traceId = makeTraceId(1);

const createExport = (tenant: string): Uint8Array =>
  encodeTestExport([{ trace: 1, resource: 'r', scope: 's', text: `span of ${tenant}`, startNs: 1, endNs: 2 }]);

/** Sends the trace to all tenants at once, so that they share a block. Returns the tenants that accept it. */
async function writeTrace({ scheduler }: StoreCluster, { runningStore }: ClusterNode): Promise<string[]> {
  const writes = tenants.map((tenant) => runningStore.write(createExport(tenant), { tenant }));
  const results = await scheduler.complete(Promise.all(writes));
  return tenants.filter((_, position) => results[position]?.accepted === 1);
}

const deleteTrace = ({ scheduler }: StoreCluster, { runningStore }: ClusterNode, tenant: string): Promise<number> =>
  scheduler.complete(
    runningStore.deletions.deleteTraces({ tenant, traceIds: traceId, spans: 1, ticket: null, by: null }),
  );

const waitUntilPurged = (cluster: StoreCluster, { runningStore }: ClusterNode, deletion: number): Promise<void> =>
  cluster.runUntil(() => runningStore.deletions.getNodeStatuses(deletion).every(({ state }) => state === 'clean'));

const searchRequest = { query: parseQuery(''), time: allTime, limit: 10, after: null, timeBudgetMs: 1_000 };
const getReadApi = ({ runningStore }: ClusterNode, selection: readonly string[]): NodeReadApi =>
  runningStore.getScopedReadApi({ services: null, tenants: new Set(selection) });

/** Checks the lookups and searches of each tenant, of several tenants, and of the node itself. */
async function expectRemaining({ scheduler }: StoreCluster, node: ClusterNode, remaining: readonly string[]) {
  for (const selection of [...tenants.map((tenant) => [tenant]), ['a', 'default'], tenants, null]) {
    const api = selection === null ? node.runningStore : getReadApi(node, selection);
    const expected = remaining.filter((tenant) => selection?.includes(tenant) ?? true);
    const { trace } = await scheduler.complete(api.read(traceId, null));
    const { traces } = await scheduler.complete(api.searches.readPage(searchRequest, null));
    expect({
      selection,
      names:
        trace &&
        decodeTestSpans(trace)
          .map(({ text }) => text)
          .toSorted(),
      spanCounts: traces.map(({ spans }) => spans),
    }).toEqual({
      selection,
      names: expected.length === 0 ? null : expected.map((tenant) => `span of ${tenant}`),
      spanCounts: expected.length === 0 ? [] : [expected.length],
    });
  }
}

const listTenantsOnDisk = ({ disk }: ClusterNode): string[] =>
  tenants.filter((tenant) =>
    [...disk.keyValues.values()].some(({ contents }) =>
      contents.all().some((key) => Buffer.from(contents.get(key) ?? []).includes(`span of ${tenant}`)),
    ),
  );

async function startCluster(configure: (node: ClusterNode) => void = () => undefined): Promise<StoreCluster> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  for (const node of cluster.nodes) configure(node);
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  return cluster;
}

test.for([
  ['cp', ['a', 'default', 'b']],
  ['ap', ['default', 'b', 'a']],
] as const)('in mode %s, hides, purges and rejects a trace in one tenant after another', async ([mode, order]) => {
  const cluster = await startCluster((node) => (node.mode = mode));
  const [node] = cluster.nodes;
  let remaining = await writeTrace(cluster, node);
  expect(remaining).toEqual(tenants);
  for (const tenant of order) {
    const deletion = await deleteTrace(cluster, node, tenant);
    remaining = remaining.filter((name) => name !== tenant);
    await expectRemaining(cluster, node, remaining);
    await waitUntilPurged(cluster, node, deletion);
    for (const member of cluster.nodes) expect(listTenantsOnDisk(member)).toEqual(remaining);
    expect(await writeTrace(cluster, node)).toEqual(remaining);
    await cluster.scheduler.complete(node.stop());
    expect((await verifyNode(cluster, node)).findings).toEqual([]);
    await cluster.start(node);
    await cluster.waitUntilCaughtUp();
    await waitUntilPurged(cluster, node, deletion);
    await expectRemaining(cluster, node, remaining);
  }
});

test("purges one tenant's trace from a pack, and then reads the other tenants' traces from the new pack", async () => {
  const cluster = await startPackingCluster();
  const [node] = cluster.nodes;
  await writeTrace(cluster, node);
  await waitUntilPacked(cluster, node);
  const deletion = await deleteTrace(cluster, node, 'a');
  await expectRemaining(cluster, node, ['b', 'default']);
  await waitUntilPurged(cluster, node, deletion);
  await cluster.runFor(3_000);
  const [openPack, read] = [vi.spyOn(FilteredLog.prototype, 'openPack'), vi.spyOn(FilteredLog.prototype, 'read')];
  onTestFinished(() => void vi.restoreAllMocks());
  await expectRemaining(cluster, node, ['b', 'default']);
  expect(openPack).toHaveBeenCalled();
  expect(read).not.toHaveBeenCalled();
});

test('a running search discards a trace only if one of its tenants deletes it', async () => {
  const cluster = await startCluster();
  const [node] = cluster.nodes;
  await writeTrace(cluster, node);
  const finished = Promise.withResolvers<void>();
  const checks = [['a'], ['b'], ['a', 'b']].map((selection) =>
    getReadApi(node, selection).searches.withSearchView(1_000, null, async ({ isDeleted }) => {
      await finished.promise;
      return { isDeleted: isDeleted(toHex(traceId)) };
    }),
  );
  await cluster.runFor(100);
  await deleteTrace(cluster, node, 'a');
  finished.resolve();
  const results = await cluster.scheduler.complete(Promise.all(checks));
  expect(results.map(({ isDeleted }) => isDeleted)).toEqual([true, false, true]);
});

test("restoring an old backup with a tenant's deletion raises the format level", async () => {
  const cluster = await startCluster();
  const backup = await createOldBackup(cluster, cluster.nodes[0], minFormatLevelForTenants - 1);
  const disk = new SimDiskState(cluster.random.fork('restored'));
  const options = { files: [backup], node: asNodeId('n7'), until: null, deletions: createList('a') };
  await cluster.scheduler.complete(restoreBackup({ ...options, platform: bootPlatform(cluster, disk) }));
  expect(await cluster.scheduler.complete(readStoredHardState(bootPlatform(cluster, disk).disk))).toMatchObject({
    formatLevel: minFormatLevelForTenants,
  });
});

test.for(['a', 'default'])(
  'a deletion in tenant %s applies only there in restored and purged backups',
  async (tenant) => {
    const cluster = await startCluster();
    const [node] = cluster.nodes;
    await writeTrace(cluster, node);
    const backup = await createBackup(cluster, node);
    await deleteTrace(cluster, node, tenant);
    const list = await cluster.scheduler.complete(node.runningStore.cluster.copyDeletions());
    const deletions = decodeDeletions(encodeDeletions(list), 'the list');
    const purger = new BackupPurger(deletions, simCodec);
    const chunks: Uint8Array[] = [];
    for await (const chunk of purger.streamPurgedFile(backup, null)) chunks.push(chunk);
    const purgedBackup = await toBackupFile(chunks);
    expect(await purger.needsPurge(purgedBackup, null)).toBe(false);
    for (const [id, source] of [
      ['n7', { files: [backup], deletions }],
      ['n8', { files: [purgedBackup], deletions: null }],
    ] as const) {
      const disk = new SimDiskState(cluster.random.fork(id));
      const platform = bootPlatform(cluster, disk);
      await cluster.scheduler.complete(restoreBackup({ ...source, platform, node: asNodeId(id), until: null }));
      const remaining = tenants.filter((name) => name !== tenant);
      await expectRemaining(cluster, await startSingleNode(cluster, id, disk), remaining);
    }
  },
);

const record = {
  previous: emptyLog,
  deletion: 1,
  isLast: true,
  ticket: null,
  by: null,
  atMs: 1,
  spans: 1,
  traceIds: traceId,
};
const createList = (tenant: string): DeletionList => ({
  clusterId: 'c',
  atMs: 1,
  parts: [{ ...record, index: asIndex(1), tenant }],
});

describe('deletion lists', () => {
  test('use the format of earlier releases unless they contain another tenant', () => {
    expect(encodeTombstoneRecord({ ...record, tenant: 'default' })).toEqual(encodeTombstoneRecord(record));
    expect(Buffer.from(encodeDeletions(createList('default'))).toString()).toContain('"format":1');
    expect(Buffer.from(encodeDeletions(createList('a'))).toString()).toContain('"format":2');
  });

  test('keep simultaneous deletions of the same ID in different tenants when they are merged', () => {
    const merged = mergeDeletionLists(['a', 'b', 'a'].map(createList));
    expect(merged?.parts.map(({ tenant }) => tenant)).toEqual(['a', 'b']);
  });
});

describe('a deletion that a recovered or restored cluster inherits from the original cluster', () => {
  const holds = [{ tenant: 'a' }, { tenant: 'b' }, {}].map((fields) => ({
    traceId: toHex(traceId),
    ticket: 'case 12',
    sinceMs: 5,
    by: 'ada',
    ...fields,
  }));

  test("ends only its own tenant's holds in a recovery", () => {
    expect(dropHoldsOnDeletedTraces(holds, createList('a').parts)).toEqual(holds.slice(1));
  });

  test.for([
    ["ends only its own tenant's inherited hold", holds, 10, { endedHolds: [holds[0]], deletions: [{ tenant: 'a' }] }],
    ["is blocked by its own tenant's new hold", holds, 0, { conflicts: [holds[0]], deletions: [] }],
    ["is not blocked by other tenants' holds", holds.slice(1), 0, { conflicts: [], deletions: [{ tenant: 'a' }] }],
  ] as const)('%s in a take-over', ([, currentHolds, inheritedAtMs, expected]) => {
    const asOf = { epoch: getClusterEpoch(createList('a').clusterId), term: 1, index: 1 };
    const plan = planCompliance({
      publishedStates: [
        { kind: 'deletions', list: encodeDeletions(createList('a')) },
        { kind: 'holds', holds: [], asOf },
      ],
      holds: currentHolds,
      abandonedHolds: [],
      newFileNames: [],
      tombstones: toTraceSet([{ traceIds: traceId }]),
      inheritedLogEnds: [],
      inheritedAtMs,
      nowMs: 30,
    });
    expect(plan).toMatchObject(expected);
  });
});
