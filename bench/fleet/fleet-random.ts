/**
 * The random values of the fleet, from SplitMix32. One stream serves the topology and the traffic, so a change to the
 * order or the number of draws changes every later span, and makes published figures incomparable.
 */
const hexByUint16 = Array.from({ length: 65_536 }, (_, value) => value.toString(16).padStart(4, '0'));

/** Returns the lowest 16 bits as four hex digits. */
export const formatUint16 = (value: number): string => hexByUint16[value & 0xffff] ?? '';

const formatUint16LittleEndian = (value: number): string =>
  formatUint16(((value & 0xff) << 8) | ((value >>> 8) & 0xff));

export const repeat = <T>(count: number, create: (index: number) => T): T[] =>
  Array.from({ length: count }, (_, index) => create(index));

export function getItem<T>(items: readonly T[], index: number): T {
  const item = items[index];
  if (item === undefined) throw new RangeError(`index ${index} is outside a list of ${items.length} items`);
  return item;
}

export class FleetRandom {
  #state: number;

  constructor(seed: number) {
    this.#state = seed;
  }

  /** Skips 2^31 draws, which is enough for 100 million spans. */
  skipHalfPeriod(): void {
    this.#state ^= 1 << 31;
  }

  chance(probability: number): boolean {
    return this.#nextFraction() < probability;
  }

  /** Returns a uniformly distributed integer below `count`. */
  below(count: number): number {
    return Math.floor(this.#nextFraction() * count);
  }

  /** Returns an integer below `count`. Half of all results are in the lowest eighth. */
  skewedBelow(count: number): number {
    return Math.floor(this.#nextFraction() ** 3 * count);
  }

  pick<T>(items: readonly T[]): T {
    return getItem(items, this.below(items.length));
  }

  /** Prefers the first items. */
  pickSkewed<T>(items: readonly T[]): T {
    return getItem(items, this.skewedBelow(items.length));
  }

  /** `digitCount` must be a multiple of four. */
  hex(digitCount: number): string {
    let text = '';
    while (text.length < digitCount) text += formatUint16(this.below(65_536));
    return text;
  }

  uuid(): string {
    return `${this.hex(8)}-${this.hex(4)}-${this.hex(4)}-${this.hex(4)}-${this.hex(12)}`;
  }

  /** Returns a trace or span ID in hex. `byteCount` must be a multiple of four. */
  id(byteCount: number): string {
    let text = '';
    while (text.length < byteCount * 2) {
      const word = this.below(2 ** 32);
      text += formatUint16LittleEndian(word) + formatUint16LittleEndian(word >>> 16);
    }
    return text;
  }

  #nextFraction(): number {
    this.#state = (this.#state + 0x9e3779b9) | 0;
    const first = Math.imul(this.#state ^ (this.#state >>> 16), 0x21f0aaad);
    const second = Math.imul(first ^ (first >>> 15), 0x735a2d97);
    return ((second ^ (second >>> 15)) >>> 0) / 2 ** 32;
  }
}
