import * as fc from 'fast-check';
import { expect, test } from 'vitest';
import { ByteWriter, VarintReader } from '../../src/store/varint.ts';

const anyItem = fc.oneof(
  fc.record({ kind: fc.constant('varint' as const), value: fc.nat({ max: 0xffff_ffff }) }),
  fc.record({ kind: fc.constant('byte' as const), value: fc.nat({ max: 255 }) }),
  fc.record({ kind: fc.constant('put' as const), value: fc.uint8Array({ maxLength: 2_000 }) }),
  fc.record({ kind: fc.constant('texts' as const), value: fc.array(fc.string({ unit: 'grapheme' })) }),
);

test('round-trips any sequence of values', async () => {
  await fc.assert(
    fc.property(fc.array(anyItem), (items) => {
      const writer = new ByteWriter();
      for (const { kind, value } of items) {
        if (kind === 'varint') writer.writeVarint(value);
        else if (kind === 'byte') writer.writeByte(value);
        else if (kind === 'put') writer.writeBytes(value);
        else writer.writeStrings(value);
      }
      const reader = new VarintReader(writer.bytes);
      for (const { kind, value } of items) {
        if (kind === 'varint') expect(reader.readVarint()).toBe(value);
        else if (kind === 'byte') expect(reader.readByte()).toBe(value);
        else if (kind === 'put') expect(Buffer.compare(reader.readBytes(value.length), value)).toBe(0);
        else expect(reader.readStrings()).toEqual(value);
      }
      expect([reader.isValid, reader.isAtEnd]).toEqual([true, true]);
    }),
  );
});

test('a reader reports truncated input', () => {
  for (const read of [
    (reader: VarintReader) => reader.readVarint(),
    (reader: VarintReader) => reader.readByte() + reader.readByte(),
    (reader: VarintReader) => reader.readBytes(2),
    (reader: VarintReader) => reader.readStrings(),
  ]) {
    const reader = new VarintReader(Uint8Array.of(0x81));
    read(reader);
    expect(reader.isValid).toBe(false);
  }
});
