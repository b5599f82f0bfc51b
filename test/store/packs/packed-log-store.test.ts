/**
 * The log store behaves like a plain map, whichever entries are packed and wherever it crashes (rules P2 to P4 in
 * docs/protocol.md).
 */
import { describe, expect, onTestFinished, test, vi } from 'vitest';
import { runSync } from '../../../src/platform/executor.ts';
import type { KeyValueOperation } from '../../../src/platform/key-value.ts';
import { asIndex, type Entry } from '../../../src/raft/types.ts';
import { decodeEntry, encodeEntry, withPurgedPayload } from '../../../src/store/log/entry.ts';
import { baseKey, entriesEndKey, entryKey, journalEndKey, journalKey } from '../../../src/store/log/log-keys.ts';
import { createPackInfo, type PackInfo, packKey, parsePackKey } from '../../../src/store/packs/pack-catalog.ts';
import { packStoreName } from '../../../src/store/packs/pack-store.ts';
import { verifyPack } from '../../../src/store/packs/pack-verifier.ts';
import { type PackCandidate, PackedLogStore } from '../../../src/store/packs/packed-log-store.ts';
import { toHex } from '../../../src/store/record.ts';
import { listPackVersions } from '../../sim/pack-view.ts';
import { simCodec } from '../../sim/platform/codec.ts';
import { toByteKey } from '../../sim/platform/sorted-byte-map.ts';
import { isDeep } from '../../support/depth.ts';
import { createSmallExport } from '../../support/otlp-workload.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { SimulatedMachine } from '../simulated-machine.ts';
import { LogBuilder, packEntries } from './pack-fixtures.ts';

const entryCount = 16;
const log = new LogBuilder(simCodec);
for (let index = 1; index <= entryCount; index += 1) {
  if (index % 4 === 0) log.append('notice', Uint8Array.of(index));
  else log.appendBlock([createSmallExport(new SeededRandom(index), { spans: 1 }).body]);
}

/** All keys except those of the catalog. */
const allKeys = { gte: baseKey, lt: journalEndKey };
const listIndexes = (first: number, last: number): number[] =>
  Array.from({ length: last - first + 1 }, (_, offset) => first + offset);

/** Each `version` above 0 gives the entry a different rewrite marker. */
function createPut(index: number, version = 0): KeyValueOperation {
  const entry = log.entries[index - 1] as Entry;
  const value = encodeEntry(version === 0 ? entry : withPurgedPayload(entry, entry.payload, asIndex(version)));
  return { type: 'put', key: entryKey(index), value };
}
const createDelete = (index: number): KeyValueOperation => ({ type: 'del', key: entryKey(index) });

function createCandidate(entries: readonly Entry[]): PackCandidate {
  const record = packEntries(entries, simCodec);
  return {
    info: createPackInfo(entries, { bytes: record.length, entryBytes: 1_000 }),
    record,
    verify: async (storedRecord) => runSync(verifyPack(storedRecord, entries, simCodec)),
  };
}

/** Hex-encoded values by hex-encoded key. */
type Contents = ReadonlyMap<string, string>;

function applyOperations(contents: Contents, operations: readonly KeyValueOperation[]): Contents {
  const result = new Map(contents);
  for (const operation of operations) {
    if (operation.type === 'put') result.set(toHex(operation.key), toHex(operation.value));
    else result.delete(toHex(operation.key));
  }
  return result;
}

/** A store on a simulated machine, and the contents that it must have. */
class StoreFixture {
  readonly machine: SimulatedMachine;
  store: PackedLogStore;
  model: Contents = new Map();

  private constructor(machine: SimulatedMachine, store: PackedLogStore) {
    this.machine = machine;
    this.store = store;
  }

  static async create(seed = 1): Promise<StoreFixture> {
    const machine = new SimulatedMachine(seed);
    const fixture = new StoreFixture(machine, await machine.wait(PackedLogStore.open(machine.platform)));
    await fixture.write(listIndexes(1, entryCount).map((index) => createPut(index)));
    return fixture;
  }

  async write(operations: readonly KeyValueOperation[]): Promise<void> {
    await this.machine.wait(this.store.batch(operations, { sync: true }));
    this.model = applyOperations(this.model, operations);
  }

