/** Conformance suites for KeyValueStore, SlotFile and DiskSpace. Fault injection is tested in test/sim/platform. */
import { describe, expect, it } from 'vitest';
import { handOver, takeHandedOver } from '../../src/platform/handed-over-buffers.ts';
import type { KeyValueStore, KeyValueOperation, KeyValueRange } from '../../src/platform/key-value.ts';
import type { Disk } from '../../src/platform/platform.ts';
import { toBytes, expectRejection, toLatin1, type TestDriver } from './harness.ts';

export interface DiskSubject {
  readonly drive: TestDriver;
  /** Returns a disk with the same data on every call, as after a node restart. */
  readonly disk: () => Disk;
}

const MiB = 2 ** 20;
const fullRange: KeyValueRange = { gte: toBytes([]), lt: toBytes([255, 255]) };
const put = (key: string, value: string): KeyValueOperation => ({
  type: 'put',
  key: toBytes(key),
  value: toBytes(value),
});
const del = (key: string): KeyValueOperation => ({ type: 'del', key: toBytes(key) });

async function readContents(store: KeyValueStore, range = fullRange): Promise<string[]> {
  return (await store.range(range)).map(([key, value]) => `${toLatin1(key)}=${toLatin1(value)}`);
}

export function describeKeyValueConformance(name: string, open: () => Promise<DiskSubject>): void {
  describe(`KeyValue: ${name}`, () => {
    const scenario = (title: string, body: (store: KeyValueStore, subject: DiskSubject) => Promise<void>): void =>
      it(title, async () => {
        const subject = await open();
        await subject.drive(async () => {
          const store = await subject.disk().openKeyValue('store');
          await body(store, subject);
        });
      });

    scenario('get returns a stored value, and undefined for a missing key', async (store) => {
      await store.batch([put('a', '1'), put('empty', '')], { sync: true });
      expect(await store.get(toBytes('a'))).toEqual(toBytes('1'));
      expect(await store.get(toBytes('empty'))).toEqual(toBytes(''));
      expect(await store.get(toBytes('b'))).toBeUndefined();
      await store.close();
    });

    scenario('neither an allocator nor moving a value to a worker affects other reads', async (store) => {
      await store.batch([put('a', '1'), put('b', '22')], { sync: false });
      expect(await store.get(toBytes('b'), (bytes) => new Uint8Array(bytes + 8).subarray(8))).toEqual(toBytes('22'));
      const [moved = toBytes(''), ...others] = await store.getMany(['a', 'a', 'b'].map((key) => toBytes(key)));
      for (const buffer of takeHandedOver(handOver(moved))) buffer.transfer(0);
      expect(others).toEqual([toBytes('1'), toBytes('22')]);
      expect(await readContents(store)).toEqual(['a=1', 'b=22']);
      await store.close();
    });

    scenario('an unsynced batch is visible once it resolves', async (store) => {
      await store.batch([put('a', '1')], { sync: false });
      expect(await store.get(toBytes('a'))).toEqual(toBytes('1'));
      await store.close();
    });

    scenario('getMany keeps the order of its keys and marks the missing ones', async (store) => {
      await store.batch([put('a', '1'), put('c', '3')], { sync: true });
      const values = await store.getMany([toBytes('c'), toBytes('b'), toBytes('a'), toBytes('c')]);
      expect(values).toEqual([toBytes('3'), undefined, toBytes('1'), toBytes('3')]);
      expect(await store.getMany([])).toEqual([]);
      await store.close();
    });

    scenario('a batch is applied in order, so the last write to a key wins', async (store) => {
      await store.batch([put('a', '1'), put('b', '1'), del('a'), put('b', '2'), del('never')], { sync: true });
      expect(await readContents(store)).toEqual(['b=2']);
      await store.batch([], { sync: true });
      expect(await readContents(store)).toEqual(['b=2']);
      await store.close();
    });

    scenario('a range covers [gte, lt) in byte order, in either direction, up to its limit', async (store) => {
      const keys = [[0], [1], [1, 0], [1, 255], [2], [127], [128], [255]];
      await store.batch(
        keys.map((key) => ({ type: 'put', key: toBytes(key), value: toBytes(key) })),
        { sync: true },
      );
      const listKeys = async (range: KeyValueRange): Promise<number[][]> =>
        (await store.keys(range)).map((key) => [...key]);
      expect(await listKeys({ gte: toBytes([]), lt: toBytes([255, 0]) })).toEqual(keys);
      expect(await listKeys({ gte: toBytes([1]), lt: toBytes([2]) })).toEqual([[1], [1, 0], [1, 255]]);
      expect(await listKeys({ gte: toBytes([1]), lt: toBytes([2]), reverse: true })).toEqual([[1, 255], [1, 0], [1]]);
      expect(await listKeys({ gte: toBytes([3]), lt: toBytes([255]), limit: 1 })).toEqual([[127]]);
      expect(await listKeys({ gte: toBytes([3]), lt: toBytes([255]), limit: 1, reverse: true })).toEqual([[128]]);
      expect(await listKeys({ gte: toBytes([2]), lt: toBytes([2]) })).toEqual([]);
      expect(await listKeys({ gte: toBytes([1]), lt: toBytes([2]), limit: 0 })).toEqual([]);
      expect(
        (await store.range({ gte: toBytes([1]), lt: toBytes([2]), reverse: true, limit: 2 })).map(([, value]) => [
          ...value,
        ]),
      ).toEqual([
        [1, 255],
        [1, 0],
      ]);
      await store.close();
    });

    scenario('a large range is returned complete and in order', async (store) => {
      const operations = Array.from({ length: 3000 }, (_, n) => put(String(n).padStart(5, '0'), 'x'.repeat(n % 500)));
      await store.batch(operations, { sync: false });
      const pairs = await store.range(fullRange);
      expect(pairs.map(([key]) => Number(toLatin1(key)))).toEqual(operations.map((_, n) => n));
      expect(pairs.every(([, value], n) => value.length === n % 500)).toBe(true);
      await store.close();
    });

    scenario('mutating a written or returned buffer does not change the store', async (store) => {
      const value = toBytes('kept');
      await store.batch([{ type: 'put', key: toBytes('a'), value }], { sync: true });
      value.fill(0);
      (await store.get(toBytes('a')))?.fill(1);
      expect(await store.get(toBytes('a'))).toEqual(toBytes('kept'));
      await store.close();
    });

    scenario(
      'compaction preserves keys inside and outside its range, and concurrent writes',
      async (store, subject) => {
        const puts = Array.from({ length: 200 }, (_, n) => put(String(n).padStart(3, '0'), `v${n}`));
        await store.batch(puts, { sync: true });
        await store.batch(
          puts.slice(50, 150).map(({ key }) => ({ type: 'del', key })),
          { sync: false },
        );
        const remaining = [...puts.slice(0, 50), ...puts.slice(150)].map(
          ({ key }) => `${toLatin1(key)}=v${Number(toLatin1(key))}`,
        );
        const compaction = store.compact({ gte: toBytes('050'), lt: toBytes('150') });
        await store.batch([put('050', 'new'), put('999', 'new')], { sync: true });
        await compaction;
        await store.compact({ gte: toBytes('a'), lt: toBytes('b') });
        await store.compact({ gte: toBytes([]), lt: toBytes([255, 255]) });
        const expected = [...remaining, '050=new', '999=new'].sort();
        expect(await readContents(store)).toEqual(expected);
        await store.close();
        const reopenedStore = await subject.disk().openKeyValue('store');
        expect(await readContents(reopenedStore)).toEqual(expected);
        await reopenedStore.close();
      },
    );

    scenario('synced and unsynced writes survive a clean restart', async (store, subject) => {
      await store.batch([put('a', '1')], { sync: true });
      await store.batch([put('b', '2')], { sync: false });
      await store.close();
      const reopenedStore = await subject.disk().openKeyValue('store');
      expect(await readContents(reopenedStore)).toEqual(['a=1', 'b=2']);
      await reopenedStore.close();
    });

    scenario('opening a store twice fails with a lock error', async (store, subject) => {
      await expectRejection(subject.disk().openKeyValue('store'), {
        code: 'locked',
        message: /in use by another process: stop that process, or choose another --data$/,
      });
      await store.close();
      await (await subject.disk().openKeyValue('store')).close();
    });

    scenario('stores are isolated, and a destroyed store reopens empty', async (store, subject) => {
      const otherStore = await subject.disk().openKeyValue('other');
      await store.batch([put('a', '1')], { sync: true });
      await otherStore.batch([put('b', '2')], { sync: true });
      await store.close();
      await subject.disk().destroyKeyValue('store');
      await subject.disk().destroyKeyValue('never-there');
      expect(await readContents(otherStore)).toEqual(['b=2']);
      const reopenedStore = await subject.disk().openKeyValue('store');
      expect(await readContents(reopenedStore)).toEqual([]);
      await reopenedStore.close();
      await otherStore.close();
    });

    scenario('a closed handle rejects operations', async (store) => {
      await store.close();
      await expectRejection(store.get(toBytes('a')), {});
      await expectRejection(store.batch([put('a', '1')], { sync: true }), {});
      await expectRejection(store.compact({ gte: toBytes('a'), lt: toBytes('b') }), {});
    });
  });
}

