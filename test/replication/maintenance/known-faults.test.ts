/** The file that keeps a node's known faults across restarts (rule F5 in docs/protocol.md). */
import { expect, test, vi } from 'vitest';
import type { FileFault } from '../../../src/common/archive-faults.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { asIndex } from '../../../src/raft/types.ts';
import { KnownFaults } from '../../../src/replication/maintenance/known-faults.ts';
import { SimulatedMachine } from '../../store/simulated-machine.ts';

async function restart(machine: SimulatedMachine, corruptIndexes: readonly number[] = []) {
  machine.crash('power');
  const logReader = { corruptIndexes: corruptIndexes.map(asIndex), reportCorruption: vi.fn<() => void>() };
  const faults = new KnownFaults({ disk: machine.platform.disk, logReader, logger: silentLogger });
  await machine.wait(faults.load());
  return { faults, logReader };
}

test('the repair of a corrupt entry resumes once it is committed, even if one copy of the list is lost', async () => {
  const machine = new SimulatedMachine(1);
  await machine.wait((await restart(machine, [7])).faults.close());
  machine.disk.overwriteSlot('faults', 0, new Uint8Array(16_384).fill(1));
  const { faults, logReader } = await restart(machine);
  faults.poll(asIndex(6), asIndex(7));
  expect([faults.corruptEntries, logReader.reportCorruption.mock.calls]).toEqual([[7], []]);
  faults.poll(asIndex(7), asIndex(7));
  expect(logReader.reportCorruption).toHaveBeenCalledExactlyOnceWith(7, expect.any(String));
});

test('an entry that is no longer in the log does not count as corrupt', async () => {
  const machine = new SimulatedMachine(1);
  await machine.wait((await restart(machine, [7, 9])).faults.close());
  const { faults } = await restart(machine);
  faults.poll(asIndex(6), asIndex(8));
  expect(faults.corruptEntries).toEqual([7]);
});

test('keeps the first faults if they do not all fit, and survives a failed write', async () => {
  const machine = new SimulatedMachine(1);
  const files = Array.from({ length: 500 }, (_, i): FileFault => ({
    name: `${i}`,
    problem: 'cold',
    reason: 'x'.repeat(999),
  }));
  const { faults: first } = await restart(machine);
  first.setArchiveFaults(files);
  await machine.wait(first.close());
  const { faults: second } = await restart(machine);
  expect(second.archiveFaults).toEqual(files.slice(0, 15));
  machine.disk.failWrites('faults', 'io');
  second.setArchiveFaults([]);
  await expect(machine.wait(second.close())).resolves.toBeUndefined();
});
