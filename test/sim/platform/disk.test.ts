/**
 * The simulated disk fails in the same ways as LevelDB on a real disk, and in no others (rule I2 in docs/protocol.md).
 */
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { DiskError } from '../../../src/platform/disk-error.ts';
import type { KeyValueStore, KeyValueOperation } from '../../../src/platform/key-value.ts';
import { toBytes, expectRejection, toLatin1 } from '../../platform/harness.ts';
import type { CrashKind } from './disk-io.ts';
import { SimDisk } from './disk.ts';
import { SimDiskState } from './disk-state.ts';
import { toByteKey, SortedByteMap } from './sorted-byte-map.ts';
import { SimProcess } from './process.ts';
import { SimRandom } from './random.ts';
import { SimScheduler } from './scheduler.ts';

const put = (key: string, value: string): KeyValueOperation => ({
  type: 'put',
  key: toBytes(key),
  value: toBytes(value),
});

class Machine {
  readonly scheduler = new SimScheduler();
  readonly random: SimRandom;
  readonly state: SimDiskState;
  disk: SimDisk;
  process: SimProcess;

  constructor(seed: number) {
    this.random = new SimRandom(seed);
    this.state = new SimDiskState(this.random.fork('platter'));
    this.process = new SimProcess(this.scheduler);
    this.disk = new SimDisk(this.state, this.process, this.random.fork('boot'));
  }

  boot(): void {
    this.process = new SimProcess(this.scheduler);
    this.disk = new SimDisk(this.state, this.process, this.random.fork(`boot at ${this.scheduler.nowMs}`));
  }

  /** Formats the contents of a store, such as `a=1 b=2`. */
  dump(name = 'store'): string {
    return this.state
      .entries(name)
      .map(([key, value]) => `${toLatin1(key)}=${toLatin1(value)}`)
      .join(' ');
  }
}

/** Runs a scenario with many seeds, and returns its distinct outcomes in sorted order. */
async function collectOutcomes(seeds: number, scenario: (machine: Machine) => Promise<string>): Promise<string[]> {
  const seen = new Set<string>();
  for (let seed = 0; seed < seeds; seed++) {
    const machine = new Machine(seed);
    seen.add(await machine.scheduler.complete(scenario(machine)));
  }
  return [...seen].sort();
}

