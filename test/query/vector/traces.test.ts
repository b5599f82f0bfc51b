/** The operators on traces agree with a Map, and with the fingerprints and partitions of JavaScript. */
import { expect, test, vi } from 'vitest';
import { isInPartition } from '../../../src/query/budget/key-partition.ts';
import { TraceIdSet } from '../../../src/query/tasks/trace-id-set.ts';
import { none } from '../../../src/query/vector/operators.ts';
import { PlainForm } from '../../../src/query/vector/part-classes.ts';
import { Kernel } from '../../../src/query/vector/kernel.ts';
import { probeTraces } from '../../../src/query/vector/trace-probe.ts';
import { conflictingTraceValues, no, noTraceValue, rejected, yes } from '../../../src/query/vector/vector-constants.ts';
import { computeFingerprint } from '../../../src/store/blocks/fingerprint.ts';
import { bytesField, messageField } from '../../support/protobuf-writer.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { acquireKernel, createList, putClasses, readDoubles, readVector } from './kernel-fixtures.ts';

const random = new SeededRandom(testSeed);
const count = 300;

/** IDs repeat, and have at most one nonzero byte. */
const createId = (): Buffer => Buffer.from(new Uint8Array(16).with(random.below(16), random.pick([0, 1, 0x9a, 0xff])));

/** `traces` has null for each rejected trace. */
function createTraces(create = createId) {
  const kernel = acquireKernel();
  const all = createList(count, create);
  const traces = all.map((id) => (random.below(4) === 0 ? null : id));
  const ids = kernel.op.listIdAddresses(kernel.put(Buffer.concat(all)), count);
  for (const [trace, id] of traces.entries()) if (id === null) kernel.setWord(ids, trace, rejected);
  return { kernel, op: kernel.op, traces, ids };
}

test.each([0, 1, 2, 32])('probeTraces finds the rows of a set with the capacity %i', (capacity) => {
  const { kernel, traces, ids } = createTraces();
  const set = new TraceIdSet(capacity);
  const rows = new Map(createList(60, createId).map((id) => [id.toString('hex'), set.add(id)]));
  expect(readVector(kernel, probeTraces(kernel, { count, ids, slotTraces: ids }, set), count)).toEqual(
    traces.map((id) => rows.get(id?.toString('hex') ?? '') ?? rejected),
  );
});

test.each([false, true])('numberTraces adds each ID to a dictionary, as hex: %s', (isHex) => {
  const { kernel, op, traces, ids } = createTraces();
  const keys = op.createKeys();
  const numbers = readVector(kernel, op.numberTraces(ids, count, keys, isHex), count);
  expect(
    numbers.map((n) => (n === rejected ? undefined : kernel.getKey(keys, n).toString(isHex ? 'latin1' : 'hex'))),
  ).toEqual(traces.map((id) => id?.toString('hex')));
});

test.each([1, 64])('filterFingerprints keeps the traces whose bit is set in a filter of %i bytes', (length) => {
  const { kernel, op, traces, ids } = createTraces(() => random.bytes(16));
  const filter = random.bytes(length);
  const fingerprints = readDoubles(kernel, op.filterFingerprints(ids, count, kernel.put(filter), 8 * length), count);
  const expected = traces.map((id) => id && computeFingerprint(id));
  const isSet = (bit: number): boolean => (((filter[bit >> 3] as number) >> (bit & 7)) & 1) === 1;
  expect(traces.map((id, trace) => id && fingerprints[trace])).toEqual(expected);
  expect(readVector(kernel, ids, count)).toEqual(
    expected.map((hash) => (hash !== null && isSet(hash % (8 * length)) ? 0 : rejected)),
  );
});

test.each([1, 2, 7])('partitionTraces and collectTraceIds give the IDs in one of %i partitions', (partitionCount) => {
  const { kernel, op, traces, ids } = createTraces(() => random.bytes(16));
  const partition = { index: random.below(partitionCount), count: partitionCount };
  const expected = traces.filter((id) => id !== null).filter((id) => isInPartition(computeFingerprint(id), partition));
  expect(op.partitionTraces(ids, count, partition.index, partitionCount)).toBe(expected.length);
  const collected = kernel.copyBytes(op.collectTraceIds(ids, count), 16 * expected.length);
  expect(Buffer.from(collected).toString('hex')).toBe(Buffer.concat(expected).toString('hex'));
});

