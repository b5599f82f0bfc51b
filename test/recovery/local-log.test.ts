/** The offline commands account for the local log of a node, even if that log or the hard state is missing. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { exportLocalLog, type LocalExport } from '../../src/recovery/export-local-log.ts';
import { readRecoverySource } from '../../src/recovery/recovery-source.ts';
import { verifyDirectory } from '../../src/recovery/verify-directory.ts';
import { localStoreNames } from '../../src/replication/ap/local-log.ts';
import { Replica } from '../../src/replication/replica/replica.ts';
import { failedDelivery } from '../../src/replication/transport/delivery.ts';
import type { Finding } from '../../src/store/finding.ts';
import { StoreCluster } from '../service/store-cluster.ts';
import { decodeTestSpans, encodeTestExport, makeTraceId, type TestSpan } from '../store/export-fixtures.ts';
import { bootPlatform } from './simulated-recovery.ts';

interface CrashOptions {
  readonly deletedTrace?: number;
  /** The spans of an additional, third block. */
  readonly spans?: readonly TestSpan[];
}

/** Returns a crashed cluster whose first node has two unreplicated blocks, one each for the traces 1 and 2. */
async function createCrashedCluster({ deletedTrace, spans }: CrashOptions = {}): Promise<StoreCluster> {
  const cluster = new StoreCluster({ logVerifyBytes: 1e6 });
  for (const node of cluster.nodes) node.mode = 'ap';
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(1_000);
  const [node] = cluster.nodes;
  // The node still follows the Raft log, but cannot add its blocks to it.
  const spy = vi.spyOn(Replica.prototype, 'sendLocalBlock').mockReturnValue(failedDelivery);
  onTestFinished(() => spy.mockRestore());
  await cluster.write(node, [1, 2]);
  if (spans !== undefined) await cluster.scheduler.complete(node.runningStore.write(encodeTestExport(spans)));
  if (deletedTrace !== undefined) {
    const command = { traceIds: makeTraceId(deletedTrace), spans: 1, ticket: null, by: null };
    await cluster.scheduler.complete(node.runningStore.deletions.deleteTraces(command));
  }
  await cluster.runFor(1_000);
  for (const member of cluster.nodes) member.crash();
  return cluster;
}

test('recover and verify count the local blocks without a hard state', async () => {
  const cluster = await createCrashedCluster();
  const [{ id, disk }] = cluster.nodes;
  disk.slotFiles.delete('hard-state');
  const platform = bootPlatform(cluster, disk);
  const summary = await cluster.scheduler.complete(verifyDirectory({ ...platform, onFinding: () => undefined }));
  const source = await cluster.scheduler.complete(readRecoverySource(platform, id));
  // `ownBlocks` is the number of blocks in the local log.
  expect([summary.ownBlocks, source.localBlockCount]).toEqual([2, 2]);
});

test.each([
  ['intact', { blocks: 2, missingBlocks: 0 }],
  ['missing', { blocks: 0, missingBlocks: 2 }],
])('export counts the blocks of a local log that is %s', async (condition, expected) => {
  const cluster = await createCrashedCluster();
  const [{ disk }] = cluster.nodes;
  if (condition === 'missing') disk.keyValues.delete(localStoreNames.log);
  const options = { platform: bootPlatform(cluster, disk), send: async () => undefined, onProgress: () => undefined };
  expect(await cluster.scheduler.complete(exportLocalLog(options))).toMatchObject(expected);
});

test.each([
  ['missing', 'it is missing', 0],
  ['truncated', 'it ends at block 1 instead of 2', 1],
])('verify and recover report a local log that is %s', async (condition, problem, localBlockCount) => {
  const cluster = await createCrashedCluster();
  const [{ id, disk }] = cluster.nodes;
  if (condition === 'missing') disk.keyValues.delete(localStoreNames.log);
  else disk.truncateWal(localStoreNames.log, 1);
  const platform = bootPlatform(cluster, disk);
  const findings: Finding[] = [];
  await cluster.scheduler.complete(verifyDirectory({ ...platform, onFinding: (finding) => findings.push(finding) }));
  expect(findings).toMatchObject([{ part: 'own log', what: expect.stringContaining(problem) as string }]);
  expect(await cluster.scheduler.complete(readRecoverySource(platform, id))).toMatchObject({
    localBlockCount,
    isLocalLogIncomplete: true,
  });
});

test('export does not repeat a resource for each trace of a block', async () => {
  const fields = { resource: 'r'.repeat(1_000), scope: 'shop', text: 'pay', startNs: 1, endNs: 2 };
  const spans = Array.from({ length: 20 }, (_, index) => ({ ...fields, trace: 10 + index }));
  const cluster = await createCrashedCluster({ spans });
  let lastRequest: Uint8Array = new Uint8Array(0);
  const send = async ({ request }: LocalExport): Promise<void> => void (lastRequest = request);
  const platform = bootPlatform(cluster, cluster.nodes[0].disk);
  await cluster.scheduler.complete(exportLocalLog({ platform, send, onProgress: () => undefined }));
  expect(decodeTestSpans(lastRequest).toSorted((a, b) => a.trace - b.trace)).toEqual(spans);
  expect(lastRequest.length).toBeLessThan(2 * encodeTestExport(spans).length);
});

test('verify counts the local blocks without a Raft log', async () => {
  const cluster = await createCrashedCluster();
  const [{ disk }] = cluster.nodes;
  disk.keyValues.delete('log');
  const options = { ...bootPlatform(cluster, disk), onFinding: () => undefined };
  expect(await cluster.scheduler.complete(verifyDirectory(options))).toMatchObject({ ownBlocks: 2 });
});

test('verify counts a local block that still contains a deleted trace as unclean', async () => {
  const cluster = await createCrashedCluster({ deletedTrace: 1 });
  const options = { ...bootPlatform(cluster, cluster.nodes[0].disk), onFinding: () => undefined };
  expect(await cluster.scheduler.complete(verifyDirectory(options))).toMatchObject({
    deletedTraces: 1,
    uncleanBlocks: 1,
  });
});
