/** The encoding and hashing of log entries. Rules are defined in docs/protocol.md. */
import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { asHash, asIndex, asTerm, emptyLog, zeroHash } from '../../../src/raft/types.ts';
import { CorruptionError, UnsupportedFormatError } from '../../../src/store/storage-errors.ts';
import {
  decodeEntry,
  encodeEntry,
  computeEntryHash,
  findHashError,
  hashPayload,
  withPurgedPayload,
  sealEntry,
  verifyEntry,
} from '../../../src/store/log/entry.ts';
import { writeChecksum } from '../../../src/store/record.ts';
import { anyPayload, toUtf8, makeEntryAfter } from '../entry-fixtures.ts';

const anyHash = fc
  .uint8Array({ minLength: 16, maxLength: 16 })
  .map((bytes) => asHash(Buffer.from(bytes).toString('hex')));
const anyEntry = fc
  .record({
    index: fc.nat(Number.MAX_SAFE_INTEGER).map(asIndex),
    term: fc.nat(Number.MAX_SAFE_INTEGER).map(asTerm),
    kind: fc.constantFrom('noop' as const, 'block' as const),
    timeMs: fc.nat(Number.MAX_SAFE_INTEGER),
    previousHash: anyHash,
    payload: anyPayload,
  })
  .map((fields) => sealEntry({ ...fields, payloadHash: hashPayload(fields.payload) }))
  .chain((entry) =>
    fc.oneof(
      fc.constant(entry),
      anyPayload.map((payload) => withPurgedPayload(entry, payload, asIndex(7))),
    ),
  );

describe('entry', () => {
  test('round-trips and verifies', async () => {
    await fc.assert(
      fc.property(anyEntry, (entry) => {
        const decoded = decodeEntry(encodeEntry(entry), entry.index);
        expect({ ...decoded, payload: Buffer.from(decoded.payload) }).toEqual({
          ...entry,
          payload: Buffer.from(entry.payload),
        });
        verifyEntry(decoded);
      }),
    );
  });

  test('detects any changed byte and any truncation as corruption', async () => {
    await fc.assert(
      fc.property(anyEntry, fc.nat(), fc.integer({ min: 1, max: 255 }), (entry, position, mask) => {
        const record = encodeEntry(entry);
        const offset = position % record.length;
        const flipped = record.slice();
        flipped[offset] = (flipped[offset] ?? 0) ^ mask;
        expect(() => decodeEntry(flipped, entry.index)).toThrow(CorruptionError);
        expect(() => decodeEntry(record.subarray(0, offset), entry.index)).toThrow(CorruptionError);
      }),
    );
  });

  test('reports an intact entry at the wrong index as corrupt, with both indexes', () => {
    const record = encodeEntry(makeEntryAfter({ ...emptyLog, index: asIndex(7) }));
    expect(() => decodeEntry(record, asIndex(9))).toThrow('log entry 9 is corrupt: header has unexpected index 8');
  });

  test.each([
    ['version', 8],
    ['kind', 9],
  ])('reports an intact entry of an unknown %s as unsupported, not corrupt (rule B4)', (_, offset) => {
    const record = encodeEntry(makeEntryAfter(emptyLog));
    record[offset] = 77;
    writeChecksum(record);
    expect(() => decodeEntry(record)).toThrow(UnsupportedFormatError);
  });

  test('purging keeps the entry hash, and the new payload must match the hash in the rewrite marker', () => {
    const entry = makeEntryAfter(emptyLog, { payload: toUtf8('spans of ada, spans of bob') });
    const rewritten = withPurgedPayload(entry, toUtf8('spans of bob'), asIndex(9));
    expect(rewritten.hash).toBe(entry.hash);
    expect(findHashError(rewritten)).toBeNull();
    expect(findHashError({ ...rewritten, payload: toUtf8('spans of eve') })).toContain(
      'the hash in the rewrite marker',
    );
    expect(findHashError({ ...entry, payload: rewritten.payload })).toContain('the hash in the header');
    expect(findHashError({ ...rewritten, timeMs: 5 })).toContain('header hash mismatch');
  });

  test('the hash covers every field of the header', () => {
    const entry = makeEntryAfter(emptyLog, { payload: toUtf8('spans') });
    const variants = [
      { ...entry, index: asIndex(2) },
      { ...entry, term: asTerm(2) },
      { ...entry, kind: 'noop' as const },
      { ...entry, timeMs: entry.timeMs + 1 },
      { ...entry, previousHash: hashPayload(toUtf8('x')) },
      { ...entry, payloadHash: hashPayload(toUtf8('y')) },
    ];
    expect(new Set([entry, ...variants].map(computeEntryHash)).size).toBe(variants.length + 1);
    for (const variant of variants) expect(findHashError(variant)).not.toBeNull();
  });

  test('the hash does not cover the payload itself, so that a payload can be redacted (rule C5)', () => {
    const entry = makeEntryAfter(emptyLog, { payload: toUtf8('a secret') });
    const redacted = { ...entry, payload: toUtf8('') };
    expect(computeEntryHash(redacted)).toBe(entry.hash);
    expect(() => verifyEntry(redacted)).toThrow('payload does not match the hash in the header');
  });

  test('the encoding of format 1 is stable', () => {
    const entry = sealEntry({
      index: asIndex(2 ** 40 + 5),
      term: asTerm(3),
      kind: 'block',
      timeMs: 1_700_000_000_123,
      previousHash: zeroHash,
      payloadHash: hashPayload(toUtf8('spans')),
      payload: toUtf8('spans'),
    });
    expect(entry.hash).toMatchInlineSnapshot(`"5d1d958c1982f423414cdef5957f5aee"`);
    expect(Buffer.from(encodeEntry(entry)).toString('hex')).toMatchInlineSnapshot(
      `"2291a705000000050102000000000000000000000000000300000100000000050000018bcfe5687b00000000000000000000000000000000cd6c32ae17a18e16e4fa0c22e84dfd7f7370616e73"`,
    );
  });
});