  /** Returns the entries of the model from `first` to `last`, or to the first missing one. */
  getEntries(first: number, last: number): Entry[] {
    const record = first > last ? undefined : this.model.get(toHex(entryKey(first)));
    return record === undefined ? [] : [decodeEntry(Buffer.from(record, 'hex')), ...this.getEntries(first + 1, last)];
  }

  install(candidates: readonly PackCandidate[]): Promise<unknown> {
    this.store.beginPacking({ first: asIndex(1), last: asIndex(entryCount) });
    return this.store.install(candidates);
  }

  async pack(first: number, last: number): Promise<void> {
    await this.machine.wait(this.install([createCandidate(this.getEntries(first, last))]));
  }

  async restart(kind: 'process' | 'power' = 'process'): Promise<void> {
    this.machine.crash(kind);
    this.store = await this.machine.wait(PackedLogStore.open(this.machine.platform));
  }

  async readContents(): Promise<Contents> {
    const pairs = await this.machine.wait(this.store.range(allKeys));
    return new Map(pairs.map(([key, value]) => [toHex(key), toHex(value)]));
  }

  listPacks(): number[][] {
    const packs = this.store.catalog.list(0, entryCount).filter(({ state }) => state === 'packed');
    return packs.map(({ first, last }) => [first, last]);
  }

  /** Checks that the contents match the model, that each entry is in one place, and that no garbage remains. */
  async expectConsistent(): Promise<void> {
    expect(await this.readContents()).toEqual(this.model);
    const { disk } = this.machine;
    const packed = listIndexes(1, entryCount).filter((index) => this.store.catalog.find(index) !== null);
    expect(packed.filter((index) => disk.peek('log', entryKey(index)) !== undefined)).toEqual([]);
    await this.machine.wait(this.store.collectGarbage());
    const storedPacks = disk.entries(packStoreName).map(([key]) => parsePackKey(key));
    expect(storedPacks.map((range) => [range?.first, range?.last])).toEqual(this.listPacks());
  }
}

/** An operation of the model-based test, with the writes that it is equivalent to. */
interface Step {
  readonly run: () => Promise<unknown>;
  readonly operations?: readonly KeyValueOperation[];
}

function createRandomStep(fixture: StoreFixture, random: SeededRandom): Step {
  const { store } = fixture;
  const index = random.between(1, entryCount);
  const write = (operations: readonly KeyValueOperation[]): Step => ({
    run: () => store.batch(operations, { sync: true }),
    operations,
  });
  switch (random.below(12)) {
    case 0:
      return write([createPut(index, random.below(9)), createPut(random.between(1, entryCount), random.below(9))]);
    case 1:
      return write([...listIndexes(index, entryCount).map(createDelete), createPut(index)]);
    case 2:
      return write([createDelete(index), { type: 'put', key: baseKey, value: random.bytes(3) }]);
    case 3:
      return write([{ type: 'put', key: journalKey(asIndex(index)), value: random.bytes(3) }]);
    case 4: {
      const missing = listIndexes(1, entryCount).filter((other) => !fixture.model.has(toHex(entryKey(other))));
      return write(missing.map((other) => createPut(other)));
    }
    case 5:
      return { run: () => store.unpack(asIndex(index)) };
    case 6: {
      // One call drops the packs that have expired entirely. If there are none, it cuts the pack that holds `index`.
      const ranges = store.catalog.list(0, index);
      const expired = ranges.filter(({ last }) => last <= index);
      const packs = (expired.length > 0 ? expired : ranges).filter(({ state }) => state === 'packed');
      const dropped = packs.flatMap(({ first, last }) => listIndexes(first, Math.min(last, index)));
      return { run: () => store.dropThrough(asIndex(index)), operations: dropped.map(createDelete) };
    }
    default: {
      const candidates = store.catalog.listGaps(index, entryCount).flatMap(({ first, last }): PackCandidate[] => {
        const entries = fixture.getEntries(first, Math.min(last, first + random.below(5)));
        if (entries.length === 0) return [];
        const candidate = createCandidate(entries);
        const skipped = { ...candidate, record: null, info: { ...candidate.info, state: 'skipped' } } as const;
        return [random.below(8) === 0 ? skipped : candidate];
      });
      return { run: () => fixture.install(candidates) };
    }
  }
}

