/** Replication of the local log into the Raft log when a block is unreadable. */
import { expect, test } from 'vitest';
import { LocalLogReplicator } from '../../../src/replication/ap/local-log-replicator.ts';
import type { LocalLog } from '../../../src/replication/ap/local-log.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { asIndex, emptyLog } from '../../../src/raft/types.ts';
import { LogMetadataTracker } from '../../../src/store/log/log-metadata.ts';
import { SimulatedMachine } from '../../store/simulated-machine.ts';

test('reports a corrupt block to its waiter as lost, never as replicated', async () => {
  const machine = new SimulatedMachine(1);
  const localLog: Pick<LocalLog, 'base' | 'end' | 'tryRead'> = {
    base: emptyLog.index,
    end: { ...emptyLog, index: asIndex(1) },
    tryRead: async () => null,
  };
  const replicator = new LocalLogReplicator({
    ...machine.platform,
    localLog: localLog as LocalLog,
    replica: { sendLocalBlock: () => true },
    metadata: new LogMetadataTracker(),
    logger: silentLogger,
    fatal: (error) => {
      throw error;
    },
  });
  const isReplicated = replicator.waitUntilReplicated(asIndex(1));
  replicator.poll();
  expect(await machine.wait(isReplicated)).toBe(false);
  expect(replicator.replicatedThrough).toBe(1);
});
