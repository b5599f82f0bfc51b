/**
 * A conflict replaces entry 3, and the batch that replaced it is later lost through a flipped bit in the write-ahead
 * log or in a table key. This resurrects the old entry, which is intact and chains to entry 2, but no longer belongs to
 * the log.
 */
import { expect, test } from 'vitest';
import { createVoterConfiguration } from '../../../src/raft/configuration.ts';
import { asIndex, asReplicaId, type Entry, emptyLog } from '../../../src/raft/types.ts';
import { BlockLog } from '../../../src/store/log/block-log.ts';
import { CorruptionError } from '../../../src/store/storage-errors.ts';
import { getPosition } from '../../../src/store/log/entry.ts';
import { entryKey, replacedMarkerKey } from '../../../src/store/log/log-keys.ts';
import { SimulatedMachine } from '../simulated-machine.ts';
import { makeEntriesAfter } from '../entry-fixtures.ts';

/**
 * Opens the log with the resurrected entry, verifying the last `verifyBytes`. Also returns the entries that the log
 * should contain.
 */
async function openWithResurrectedEntry(
  verifyBytes: number,
): Promise<{ log: BlockLog; machine: SimulatedMachine; entries: Entry[] }> {
  const machine = new SimulatedMachine(1);
  const open = async (): Promise<BlockLog> =>
    BlockLog.open({ kvStore: await machine.platform.disk.openKeyValue('log'), verifyBytes });
  const written = await machine.wait(open());
  await machine.wait(
    written.bootstrap({
      clusterId: 'c1',
      configuration: createVoterConfiguration([asReplicaId('n1#a')]),
      formatLevel: 1,
    }),
  );
  const old = makeEntriesAfter(emptyLog, [1, 1, 1]);
  const [, second] = old;
  if (second === undefined) throw new Error('entry 2 is missing');
  const replacement = makeEntriesAfter(getPosition(second), [2]);
  const rest = makeEntriesAfter(getPosition(replacement[0] ?? second), Array<number>(20).fill(2));
  let sequence = 0;
  for (const [truncateFrom, entries] of [
    [null, old],
    [asIndex(3), replacement],
    [null, rest],
  ] as const) {
    written.stage({ sequence: (sequence += 1), truncateFrom, entries });
    await machine.wait(written.flush());
  }
  machine.crash('process');
  expect(machine.disk.dropBatch('log', 1)?.keys).toEqual([entryKey(3), replacedMarkerKey(3, 3, 2)]);
  return { log: await machine.wait(open()), machine, entries: [...old.slice(0, 2), ...replacement, ...rest] };
}

test('a resurrected entry in the verified tail becomes the end of the log, which is a valid earlier state', async () => {
  const { log } = await openWithResurrectedEntry(1 << 20);
  expect(log.recoveryResult.reason).toContain('hash chain is broken');
  expect([log.last.index, log.last.term]).toEqual([3, 1]);
});

test('a resurrected entry below the verified tail is detected while reading term runs, and can be repaired', async () => {
  const { log, machine, entries } = await openWithResurrectedEntry(500);
  expect(log.last.index).toBe(entries.length);
  await expect(machine.wait(log.readTermRuns())).rejects.toMatchObject({
    index: 3,
    reason: 'hash chain is broken at entry 4',
  });
  await expect(machine.wait(log.read(asIndex(3)))).rejects.toThrow(CorruptionError);
  const [, , third] = entries;
  if (third === undefined) throw new Error('entry 3 is missing');
  await machine.wait(log.repair(third));
  expect(await machine.wait(log.readTermRuns())).toEqual([
    { term: 1, first: 1 },
    { term: 2, first: 3 },
  ]);
});