async function expectRandomReads({ machine, store, model }: StoreFixture, random: SeededRandom): Promise<void> {
  const pickKey = (): Uint8Array => {
    const key = entryKey(random.below(entryCount + 2));
    return random.pick([key, key, key, Uint8Array.of(...key, 0), key.subarray(0, 1), baseKey, entriesEndKey]);
  };
  const [gte, lt] = [pickKey(), pickKey()].toSorted((a, b) => Buffer.compare(a, b)) as [Uint8Array, Uint8Array];
  const range = {
    gte,
    lt,
    reverse: random.below(2) === 0,
    ...(random.below(2) === 0 && { limit: random.between(1, 6) }),
  };
  const keys = [...model.keys()].filter((key) => key >= toHex(gte) && key < toHex(lt)).toSorted();
  const expectedKeys = (range.reverse ? keys.toReversed() : keys).slice(0, range.limit);
  expect((await machine.wait(store.keys(range))).map(toHex)).toEqual(expectedKeys);
  expect((await machine.wait(store.range(range))).map((pair) => pair.map(toHex))).toEqual(
    expectedKeys.map((key) => [key, model.get(key)]),
  );
  const values = await machine.wait(store.getMany([gte, lt]));
  expect(values.map((value) => value && toHex(value))).toEqual([model.get(toHex(gte)), model.get(toHex(lt))]);
}

const seeds = Array.from({ length: isDeep ? 100 : 3 }, (_, run) => 1_000 * testSeed + run);

test.each(seeds)('matches a plain map under random operations and crashes (seed %i)', async (seed) => {
  const [fixture, random] = [await StoreFixture.create(seed), new SeededRandom(seed)];
  const { machine } = fixture;
  for (let count = 0; count < 40; count += 1) {
    const { run, operations = [] } = createRandomStep(fixture, random);
    const after = applyOperations(fixture.model, operations);
    if (random.below(4) === 0) {
      void run();
      await machine.runEvents(random.below(10));
      await fixture.restart(random.pick(['process', 'power']));
      const contents = await fixture.readContents();
      expect([fixture.model, after]).toContainEqual(contents);
      fixture.model = contents;
    } else {
      // Entries that the step does not change stay readable while they move between the stores.
      const key = entryKey(random.between(1, entryCount));
      const running = run();
      await machine.runEvents(random.below(8));
      const [value] = await machine.wait(Promise.all([fixture.store.get(key), running]));
      expect([fixture.model.get(toHex(key)), after.get(toHex(key))]).toContain(value && toHex(value));
      fixture.model = after;
    }
    await expectRandomReads(fixture, random);
    if (random.below(8) === 0) await fixture.expectConsistent();
  }
  await fixture.restart();
  await fixture.expectConsistent();
});

describe('installing a pack', () => {
  test('loses nothing, wherever the power fails', async () => {
    const packCounts = new Set<number>();
    for (let eventCount = 0; eventCount < 12; eventCount += 1) {
      const fixture = await StoreFixture.create(eventCount);
      void fixture.install([createCandidate(fixture.getEntries(1, 4)), createCandidate(fixture.getEntries(5, 9))]);
      await fixture.machine.runEvents(eventCount);
      await fixture.restart('power');
      await fixture.expectConsistent();
      packCounts.add(fixture.listPacks().length);
    }
    expect([...packCounts]).toEqual([0, 1, 2]);
  });

  test('keeps the entries if the stored pack fails verification', async () => {
    const fixture = await StoreFixture.create();
    const faulty = {
      ...createCandidate(fixture.getEntries(5, 9)),
      record: packEntries(log.entries.slice(4, 8), simCodec),
    };
    const installing = fixture.install([createCandidate(fixture.getEntries(1, 4)), faulty]);
    await expect(fixture.machine.wait(installing)).rejects.toThrow('corrupt');
    expect(fixture.listPacks()).toEqual([[1, 4]]);
    await fixture.expectConsistent();
  });

  test('is abandoned if one of its entries is rewritten in the meantime', async () => {
    const packCounts = new Set<number>();
    for (let eventCount = 0; eventCount < 8; eventCount += 1) {
      const fixture = await StoreFixture.create(eventCount);
      const installing = fixture.install([createCandidate(fixture.getEntries(1, 6))]);
      await fixture.machine.runEvents(eventCount);
      await fixture.write([createPut(3, 7)]);
      packCounts.add(((await fixture.machine.wait(installing)) as unknown[]).length);
      expect(fixture.listPacks()).toEqual([]);
      await fixture.expectConsistent();
    }
    expect([...packCounts]).toEqual([0, 1]);
  });
});

