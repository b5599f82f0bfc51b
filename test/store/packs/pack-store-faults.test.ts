/**
 * After a failed write or corruption, every entry that is still intact on disk must stay readable (rules A5, P3 and P4
 * in docs/protocol.md). A resurrected catalog record is one that reappears because the disk lost its deletion.
 */
import { expect, test, vi } from 'vitest';
import { runSync } from '../../../src/platform/executor.ts';
import { asIndex, emptyLog, type Entry } from '../../../src/raft/types.ts';
import type { BaseRecord } from '../../../src/store/log/base-record.ts';
import { encodeEntry, getPosition } from '../../../src/store/log/entry.ts';
import { entryKey } from '../../../src/store/log/log-keys.ts';
import { recoverLog } from '../../../src/store/log/log-recovery.ts';
import { createCatalogPut, createPackInfo, packKey } from '../../../src/store/packs/pack-catalog.ts';
import { packStoreName } from '../../../src/store/packs/pack-store.ts';
import { writePack } from '../../../src/store/packs/pack-writer.ts';
import { type PackCandidate, PackedLogStore } from '../../../src/store/packs/packed-log-store.ts';
import { CorruptionError } from '../../../src/store/storage-errors.ts';
import { simCodec } from '../../sim/platform/codec.ts';
import { toByteKey } from '../../sim/platform/sorted-byte-map.ts';
import { makeEntryAfter } from '../entry-fixtures.ts';
import { SimulatedMachine, withMachine } from '../simulated-machine.ts';

const entries: Entry[] = [];
for (let index = 1; index <= 8; index += 1)
  entries.push(makeEntryAfter(entries.at(-1) ?? emptyLog, { kind: index === 2 ? 'trim' : 'noop' }));
const allIndexes = entries.map(({ index }) => index);

const putEntry = (entry: Entry) => ({ type: 'put', key: entryKey(entry.index), value: encodeEntry(entry) }) as const;

function createCandidate(first: number, last: number, state: 'packed' | 'skipped' = 'packed'): PackCandidate {
  const run = entries.slice(first - 1, last);
  const record = state === 'packed' ? runSync(writePack(run, simCodec)) : null;
  const info = { ...createPackInfo(run, { bytes: record?.length ?? 0, entryBytes: 1_000 }), state };
  return { info, record, verify: async () => undefined };
}

async function createStore(machine: SimulatedMachine): Promise<PackedLogStore> {
  const store = await PackedLogStore.open(machine.platform);
  await store.batch(entries.map(putEntry), { sync: true });
  return store;
}

async function install(store: PackedLogStore, ...candidates: PackCandidate[]): Promise<void> {
  store.beginPacking({ first: asIndex(1), last: asIndex(entries.length) });
  await store.install(candidates);
}

function restart(machine: SimulatedMachine): Promise<PackedLogStore> {
  machine.crash('process');
  machine.disk.heal();
  return PackedLogStore.open(machine.platform);
}

async function listReadable(store: PackedLogStore): Promise<number[]> {
  const pairs = await store.range({ gte: entryKey(0), lt: entryKey(100) });
  return allIndexes.filter((index) => pairs.some(([key]) => Buffer.compare(key, entryKey(index)) === 0));
}

/** Whether a failed write takes effect, and when a failure is reported, depend on the seed. */
async function forEachSeed(body: (machine: SimulatedMachine) => Promise<void>): Promise<void> {
  for (let seed = 1; seed <= 8; seed += 1) await new SimulatedMachine(seed).run(body);
}

test('keeps a pack whose catalog write failed, because that write may be on disk', () =>
  forEachSeed(async (machine) => {
    const store = await createStore(machine);
    machine.disk.failWrites('log', 'io');
    await expect(install(store, createCandidate(1, 8))).rejects.toMatchObject({ code: 'io' });
    await store.collectGarbage().catch(() => undefined);
    expect(await listReadable(await restart(machine))).toEqual(allIndexes);
  }));

