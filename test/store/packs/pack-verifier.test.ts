/**
 * Verification rejects every pack that differs from its entries (rule P2 in docs/protocol.md), and reads never return
 * wrong spans.
 */
import { describe, expect, test } from 'vitest';
import { runSync } from '../../../src/platform/executor.ts';
import { realCodec } from '../../../src/platform/real/codec.ts';
import type { Entry } from '../../../src/raft/types.ts';
import { BlockReader } from '../../../src/store/blocks/block-reader.ts';
import { decodeEntry, encodeEntry, findHashError, getPosition } from '../../../src/store/log/entry.ts';
import * as packConstants from '../../../src/store/packs/pack-constants.ts';
import { entriesStream, entryBytesStream, framesStream, scopesStream } from '../../../src/store/packs/pack-format.ts';
import { verifyPack } from '../../../src/store/packs/pack-verifier.ts';
import { Pack } from '../../../src/store/packs/pack.ts';
import { checksumBytes, toHex, writeChecksum } from '../../../src/store/record.ts';
import { CorruptionError, UnsupportedFormatError } from '../../../src/store/storage-errors.ts';
import { isDeep } from '../../support/depth.ts';
import { bytesField, fixed64Field, messageField, varintField } from '../../support/protobuf-writer.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';
import { makeTraceId } from '../export-fixtures.ts';
import {
  alterStream,
  createRandomLog,
  formatRecord,
  LogBuilder,
  otherCodec,
  packEntries,
  unpackEntries,
} from './pack-fixtures.ts';
import { encodeKeyValue, encodeSpans } from './unusual-exports.ts';

/** Returns a small log whose pack uses every stream. */
function createLog(): Entry[] {
  const createSpan = (span: number): Buffer[] => [
    bytesField(1, makeTraceId(1 + (span % 2))),
    bytesField(2, Buffer.alloc(8, 1 + span)),
    bytesField(4, Buffer.alloc(8, 1 + Math.abs(span - 2))),
    bytesField(5, span < 4 ? 'read' : 'write'),
    varintField(6, 1 + (span % 2)),
    fixed64Field(7, BigInt(1_000_001 * span + 77)),
    fixed64Field(8, BigInt(3_000_017 * span + 99)),
    encodeKeyValue(9, 'user', bytesField(1, span % 3 === 0 ? 'deadbeef' : `u${span % 3}`)),
    messageField(11, [fixed64Field(1, BigInt(span)), bytesField(2, 'retry')]),
  ];
  const createExport = (spans: readonly number[]): Buffer => encodeSpans(spans.map(createSpan), [bytesField(3, 'url')]);
  return new LogBuilder()
    .appendBlock([createExport([0, 1, 2, 3])], { frameBytes: 300 })
    .append('notice', Buffer.from('notice'))
    .appendBlock([createExport([4, 5])]).entries;
}

const entries = createLog();
const record = packEntries(entries);
const verify = (candidate: Uint8Array, originals: readonly Entry[] = entries, codec = realCodec): void =>
  runSync(verifyPack(candidate, originals, codec));
const flipBit =
  (offset: number, bit = 0) =>
  (bytes: Uint8Array): void => {
    const position = offset < 0 ? bytes.length + offset : offset;
    bytes[position] = (bytes[position] as number) ^ (1 << bit);
  };

const streams = Object.entries({ ...packConstants, scopesStream, framesStream, entriesStream, entryBytesStream })
  .filter(([name]) => name.endsWith('Stream'))
  .toSorted(([, a], [, b]) => a - b);

/** Returns everything that a reader can take from a pack. */
function describeContent(candidate: Uint8Array): unknown {
  const pack = new Pack(candidate, realCodec);
  return {
    entries: unpackEntries(candidate).map(formatRecord),
    checksums: runSync(pack.readEntryTable()).map((entry) => 'block' in entry && entry.block.contentChecksum),
    columns: pack.columns.map(({ level, tag, key }) => [level, tag, key && toHex(key)]),
  };
}