describe('crash', () => {
  const crashAfterUnsyncedBatches = async (machine: Machine, kind: CrashKind): Promise<string> => {
    const store = await machine.disk.openKeyValue('store');
    for (const key of ['a', 'b', 'c']) await store.batch([put(key, '1')], { sync: false });
    machine.disk.crash(kind);
    return machine.dump();
  };

  it('a process crash keeps every completed batch', async () => {
    expect(await collectOutcomes(30, (machine) => crashAfterUnsyncedBatches(machine, 'process'))).toEqual([
      'a=1 b=1 c=1',
    ]);
  });

  it('a power loss drops any subset of the unsynced batches', async () => {
    const allSubsets = ['', 'a=1', 'a=1 b=1', 'a=1 b=1 c=1', 'a=1 c=1', 'b=1', 'b=1 c=1', 'c=1'];
    expect(await collectOutcomes(300, (machine) => crashAfterUnsyncedBatches(machine, 'power'))).toEqual(allSubsets);
  });

  it('a power loss keeps every synced batch, and never splits a batch', async () => {
    const scenario = async (machine: Machine): Promise<string> => {
      const store = await machine.disk.openKeyValue('store');
      await store.batch([put('a', '1'), put('b', '1')], { sync: true });
      await store.batch([put('a', '2'), put('b', '2'), { type: 'del', key: toBytes('c') }], { sync: false });
      machine.disk.crash('power');
      return machine.dump();
    };
    expect(await collectOutcomes(100, scenario)).toEqual(['a=1 b=1', 'a=2 b=2']);
  });

  it('a synced batch usually, but not always, makes earlier unsynced batches survive a power loss', async () => {
    const scenario = async (machine: Machine): Promise<string> => {
      const store = await machine.disk.openKeyValue('store');
      await store.batch([put('a', '1')], { sync: false });
      await store.batch([put('b', '1')], { sync: true });
      machine.disk.crash('power');
      return machine.dump();
    };
    expect(await collectOutcomes(300, scenario)).toEqual(['a=1 b=1', 'b=1']);
  });

  const crashWithBatchesInFlight = async (machine: Machine, kind: CrashKind): Promise<string> => {
    const store = await machine.disk.openKeyValue('store');
    let settled = 0;
    for (const key of ['a', 'b', 'c']) void store.batch([put(key, '1')], { sync: true }).finally(() => settled++);
    void store.get(toBytes('a')).finally(() => settled++);
    machine.disk.crash(kind);
    const atCrash = machine.dump();
    await new Promise<void>((resolve) => machine.scheduler.after(1000, resolve));
    expect(settled).toBe(0);
    expect(machine.dump()).toBe(atCrash);
    return atCrash;
  };

  it('a process crash keeps a prefix of the batches in flight, and their promises never settle', async () => {
    expect(await collectOutcomes(100, (machine) => crashWithBatchesInFlight(machine, 'process'))).toEqual([
      '',
      'a=1',
      'a=1 b=1',
      'a=1 b=1 c=1',
    ]);
  });

  it('a power loss keeps any subset of the batches in flight', async () => {
    expect(await collectOutcomes(300, (machine) => crashWithBatchesInFlight(machine, 'power'))).toHaveLength(8);
  });

  it('data read after a restart survives a later power loss', async () => {
    const scenario = async (machine: Machine): Promise<string> => {
      const first = await machine.disk.openKeyValue('store');
      await first.batch([put('a', '1')], { sync: false });
      machine.disk.crash('process');
      machine.boot();
      const store = await machine.disk.openKeyValue('store');
      const seen = await store.get(toBytes('a'));
      machine.disk.crash('power');
      return `${seen?.length} ${machine.dump()}`;
    };
    expect(await collectOutcomes(50, scenario)).toEqual(['1 a=1']);
  });

  const slots = { slotBytes: 1024, slotCount: 2 };
  /** Returns one character for each sector of the overwritten slot: `1` is old, `2` is new, and `x` is garbage. */
  const crashDuringSlotWrite = async (machine: Machine, kind: CrashKind): Promise<string> => {
    const file = await machine.disk.openSlotFile('slots', slots);
    await file.write(0, new Uint8Array(2048).fill(1));
    void file.write(1, new Uint8Array(1024).fill(2));
    machine.disk.crash(kind);
    machine.boot();
    const read = await (await machine.disk.openSlotFile('slots', slots)).read();
    expect(read[0]?.every((byte) => byte === 1)).toBe(true);
    return [0, 512]
      .map((offset) => new Set(read[1]?.subarray(offset, offset + 512)))
      .map((values) => (values.size === 1 ? [...values][0] : 'x'))
      .join('');
  };

  it('tears a slot write into old and new sectors, with garbage only after a power loss', async () => {
    expect(await collectOutcomes(60, (machine) => crashDuringSlotWrite(machine, 'process'))).toEqual([
      '11',
      '12',
      '21',
      '22',
    ]);
    expect(await collectOutcomes(400, (machine) => crashDuringSlotWrite(machine, 'power'))).toEqual([
      '11',
      '12',
      '1x',
      '21',
      '22',
      '2x',
      'x1',
      'x2',
      'xx',
    ]);
  });
});

describe('damage', () => {
  /** Writes three synced batches: a=1; a=2 and b=2; b=3. */
  const writeBatches = async (machine: Machine): Promise<void> => {
    const store = await machine.disk.openKeyValue('store');
    await store.batch([put('a', '1')], { sync: true });
    await store.batch([put('a', '2'), put('b', '2')], { sync: true });
    await store.batch([put('b', '3')], { sync: true });
    await store.close();
  };
  const afterWrites = (inspect: (machine: Machine) => string) => (machine: Machine) =>
    writeBatches(machine).then(() => inspect(machine));

  it('drops any one synced batch, and reports the affected keys', async () => {
    const dropOneBatch = afterWrites((machine) => {
      const damage = machine.state.dropBatch('store');
      return `${machine.dump()}, hurt ${damage?.keys.map(toLatin1).join()}`;
    });
    expect(await collectOutcomes(40, dropOneBatch)).toEqual(['a=1 b=3, hurt a', 'a=2 b=2, hurt b', 'a=2 b=3, hurt ']);
  });

  it('truncates the newest batches', async () => {
    const truncateLog = afterWrites((machine) => (machine.state.truncateWal('store'), machine.dump()));
    expect(await collectOutcomes(40, truncateLog)).toEqual(['', 'a=1', 'a=2 b=2']);
  });

  it('permanently flips one bit of one value', async () => {
    await collectOutcomes(20, async (machine) => {
      await writeBatches(machine);
      const before = Buffer.from(machine.dump(), 'latin1');
      machine.state.flipBit('store');
      const after = Buffer.from(machine.dump(), 'latin1');
      const bits = before.reduce(
        (sum, byte, offset) => sum + (byte ^ (after[offset] ?? 0)).toString(2).replaceAll('0', '').length,
        0,
      );
      expect(bits).toBe(1);
      machine.disk.crash('power');
      expect(machine.dump()).toBe(after.toString('latin1'));
      return '';
    });
  });

  it('flips a bit only within the given range, and returns null for an empty range', async () => {
    await collectOutcomes(20, async (machine) => {
      await writeBatches(machine);
      expect(machine.state.flipBit('store', { gte: toBytes('b'), lt: toBytes('c') })).toEqual({
        store: 'store',
        keys: [toBytes('b')],
      });
      expect(machine.state.flipBit('store', { gte: toBytes('c'), lt: toBytes('d') })).toBeNull();
      expect(machine.dump()).toMatch(/^a=2 /);
      return '';
    });
  });

  it('reverts, corrupts and wipes slots', async () => {
    await collectOutcomes(5, async (machine) => {
      const file = await machine.disk.openSlotFile('slots', { slotBytes: 512, slotCount: 2 });
      await file.write(0, new Uint8Array(512).fill(1));
      await file.write(0, new Uint8Array(512).fill(2));
      expect(machine.state.revertSlotWrites('slots', 1)).toBe(true);
      expect((await file.read())[0]?.[0]).toBe(1);
      expect(machine.state.revertSlotWrites('slots', 2)).toBe(false);
      machine.state.flipSlotBit('slots', 1, 512);
      expect((await file.read())[1]?.some((byte) => byte !== 0)).toBe(true);
      machine.state.wipe();
      expect(machine.state.slotFiles.size).toBe(0);
      return '';
    });
  });
});

