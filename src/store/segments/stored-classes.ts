/**
 * Class columns in the scan index. It stores one for the scopes and one for each field, and a scan combines those that
 * it needs. A section holds: class count | sizes | scope numbers | span lengths | partial spans | codes.
 */
import { PairTable } from '../blocks/pair-table.ts';
import { ByteWriter, VarintReader } from '../varint.ts';
import type { Column } from './segment.ts';
import { maxDistinctCodes, readCodes, writeCodes } from './slot-encodings.ts';

export type ClassCodes = Uint8Array | Uint16Array | Uint32Array;

export interface ClassColumn extends Column {
  readonly classCount: number;
  /** Per slot: its class. */
  readonly codes: ClassCodes;
  /** Per class: its number of spans, which is never 0. */
  readonly sizes: Uint32Array;
  /** Per class: its scope in `scopeColumn`. */
  readonly scopeNumbers: Uint32Array;
  /** The partial span of class n is spans[offsets[n], offsets[n + 1]). */
  readonly spans: Buffer;
  readonly offsets: Uint32Array;
}

export function createClassColumn(arrays: Omit<ClassColumn, 'classCount' | 'memoryBytes'>): ClassColumn {
  const { codes, sizes, scopeNumbers, spans, offsets } = arrays;
  const memoryBytes = codes.byteLength + 3 * offsets.byteLength + spans.length;
  return { classCount: sizes.length, codes, sizes, scopeNumbers, spans, offsets, memoryBytes };
}

export const allocateClassCodes = (slotCount: number, classCount: number): ClassCodes =>
  new (classCount <= 2 ** 8 ? Uint8Array : classCount <= 2 ** 16 ? Uint16Array : Uint32Array)(slotCount);

/** Returns null if there are too many classes. */
export function encodeClasses(column: ClassColumn): Uint8Array | null {
  const { classCount, offsets } = column;
  if (classCount > maxDistinctCodes) return null;
  const writer = new ByteWriter();
  writer.writeVarint(classCount);
  writer.writeVarints(column.sizes);
  writer.writeVarints(column.scopeNumbers);
  writer.writeVarints(offsets.subarray(1).map((end, spanClass) => end - (offsets[spanClass] as number)));
  writer.writeBytes(column.spans);
  writeCodes(writer, column.codes, classCount);
  return writer.bytes;
}

/** The result does not refer to `bytes`. Throws `CorruptionError`. */
export function decodeClasses(bytes: Uint8Array): ClassColumn {
  const reader = new VarintReader(bytes);
  const sizes = reader.readUint32Array(reader.readVarint());
  const scopeNumbers = reader.readUint32Array(sizes.length);
  const offsets = new Uint32Array(sizes.length + 1);
  let end = 0;
  for (let spanClass = 1; spanClass < offsets.length; spanClass += 1) offsets[spanClass] = end += reader.readVarint();
  const spans = Buffer.from(new Uint8Array(reader.readBytes(end)).buffer);
  return createClassColumn({ sizes, scopeNumbers, offsets, spans, codes: readCodes(reader, sizes.length) });
}

/** Up to this many pairs of classes, a pair's number is computed. Beyond that, pairs are numbered by hashing. */
const maxDensePairs = 2 ** 16;

/** Splits the classes of `left` by those of a field, whose values are appended to the partial spans. */
export function combineClasses(left: ClassColumn, field: ClassColumn): ClassColumn {
  const { codes, sizes, firstSlots } = numberPairs(left, field);
  const [scopeNumbers, offsets] = [new Uint32Array(sizes.length), new Uint32Array(sizes.length + 1)];
  let totalBytes = 0;
  for (const slot of firstSlots) totalBytes += measureSpan(left, slot) + measureSpan(field, slot);
  const spans = Buffer.allocUnsafeSlow(totalBytes);
  for (let spanClass = 0, end = 0; spanClass < sizes.length; spanClass += 1) {
    const slot = firstSlots[spanClass] as number;
    scopeNumbers[spanClass] = left.scopeNumbers[left.codes[slot] as number] as number;
    offsets[spanClass + 1] = end = copySpan(field, slot, spans, copySpan(left, slot, spans, end));
  }
  return createClassColumn({ codes, sizes, scopeNumbers, spans, offsets });
}

/** Reused by `numberPairs`, which does not yield. */
let scratch = new Int32Array(0);

function numberPairs(
  { codes: leftCodes, classCount: leftCount }: ClassColumn,
  { codes: rightCodes, classCount: rightCount }: ClassColumn,
): Pick<ClassColumn, 'codes' | 'sizes'> & { readonly firstSlots: readonly number[] } {
  const slotCount = leftCodes.length;
  const table = leftCount * rightCount > maxDensePairs ? new PairTable() : null;
  const pairCount = table === null ? leftCount * rightCount : slotCount;
  if (scratch.length < 2 * slotCount + pairCount) scratch = new Int32Array(2 * (2 * slotCount + pairCount));
  const slotClasses = scratch.subarray(0, slotCount);
  const sizes = scratch.subarray(slotCount, 2 * slotCount).fill(0);
  const pairClasses = scratch.subarray(2 * slotCount, 2 * slotCount + pairCount).fill(-1);
  const firstSlots: number[] = [];
  for (let slot = 0; slot < slotCount; slot += 1) {
    const leftCode = leftCodes[slot] as number;
    const rightCode = rightCodes[slot] as number;
    const pair = table === null ? leftCode * rightCount + rightCode : table.add(leftCode, rightCode);
    let spanClass = pairClasses[pair] as number;
    if (spanClass < 0) pairClasses[pair] = spanClass = firstSlots.push(slot) - 1;
    slotClasses[slot] = spanClass;
    sizes[spanClass] = (sizes[spanClass] as number) + 1;
  }
  const codes = allocateClassCodes(slotCount, firstSlots.length);
  codes.set(slotClasses);
  return { codes, sizes: new Uint32Array(sizes.subarray(0, firstSlots.length)), firstSlots };
}

const measureSpan = ({ codes, offsets }: ClassColumn, slot: number): number =>
  (offsets[(codes[slot] as number) + 1] as number) - (offsets[codes[slot] as number] as number);

/** Copies the partial span of a slot, and returns its end in `target`. Most are too short for a native copy to pay. */
function copySpan(column: ClassColumn, slot: number, target: Buffer, offset: number): number {
  const { codes, offsets, spans } = column;
  const start = offsets[codes[slot] as number] as number;
  const length = measureSpan(column, slot);
  for (let byte = 0; byte < length; byte += 1) target[offset + byte] = spans[start + byte] as number;
  return offset + length;
}
