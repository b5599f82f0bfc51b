/** Conformance suites for Codec and Random implementations. */
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import type { Codec } from '../../src/platform/codec.ts';
import type { Random } from '../../src/platform/random.ts';

export function describeCodecConformance(name: string, codec: Codec): void {
  describe(`Codec: ${name}`, () => {
    it('round-trips arbitrary bytes', async () => {
      await fc.assert(
        fc.property(fc.uint8Array({ maxLength: 5000 }), (raw) => {
          expect(codec.decompress(codec.compress(raw), raw.length)).toEqual(raw);
        }),
      );
      const largeValue = new Uint8Array(150_000).map((_, n) => n % 251);
      expect(Buffer.compare(codec.decompress(codec.compress(largeValue), largeValue.length), largeValue)).toBe(0);
    });

    it('round-trips an empty input', () => {
      expect(codec.decompress(codec.compress(new Uint8Array(0)), 0)).toEqual(new Uint8Array(0));
    });

    it('throws if the frame is larger or smaller than the expected size', () => {
      const frame = codec.compress(new Uint8Array(1000).fill(3));
      for (const size of [0, 1, 999, 1001, 100_000]) expect(() => codec.decompress(frame, size)).toThrow();
    });

    it('throws on a truncated frame or on garbage', () => {
      const raw = new Uint8Array(1000).map((_, n) => (n * 31) % 253);
      const frame = codec.compress(raw);
      for (const length of [0, 1, 4, frame.length >> 1, frame.length - 1]) {
        expect(() => codec.decompress(frame.subarray(0, length), raw.length)).toThrow();
      }
      expect(() => codec.decompress(new Uint8Array(50).fill(255), raw.length)).toThrow();
      const withTrailingBytes = new Uint8Array(frame.length + 3);
      withTrailingBytes.set(frame);
      expect(() => codec.decompress(withTrailingBytes, raw.length + 3)).toThrow();
    });

    it('a failed decompression does not affect the next one', () => {
      const raw = new Uint8Array(70_000).map((_, n) => (n * n) % 253);
      const frame = codec.compress(raw);
      const truncatedFrames = [frame.length >> 1, frame.length - 1].map((length) => frame.subarray(0, length));
      for (const [bytes, rawBytes] of [
        ...truncatedFrames.map((truncated) => [truncated, raw.length] as const),
        [frame, 60_000] as const,
      ]) {
        expect(() => codec.decompress(bytes, rawBytes)).toThrow();
        expect(Buffer.compare(codec.decompress(frame, raw.length), raw)).toBe(0);
      }
    });

    it('a result is not overwritten by later decompressions', () => {
      const [first, second] = [new Uint8Array(900).fill(1), new Uint8Array(900).fill(2)];
      const frames = [first, second].map((raw) => codec.compress(raw));
      const decompressed = frames.map((frame) => codec.decompress(frame, 900));
      expect(decompressed).toEqual([first, second]);
    });
  });
}

export function describeRandomConformance(name: string, random: Random): void {
  describe(`Random: ${name}`, () => {
    it('`below` returns integers from 0 up to its bound, including both extremes', () => {
      const seenValues = new Set(Array.from({ length: 500 }, () => random.below(7)));
      expect([...seenValues].sort((a, b) => a - b)).toEqual([0, 1, 2, 3, 4, 5, 6]);
      expect(random.below(1)).toBe(0);
      for (let n = 0; n < 50; n++) {
        const largeValue = random.below(2 ** 32);
        expect(Number.isInteger(largeValue) && largeValue >= 0 && largeValue < 2 ** 32).toBe(true);
      }
    });

    it('`bytes` returns distinct values of the requested length', () => {
      expect(random.bytes(0)).toEqual(new Uint8Array(0));
      const distinctValues = new Set(Array.from({ length: 100 }, () => Buffer.from(random.bytes(16)).toString('hex')));
      expect(distinctValues.size).toBe(100);
    });
  });
}
