/** How a node brings its own log into the common one, where a block cannot be read any more. */
import { expect, test } from 'vitest';
import { LocalLogReplicator } from '../../../src/replication/ap/local-log-replicator.ts';
import type { LocalLog } from '../../../src/replication/ap/local-log.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { asIndex, emptyLog } from '../../../src/raft/types.ts';
import { LogMetadataTracker } from '../../../src/store/log/log-metadata.ts';
import { Machine } from '../../store/machine.ts';

test('who waits for a block that is damaged hears that it is lost, and never that it is stored', async () => {
  const machine = new Machine(1);
  const own: Pick<LocalLog, 'base' | 'end' | 'read'> = {
    base: emptyLog.index,
    end: { ...emptyLog, index: asIndex(1) },
    read: async () => null,
  };
  const drain = new LocalLogReplicator({
    ...machine.platform,
    localLog: own as LocalLog,
    replica: { sendLocalBlock: () => true },
    metadata: new LogMetadataTracker(),
    logger: silentLogger,
    fatal: (error) => {
      throw error;
    },
  });
  const stored = drain.waitUntilReplicated(asIndex(1));
  drain.poll();
  expect(await machine.wait(stored)).toBe(false);
  expect(drain.replicatedTo).toBe(1);
});