describe('table damage', () => {
  const del = (key: string): KeyValueOperation => ({ type: 'del', key: toBytes(key) });
  const fullRange = { gte: toBytes(''), lt: toBytes([255]) };
  /** Writes two synced batches: a=1, b=1 and c=1; then a=2, b=2 and a deletion of c. */
  const openPopulatedStore = async (machine: Machine): Promise<KeyValueStore> => {
    const store = await machine.disk.openKeyValue('store');
    await store.batch([put('a', '1'), put('b', '1'), put('c', '1')], { sync: true });
    await store.batch([put('a', '2'), put('b', '2'), del('c')], { sync: true });
    return store;
  };
  const formatEntries = (entries: readonly [Uint8Array, Uint8Array][]): string =>
    entries.map(([key, value]) => `${toLatin1(key)}=${toLatin1(value)}`).join(' ');
  const scan = (store: KeyValueStore, reverse = false): Promise<string> =>
    store.range({ ...fullRange, reverse }).then(formatEntries, getErrorCode);
  const readKey = (store: KeyValueStore, key: string): Promise<string> =>
    store.get(toBytes(key)).then((value) => (value === undefined ? '-' : toLatin1(value)), getErrorCode);
  const getErrorCode = (error: unknown): string => (error instanceof DiskError ? error.code : String(error));

  it('a lost table restores old values and deleted keys, and can undo part of a batch', async () => {
    const seen = await collectOutcomes(300, async (machine) => {
      await openPopulatedStore(machine);
      const damage = machine.state.loseTable('store');
      expect(damage?.keys.every((key) => ['a', 'b', 'c'].includes(toLatin1(key)))).toBe(true);
      return machine.dump();
    });
    expect(seen).toEqual([
      '',
      'a=1 b=1',
      'a=1 b=1 c=1',
      'a=1 b=2',
      'a=2',
      'a=2 b=1',
      'a=2 b=1 c=1',
      'a=2 b=2',
      'a=2 b=2 c=1',
      'b=2',
    ]);
  });

  it('a lost table leaves the keys outside the given range intact, even after many batches', async () => {
    await collectOutcomes(40, async (machine) => {
      const store = await machine.disk.openKeyValue('store');
      for (let n = 0; n < 100; n += 1) await store.batch([put(`a${n % 50}`, '1'), put('b', `${n}`)], { sync: true });
      machine.state.loseTable('store', { gte: toBytes('a'), lt: toBytes('b') });
      expect(machine.dump()).toMatch(/b=99$/);
      return '';
    });
  });

  it('permanently corrupts several bytes of one value, or its length', async () => {
    const lengths = await collectOutcomes(40, async (machine) => {
      const store = await machine.disk.openKeyValue('store');
      await store.batch([put('a', 'abcdefgh')], { sync: true });
      expect(machine.state.garble('store')?.keys).toEqual([toBytes('a')]);
      const after = machine.dump();
      expect(after).not.toBe('a=abcdefgh');
      machine.state.dropBatch('store', 5);
      machine.disk.crash('power');
      expect(machine.dump()).toBe(after);
      return String(Math.sign(after.length - 'a=abcdefgh'.length));
    });
    expect(lengths).toEqual(['-1', '0', '1']);
  });

  it('moves a value to another key, which a scan may return out of order', async () => {
    const ordered = await collectOutcomes(60, async (machine) => {
      const store = await machine.disk.openKeyValue('store');
      await store.batch([put('a', '1'), put('b', '2'), put('c', '3')], { sync: true });
      const [, to = toBytes('')] = machine.state.misplace('store')?.keys ?? [];
      const entries = (await scan(store)).split(' ');
      expect(entries).toContain(`${toLatin1(to)}=${toLatin1((await store.get(to)) ?? toBytes(''))}`);
      expect((await scan(store, true)).split(' ')).toEqual(entries.toReversed());
      return String(entries.join() === entries.toSorted().join());
    });
    expect(ordered).toEqual(['false', 'true']);
  });

  it('makes a key missing, stale or corrupt for only one of get, forward scans and reverse scans', async () => {
    const inverted = toLatin1(toBytes('2').map((byte) => byte ^ 0xff));
    const seen = await collectOutcomes(200, async (machine) => {
      const store = await openPopulatedStore(machine);
      machine.state.hideKeys('store', { gte: toBytes('a'), lt: toBytes('b') });
      return `${await readKey(store, 'a')} | ${await scan(store)} | ${await scan(store, true)}`;
    });
    const expected = [
      '- | a=2 b=2 | b=2 a=2',
      '1 | a=2 b=2 | b=2 a=2',
      '2 | a=1 b=2 | b=2 a=2',
      '2 | a=2 b=2 | b=2',
      '2 | a=2 b=2 | b=2 a=1',
      '2 | b=2 | b=2 a=2',
      `2 | a=${inverted} b=2 | b=2 a=2`,
      `2 | a=2 b=2 | b=2 a=${inverted}`,
      `${inverted} | a=2 b=2 | b=2 a=2`,
    ];
    expect(seen).toEqual(expected.sort());
  });

  it('fails reads, while a scan skips unreadable keys and fails only at its end', async () => {
    const seen = await collectOutcomes(100, async (machine) => {
      const store = await openPopulatedStore(machine);
      machine.state.failReads('store', { gte: toBytes('a'), lt: toBytes('b') });
      const first = formatEntries(await store.range({ ...fullRange, limit: 1 }));
      return `${await readKey(store, 'a')} ${await readKey(store, 'b')} | ${first} | ${await scan(store)} | ${await scan(store, true)}`;
    });
    expect(seen).toEqual([
      '2 2 | a=2 | a=2 b=2 | damaged',
      '2 2 | b=2 | damaged | b=2 a=2',
      'damaged 2 | a=2 | a=2 b=2 | b=2 a=2',
      'damaged 2 | b=2 | damaged | damaged',
    ]);
  });

  it('fails to open the store until it is destroyed', async () => {
    const codes = await collectOutcomes(20, async (machine) => {
      await (await openPopulatedStore(machine)).close();
      machine.state.failOpen('store');
      const code = await machine.disk.openKeyValue('store').then(() => 'opened', getErrorCode);
      await machine.disk.destroyKeyValue('store');
      await machine.disk.openKeyValue('store');
      return code;
    });
    expect(codes).toEqual(['damaged', 'io']);
  });

  it('loses one whole store, and leaves the others intact', async () => {
    await collectOutcomes(3, async (machine) => {
      await (await openPopulatedStore(machine)).close();
      await (await machine.disk.openKeyValue('other')).batch([put('a', '1')], { sync: true });
      expect(machine.state.loseStore('store').keys).toEqual([toBytes('a'), toBytes('b')]);
      expect([machine.dump(), machine.dump('other')]).toEqual(['', 'a=1']);
      expect(await scan(await machine.disk.openKeyValue('store'))).toBe('');
      return '';
    });
  });

  it('returns null when there is nothing to damage', async () => {
    const { state } = new Machine(1);
    expect(state.loseTable('store')).toBeNull();
    expect(state.garble('store')).toBeNull();
    expect(state.misplace('store')).toBeNull();
    expect(state.hideKeys('store')).toBeNull();
    expect(state.failReads('store')).toBeNull();
  });
});

