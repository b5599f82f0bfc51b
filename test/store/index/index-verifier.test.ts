/** What verify says of an index whose log was trimmed. */
import { expect, test } from 'vitest';
import { crc32 } from '../../../src/platform/digest.ts';
import { asIndex, type Entry } from '../../../src/raft/types.ts';
import { getEntryStats } from '../../../src/store/log/entry.ts';
import { type Fingerprint, computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { IndexVerifier } from '../../../src/store/index/index-verifier.ts';
import { windowKey } from '../../../src/store/index/index-records.ts';
import { setUint64, toDataView, writeChecksum } from '../../../src/store/record.ts';
import { TraceIndex } from '../../../src/store/index/trace-index.ts';
import { toByteKey } from '../../sim/platform/ordered-bytes.ts';
import { traceIdOf } from '../exports.ts';
import { Machine } from '../machine.ts';
import { chain } from '../support.ts';

const entries = chain(30);
const tracesOf = (entry: Entry): Fingerprint[] =>
  [entry.index % 7, 24].map((trace) => computeFingerprint(traceIdOf(trace)));

/** Thirty entries in windows of three, of which those up to `base` are trimmed. */
async function trimmed(base: number): Promise<Machine> {
  const machine = new Machine(1);
  const { disk, executor, clock, codec } = machine.platform;
  await machine.tell(async () => {
    const index = await TraceIndex.open({
      openStore: () => disk.openKeyValue('index'),
      destroyStore: () => disk.destroyKeyValue('index'),
      executor,
      codec,
      clock,
      clusterId: 'c1',
      incarnation: 'i1',
      windowTraces: 4,
      expiredWindows: 1,
    });
    for (const entry of entries)
      index.apply(entry.index, entry.hash, { fingerprints: tracesOf(entry), summary: null }, getEntryStats(entry));
    await index.flush();
    index.trimTo(asIndex(base));
    await index.maybeFlush();
    await index.close();
  });
  return machine;
}

/** What a check finds that takes the entries from `first` on. */
async function findings(machine: Machine, first: number): Promise<string[]> {
  const found: string[] = [];
  await machine.tell(async () => {
    const keyValue = await machine.platform.disk.openKeyValue('index');
    const check = await IndexVerifier.open({
      keyValue,
      codec: machine.platform.codec,
      onFinding: ({ where, what }) => found.push(`${where}: ${what}`),
    });
    for (const entry of entries.slice(first - 1))
      await check?.addEntry(entry.index, entry, { fingerprints: tracesOf(entry), summary: null });
    await keyValue.close();
  });
  return found;
}

test.each([0, 1, 8, 9, 20, 29, 30])('is sound with a base of %s, also where that cuts a window', async (base) => {
  expect(await findings(await trimmed(base), base + 1)).toEqual([]);
});

test('lacks nothing of what the log still has', async () => {
  expect(await findings(await trimmed(20), 10)).toEqual(['window 5: it begins with entry 16, the log with entry 10']);
});

test('weighs what its entries weigh, where all of them are there', async () => {
  const machine = await trimmed(16);
  const spoil = (window: number): void => {
    const key = windowKey(window);
    const record = Uint8Array.from(machine.disk.peek('index', key) ?? []);
    for (const at of [24, 32]) setUint64(toDataView(record), at, 7);
    writeChecksum(record, crc32(key));
    machine.disk.keyValue('index').apply([{ key: toByteKey(key), value: record }], true);
  };
  // The base cuts window 5: what it weighs cannot be told any more.
  spoil(5);
  expect(await findings(machine, 17)).toEqual([]);
  spoil(6);
  expect(await findings(machine, 17)).toEqual([
    expect.stringMatching(/^window 6: it weighs 7 bytes up to 7, its entries/),
  ]);
});
