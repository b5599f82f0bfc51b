/** Byte-level mutations that are independent of the format. */
import type { SeededRandom } from '../support/seeded-random.ts';

const interestingBytes: readonly number[] = [0, 1, 2, 7, 0x0a, 0x12, 0x7e, 0x7f, 0x80, 0x81, 0xfe, 0xff];

/** Returns a copy of `input` with one random mutation, which may splice in bytes from `donor`. */
export function mutateBytes(input: Uint8Array, donor: Uint8Array, random: SeededRandom): Uint8Array {
  const offset = random.below(input.length + 1);
  const kind = random.below(8);
  if (kind >= 4 && offset < input.length) {
    const mutated = new Uint8Array(input);
    const byte = mutated[offset] ?? 0;
    if (kind === 4) mutated[offset] = byte ^ (1 << random.below(8));
    else if (kind === 5) mutated[offset] = random.pick(interestingBytes);
    else if (kind === 6) mutated[offset] = byte + random.pick([1, -1, 8, -8]);
    else mutated[offset] = random.below(256);
    return mutated;
  }
  switch (kind) {
    case 0:
      return input.slice(0, offset);
    case 1:
      return replaceRange(input, offset, offset, random.bytes(1 + random.below(3)));
    case 2:
      return replaceRange(input, offset, Math.min(input.length, offset + 1 + random.below(4)), noBytes);
    default: {
      const from = random.below(donor.length + 1);
      const fragment = donor.subarray(from, from + 1 + random.below(24));
      return replaceRange(input, offset, Math.min(input.length, offset + random.below(2) * fragment.length), fragment);
    }
  }
}

/** Returns a copy of `input` with a range of bytes removed, or with one byte zeroed. */
export function reduceBytes(input: Uint8Array, random: SeededRandom): Uint8Array {
  const offset = random.below(input.length);
  if (random.below(4) === 0) {
    const mutated = new Uint8Array(input);
    mutated[offset] = 0;
    return mutated;
  }
  const count = 1 + random.below(Math.max(1, input.length >>> random.below(8)));
  return replaceRange(input, offset, Math.min(input.length, offset + count), noBytes);
}

const noBytes = new Uint8Array(0);

/** Returns a copy of `bytes` with the range [from, to) replaced. */
export function replaceRange(bytes: Uint8Array, from: number, to: number, replacement: Uint8Array): Uint8Array {
  const mutated = new Uint8Array(bytes.length - (to - from) + replacement.length);
  mutated.set(bytes.subarray(0, from));
  mutated.set(replacement, from);
  mutated.set(bytes.subarray(to), from + replacement.length);
  return mutated;
}
