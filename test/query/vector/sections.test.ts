/** The decoders invert the encoders of a run index. A damaged section traps or gives results in range. */
import { expect, test } from 'vitest';
import { runSync } from '../../../src/platform/executor.ts';
import { isTrap } from '../../../src/platform/web-assembly.ts';
import type { Kernel } from '../../../src/query/vector/kernel.ts';
import { type Classes, none } from '../../../src/query/vector/operators.ts';
import { PlainForm } from '../../../src/query/vector/part-classes.ts';
import { encodeTraceReferences } from '../../../src/store/runs/run-ids.ts';
import type { PlacedPack, RunSlots } from '../../../src/store/runs/run-slots.ts';
import { deriveClassSections } from '../../../src/store/runs/section-encoder.ts';
import { encodeDeltas, encodeDurations } from '../../../src/store/segments/slot-encodings.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { acquireKernel, createList, createRepeats, readDoubles, readVector, vectorLengths } from './kernel-fixtures.ts';

interface Sample {
  readonly section: Uint8Array;
  readonly expected: unknown;
  /** Asserts that the result is in range. */
  readonly decode: (kernel: Kernel, start: number, end: number) => unknown;
}

const random = new SeededRandom(testSeed);

function expectInRange(values: readonly number[], min: number, limit: number): void {
  if (!values.every((value) => value >= min && value < limit))
    expect.fail(`not in [${min}, ${limit}): ${values.join()}`);
}

/** Returns the scope and the partial span of each slot. */
function readSlots(kernel: Kernel, classes: Classes, slotCount: number, end = Infinity): string[] {
  const [count = 0, spans = 0, offsets = 0, scopes = 0] = readVector(kernel, classes, 4);
  const bounds = readVector(kernel, offsets, count + 1).map((offset) => spans + offset);
  const codes = readVector(kernel, kernel.op.expandClasses(classes, slotCount, none), slotCount);
  expectInRange(codes, 0, count);
  expectInRange(
    bounds.map((bound, n) => (bounds[n + 1] ?? Math.min(end, kernel.bytes.length)) - bound),
    0,
    Infinity,
  );
  const mapped = kernel.op.expandClasses(classes, slotCount, kernel.putVector(createList(count, (code) => ~code)));
  expect(readVector(kernel, mapped, slotCount).join()).toBe(codes.map((code) => ~code).join());
  // The operators on plain values receive the partial spans unchecked.
  const form = PlainForm.name.put(kernel);
  kernel.op.readAmounts(classes, kernel.op.createVector(0, count), form);
  kernel.op.numberValues(classes, kernel.op.createVector(0, count), form, kernel.op.createKeys(), 1_024);
  return codes.map(
    (code) => `${kernel.getWord(scopes, code)} ${kernel.bytes.toString('hex', bounds[code], bounds[code + 1])}`,
  );
}

/** The first slot has a value, because a section without any is not stored. */
function createField(length: number): { section: Uint8Array; values: string[] } {
  const values = createList(random.pick([1, 3, 200]), (id) => {
    const text = random.bytes(random.pick([id === 0 ? 2 : 0, 1, 5, 5, 5, 130]));
    return text.length === 0 ? text : Buffer.from([0x2a, text.length, ...text]);
  });
  const ids = createRepeats(random, length, () => random.below(values.length)).with(0, 0);
  const offsets = [0];
  for (const value of values) offsets.push((offsets.at(-1) as number) + value.length);
  const placed = { runSlots: Int32Array.from(ids.keys()) } as PlacedPack;
  const slots: RunSlots = {
    packs: [placed],
    parts: [{ start: 0, end: length }],
    scopes: [],
    slotScopes: new Uint32Array(length),
    isCovered: new Uint8Array(0),
  };
  const classes = { codes: Uint32Array.from(ids), spans: Buffer.concat(values), offsets: Uint32Array.from(offsets) };
  const sections: Uint8Array[] = [];
  runSync(
    deriveClassSections(slots, { column: '', classes: new Map([[placed, classes]]) }, ({ raw }) => sections.push(raw)),
  );
  return { section: sections[0] as Uint8Array, values: ids.map((id) => values[id]?.toString('hex') as string) };
}

const createMagnitude = (maxBits: number): number => Math.floor(2 ** (maxBits * random.fraction())) - 1;

function createDurations(length: number): Float64Array {
  return Float64Array.from({ length }, () =>
    random.below(3) === 0 ? createMagnitude(64) : createMagnitude(44) * random.pick([1e3, 1e6]),
  );
}

function decodeDurations(kernel: Kernel, ...parameters: Parameters<Kernel['op']['decodeDurations']>): number[] {
  const durations = readDoubles(kernel, kernel.op.decodeDurations(...parameters), parameters[1]);
  expectInRange(durations, 0, Infinity);
  return durations;
}