describe('after corruption', () => {
  async function createPackedFixture(): Promise<StoreFixture> {
    const fixture = await StoreFixture.create();
    for (const first of [1, 5, 9]) await fixture.pack(first, first + 3);
    return fixture;
  }
  const middlePack = { gte: packKey({ first: 5, last: 8 }), lt: packKey({ first: 6, last: 0 }) };

  test.each(['lost', 'corrupt'])('a %s catalog record is restored from its pack', async (fault) => {
    const fixture = await createPackedFixture();
    const { disk } = fixture.machine;
    const { end } = fixture.store.catalog.find(5) ?? {};
    if (fault === 'lost') disk.keyValue('log').apply([{ key: toByteKey(middlePack.gte), value: undefined }], true);
    else disk.flipBit('log', middlePack);
    await fixture.restart();
    expect(fixture.store.catalog.find(5)).toMatchObject({ first: 5, last: 8, end });
    await fixture.expectConsistent();
  });

  test('the entries of a corrupt pack are unreadable, and then missing until each is repaired', async () => {
    const fixture = await createPackedFixture();
    const { machine } = fixture;
    machine.disk.flipBit(packStoreName, middlePack);
    await fixture.restart();
    await expect(machine.wait(fixture.store.get(entryKey(6)))).rejects.toMatchObject({ code: 'damaged' });
    await expect(machine.wait(fixture.store.unpack(asIndex(6)))).rejects.toThrow('corrupt');
    expect(await machine.wait(fixture.store.openPack(asIndex(6)))).toBeNull();
    fixture.model = applyOperations(fixture.model, listIndexes(5, 8).map(createDelete));
    expect(await fixture.readContents()).toEqual(fixture.model);
    await fixture.write([createPut(6)]);
    await fixture.expectConsistent();
    await fixture.write([5, 7, 8].map((index) => createPut(index)));
    await fixture.pack(5, 8);
    await fixture.expectConsistent();
  });
});

test('a trim of many packs takes linear time: it splices the catalog once, and scans no list per pack', async () => {
  const fixture = await StoreFixture.create();
  for (const index of listIndexes(1, entryCount)) await fixture.pack(index, index);
  const { machine, store } = fixture;
  const [splice, includes] = [vi.spyOn(Array.prototype, 'splice'), vi.spyOn(Array.prototype, 'includes')];
  onTestFinished(() => void vi.restoreAllMocks());
  await machine.wait(store.dropThrough(asIndex(entryCount - 1)));
  await machine.wait(store.collectGarbage());
  // Count only the calls on arrays of `PackInfo`.
  const callCounts = [splice, includes].map(
    ({ mock }) => mock.contexts.filter((array) => (array as Partial<PackInfo>[])[0]?.termRuns !== undefined).length,
  );
  expect(callCounts).toEqual([1, 0]);
  expect([fixture.listPacks(), store.hasGarbage]).toEqual([[[entryCount, entryCount]], false]);
});

test.for([
  { position: 'before', first: 1 },
  { position: 'between', first: 5 },
  { position: 'after', first: 9 },
])(
  'erases a deleted pack $position the others if its compaction and its catalog record were lost',
  async ({ first }) => {
    const fixture = await StoreFixture.create();
    const { machine } = fixture;
    machine.disk.keyValue(packStoreName).obsoleteValues = [];
    for (const start of [1, 5, 9]) await fixture.pack(start, start + 3);
    await machine.wait(fixture.store.unpack(asIndex(first)));
    const key = packKey({ first: asIndex(first), last: asIndex(first + 3) });
    await machine.wait(fixture.store.unpackedStore.batch([{ type: 'del', key }], { sync: true }));
    machine.crash('process');
    const packStore = await machine.wait(machine.platform.disk.openKeyValue(packStoreName));
    await machine.wait(packStore.batch([{ type: 'del', key }], { sync: true }));
    await fixture.restart();
    const listPacksInFiles = (): number[][] =>
      listPackVersions(machine.disk.keyValues.get(packStoreName)).map((pack) => [pack.first, pack.last]);
    expect(listPacksInFiles()).toContainEqual([first, first + 3]);

    await machine.wait(fixture.store.eraseDroppedPacks());

    expect(listPacksInFiles()).toEqual(fixture.listPacks());
    await fixture.expectConsistent();
  },
);
