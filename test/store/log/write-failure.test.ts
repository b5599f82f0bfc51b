/**
 * Any failed write to the log stops the node and gives clients a retryable error (rule A5 in docs/protocol.md,
 * invariant L6 in test/sim/invariants.ts).
 */
import { expect, test } from 'vitest';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import { asIndex, asReplicaId, type Entry } from '../../../src/raft/types.ts';
import { BlockLog } from '../../../src/store/log/block-log.ts';
import { getPosition } from '../../../src/store/log/entry.ts';
import { makeTraceId } from '../export-fixtures.ts';
import { SimulatedMachine } from '../simulated-machine.ts';
import { makeChain } from '../entry-fixtures.ts';
import { startReadyCluster } from '../../service/store-cluster.ts';

const configuration = createVoterConfiguration([asReplicaId('n1#a')]);
const [first, second, third] = makeChain(3) as [Entry, Entry, Entry];

/** Opens a log that is trimmed through `first`. That entry is still on disk, and also has a copy in the journal. */
async function openTrimmedLog(machine: SimulatedMachine): Promise<BlockLog> {
  const log = await BlockLog.open({ kvStore: await machine.platform.disk.openKeyValue('log') });
  await log.bootstrap({ clusterId: 'c1', configuration, formatLevel: 1 });
  log.stage({ sequence: 1, truncateFrom: null, entries: [first, second] });
  await log.flush();
  const base = {
    position: getPosition(first),
    timeMs: 0,
    configuration,
    configurationIndex: asIndex(0),
    formatLevel: 1,
  };
  log.stage({ sequence: 2, truncateFrom: null, entries: [], base });
  await log.flush();
  await log.journal.put(first);
  return log;
}

const writes: Record<string, (log: BlockLog) => Promise<unknown>> = {
  flush: (log) => {
    log.stage({ sequence: 3, truncateFrom: null, entries: [third] });
    return log.flush();
  },
  repair: (log) => log.repair(second),
  'journal.put': (log) => log.journal.put(second),
  'journal.deleteArchiveRange': (log) => log.journal.deleteArchiveRange(asIndex(0), asIndex(9), new Set()),
  deleteTrimmedEntries: (log) => log.compactor.deleteTrimmedEntries(),
  writePurgeRecord: (log) => log.compactor.writePurgeRecord({ cleanTo: asIndex(0), sinceMs: 0, blocks: [] }),
  // LevelDB may report a failed compaction only at the next write.
  compactRange: async (log) => {
    await log.compactor.compactRange(second.index, second.index);
    await log.compactor.compactRange(second.index, second.index);
    await log.journal.put(second);
  },
};

test.each(
  Object.entries(writes).flatMap(([name, write]) => (['io', 'full'] as const).map((fault) => ({ name, fault, write }))),
)(
  '$name on a disk that fails with $fault reports the failure once, and later reads fail with a retryable error',
  ({ fault, write }) =>
    new SimulatedMachine(1).run(async (machine) => {
      const log = await openTrimmedLog(machine);
      const reported: Error[] = [];
      log.onWriteFailure((error) => reported.push(error));
      machine.disk.failWrites('log', fault);
      await expect(write(log)).rejects.toMatchObject({ code: 'unavailable' });
      await expect(log.read(second.index)).rejects.toMatchObject({ code: 'unavailable' });
      expect(reported).toHaveLength(1);
    }),
);

test('a node stops when a background cleanup fails to write, without waiting for the next append', async () => {
  const { cluster, leader, followers } = await startReadyCluster(1_000);
  const [follower] = followers;
  await cluster.write(leader, [1]);
  await cluster.scheduler.complete(
    leader.runningStore.deletions.deleteTraces({ traceIds: makeTraceId(1), spans: 1, ticket: null, by: null }),
  );
  const { last } = leader.runningStore.cluster.replicaStatus ?? {};
  await cluster.runUntil(() => follower.runningStore.cluster.replicaStatus?.applied === last);
  follower.disk.failWrites('log', 'io');
  await cluster.runFor(30_000);
  expect(leader.runningStore.cluster.replicaStatus?.last).toBe(last);
  expect(follower.failure?.message).toContain('failed to write the log');
});