describe('a failing disk', () => {
  it('rejects the failed write and all later ones, although the failed write may have been stored', async () => {
    const scenario = async (machine: Machine): Promise<string> => {
      const store = await machine.disk.openKeyValue('store');
      await store.batch([put('a', '1')], { sync: true });
      machine.state.failWrites('store', 'io');
      await expectRejection(store.batch([put('b', '1')], { sync: true }), { code: 'io' });
      machine.state.heal();
      await expectRejection(store.batch([put('c', '1')], { sync: true }), { code: 'io' });
      expect(await store.get(toBytes('a'))).toEqual(toBytes('1'));
      machine.disk.crash('process');
      return machine.dump();
    };
    expect(await collectOutcomes(40, scenario)).toEqual(['a=1', 'a=1 b=1']);
  });

  it('fails the batch after a failed compaction, whether or not the compaction reports the error', async () => {
    const scenario = async (machine: Machine): Promise<string> => {
      const store = await machine.disk.openKeyValue('store');
      await store.batch([put('a', '1')], { sync: true });
      await store.compact({ gte: toBytes('a'), lt: toBytes('b') });
      machine.state.failWrites('store', 'io');
      const compacted = await store.compact({ gte: toBytes('a'), lt: toBytes('b') }).then(
        () => 'resolved',
        () => 'rejected',
      );
      machine.state.heal();
      await expectRejection(store.batch([put('b', '1')], { sync: true }), { code: 'io' });
      return `${compacted}, ${machine.dump()}`;
    };
    expect(await collectOutcomes(20, scenario)).toEqual(['rejected, a=1', 'resolved, a=1']);
  });

  it('rejects writes with `full` when the disk is full', async () => {
    const scenario = async (machine: Machine): Promise<string> => {
      const store = await machine.disk.openKeyValue('store');
      const file = await machine.disk.openSlotFile('slots', { slotBytes: 512, slotCount: 1 });
      machine.state.failWrites('*', 'full');
      await expectRejection(store.batch([put('b', '1')], { sync: true }), { code: 'full' });
      await expectRejection(file.write(0, new Uint8Array(512)), { code: 'full' });
      await expectRejection(file.write(0, new Uint8Array(512)), { code: 'full' });
      await store.close();
      return machine.dump();
    };
    expect(await collectOutcomes(20, scenario)).toEqual(['']);
  });

  it('completes no operation during a stall, and then all of them in order', async () => {
    const scenario = async (machine: Machine): Promise<string> => {
      const store = await machine.disk.openKeyValue('store');
      const done: string[] = [];
      const first = store
        .batch([put('a', '1')], { sync: true })
        .then(() => done.push(`a at ${machine.scheduler.nowMs}`));
      machine.state.stall(500);
      const second = store
        .batch([put('a', '2')], { sync: false })
        .then(() => done.push(`b at ${machine.scheduler.nowMs}`));
      await Promise.all([first, second]);
      return `${done.join(', ')}: ${machine.dump()}`;
    };
    expect(await collectOutcomes(20, scenario)).toEqual(['a at 500, b at 500: a=2']);
  });
});

