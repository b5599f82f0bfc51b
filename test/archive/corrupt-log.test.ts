/** Archiving with a corrupt log or journal: what is recovered from another copy, and what an operator must skip. */
import { expect, test } from 'vitest';
import type { ArchiveStatus } from '../../src/archive/archive-status.ts';
import { asIndex } from '../../src/raft/types.ts';
import { journalKey } from '../../src/store/log/log-keys.ts';
import { toByteKey } from '../sim/platform/sorted-byte-map.ts';
import { StoreCluster } from '../service/store-cluster.ts';
import { MemoryWorker } from './memory-worker.ts';

async function startCluster(
  logVerifyBytes = 1e6,
): Promise<{ readonly cluster: StoreCluster; readonly worker: MemoryWorker }> {
  const worker = new MemoryWorker();
  const archive = { location: 'memory', settings: { everyMs: 20_000, keep: [] }, worker };
  const cluster = new StoreCluster({ logVerifyBytes, archive });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  return { cluster, worker };
}

test('reports an entry that is corrupt on all nodes, and lets an operator skip the unarchived entries up to it', async () => {
  const { cluster, worker } = await startCluster();
  const [node] = cluster.nodes;
  const indexByTrace = await cluster.write(node, [1, 2, 3]);
  const corruptIndex = indexByTrace.get(2) ?? 0;
  await cluster.runFor(1_000);
  for (const member of cluster.nodes) {
    member.crash();
    member.corruptEntry(corruptIndex);
  }
  await cluster.start(...cluster.nodes);
  await cluster.runUntil(() => cluster.leader !== null);
  await cluster.runFor(15_000);
  const getStatus = (): ArchiveStatus | null => cluster.leader?.runningStore.archive.status ?? null;
  expect(getStatus()?.failure).toContain(`log entry ${corruptIndex} is corrupt`);
  expect(getStatus()?.lagMs).toBeGreaterThan(5_000);

  const expected = getStatus()?.archivedTo ?? node.runningStore.archive.status?.archivedTo;
  if (expected === undefined) throw new Error('expected an archive status');
  await cluster.scheduler.complete(node.runningStore.archive.requestChange({ what: 'skip', expected }));
  await cluster.runFor(30_000);
  expect(getStatus()).toMatchObject({ failure: null, lagMs: 0 });
  expect([...worker.files.values()].flat().map(({ index }) => index)).toEqual([indexByTrace.get(3)]);
});

test('reads the file list from the log if the separately stored journal entries are lost', async () => {
  // Verify almost none of the log at startup, which would load the entries into memory.
  const { cluster, worker } = await startCluster(1);
  await cluster.write(cluster.nodes[0], [1]);
  await cluster.runFor(30_000);
  expect(worker.files.size).toBe(1);
  for (const node of cluster.nodes) {
    await cluster.scheduler.complete(node.stop());
    for (let index = 1; index < 30; index += 1)
      node.disk.keyValue('log').apply([{ key: toByteKey(journalKey(asIndex(index))), value: undefined }], true);
  }
  // Start only one node, so that no peer can supply the journal entries.
  await cluster.start(cluster.nodes[0]);
  await cluster.runFor(1_000);
  const files = await cluster.scheduler.complete(cluster.nodes[0].runningStore.archive.loadFiles());
  expect(files.map(({ name }) => name)).toEqual([...worker.files.keys()]);
});