const samples: Record<string, (length: number) => Sample> = {
  classes(length) {
    const { section, values } = createField(length);
    return {
      section,
      expected: values.map((value) => `0 ${value}`),
      decode: (kernel, start, end) => readSlots(kernel, kernel.op.openClasses(start, end), length, end),
    };
  },
  'combined classes'(length) {
    const first = createField(length);
    const second = createField(length);
    const scopes = createRepeats(random, length, () => random.below(3));
    return {
      section: first.section,
      expected: scopes.map((scope, slot) => `${scope} ${first.values[slot]}${second.values[slot]}`),
      decode(kernel, start, end) {
        const { op } = kernel;
        const other = kernel.put(second.section);
        const fields = [op.openClasses(start, end), op.openClasses(other, other + second.section.length)];
        return readSlots(
          kernel,
          op.combineClasses(kernel.putVector(scopes), length, kernel.putVector(fields), 2),
          length,
        );
      },
    };
  },
  deltas(length) {
    const limit = random.pick([1, 100, 2 ** 31 - 1]);
    const values = createRepeats(random, length, () => random.below(limit));
    return {
      section: encodeDeltas(Uint32Array.from(values)),
      expected: values,
      decode(kernel, start, end) {
        const decoded = readVector(kernel, kernel.op.decodeDeltas(start, end, length, limit), length);
        expectInRange(decoded, 0, limit);
        return decoded;
      },
    };
  },
  'long deltas'(length) {
    const values = createRepeats(random, length, () => createMagnitude(50));
    return {
      section: encodeDeltas(Float64Array.from(values)),
      expected: values,
      decode: (kernel, start, end) =>
        readDoubles(kernel, kernel.op.toDoubles(kernel.op.decodeLongDeltas(start, end, length), length), length),
    };
  },
  'duration bits'(length) {
    const durations = createDurations(length);
    const { sizes, bits } = encodeDurations(durations);
    return {
      section: bits,
      expected: [...durations],
      decode: (kernel, start, end) => decodeDurations(kernel, kernel.put(sizes), length, start, end),
    };
  },
  'duration sizes'(length) {
    const durations = createDurations(length);
    const { sizes, bits } = encodeDurations(durations);
    return {
      section: sizes,
      expected: [...durations],
      decode(kernel, start, end) {
        const bitsStart = kernel.put(bits);
        return decodeDurations(kernel, start, end - start, bitsStart, bitsStart + bits.length);
      },
    };
  },
  'trace references'(length) {
    const idCounts = [0, 0, 0];
    const owners = Uint32Array.from(createRepeats(random, length, () => random.below(3)));
    const positions = owners.map(
      (owner) => (idCounts[owner] = (idCounts[owner] as number) + random.pick([1, 1, 200])) - 1,
    );
    // The IDs are never read, so owner n can pretend to have them at the address n * 2^24.
    return {
      section: encodeTraceReferences(owners, positions),
      expected: Array.from(owners, (owner, trace) => (owner << 24) + 16 * (positions[trace] as number)),
      decode(kernel, start, end) {
        const list = kernel.op.decodeTraceOwners(start, end, 3);
        const sources = kernel.putVector(idCounts.flatMap((count, owner) => [owner << 24, (owner << 24) + 16 * count]));
        const ids = readVector(kernel, kernel.op.locateTraceIds(list, end, sources), kernel.getWord(list));
        for (const [trace, owner] of kernel.copyList(list).entries())
          expectInRange([((ids[trace] as number) - (owner << 24)) / 16], 0, idCounts[owner] ?? 0);
        return ids;
      },
    };
  },
};

/** The largest varints of 31, 32 and 64 bits, and one that does not end. */
const largeVarints = ['ffffffff07', 'ffffffff0f', 'ffffffffffffffffff01', 'ff'.repeat(40)];

const damages: Record<string, (section: Uint8Array, offset: number) => Uint8Array> = {
  truncated: (section, offset) => section.subarray(0, offset),
  extended: (section) => Buffer.concat([section, random.bytes(random.between(1, 9))]),
  flipped: (section, offset) => section.map((byte, n) => (n === offset ? byte ^ (1 << random.below(8)) : byte)),
  random: (section) => random.bytes(section.length),
  'large varint': (section, offset) =>
    Buffer.concat([
      section.subarray(0, offset),
      Buffer.from(random.pick(largeVarints), 'hex'),
      section.subarray(offset + 1),
    ]),
};

test.each(Object.entries(samples))('%s survive a round trip', (_, createSample) => {
  const kernel = acquireKernel();
  // A part has at least one slot.
  for (const length of vectorLengths.slice(1)) {
    const { section, expected, decode } = createSample(length);
    const start = kernel.put(section);
    expect(decode(kernel, start, start + section.length)).toEqual(expected);
  }
});

test.each(Object.entries(samples))(
  'damaged %s trap or stay in range, and change no other memory',
  (_, createSample) => {
    const kernel = acquireKernel();
    const { op } = kernel;
    const freeBytes = Buffer.alloc(32_768, 0xa5);
    for (let round = 0; round < 60; round += 1) {
      const { section, decode } = createSample(random.between(1, 40));
      for (const [name, damage] of Object.entries(damages)) {
        op.resetMemory();
        // A table precedes the scratch memory, and other state follows it.
        op.createTable(1, true, 1, 1, 1, 10, 10);
        const damaged = damage(section, random.below(section.length));
        const start = kernel.put(damaged);
        const end = op.markScratch();
        const state = kernel.share(freeBytes.subarray());
        const before = kernel.copyBytes(0, end);
        let hasTrapped = false;
        try {
          decode(kernel, start, start + damaged.length);
        } catch (error) {
          if (!isTrap(error)) throw error;
          hasTrapped = true;
        }
        // The host checks the number of sizes itself.
        if (createSample !== samples['duration sizes'] && (name === 'truncated' || name === 'extended'))
          expect(hasTrapped, name).toBe(true);
        expect(kernel.bytes.subarray(0, end).equals(before), name).toBe(true);
        expect(freeBytes.equals(kernel.copyBytes(state, freeBytes.length)), name).toBe(true);
      }
    }
  },
);
