/** Each operator on vectors equals a loop over arrays, and writes only to its result. */
import { expect, test } from 'vitest';
import type { Kernel } from '../../../src/query/vector/kernel.ts';
import type { Vector } from '../../../src/query/vector/operators.ts';
import { bitwiseOr, maximum, minimum, mixed, rejected, yes } from '../../../src/query/vector/vector-constants.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { acquireKernel, createList, createRepeats, readDoubles, readVector, vectorLengths } from './kernel-fixtures.ts';

interface Operands {
  readonly kernel: Kernel;
  readonly op: Kernel['op'];
  readonly length: number;
  readonly a: number[];
  readonly b: number[];
  /** A copy of `a`, which an operator may replace. */
  readonly left: Vector;
  /** A copy of `b`, which directly follows `left` and must not change. */
  readonly right: Vector;
  readonly read: (vector: Vector) => number[];
}

type Case = (operands: Operands) => [actual: unknown, expected: unknown];

const table = [70, -2, 2 ** 31 - 1, 0];
const doubles = [-0, Number.NaN, Infinity, -1.5];

const combineWith =
  (operation: number, combine: (a: number, b: number) => number): Case =>
  ({ op, length, a, b, left, right, read }) => [
    read(op.combine(left, right, length, operation)),
    a.map((value, n) => combine(value, b[n] as number)),
  ];

const widenFrom =
  (type: { from(values: number[]): Uint8Array | Uint16Array | Uint32Array }): Case =>
  ({ kernel, op, length, a, read }) => {
    const source = type.from(a);
    return [read(op.widen(kernel.put(source), length, source.BYTES_PER_ELEMENT)), [...Int32Array.from(source)]];
  };

const cases: Record<string, Case> = {
  createVector: ({ op, length, a, read }) => [read(op.createVector(-7, length)), a.map(() => -7)],
  copyVector: ({ op, length, b, right, read }) => [read(op.copyVector(right, length)), b],
  'combine (or)': combineWith(bitwiseOr, (a, b) => a | b),
  'combine (minimum)': combineWith(minimum, Math.min),
  'combine (maximum)': combineWith(maximum, Math.max),
  choose: ({ op, length, b, right, read }) => [
    read(op.choose(right, length, -1, 5, -6)),
    b.map((n) => (n === -1 ? 5 : -6)),
  ],
  replaceUnless: ({ op, length, a, b, left, right, read }) => [
    read(op.replaceUnless(left, length, right, 1, 9)),
    a.map((value, n) => (b[n] === 1 ? value : 9)),
  ],
  negate: ({ op, length, a, left, read }) => [read(op.negate(left, length)), a.map((value) => yes - value)],
  findCommon: ({ op, length, b, right }) =>
    length === 0 ? [null, null] : [op.findCommon(right, length), new Set(b).size === 1 ? b[0] : mixed],
  countEqual: ({ op, length, b, right }) => [op.countEqual(right, length, 0), b.filter((n) => n === 0).length],
  countDifferent: ({ op, length, a, b, left, right }) => [
    op.countDifferent(left, right, length),
    a.filter((value, n) => value >= 0 && value !== b[n]).length,
  ],
  listSelected: ({ kernel, op, length, b, right }) => [
    [...kernel.copyList(op.listSelected(right, length))],
    b.filter((element) => element >= 0),
  ],
  listEqual: ({ kernel, op, length, b, right }) => [
    [...kernel.copyList(op.listEqual(right, length, 0))],
    b.flatMap((value, n) => (value === 0 ? n : [])),
  ],
  gather: ({ kernel, op, length, b, right, read }) => [
    read(op.gather(right, length, kernel.putVector(table), 33)),
    b.map((code) => table[code] ?? 33),
  ],
  gatherDoubles: ({ kernel, op, length, b, right }) => [
    readDoubles(kernel, op.gatherDoubles(right, length, kernel.putDoubles(doubles)), length),
    b.map((code) => doubles[code] ?? Number.NaN),
  ],
  findUsedCodes: ({ kernel, op, length, b, right }) => [
    readVector(kernel, op.findUsedCodes(right, length, 5), 5),
    createList(5, (code) => (b.includes(code) ? 0 : rejected)),
  ],
  'widen (1 byte)': widenFrom(Uint8Array),
  'widen (2 bytes)': widenFrom(Uint16Array),
  'widen (4 bytes)': widenFrom(Uint32Array),
  narrow: ({ kernel, op, length, b, right }) => [
    [...kernel.copyBytes(op.narrow(right, length), length)],
    b.map((value) => value & 0xff),
  ],
  compareDoubles: ({ kernel, op, length, a, read }) => {
    const values = a.map((code) => doubles[code] ?? 0);
    return [
      read(op.compareDoubles(kernel.putDoubles(values), length, 0, 4, 5, 6)),
      values.map((value) => (value < 0 ? 4 : value > 0 ? 6 : 5)),
    ];
  },
  findIntervals: ({ kernel, op, length, a, b, read }) => {
    const points = [0n, 1n, 2n ** 63n - 1n, 2n ** 63n, 2n ** 64n - 2n, 2n ** 64n - 1n];
    const values = BigUint64Array.from(a, (code) => points[code + 2] as bigint);
    const bounds = BigUint64Array.from(b.slice(0, length % 8), (code) => points[code + 2] as bigint).toSorted();
    const results = kernel.putVector(createList(bounds.length + 1, (n) => 10 + n));
    return [
      read(op.findIntervals(kernel.put(values), length, kernel.put(bounds), bounds.length, results)),
      Array.from(values, (value) => 10 + bounds.filter((bound) => bound <= value).length),
    ];
  },
};

