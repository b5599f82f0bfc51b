/** Files that were on their way when a deletion came, and that the log names only after it. */
import { expect, test } from 'vitest';
import type { PurgeTask, WriteTask } from '../../src/archive/archive-worker.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import { traceIdOf } from '../store/exports.ts';
import { StoreCluster } from '../service/store-cluster.ts';
import { hasTrace, MemoryWorker } from './memory-worker.ts';

const traceId = Buffer.from(traceIdOf(1)).toString('hex');

/** Makes two files of each range, as --archive-keep can. The second one cannot be cleaned at the first try. */
class TwoFiles extends MemoryWorker {
  /** Called when the files are stored, and before the node hears of it. */
  stored = (): Promise<void> => Promise.resolve();
  refusals = 0;

  override async write(task: WriteTask): Promise<readonly ArchivedFile[]> {
    const [file] = await super.write(task);
    if (file === undefined) return [];
    const name = file.name.replace('keep=always', 'keep=400d');
    this.files.set(name, this.files.get(file.name) ?? []);
    await this.stored();
    return [file, { ...file, name }];
  }

  override purge(task: PurgeTask): Promise<readonly ArchivedFile[]> {
    if (this.refusals > 0 || !task.file.name.startsWith('keep=400d')) return super.purge(task);
    this.refusals += 1;
    return Promise.reject(new Error('the bucket is busy'));
  }
}

test('the entry that replaces one late file does not call the other one clean', async () => {
  const place = new TwoFiles();
  const cluster = new StoreCluster({
    logVerifyBytes: 1e6,
    archive: { location: 'memory', settings: { everyMs: 5_000, keep: [] }, worker: place },
    tuning: { archiveAroundMs: 1_000 },
  });
  await cluster.start(...cluster.nodes);
  await cluster.caughtUp();
  await cluster.runFor(2_000);
  const leader = cluster.leader ?? cluster.nodes[0];
  const uploaded = Promise.withResolvers<void>();
  const answer = Promise.withResolvers<void>();
  place.stored = () => {
    uploaded.resolve();
    return answer.promise;
  };
  await cluster.write(leader, [1, 2]);
  await cluster.scheduler.complete(uploaded.promise);

  // The upload ends while the `erase` entry is not applied yet, so the log cannot name the files at once.
  const erased = leader.opened.deletions.deleteTraces({ traceIds: traceIdOf(1), spans: 1, ticket: null, by: null });
  await cluster.scheduler.complete(erased, () => {
    if (leader.log.includes('info: traces are deleted')) answer.resolve();
    return false;
  });
  await cluster.runFor(60_000);

  const filesWith = (id: string): string[] =>
    [...place.files].flatMap(([name, entries]) => (entries.some(({ payload }) => hasTrace(payload, id)) ? [name] : []));
  expect(place.refusals).toBe(1);
  expect(filesWith(traceId)).toEqual([]);
  expect(filesWith(Buffer.from(traceIdOf(2)).toString('hex'))).toHaveLength(2);
});
