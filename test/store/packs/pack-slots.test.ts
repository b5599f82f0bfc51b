/** Readers of single traces share the memory of a few slots. None may see what another has loaded into it. */
import { expect, test } from 'vitest';
import { runSync } from '../../../src/platform/executor.ts';
import type { KeyValueStore } from '../../../src/platform/key-value.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import type { Limiter } from '../../../src/platform/semaphore.ts';
import { asIndex } from '../../../src/raft/types.ts';
import type { SliceRange } from '../../../src/store/blocks/block-reader.ts';
import { computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { Arena } from '../../../src/store/packs/arena.ts';
import { parsePackKey } from '../../../src/store/packs/pack-catalog.ts';
import type { EntryRange } from '../../../src/store/packs/pack-format.ts';
import { PackLease, packSlotCount } from '../../../src/store/packs/pack-slots.ts';
import { PackStore } from '../../../src/store/packs/pack-store.ts';
import type { Pack } from '../../../src/store/packs/pack.ts';
import { PackedBlock } from '../../../src/store/packs/packed-block.ts';
import { decodeSliceSpans, encodeTestExport, makeTraceId } from '../export-fixtures.ts';
import { LogBuilder, packEntries } from './pack-fixtures.ts';

const packCount = 3 * packSlotCount;
const log = new LogBuilder();
/** Pack n has entry n, with one span of trace n. */
for (let number = 1; number <= packCount; number += 1) {
  const text = `secret ${number}`;
  log.appendBlock([encodeTestExport([{ trace: number, resource: text, scope: 's', text, startNs: 1, endNs: 2 }])]);
}
const records = log.entries.map((entry) => packEntries([entry]));
const ranges = log.entries.map(({ index }) => ({ first: index, last: index }));
const getRange = (number: number): EntryRange => ranges[number - 1] as EntryRange;
const listNumbers = (first: number, count: number): number[] => Array.from({ length: count }, (_, n) => first + n);

/** Each read waits for `beforeRead`, and then uses the caller's memory, as the real store does. */
function createStore(beforeRead: (number: number) => Promise<void> | void = () => undefined): PackStore {
  const unsupported = (): never => expect.unreachable();
  const kvStore: Partial<KeyValueStore> = {
    get: async (key, allocate = (bytes) => new Uint8Array(bytes)) => {
      const { first } = parsePackKey(key) ?? unsupported();
      await beforeRead(first);
      const record = records[first - 1] ?? unsupported();
      const copy = allocate(record.length);
      copy.set(record);
      return copy;
    },
    batch: async () => undefined,
    compact: async () => undefined,
  };
  return new PackStore(kvStore as KeyValueStore, {
    codec: realCodec,
    executor: { run: async (job) => runSync(job), nextTurn: async () => undefined },
  });
}

const readSlices = (pack: Pack): SliceRange[] => [
  ...(PackedBlock.open(pack, asIndex(pack.first))?.traceSlices(computeFingerprint(makeTraceId(pack.first))) ?? []),
];
const readTexts = (slices: readonly SliceRange[]): string[] =>
  slices.flatMap(decodeSliceSpans).flatMap(({ text, resource }) => [text, resource]);
const getTexts = (number: number): string[] => [`secret ${number}`, `secret ${number}`];

async function readAndRelease(store: PackStore, numbers: readonly number[]): Promise<void> {
  for (const number of numbers) {
    using lease = new PackLease();
    expect(readTexts(readSlices(await store.open(getRange(number), { lease })))).toEqual(getTexts(number));
  }
}

test('concurrent and consecutive readers of a pack share one read', async () => {
  const store = createStore();
  await Promise.all([readAndRelease(store, [1]), readAndRelease(store, [1])]);
  await readAndRelease(store, [2, 1]);
  expect(store.readCount).toBe(2);
  store.evict(getRange(1));
  await readAndRelease(store, [1]);
  expect(store.readCount).toBe(3);
});

test('leased packs stay valid while other packs are read, even if they outnumber the slots', async () => {
  const store = createStore();
  using lease = new PackLease();
  const numbers = listNumbers(1, packSlotCount + 2);
  const packs = await Promise.all(numbers.map((number) => store.open(getRange(number), { lease })));
  await readAndRelease(store, listNumbers(numbers.length + 1, packSlotCount + 1));
  expect(packs.map((pack) => readTexts(readSlices(pack)))).toEqual(numbers.map(getTexts));
});

test('spans and scopes outlive their slot, and a pack that is used too late throws', async () => {
  const store = createStore();
  const lease = new PackLease();
  const usedPack = await store.open(getRange(1), { lease });
  const unusedPack = await store.open(getRange(2), { lease });
  const slices = readSlices(usedPack);
  const { traceIds } = usedPack;
  lease[Symbol.dispose]();
  await readAndRelease(store, listNumbers(3, packSlotCount));
  expect(readTexts(slices)).toEqual(getTexts(1));
  expect(traceIds).toHaveLength(0);
  expect(() => readSlices(usedPack)).toThrow(TypeError);
  expect(() => readSlices(unusedPack)).toThrow(TypeError);
});

test('a read that outlives its lease does not overwrite the pack of another reader', async () => {
  const slowRead = Promise.withResolvers<void>();
  const store = createStore((number) => (number === 1 ? slowRead.promise : undefined));
  const endedLease = new PackLease();
  const abandoned = store.open(getRange(1), { lease: endedLease });
  endedLease[Symbol.dispose]();
  using lease = new PackLease();
  const numbers = listNumbers(2, packSlotCount);
  const packs = await Promise.all(numbers.map((number) => store.open(getRange(number), { lease })));
  slowRead.resolve();
  await abandoned;
  expect(packs.map((pack) => readTexts(readSlices(pack)))).toEqual(numbers.map(getTexts));
});

test('neither a failed read nor one that starts after its lease has ended keeps a slot', async () => {
  let isFailing = true;
  const store = createStore(() => (isFailing ? Promise.reject(new Error('unreadable')) : undefined));
  const numbers = listNumbers(1, packSlotCount);
  for (const number of numbers) await expect(readAndRelease(store, [number])).rejects.toThrow('unreadable');
  isFailing = false;
  const lease = new PackLease();
  const lateLimiter: Limiter = (task) => Promise.resolve().then(task);
  const lateRead = store.open(getRange(packCount), { lease, limiter: lateLimiter });
  lease[Symbol.dispose]();
  await lateRead;
  const countBefore = store.readCount;
  await readAndRelease(store, [...numbers, ...numbers]);
  expect(store.readCount - countBefore).toBe(packSlotCount);
});

test('erasing any pack empties all slots, but only after their leases have ended', async () => {
  const store = createStore();
  const idleLease = new PackLease();
  const idleIds = (await store.open(getRange(1), { lease: idleLease })).traceIds;
  idleLease[Symbol.dispose]();
  const lease = new PackLease();
  const pack = await store.open(getRange(2), { lease });
  await store.erase([getRange(3)]);
  expect(idleIds).toHaveLength(0);
  expect(readTexts(readSlices(pack))).toEqual(getTexts(2));
  lease[Symbol.dispose]();
  expect(() => readSlices(pack)).toThrow(TypeError);
  await readAndRelease(store, [2]);
  expect(store.readCount).toBe(3);
});

test('an arena reuses its memory, and erasing it overwrites the remains of earlier packs', () => {
  const arena = new Arena();
  arena.allocate(1_000).fill(7);
  arena.reset();
  expect(arena.allocate(1_000).at(-1)).toBe(7);
  arena.reset();
  arena.allocate(10).fill(8);
  arena.erase();
  expect(new Set(arena.allocate(1_000))).toEqual(new Set([0]));
});
