import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { BloomFilter } from '../../../src/store/index/bloom-filter.ts';
import {
  type Fingerprint,
  computeFingerprint,
  FingerprintTable,
  readFingerprint,
  writeFingerprint,
} from '../../../src/store/blocks/fingerprint.ts';
import { makeTraceId } from '../export-fixtures.ts';

const anyFingerprint = fc.maxSafeNat().map((value) => (value % 2 ** 48) as Fingerprint);

describe('fingerprint', () => {
  test('is stable, because it is part of the stored format', () => {
    const id = Uint8Array.from({ length: 16 }, (_, i) => i);
    expect([
      computeFingerprint(id),
      computeFingerprint(makeTraceId(1)),
      computeFingerprint(Buffer.concat([id, id]), 16),
    ]).toMatchInlineSnapshot(`
      [
        96625528613860,
        29447979535885,
        96625528613860,
      ]
    `);
  });

  test('nearly identical IDs spread evenly over the buckets, without collisions', () => {
    const fingerprints = Array.from({ length: 50_000 }, (_, number) => computeFingerprint(makeTraceId(number)));
    expect(new Set(fingerprints).size).toBe(fingerprints.length);
    const perBucket = new Uint32Array(256);
    for (const fingerprint of fingerprints) perBucket[fingerprint & 255] = (perBucket[fingerprint & 255] ?? 0) + 1;
    expect(Math.min(...perBucket)).toBeGreaterThan(120);
    expect(Math.max(...perBucket)).toBeLessThan(280);
  });

  test('depends on every byte of the ID', () => {
    const zero = new Uint8Array(16);
    for (let i = 0; i < 16; i += 1) expect(computeFingerprint(zero.with(i, 1))).not.toBe(computeFingerprint(zero));
  });

  test('round-trips through its encoding', async () => {
    await fc.assert(
      fc.property(anyFingerprint, (fingerprint) => {
        const view = new DataView(new ArrayBuffer(8));
        writeFingerprint(view, 1, fingerprint);
        expect(readFingerprint(view, 1)).toBe(fingerprint);
      }),
    );
  });

  test('the table assigns the same IDs as a Map', async () => {
    // A small set of values that share few slots, to force collisions.
    const colliding = fc.nat(400).map((value) => (value * 1024) as Fingerprint);
    await fc.assert(
      fc.property(fc.array(fc.oneof(anyFingerprint, colliding), { maxLength: 600 }), (fingerprints) => {
        const table = new FingerprintTable();
        const ids = new Map<Fingerprint, number>();
        for (const fingerprint of fingerprints) {
          expect(table.find(fingerprint)).toBe(ids.get(fingerprint) ?? -1);
          if (!ids.has(fingerprint)) ids.set(fingerprint, ids.size);
          expect(table.add(fingerprint)).toBe(ids.get(fingerprint));
        }
        expect(table.size).toBe(ids.size);
        for (const [fingerprint, number] of ids) expect(table.at(number)).toBe(fingerprint);
      }),
      { numRuns: 50 },
    );
  });
});

describe('Bloom filter', () => {
  test('has no false negatives, and about 1% false positives', () => {
    const filter = BloomFilter.withCapacity(8_192);
    const fingerprintTrace = (number: number): Fingerprint => computeFingerprint(makeTraceId(number));
    for (let number = 0; number < 8_192; number += 1) filter.add(fingerprintTrace(number));
    for (let number = 0; number < 8_192; number += 1)
      if (!filter.mayContain(fingerprintTrace(number))) throw new Error(`false negative for trace ${number}`);
    let falsePositives = 0;
    for (let number = 10_000; number < 30_000; number += 1)
      if (filter.mayContain(fingerprintTrace(number))) falsePositives += 1;
    expect(falsePositives / 20_000).toBeLessThan(0.015);
  });
});
