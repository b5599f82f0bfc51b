/** The leader deletes an archive file once its rewrite is committed, while a lagging node still lists that file. */
import { expect, test } from 'vitest';
import { UnindexedFilesError } from '../../src/archive/archive-reader.ts';
import { toFilterKey, toParquetKey } from '../../src/archive/file-name.ts';
import { ArchiveFileError, listSkippedFiles } from '../../src/common/archive-faults.ts';
import { makeTraceId } from '../store/export-fixtures.ts';
import { FakeArchive } from './fake-archive.ts';
import { everyMs, getMessage, HoldCluster } from './hold-cluster.ts';
import { MemoryWorker } from './memory-worker.ts';

const cases = [
  { step: 'readTrace', toKey: toParquetKey },
  { step: 'readTrace', toKey: toFilterKey },
  { step: 'locateTrace', toKey: toParquetKey },
].flatMap((read) => [true, false].map((isHealed) => ({ ...read, isHealed })));

test.each(cases)(
  'a proof whose $step misses a rewritten file reports it only if the node cannot catch up (healed: $isHealed, case %#)',
  async ({ step, toKey, isHealed }) => {
    const cluster = new HoldCluster(new MemoryWorker());
    const readers = new Map(cluster.nodes.map((node) => [node, (node.archiveReader = new FakeArchive([]))]));
    await cluster.startAll();
    await cluster.write(cluster.follower, [1, 2]);
    await cluster.runFor(2 * everyMs + 2_000);
    const { follower, leader, network, scheduler } = cluster;
    const [file = expect.fail('no file')] = follower.runningStore.archive.files;
    const [leaderReader, reader] = [leader && readers.get(leader), readers.get(follower)];
    if (leader === null || leaderReader == null || reader === undefined) expect.fail('no leader');

    network.cut(leader.id, follower.id);
    leaderReader.locateTrace = async (_, files) => files.map((liveFile) => ({ file: liveFile, groups: [0] }));
    const deletion = { traceIds: makeTraceId(1), spans: 1, ticket: null, by: null };
    await scheduler.complete(leader.runningStore.deletions.deleteTraces(deletion));
    await cluster.runUntil(() => !leader.runningStore.archive.files.some(({ name }) => name === file.name));
    expect(follower.runningStore.archive.files).toEqual([file]);

    const fault = { name: toKey(file.name), problem: 'missing', reason: '' } as const;
    const error = new ArchiveFileError([fault]);
    reader.readTrace = () => Promise.reject(error);
    reader.locateTrace = async () => {
      if (step === 'locateTrace') throw new UnindexedFilesError(error, [], [file]);
      return [{ file, groups: [0] }];
    };
    if (isHealed) network.heal();
    const outcome = follower.runningStore.archive.prover.prove(makeTraceId(2), 'default').then(
      ({ skippedFiles }) => skippedFiles,
      (failure: unknown) => (listSkippedFiles(failure).length > 0 ? listSkippedFiles(failure) : getMessage(failure)),
    );
    expect(await scheduler.complete(outcome)).toEqual(
      isHealed ? 'an archive file expired or was rewritten during the read: retry' : [fault],
    );
  },
);
