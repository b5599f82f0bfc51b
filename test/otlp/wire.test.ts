import * as fc from 'fast-check';
import { describe, expect, test } from 'vitest';
import { putFieldHeader, putVarint, bytesFieldSize, varintSize, WireError, WireReader } from '../../src/otlp/wire.ts';
import { toHex } from './bytes.ts';

const createReader = (text: string): WireReader => new WireReader(Buffer.from(text, 'hex'));

function read64(text: string): bigint {
  const reader = createReader(text);
  reader.readVarint64();
  expect(reader.offset).toBe(reader.end);
  return (BigInt(reader.high) << 32n) + BigInt(reader.low);
}

describe('varints', () => {
  test.each([
    ['00', 0n],
    ['7f', 127n],
    ['8001', 128n],
    ['ffffffff0f', 0xffff_ffffn],
    ['8080808010', 1n << 32n],
    ['ffffffffffffffffff01', 2n ** 64n - 1n],
    ['8000', 0n],
  ])('decodes %s as %d', (text, value) => {
    expect(read64(text)).toBe(value);
  });

  test('round-trips values up to 2^53', async () => {
    await fc.assert(
      fc.property(fc.maxSafeNat(), (value) => {
        const bytes = new Uint8Array(varintSize(value));
        expect(putVarint(bytes, 0, value)).toBe(bytes.length);
        expect(read64(toHex(bytes))).toBe(BigInt(value));
      }),
    );
  });

  test.each([
    ['', 'truncated varint (at byte 0)'],
    ['ff', 'truncated varint (at byte 0)'],
    ['ffffffffffffffffff02', 'varint exceeds 64 bits (at byte 0)'],
    ['ffffffffffffffffff80', 'varint exceeds 64 bits (at byte 0)'],
  ])('rejects %s: %s', (text, message) => {
    expect(() => createReader(text).readVarint64()).toThrow(new WireError(message.replace(' (at byte 0)', ''), 0));
    expect(() => createReader(text).skipVarint()).toThrow(message);
  });
});

describe('tags and lengths', () => {
  test('reads tags of up to five bytes', () => {
    expect(createReader('0a').readTag()).toBe(10);
    expect(createReader('8501').readTag()).toBe(16 * 8 + 5);
    expect(createReader('faffffff0f').readTag()).toBe(536_870_911 * 8 + 2);
  });

  test.each([
    ['00', 'invalid field number 0'],
    ['07', 'invalid field number 0'],
    ['0e', 'invalid wire type 6'],
    ['0f', 'invalid wire type 7'],
    ['8a', 'truncated varint'],
    ['8a8080808000', 'tag or length exceeds 32 bits'],
    ['ffffffff1f', 'tag or length exceeds 32 bits'],
  ])('rejects the tag %s: %s', (text, message) => {
    expect(() => createReader(text).readTag()).toThrow(message);
  });

  test('rejects a length that exceeds the message, even if the buffer has more bytes', () => {
    const reader = new WireReader(Buffer.from('03616263', 'hex'), 0, 3);
    expect(() => reader.readLength()).toThrow('length 3 extends past the end of the message (at byte 0)');
    reader.end = 4;
    reader.offset = 0;
    expect(reader.readLength()).toBe(3);
  });

  test('bytesFieldSize equals the size of the header and the value', () => {
    const bytes = new Uint8Array(bytesFieldSize(16, 300));
    expect(putFieldHeader(bytes, 0, 16, 300) + 300).toBe(bytes.length);
    const reader = new WireReader(bytes);
    expect([reader.readTag(), reader.readLength()]).toEqual([130, 300]);
  });
});

describe('skipping fields', () => {
  const skip = (text: string): number => {
    const reader = createReader(text);
    reader.skip(reader.readTag());
    return reader.offset;
  };

  test.each([
    ['a varint', '08ffff03'],
    ['a fixed64', '090102030405060708'],
    ['a string', '0a03616263'],
    ['a fixed32', '0d01020304'],
    ['an empty group', '0b0c'],
    ['a group with fields and a group inside', '0b0801131a0161140c'],
  ])('skips %s', (_name, text) => {
    expect(skip(text)).toBe(text.length / 2);
  });

  test.each([
    ['a truncated fixed64', '0901020304050607', '8-byte value extends past the end'],
    ['a truncated fixed32', '0d010203', '4-byte value extends past the end'],
    ['an unterminated group', '0b0801', 'truncated varint'],
    ['a group with a mismatched end tag', '0b14', 'unmatched end of group 2'],
    ['an end tag without a group', '0c', 'unmatched end of group 1'],
    [
      'groups nested more than 100 levels deep',
      `${'0b'.repeat(102)}${'0c'.repeat(102)}`,
      'group nesting exceeds 100 levels',
    ],
  ])('rejects %s', (_name, text, message) => {
    expect(() => skip(text)).toThrow(message);
  });

  test('skips groups nested 100 levels deep', () => {
    expect(skip(`${'0b'.repeat(100)}${'0c'.repeat(100)}`)).toBe(200);
  });
});