describe('a pack with a valid checksum', () => {
  test('is accepted if it is re-encoded without changes', () => {
    expect(() => verify(alterStream(record, 0, () => undefined))).not.toThrow();
  });

  test.each(streams)('is rejected if a wrong bit in %s changes its content', (_, stream) => {
    const expected = describeContent(record);
    let length = 0;
    alterStream(record, stream, (bytes) => ({ length } = bytes));
    let rejectedCount = 0;
    for (let offset = 0; offset < length; offset += 1)
      for (const bit of isDeep ? [0, 1, 2, 3, 4, 5, 6, 7] : [offset % 7]) {
        const altered = alterStream(record, stream, flipBit(offset, bit));
        try {
          verify(altered);
        } catch {
          rejectedCount += 1;
          continue;
        }
        // Some bits are padding, or select between equivalent encodings.
        expect(describeContent(altered), `bit ${bit} of byte ${offset}`).toEqual(expected);
      }
    expect(rejectedCount).toBeGreaterThan(0);
  });

  test('is rejected if the checksum of its spans is wrong, although only another zstd version would use it', () => {
    expect(() => verify(alterStream(record, entryBytesStream, flipBit(-1)))).toThrow(CorruptionError);
  });

  test.each([
    ['level', 0],
    ['tag', 4],
  ])('is rejected if a column has the wrong %s, which only queries use', (_, bit) => {
    const alter = (bytes: Buffer): void => {
      // The descriptor of the column of span names: level 0, layout 0 and tag 0x2a, as a varint.
      flipBit(bytes.indexOf(Buffer.of(0xa0, 0x05)), bit)(bytes);
    };
    expect(() => verify(alterStream(record, packConstants.columnsStream, alter))).toThrow(CorruptionError);
  });

  test('is rejected if it holds other entries', () => {
    expect(() => verify(record, entries.slice(1))).toThrow(CorruptionError);
    expect(() => verify(packEntries(entries.slice(0, -1)))).toThrow(CorruptionError);
  });

  test.each([
    ['the same', realCodec],
    ['another', otherCodec],
  ])('cannot be read with %s zstd version if its spans are wrong', (_, codec) => {
    const altered = alterStream(record, packConstants.binaryStream, flipBit(0));
    expect(() => unpackEntries(altered, codec)).toThrow(CorruptionError);
    expect(() => verify(altered, entries, codec)).toThrow(CorruptionError);
  });

  test('is reported as unsupported instead of corrupt if its version is newer', () => {
    const newer = Uint8Array.from(record).fill(200, checksumBytes, checksumBytes + 1);
    writeChecksum(newer);
    expect(() => new Pack(newer, realCodec)).toThrow(UnsupportedFormatError);
  });
});

test('a block whose summary an earlier release computed wrongly is packed, and gets the correct summary', () => {
  const [original] = entries as [Entry];
  const payload = Uint8Array.from(original.payload);
  const reader = new BlockReader(payload, realCodec);
  const directory = payload.subarray(0, reader.header.firstFrameOffset);
  flipBit(Buffer.from(directory).indexOf(reader.storedSummary?.filter.bytes ?? ''))(directory);
  writeChecksum(directory);
  const log = new LogBuilder().append('block', payload).entries;
  expect(() => verify(packEntries(log), log)).not.toThrow();
  const [rebuilt] = unpackEntries(packEntries(log)) as [Entry];
  expect([rebuilt.hash, toHex(rebuilt.payload), findHashError(rebuilt)]).toEqual([
    log[0]?.hash,
    toHex(original.payload),
    null,
  ]);
});

test('every truncation and every bit flip of a record is reported as corruption', () => {
  const isRejected = (candidate: Uint8Array): boolean => {
    try {
      unpackEntries(candidate);
      return false;
    } catch (error) {
      return error instanceof CorruptionError;
    }
  };
  const offsets = [...record.keys()];
  expect(offsets.filter((length) => !isRejected(record.subarray(0, length)))).toEqual([]);
  for (let bit = 0; bit < 8; bit += 1) {
    const flip = (offset: number): Uint8Array =>
      Uint8Array.from(record).with(offset, (record[offset] as number) ^ (1 << bit));
    expect(offsets.filter((offset) => !isRejected(flip(offset)))).toEqual([]);
  }
});

describe('with a zstd version that compresses differently', () => {
  const originals = createRandomLog(new SeededRandom(testSeed), 20);
  const listFrames = ({ kind, payload }: Entry): string[] =>
    kind === 'block'
      ? Array.from(new BlockReader(payload, realCodec).frames(), ({ raw }) => toHex(raw))
      : [toHex(payload)];

  test('blocks are marked as rewritten, and keep their spans, their hash chain and their purge watermark (cleanTo)', () => {
    const rebuilt = unpackEntries(packEntries(originals), otherCodec).map((entry) => decodeEntry(encodeEntry(entry)));
    expect(rebuilt.map(getPosition)).toEqual(originals.map(getPosition));
    expect(rebuilt.flatMap((entry) => findHashError(entry) ?? [])).toEqual([]);
    expect(rebuilt.map(listFrames)).toEqual(originals.map(listFrames));
    expect(rebuilt.map(({ rewritten }) => rewritten?.cleanTo)).toEqual(
      originals.map(({ kind, rewritten }) => (kind === 'block' ? (rewritten?.cleanTo ?? 0) : undefined)),
    );
  });

  test('blocks from either version can be packed and verified by the other', () => {
    expect(() => verify(packEntries(originals, otherCodec), originals, otherCodec)).not.toThrow();
    const marked = unpackEntries(packEntries(originals), otherCodec);
    for (const codec of [realCodec, otherCodec])
      expect(() => verify(packEntries(marked, codec), marked, codec)).not.toThrow();
  });
});
