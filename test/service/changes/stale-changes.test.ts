/**
 * Tests the response of the change service while it rereads the log. `isReading` is true during the scan, and `looked`
 * is the time range that has been analyzed.
 */
import { FilteredLog } from '../../../src/replication/filtered-log.ts';
import { expect, test } from 'vitest';
import type { NodeContext } from '../../../src/replication/log-group.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { asIndex, type LogIndex } from '../../../src/raft/types.ts';
import { ChangeService } from '../../../src/service/changes/change-service.ts';
import { SimulatedMachine } from '../../store/simulated-machine.ts';
import { noPacks } from '../../support/no-packs.ts';

const rejectRead = (): Promise<never> => Promise.reject(new Error('unexpected read'));

test('does not return stale results while it rereads the log after an idle period', async () => {
  const machine = new SimulatedMachine(1);
  const { platform } = machine;
  const logIndex = asIndex(1);
  let findIndex = async (): Promise<LogIndex> => logIndex;
  const filteredLog = new FilteredLog({
    ...noPacks,
    platform,
    logReader: { read: rejectRead, readRange: rejectRead },
    getTombstones: () => null,
  });
  const changes = new ChangeService({
    nodeContext: { platform, filteredLog, logger: silentLogger } as unknown as NodeContext,
    events: { appliedIndex: logIndex, logTimeMs: 1e12, findIndexBefore: () => findIndex() },
    throttle: { run: async () => [] } as never,
    findPackedWindow: () => undefined,
    createReadApi: () => {
      throw new Error('unexpected count');
    },
  });
  const read = () => machine.wait(changes.read(null));
  expect(await read()).toMatchObject({ changes: [], isReading: false, looked: { toMs: expect.any(Number) } });
  await machine.wait(new Promise<void>((resolve) => platform.clock.after(11 * 60_000, resolve)));
  findIndex = () => new Promise(() => undefined);
  expect(await read()).toMatchObject({ changes: [], isReading: true, looked: null });
});