test.each(Object.entries(cases))('%s equals its naive version, and leaves its neighbors intact', (_, run) => {
  const random = new SeededRandom(testSeed);
  const kernel = acquireKernel();
  const { op } = kernel;
  for (const length of [...vectorLengths, ...createList(40, (n) => n % 20)]) {
    const mark = op.markScratch();
    const a = createRepeats(random, length, () => random.between(-2, 3));
    const b = createRepeats(random, length, () => random.between(-2, 3));
    // The elements after an operand continue it, so that reading too far changes the result.
    const left = kernel.putVector(a);
    const right = kernel.putVector(b);
    for (let n = length; n < length + 4; n += 1) kernel.setWord(right, n, b.at(-1) ?? 0);
    const freeBytes = Buffer.alloc(32 * length + 512, 0xa5);
    const operandsEnd = op.markScratch();
    kernel.put(freeBytes);
    op.releaseScratch(operandsEnd);
    const read = (vector: Vector): number[] => readVector(kernel, vector, length);
    const [actual, expected] = run({ kernel, op, length, a, b, left, right, read });
    expect(actual, `length ${length}`).toEqual(expected);
    expect(read(right)).toEqual(b);
    expect(freeBytes.compare(kernel.copyBytes(op.markScratch(), 64), 0, 64, 0, 64)).toBe(0);
    op.releaseScratch(mark);
  }
});

test('contains equals Buffer.includes, and ignores the bytes around its range', () => {
  const random = new SeededRandom(testSeed);
  const kernel = acquireKernel();
  const createBytes = (length: number): Buffer =>
    Buffer.from(createList(length, () => random.pickSkewed([0xff, 0, 97])));
  for (let round = 0; round < 1_000; round += 1) {
    const bytes = createBytes(80);
    const length = random.below(50);
    const offset = random.below(60);
    const needle =
      round % 2 === 0 ? createBytes(random.between(1, 9)) : bytes.subarray(offset, offset + random.between(1, 20));
    const start = kernel.put(bytes) + 5;
    const isFound = kernel.op.contains(start, start + length, kernel.put(needle), needle.length) === 1;
    expect(isFound).toBe(bytes.subarray(5, 5 + length).includes(needle));
  }
});
