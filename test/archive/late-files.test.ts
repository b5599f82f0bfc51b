/** Tests files that are being uploaded when a deletion arrives, so that the log records them only afterward. */
import { expect, test } from 'vitest';
import type { PurgeTask, WriteTask } from '../../src/archive/archive-worker.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import { makeTraceId } from '../store/export-fixtures.ts';
import { StoreCluster } from '../service/store-cluster.ts';
import { hasTrace, MemoryWorker } from './memory-worker.ts';

const traceId = Buffer.from(makeTraceId(1)).toString('hex');

/** Writes two files per range, as --archive-keep can. The first attempt to purge the second file fails. */
class TwoFileWorker extends MemoryWorker {
  /** Called after the files are stored, but before the node receives the response. */
  onStored = (): Promise<void> => Promise.resolve();
  rejections = 0;

  override async write(task: WriteTask): Promise<readonly ArchivedFile[]> {
    const [file] = await super.write(task);
    if (file === undefined) return [];
    const name = file.name.replace('keep=always', 'keep=400d');
    this.files.set(name, this.files.get(file.name) ?? []);
    await this.onStored();
    return [file, { ...file, name }];
  }

  override purge(task: PurgeTask): Promise<readonly ArchivedFile[]> {
    if (this.rejections > 0 || !task.file.name.startsWith('keep=400d')) return super.purge(task);
    this.rejections += 1;
    return Promise.reject(new Error('the bucket is busy'));
  }
}

test('the entry that replaces one late file does not mark the other as purged', async () => {
  const worker = new TwoFileWorker();
  const cluster = new StoreCluster({
    logVerifyBytes: 1e6,
    archive: { location: 'memory', settings: { everyMs: 5_000, keep: [] }, worker },
    tuning: { archiveMarginMs: 1_000 },
  });
  await cluster.start(...cluster.nodes);
  await cluster.waitUntilCaughtUp();
  await cluster.runFor(2_000);
  const leader = cluster.leader ?? cluster.nodes[0];
  const uploaded = Promise.withResolvers<void>();
  const response = Promise.withResolvers<void>();
  worker.onStored = () => {
    uploaded.resolve();
    return response.promise;
  };
  await cluster.write(leader, [1, 2]);
  await cluster.scheduler.complete(uploaded.promise);

  // The upload finishes before the tombstone entry is applied, so the log cannot record the files immediately.
  const deletion = leader.runningStore.deletions.deleteTraces({
    traceIds: makeTraceId(1),
    spans: 1,
    ticket: null,
    by: null,
  });
  await cluster.scheduler.complete(deletion, () => {
    if (leader.logLines.includes('info: deleting traces')) response.resolve();
    return false;
  });
  await cluster.runFor(60_000);

  const findFilesWithTrace = (id: string): string[] =>
    [...worker.files].flatMap(([name, entries]) =>
      entries.some(({ payload }) => hasTrace(payload, id)) ? [name] : [],
    );
  expect(worker.rejections).toBe(1);
  expect(findFilesWithTrace(traceId)).toEqual([]);
  expect(findFilesWithTrace(Buffer.from(makeTraceId(2)).toString('hex'))).toHaveLength(2);
});