test(
  'reports a failed write to the pack store as a failed write to the log',
  withMachine(async (machine) => {
    const store = await createStore(machine);
    const failure = new Error('stop the node');
    store.onWriteFailure = () => failure;
    machine.disk.failWrites(packStoreName, 'full');
    await expect(install(store, createCandidate(1, 8))).rejects.toBe(failure);
  }),
);

test('does not consider a pack erased if its compaction failed', () =>
  forEachSeed(async (machine) => {
    const store = await createStore(machine);
    await install(store, createCandidate(1, 8));
    await store.unpack(asIndex(1));
    machine.platform.process.armCrashPoint(1, () => machine.disk.failWrites(packStoreName, 'io'), /compaction/);
    await expect(store.collectGarbage()).rejects.toMatchObject({ code: 'io' });
    expect((await restart(machine)).hasGarbage).toBe(true);
  }));

test.each(['packed', 'skipped'] as const)('a resurrected record of a %s range does not displace a pack', (state) =>
  new SimulatedMachine(1).run(async (machine) => {
    const store = await createStore(machine);
    await install(store, createCandidate(3, 8));
    await store.unpackedStore.batch([createCatalogPut(createCandidate(1, 4, state).info)], { sync: true });
    const reopened = await restart(machine);
    await reopened.collectGarbage();
    expect(await listReadable(reopened)).toEqual(allIndexes);
  }),
);

test(
  'erases a pack that is missing from the catalog, even if a resurrected record covers its range',
  withMachine(async (machine) => {
    const store = await createStore(machine);
    const { info, record } = createCandidate(3, 6);
    machine.disk.keyValue(packStoreName).apply([{ key: toByteKey(packKey(info)), value: record ?? undefined }], true);
    await store.unpackedStore.batch([createCatalogPut(createCandidate(1, 8).info)], { sync: true });
    const reopened = await restart(machine);
    await reopened.batch(entries.map(putEntry), { sync: true });
    await reopened.collectGarbage();
    expect(machine.disk.entries(packStoreName)).toEqual([]);
  }),
);

test(
  'a repair keeps the entries of a pack that can still be rebuilt',
  withMachine(async (machine) => {
    const store = await createStore(machine);
    await install(store, createCandidate(1, 8));
    const rebuild = store.packStore.rebuild.bind(store.packStore);
    vi.spyOn(store.packStore, 'rebuild').mockImplementation(async (pack, first, last) => {
      if (first <= 4 && last >= 4) throw new CorruptionError('pack', 'entry 4 does not match its checksum');
      return rebuild(pack, first, last);
    });
    await store.batch(entries.slice(3, 4).map(putEntry), { sync: true });
    expect(await listReadable(store)).toEqual(allIndexes);
  }),
);

test.each<[string, PackCandidate[]]>([
  ['before the first pack', [createCandidate(5, 8)]],
  ['between two packs', [createCandidate(1, 1), createCandidate(5, 8)]],
  ['in a pack before a gap', [createCandidate(1, 2), createCandidate(5, 8)]],
])('startup finds a trim entry %s', (_, candidates) =>
  new SimulatedMachine(1).run(async (machine) => {
    const packs = await createStore(machine);
    await install(packs, ...candidates);
    const tail = getPosition(entries.at(-1) ?? expect.unreachable());
    const base = { position: emptyLog, timeMs: 0 } as BaseRecord;
    const { trims } = await recoverLog(packs, {
      base,
      durableTail: { tail, commit: tail.index },
      verifyBytes: 1,
      packs,
    });
    expect(trims.map(({ index }) => index)).toEqual([2]);
  }),
);

test(
  'startup can find a trim entry in a skipped range before the last pack',
  withMachine(async (machine) => {
    const store = await createStore(machine);
    await install(store, createCandidate(1, 4, 'skipped'), createCandidate(5, 8));
    expect(store.end?.trimIndex).toBe(2);
  }),
);
