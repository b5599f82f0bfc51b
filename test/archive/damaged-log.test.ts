/** An archive whose log or journal is damaged: what another copy mends, and what an operator has to give up. */
import { expect, test } from 'vitest';
import type { ArchiveStatus } from '../../src/archive/archive-status.ts';
import { asIndex } from '../../src/raft/types.ts';
import { journalKey } from '../../src/store/log/log-keys.ts';
import { toByteKey } from '../sim/platform/ordered-bytes.ts';
import { StoreCluster } from '../service/store-cluster.ts';
import { MemoryWorker } from './memory-worker.ts';

async function started(
  logVerifyBytes = 1e6,
): Promise<{ readonly cluster: StoreCluster; readonly worker: MemoryWorker }> {
  const worker = new MemoryWorker();
  const archive = { location: 'memory', settings: { everyMs: 20_000, keep: [] }, worker };
  const cluster = new StoreCluster({ logVerifyBytes, archive });
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  return { cluster, worker };
}

test('an entry that no node has is named, and an operator can give up what is not archived up to it', async () => {
  const { cluster, worker } = await started();
  const [node] = cluster.nodes;
  const entryOf = await cluster.write(node, [1, 2, 3]);
  const damaged = entryOf.get(2) ?? 0;
  await cluster.runFor(1_000);
  for (const one of cluster.nodes) {
    one.crash();
    one.flipEntry(damaged);
  }
  await cluster.start(...cluster.nodes);
  await cluster.until(() => cluster.leader !== null);
  await cluster.runFor(15_000);
  const status = (): ArchiveStatus | null => cluster.leader?.opened.archive.status ?? null;
  expect(status()?.failure).toContain(`log entry ${damaged} is damaged`);
  expect(status()?.lagMs).toBeGreaterThan(5_000);

  const expected = status()?.archivedTo ?? node.opened.archive.status?.archivedTo;
  if (expected === undefined) throw new Error('there is an archive');
  await cluster.scheduler.complete(node.opened.archive.change({ what: 'skip', expected }));
  await cluster.runFor(30_000);
  expect(status()).toMatchObject({ failure: null, lagMs: 0 });
  expect([...worker.files.values()].flat().map(({ index }) => index)).toEqual([entryOf.get(3)]);
});

test('a list of files of which the copies are lost is read from the log', async () => {
  // Otherwise the memory would have it.
  const { cluster, worker } = await started(1);
  await cluster.write(cluster.nodes[0], [1]);
  await cluster.runFor(30_000);
  expect(worker.files.size).toBe(1);
  for (const node of cluster.nodes) {
    await cluster.scheduler.complete(node.stop());
    for (let index = 1; index < 30; index += 1)
      node.disk.keyValue('log').apply([{ key: toByteKey(journalKey(asIndex(index))), value: undefined }], true);
  }
  // No other node can send them.
  await cluster.start(cluster.nodes[0]);
  await cluster.runFor(1_000);
  const files = await cluster.scheduler.complete(cluster.nodes[0].opened.archive.loadFiles());
  expect(files.map(({ name }) => name)).toEqual([...worker.files.keys()]);
});