describe('SortedByteMap', () => {
  it('behaves like a plain map with sorted keys', async () => {
    const key = fc.uint8Array({ maxLength: 2, max: 3 });
    const operation = fc.record({ key, value: fc.option(fc.uint8Array({ maxLength: 2 }), { nil: undefined }) });
    await fc.assert(
      fc.property(
        fc.array(operation, { maxLength: 200 }),
        key,
        key,
        fc.boolean(),
        fc.nat(8),
        (operations, gte, lt, reverse, limit) => {
          const ordered = new SortedByteMap();
          const plain = new Map<string, Uint8Array>();
          for (const write of operations) {
            const before = plain.get(toByteKey(write.key));
            expect(ordered.set(toByteKey(write.key), write.value)).toBe(before);
            if (write.value === undefined) plain.delete(toByteKey(write.key));
            else plain.set(toByteKey(write.key), write.value);
          }
          const sorted = [...plain.keys()]
            .map((storedKey) => Buffer.from(storedKey, 'latin1'))
            .sort((a, b) => Buffer.compare(a, b));
          const inRange = sorted.filter(
            (storedKey) => Buffer.compare(storedKey, gte) >= 0 && Buffer.compare(storedKey, lt) < 0,
          );
          if (reverse) inRange.reverse();
          expect(ordered.keys(toByteKey(gte), toByteKey(lt), reverse, limit)).toEqual(
            inRange.slice(0, limit).map((storedKey) => toByteKey(storedKey)),
          );
          expect(ordered.all()).toEqual(sorted.map((storedKey) => toByteKey(storedKey)));
          expect(ordered.size).toBe(plain.size);
        },
      ),
    );
  });
});
