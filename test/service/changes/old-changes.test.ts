/** What a node says of changes while it reads the log again. */
import { FilteredLog } from '../../../src/replication/filtered-log.ts';
import { expect, test } from 'vitest';
import type { NodeContext } from '../../../src/replication/log-group.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { asIndex, type LogIndex } from '../../../src/raft/types.ts';
import { ChangeService } from '../../../src/service/changes/change-service.ts';
import { Machine } from '../../store/machine.ts';

const never = (): Promise<never> => Promise.reject(new Error('nothing is read'));

test('after a time without questions, nothing old is said while the log is read again', async () => {
  const machine = new Machine(1);
  const { platform } = machine;
  const place = asIndex(1);
  let placeBefore = async (): Promise<LogIndex> => place;
  const filteredLog = new FilteredLog({
    platform,
    entries: { read: never, readRange: never },
    getTombstones: () => null,
  });
  const changes = new ChangeService({
    nodeContext: { platform, filteredLog, logger: silentLogger } as unknown as NodeContext,
    events: { appliedIndex: place, logTimeMs: 1e12, findIndexBefore: () => placeBefore() },
    throttle: { run: async () => [] } as never,
    createReads: () => {
      throw new Error('there is nothing to count');
    },
  });
  const read = () => machine.wait(changes.read(null));
  expect(await read()).toMatchObject({ changes: [], isReading: false, looked: { toMs: expect.any(Number) } });
  await machine.wait(new Promise<void>((resolve) => platform.clock.after(11 * 60_000, resolve)));
  placeBefore = () => new Promise(() => undefined);
  expect(await read()).toMatchObject({ changes: [], isReading: true, looked: null });
});
