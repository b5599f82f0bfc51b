/**
 * How the scan index stores one number per slot. Unlike a pack, it has no dependencies between the spans of a trace, so
 * each column decodes in one sequential pass. The decoders throw `CorruptionError`.
 */
import { toDataView } from '../record.ts';
import { ByteWriter, VarintReader } from '../varint.ts';
import { assertFullyRead } from './scan-index-format.ts';

/** Codes have at most two bytes. */
export const maxDistinctCodes = 2 ** 16;

/** Writes the low byte of each code and then, if they need it, the high bytes. */
export function writeCodes(writer: ByteWriter, codes: ArrayLike<number>, distinctCount: number): void {
  const plane = new Uint8Array(codes);
  writer.writeVarint(plane.length);
  writer.writeBytes(plane);
  if (distinctCount <= 256) return;
  for (let slot = 0; slot < plane.length; slot += 1) plane[slot] = (codes[slot] as number) >> 8;
  writer.writeBytes(plane);
}

/** Reads the codes at the end of a section into new memory. */
export function readCodes(reader: VarintReader, distinctCount: number): Uint8Array | Uint16Array {
  const low = reader.readBytes(reader.readVarint());
  const high = distinctCount <= 256 ? null : reader.readBytes(low.length);
  assertFullyRead(reader);
  if (high === null) return new Uint8Array(low);
  const codes = new Uint16Array(low.length);
  for (let slot = 0; slot < codes.length; slot += 1)
    codes[slot] = (low[slot] as number) | ((high[slot] as number) << 8);
  return codes;
}

/** Encodes a table of integers and a position in it per slot. Both mostly ascend, so their differences are stored. */
export function encodeAscending(values: Float64Array, codes: Uint16Array): Uint8Array {
  const writer = new ByteWriter();
  writer.writeVarint(values.length);
  for (const [position, value] of values.entries()) writer.writeSigned(value - (values[position - 1] ?? 0));
  const deltas = codes.slice();
  for (let slot = 1; slot < codes.length; slot += 1) {
    const delta = (codes[slot] as number) - (codes[slot - 1] as number);
    deltas[slot] = delta < 0 ? delta + values.length : delta;
  }
  writeCodes(writer, deltas, values.length);
  return writer.bytes;
}

export function decodeAscending(bytes: Uint8Array): { readonly values: Float64Array; readonly codes: Uint16Array } {
  const reader = new VarintReader(bytes);
  const count = Math.min(maxDistinctCodes, reader.readVarint());
  const values = new Float64Array(count);
  for (let position = 0, value = 0; position < count; position += 1) values[position] = value += reader.readSigned();
  const codes = new Uint16Array(readCodes(reader, count));
  for (let slot = 0, code = 0; slot < codes.length; slot += 1) {
    code += codes[slot] as number;
    if (code >= count) code -= count;
    codes[slot] = code;
  }
  return { values, codes };
}

const secondNs = 1e9;
/** 2^32 ns are four seconds and this remainder, and a second is 2^9 times `secondOddFactor` ns. */
const wordRemainderNs = 2 ** 32 - 4 * secondNs;
const secondOddFactor = secondNs / 2 ** 9;

/**
 * Stores each time as a *tick*: twice its whole seconds, plus one if it has a fraction. That decides both `<` and `<=`
 * against a whole second. `words` has the low and high 32 bits of each time. Returns null if there are too many ticks.
 */
export function encodeSeconds(words: Uint32Array): Uint8Array | null {
  const ticks = new Float64Array(words.length / 2);
  const codesByTick = new Map<number, number>();
  for (let slot = 0, previous = -1; slot < ticks.length; slot += 1) {
    const low = words[2 * slot] as number;
    const high = words[2 * slot + 1] as number;
    // In units of 2^9 ns, this stays below 2^53.
    const rest = high * (wordRemainderNs / 2 ** 9) + (low >>> 9);
    const seconds = Math.floor(rest / secondOddFactor);
    const tick = 2 * (4 * high + seconds) + (seconds * secondOddFactor === rest && (low & 511) === 0 ? 0 : 1);
    if (tick !== previous) codesByTick.set(tick, 0);
    ticks[slot] = previous = tick;
  }
  if (codesByTick.size > maxDistinctCodes) return null;
  const values = Float64Array.from(codesByTick.keys()).toSorted();
  for (const [code, tick] of values.entries()) codesByTick.set(tick, code);
  const codes = new Uint16Array(ticks.length);
  for (let slot = 0, code = 0; slot < codes.length; slot += 1) {
    if (values[code] !== ticks[slot]) code = codesByTick.get(ticks[slot] as number) as number;
    codes[slot] = code;
  }
  return encodeAscending(values, codes);
}

