/** Verification of an index whose log was trimmed. */
import { expect, onTestFinished, test, vi } from 'vitest';
import { crc32 } from '../../../src/platform/digest.ts';
import { asIndex, type Entry } from '../../../src/raft/types.ts';
import { getEntryStats } from '../../../src/store/log/entry.ts';
import { type Fingerprint, computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { IndexVerifier } from '../../../src/store/index/index-verifier.ts';
import { StoredWindow, windowKey } from '../../../src/store/index/index-records.ts';
import { setUint64, toDataView, writeChecksum } from '../../../src/store/record.ts';
import { TraceIndex } from '../../../src/store/index/trace-index.ts';
import { toByteKey } from '../../sim/platform/sorted-byte-map.ts';
import { makeTraceId } from '../export-fixtures.ts';
import { SimulatedMachine } from '../simulated-machine.ts';
import { makeChain } from '../entry-fixtures.ts';

const entries = makeChain(30);
const getFingerprints = (entry: Entry): Fingerprint[] =>
  [entry.index % 7, 24].map((trace) => computeFingerprint(makeTraceId(trace)));

/** Indexes 30 entries in windows of three, and trims the index up to `base`. */
async function createTrimmedIndex(base: number): Promise<SimulatedMachine> {
  const machine = new SimulatedMachine(1);
  const { disk, executor, clock, codec } = machine.platform;
  await machine.run(async () => {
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
      index.apply(
        entry.index,
        entry.hash,
        { fingerprints: getFingerprints(entry), summary: null },
        getEntryStats(entry),
      );
    await index.flush();
    index.trimTo(asIndex(base));
    await index.maybeFlush();
    await index.close();
  });
  return machine;
}

/** Verifies the index against the entries from `first` on, and returns the findings. */
async function verifyFrom(machine: SimulatedMachine, first: number): Promise<string[]> {
  const findings: string[] = [];
  await machine.run(async () => {
    const kvStore = await machine.platform.disk.openKeyValue('index');
    const verifier = await IndexVerifier.open({
      kvStore,
      codec: machine.platform.codec,
      onFinding: ({ where, what }) => findings.push(`${where}: ${what}`),
    });
    for (const entry of entries.slice(first - 1))
      await verifier?.addEntry(entry.index, entry, { fingerprints: getFingerprints(entry), summary: null });
    await kvStore.close();
  });
  return findings;
}

test.each([0, 1, 8, 9, 20, 29, 30])(
  'reports nothing with a base of %s, even if the base is inside a window',
  async (base) => {
    expect(await verifyFrom(await createTrimmedIndex(base), base + 1)).toEqual([]);
  },
);

test('reports an index that starts after the log', async () => {
  expect(await verifyFrom(await createTrimmedIndex(20), 10)).toEqual([
    'window 5: index starts at entry 16, but the log starts at entry 10',
  ]);
});

test('checks the size of a window only if none of its entries is trimmed', async () => {
  const machine = await createTrimmedIndex(16);
  const corruptWindowStats = (window: number): void => {
    const key = windowKey(window);
    const record = Uint8Array.from(machine.disk.peek('index', key) ?? []);
    // Overwrite the window's size and time.
    for (const offset of [24, 32]) setUint64(toDataView(record), offset, 7);
    writeChecksum(record, crc32(key));
    machine.disk.keyValue('index').apply([{ key: toByteKey(key), value: record }], true);
  };
  // The base is inside window 5, so its size can no longer be checked.
  corruptWindowStats(5);
  expect(await verifyFrom(machine, 17)).toEqual([]);
  corruptWindowStats(6);
  expect(await verifyFrom(machine, 17)).toEqual([
    expect.stringMatching(/^window 6: recorded size and time \(7 bytes, 7\) do not match/),
  ]);
});

test('does not revisit the windows that it has already compared', async () => {
  const machine = await createTrimmedIndex(0);
  const windows = vi.spyOn(StoredWindow, 'decode');
  onTestFinished(() => windows.mockRestore());
  await machine.run(async () => {
    const { disk, codec } = machine.platform;
    const onFinding = vi.fn<() => void>();
    const verifier = await IndexVerifier.open({ kvStore: await disk.openKeyValue('index'), codec, onFinding });
    const addEntries = async (added: readonly Entry[]): Promise<void> => {
      for (const entry of added)
        await verifier?.addEntry(entry.index, entry, { fingerprints: getFingerprints(entry), summary: null });
    };
    await addEntries(entries.slice(0, 6));
    const firstWindow = windows.mock.results[0]?.value as StoredWindow;
    const getLast = vi.fn<() => number>().mockReturnValue(firstWindow.last);
    Object.defineProperty(firstWindow, 'last', { get: getLast });
    await addEntries(entries.slice(6));
    expect(getLast).toHaveBeenCalledTimes(0);
    expect(onFinding).not.toHaveBeenCalled();
  });
});