test.each(['starts', 'ends'])('collectTraceTimes bounds the %s of each trace', (kind) => {
  const { kernel, op, traces, ids } = createTraces();
  const slots = createList(1_000, () => ({
    trace: random.between(rejected, count - 1),
    start: random.bytes(8).readBigUInt64LE(),
    durationNs: kind === 'ends' ? random.below(2 ** 50) : 0,
  }));
  const expected = traces.flatMap((id, trace) => {
    const boundsNs = slots
      .filter((slot) => slot.trace === trace)
      .flatMap(({ start, durationNs }) => [Number(start), Number(start) + durationNs]);
    return id === null ? [] : [Math.min(...boundsNs), Math.max(0, ...boundsNs)];
  });
  const times = op.collectTraceTimes(
    ids,
    count,
    kernel.putVector(slots.map(({ trace }) => trace)),
    slots.length,
    kernel.put(BigUint64Array.from(slots, ({ start }) => start)),
    kind === 'ends' ? kernel.putDoubles(slots.map(({ durationNs }) => durationNs)) : none,
  );
  expect(readDoubles(kernel, times, expected.length)).toEqual(expected);
});

test('findDifferingValues and numberTraceValues read the recorded value of each row', () => {
  const kernel = acquireKernel();
  const { op } = kernel;
  const values = ['', 'a', 'b', 'abcdefgh1', 'abcdefgh2'].map((text) => bytesField(1, text));
  const stride = 21;
  const recorded = Buffer.alloc(stride * values.length);
  for (const [row, value] of values.entries()) value.copy(recorded, recorded.writeInt32LE(value.length, stride * row));
  const offsets = [...values.map((_, row) => stride * row), conflictingTraceValues, noTraceValue];
  // The last class lacks the attribute.
  const spans = [
    ...values.map((value) => messageField(9, [bytesField(1, 'k'), bytesField(2, value)])),
    Buffer.alloc(0),
  ];
  const rows = createList(count, () => random.between(rejected, offsets.length - 1));
  const codes = createList(count, () => random.below(spans.length));
  const shared = [kernel.putVector(offsets), kernel.put(recorded)] as const;
  const form = PlainForm.ofSpanAttribute('k').put(kernel);
  const verdicts = op.findDifferingValues(
    kernel.putVector(rows),
    kernel.putVector(codes),
    count,
    putClasses(kernel, spans),
    form,
    ...shared,
  );
  expect(readVector(kernel, verdicts, count)).toEqual(
    rows.map((row, slot) =>
      (offsets[row] ?? noTraceValue) === noTraceValue || (row in values && row === codes[slot]) ? no : yes,
    ),
  );
  const keys = op.createKeys();
  const numbers = readVector(kernel, op.numberTraceValues(kernel.putVector(rows), count, ...shared, keys), count);
  expect(numbers.map((n) => (n === rejected ? undefined : kernel.getKey(keys, n).toString('hex')))).toEqual(
    rows.map((row) => values[row]?.toString('hex')),
  );
});

test('the traces of a pack have the same rows before and after the set is copied into the kernel', () => {
  const kernel = Kernel.acquire();
  const set = new TraceIdSet(1_000);
  const allIds = random.bytes(16 * 1_010);
  for (let trace = 0; trace < 1_000; trace += 1) set.add(allIds, 16 * trace);
  const share = vi.spyOn(kernel, 'share');
  const shareCounts = Array.from({ length: 5 }, () => {
    const ids = kernel.op.listIdAddresses(kernel.put(allIds.subarray(16 * 990)), 20);
    kernel.setWord(ids, 0, rejected);
    const rows = probeTraces(kernel, { count: 20, ids, slotTraces: ids, areOfPack: true }, set);
    expect(readVector(kernel, rows, 20)).toEqual(
      Array.from({ length: 20 }, (_, n) => (n > 0 && n < 10 ? 990 + n : rejected)),
    );
    return share.mock.calls.length;
  });
  expect([shareCounts[0], shareCounts.at(-1) !== 0]).toEqual([0, true]);
  share.mockRestore();
  kernel.release();
});
