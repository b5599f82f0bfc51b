/**
 * Reads the records of the prerelease build 0.2.0-dev whose format has since changed. Its real data directories are
 * tested in test/system/early-build.test.ts.
 */
import { expect, test } from 'vitest';
import { unlimited } from '../../src/platform/semaphore.ts';
import { createVoterConfiguration } from '../../src/raft/configuration.ts';
import { asHash, asIndex, asReplicaId, emptyLog } from '../../src/raft/types.ts';
import { computeFingerprint } from '../../src/store/blocks/fingerprint.ts';
import { legacyTimesKey, addRecordChecksum, timesKey, windowKey } from '../../src/store/index/index-records.ts';
import { TraceIndex } from '../../src/store/index/trace-index.ts';
import { decodeBaseRecord } from '../../src/store/log/base-record.ts';
import { HardStateFile, hardStateSlots } from '../../src/store/log/hard-state.ts';
import { encodeJsonRecord, toDataView } from '../../src/store/record.ts';
import { makeTraceId } from './export-fixtures.ts';
import { SimulatedMachine } from './simulated-machine.ts';

const configuration = createVoterConfiguration([asReplicaId('n1#00ff')]);
const position = { index: 40, term: 3, hash: 'ab'.repeat(16) };

/** Encodes both copies of one generation of the `hard-state` file. */
function encodeSlotPair(fields: object): Uint8Array {
  const record = encodeJsonRecord(fields);
  const slot = Buffer.alloc(hardStateSlots.slotBytes);
  slot.writeUInt32BE(record.length);
  slot.set(record, 4);
  return Buffer.concat([slot, slot]);
}

test('preserves a prerelease hard state, and rewrites it in a format that 0.2.0-dev rejects', async () => {
  const machine = new SimulatedMachine(1);
  const slots = await machine.wait(machine.platform.disk.openSlotFile('hard-state', hardStateSlots));
  // `promised` is the durable tail, and `own` is the end of the local log.
  const bootstrapped = {
    clusterId: 'c1',
    incarnation: '00ff',
    term: 3,
    vote: 'n1#00ff',
    promised: position,
    commit: 40,
  };
  const initial = { ...bootstrapped, clusterId: null, term: 0, vote: null, promised: emptyLog, commit: 0 };
  await machine.wait(
    slots.write(0, encodeSlotPair({ format: 1, counter: 2, ...initial, modeEpoch: 0, sealed: false })),
  );
  const levels = { formatLevel: 2, formatLevelWritten: 2 };
  const extraFields = {
    release: '0.2.0',
    modeEpoch: 0,
    sealed: false,
    configuration: { index: 7, configuration },
    ...levels,
  };
  await machine.wait(slots.write(2, encodeSlotPair({ format: 2, counter: 3, ...bootstrapped, ...extraFields })));

  for (const initialCounter of [3, 4]) {
    const file = await machine.wait(HardStateFile.open(slots));
    expect(file).toMatchObject({ problem: 'none', initialCounter });
    expect(file.state).toEqual({
      ...bootstrapped,
      modeEpoch: 0,
      own: null,
      configuration: { index: 7, configuration },
      ...levels,
    });
  }
  for (const slot of await machine.wait(slots.read())) {
    const record = slot.subarray(8, 4 + toDataView(slot).getUint32(0));
    expect(JSON.parse(Buffer.from(record).toString())).toMatchObject({ format: 3, release: '0.3.0' });
  }
});

test('reads a base record with the prerelease format number', () => {
  const base = { clusterId: 'c1', position, timeMs: 5, configuration, configurationIndex: 7, formatLevel: 2 };
  expect(decodeBaseRecord(encodeJsonRecord({ format: 2, ...base }))).toEqual(base);
  expect(() => decodeBaseRecord(encodeJsonRecord({ format: 3, ...base }))).toThrow('written by a newer version');
});

test('reads the postings of a prerelease index, to keep its expired traces through the rebuild', async () => {
  const machine = new SimulatedMachine(2);
  const { disk, executor, clock, codec } = machine.platform;
  const open = (): Promise<TraceIndex> =>
    machine.wait(
      TraceIndex.open({
        openStore: () => disk.openKeyValue('index'),
        destroyStore: () => disk.destroyKeyValue('index'),
        executor,
        clock,
        codec,
        clusterId: 'c1',
        incarnation: 'i1',
        windowTraces: 6,
      }),
    );
  const written = await open();
  const traces = Array.from({ length: 20 }, (_, i) => computeFingerprint(makeTraceId(i)));
  for (const [i, trace] of traces.entries()) {
    const index = asIndex(i + 1);
    const stats = { bytes: 1_000 + i, timeMs: 60_000 * i };
    written.apply(index, asHash(position.hash), { fingerprints: [trace], summary: null }, stats);
  }
  const { windows } = written;
  await machine.wait(written.close());

  // The prerelease stored a window's size and time in a separate record.
  const store = await machine.wait(disk.openKeyValue('index'));
  for (const number of windows.keys()) {
    const record = await machine.wait(store.get(windowKey(number)));
    if (record === undefined) throw new Error(`there is no window ${number}`);
    const stats = Buffer.concat([record.subarray(4, 8), record.subarray(24, 40)]);
    const window = Buffer.concat([record.subarray(4, 24), record.subarray(40)]);
    // The prerelease had no rollups, so clear their flag.
    window[1] = 0;
    const puts = [
      [legacyTimesKey(number), stats],
      [windowKey(number), window],
    ] as const;
    const batch = puts.map(([key, bytes]) => ({ type: 'put', key, value: addRecordChecksum(key, bytes) }) as const);
    await machine.wait(store.batch([...batch, { type: 'del', key: timesKey(number) }], { sync: true }));
  }
  await machine.wait(store.close());

  const index = await open();
  expect(index.corruption).toContain('no summaries or rollups');
  expect(index.windows).toEqual(windows);
  await machine.wait(index.reset({ applied: asIndex(10), hash: asHash(position.hash) }));
  for (const [i, trace] of traces.entries())
    expect(await machine.wait(index.lookupWithDropped(trace, unlimited))).toEqual(i < 10 ? [i + 1] : []);
});