/** Returns the words of the times, with each fraction of a second replaced by 1 ns. */
export function decodeSeconds(bytes: Uint8Array): Uint32Array {
  const { values, codes } = decodeAscending(bytes);
  const [lows, highs] = [new Uint32Array(values.length), new Uint32Array(values.length)];
  for (const [code, tick] of values.entries()) {
    const timeNs = BigInt(Math.floor(tick / 2)) * BigInt(secondNs) + BigInt(tick % 2);
    lows[code] = Number(timeNs & 0xffff_ffffn);
    highs[code] = Number(timeNs >> 32n);
  }
  const words = new Uint32Array(2 * codes.length);
  for (let slot = 0; slot < codes.length; slot += 1) {
    const code = codes[slot] as number;
    words[2 * slot] = lows[code] as number;
    words[2 * slot + 1] = highs[code] as number;
  }
  return words;
}

/**
 * Durations in an Elias gamma code whose two halves are stored apart, because only the first compresses. A duration is
 * first divided by the largest unit that leaves no remainder.
 */
export interface EncodedDurations {
  /** Per slot: `3 * bit length + unit`. */
  readonly sizes: Uint8Array;
  /** The bits after each leading one, least significant first, and four bytes of padding. */
  readonly bits: Uint8Array;
}

const unitsNs = [1, 1e3, 1e6];
/** This many bits fit into a 32-bit word at any offset within a byte. */
const chunkBits = 24;
const chunkScale = 2 ** chunkBits;
// Indexed by size.
const storedBitCounts = Uint8Array.from({ length: 256 }, (_, size) => Math.max(0, Math.floor(size / 3) - 1));
const leadingOnes = Float64Array.from(storedBitCounts, (bitCount, size) => (size < 3 ? 0 : 2 ** bitCount));
const sizeUnitsNs = Float64Array.from(storedBitCounts, (_, size) => unitsNs[size % 3] as number);

const isMultiple = (value: number, unit: number): boolean => Math.floor(value / unit) * unit === value;

const countBits = (value: number): number =>
  value < 2 ** 32 ? 32 - Math.clz32(value) : 32 + countBits(Math.floor(value / 2 ** 32));

export function encodeDurations(durationsNs: Float64Array): EncodedDurations {
  const [sizes, bits] = [new Uint8Array(durationsNs.length), new Uint8Array(8 * durationsNs.length + 4)];
  const view = toDataView(bits);
  let position = 0;
  for (let slot = 0; slot < sizes.length; slot += 1) {
    const durationNs = durationsNs[slot] as number;
    const unit = durationNs >= 2 ** 52 || !isMultiple(durationNs, 1e3) ? 0 : isMultiple(durationNs, 1e6) ? 2 : 1;
    const value = durationNs / (unitsNs[unit] as number);
    const size = (sizes[slot] = 3 * countBits(value) + unit);
    let rest = value - (leadingOnes[size] as number);
    for (let remaining = storedBitCounts[size] as number; remaining > 0; remaining -= chunkBits) {
      const higher = Math.floor(rest / chunkScale);
      const offset = position >>> 3;
      view.setInt32(offset, (bits[offset] as number) | ((rest - higher * chunkScale) << (position & 7)), true);
      position += Math.min(remaining, chunkBits);
      rest = higher;
    }
  }
  return { sizes, bits: bits.subarray(0, (position >>> 3) + 4) };
}

export function decodeDurations({ sizes, bits }: EncodedDurations): Float64Array {
  const durationsNs = new Float64Array(sizes.length);
  const view = toDataView(bits);
  for (let slot = 0, position = 0; slot < sizes.length; slot += 1) {
    const size = sizes[slot] as number;
    let remaining = storedBitCounts[size] as number;
    let value = leadingOnes[size] as number;
    let scale = 1;
    for (; remaining > chunkBits; remaining -= chunkBits, position += chunkBits, scale *= chunkScale)
      value += scale * ((view.getInt32(position >>> 3, true) >> (position & 7)) & (chunkScale - 1));
    value += scale * ((view.getInt32(position >>> 3, true) >> (position & 7)) & ((1 << remaining) - 1));
    position += remaining;
    durationsNs[slot] = value * (sizeUnitsNs[size] as number);
  }
  return durationsNs;
}
