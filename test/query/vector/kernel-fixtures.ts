/** Kernels and random inputs for the tests of the operators. */
import { onTestFinished } from 'vitest';
import { Kernel } from '../../../src/query/vector/kernel.ts';
import type { Address, Classes, Doubles } from '../../../src/query/vector/operators.ts';
import type { SeededRandom } from '../../support/seeded-random.ts';

/** Lengths around the SIMD width, and around the stretches of 256 and 512 slots that some operators take at once. */
export const vectorLengths = [0, 1, 2, 3, 4, 5, 7, 8, 9, 15, 16, 17, 255, 256, 257, 513, 1_100];

/** Strings whose order or hash differs between UTF-8, UTF-16 and JSON. */
export const unusualTexts = ['', 'null', 'a', 'a"', 'a\\', 'a ', 'a!', 'a#', 'a]', 'aa'].concat(
  Array.from(
    '\0\u0001\b\t\n\v\f\r\u001f"\\[\u007f\u0080é\u07ff\u0800\u2028\ud7ff\ue000\ufeff\uffff\u{10000}😀\u{10ffff}',
  ),
);

export const createList = <Item>(length: number, create: (index: number) => Item): Item[] =>
  Array.from({ length }, (_, index) => create(index));

/** Returns a list with repeats, whose typical length is itself random. */
export function createRepeats<Item>(random: SeededRandom, length: number, create: () => Item): Item[] {
  const meanLength = random.pick([1, 3, 10, 700]);
  let item = create();
  return createList(length, () => (random.below(meanLength) === 0 ? (item = create()) : item));
}

/** The kernel lasts until the end of the test. Its scratch memory is not zeroed, as after an earlier part. */
export function acquireKernel(): Kernel {
  const kernel = Kernel.acquire();
  const mark = kernel.op.markScratch();
  kernel.put(Buffer.alloc(500_000, 0xa5));
  kernel.op.releaseScratch(mark);
  onTestFinished(() => kernel.release({ isReusable: false }));
  return kernel;
}

export const readVector = (kernel: Kernel, vector: Address, length: number): number[] =>
  createList(length, (position) => kernel.getWord(vector, position));

export const readDoubles = (kernel: Kernel, doubles: Doubles, length: number): number[] =>
  createList(length, (position) => kernel.getDouble(doubles, position));

/** Gives each partial span one class and one slot. Class n has the scope n % 2. */
export function putClasses(kernel: Kernel, spans: readonly Uint8Array[]): Classes {
  let offset = 0;
  return kernel.op.createClasses(
    spans.length,
    kernel.put(Buffer.concat(spans)),
    kernel.putVector([0, ...spans.map(({ length }) => (offset += length))]),
    kernel.putVector(spans.map((_, code) => code % 2)),
    kernel.putVector(spans.map((_, code) => code)),
  );
}