const slotLayout = { slotBytes: 1024, slotCount: 4 };
const fillSlots = (value: number, slots = 1): Uint8Array => new Uint8Array(slotLayout.slotBytes * slots).fill(value);

export function describeSlotFileConformance(name: string, open: () => Promise<DiskSubject>): void {
  describe(`SlotFile: ${name}`, () => {
    const scenario = (title: string, body: (subject: DiskSubject) => Promise<void>): void =>
      it(title, async () => {
        const subject = await open();
        await subject.drive(() => body(subject));
      });
    const readSlotValues = async (subject: DiskSubject): Promise<number[]> => {
      const file = await subject.disk().openSlotFile('slots', slotLayout);
      const slots = await file.read();
      await file.close();
      expect(slots.map((slot) => slot.length)).toEqual(Array(slotLayout.slotCount).fill(slotLayout.slotBytes));
      expect(slots.every((slot) => slot.every((byte) => byte === slot[0]))).toBe(true);
      return slots.map((slot) => slot[0] ?? -1);
    };

    scenario('a new file reads as zeros', async (subject) => {
      expect(await readSlotValues(subject)).toEqual([0, 0, 0, 0]);
    });

    scenario('written slots survive a restart, and other slots are unchanged', async (subject) => {
      const file = await subject.disk().openSlotFile('slots', slotLayout);
      expect(file).toMatchObject(slotLayout);
      await file.write(0, fillSlots(1, 4));
      await file.write(1, fillSlots(7, 2));
      expect((await file.read()).map((slot) => slot[0])).toEqual([1, 7, 7, 1]);
      await file.close();
      expect(await readSlotValues(subject)).toEqual([1, 7, 7, 1]);
    });

    scenario('rejects a write of partial slots or beyond the end of the file', async (subject) => {
      const file = await subject.disk().openSlotFile('slots', slotLayout);
      await expectRejection(file.write(0, new Uint8Array(10)), { message: /whole slots/ });
      await expectRejection(file.write(3, fillSlots(1, 2)), { message: /whole slots/ });
      await file.write(3, fillSlots(2));
      await file.close();
      expect(await readSlotValues(subject)).toEqual([0, 0, 0, 2]);
    });

    scenario('rejects concurrent writes', async (subject) => {
      const file = await subject.disk().openSlotFile('slots', slotLayout);
      const firstWrite = file.write(0, fillSlots(1));
      await expectRejection(file.write(1, fillSlots(2)), { message: /already in progress/ });
      await firstWrite;
      await file.write(1, fillSlots(3));
      await file.close();
      expect(await readSlotValues(subject)).toEqual([1, 3, 0, 0]);
    });
  });
}

export function describeDiskSpaceConformance(name: string, open: () => Promise<DiskSubject>): void {
  describe(`DiskSpace: ${name}`, () => {
    // The ballast is a file that reserves space. A node deletes it to recover from a full disk.
    it('the ballast grows by the requested size, survives a restart, and is released all at once', async () => {
      const subject = await open();
      await subject.drive(async () => {
        const { space } = subject.disk();
        const { freeBytes, totalBytes, ballastBytes } = await space.getUsage();
        expect(ballastBytes).toBe(0);
        expect(freeBytes).toBeGreaterThan(0);
        expect(totalBytes).toBeGreaterThanOrEqual(freeBytes);
        await space.addBallast(2 * MiB);
        await space.addBallast(MiB + 1);
        expect((await subject.disk().space.getUsage()).ballastBytes).toBe(3 * MiB + 1);
        await space.releaseBallast();
        await space.releaseBallast();
        expect((await space.getUsage()).ballastBytes).toBe(0);
      });
    });
  });
}
