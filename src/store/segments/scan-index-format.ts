/**
 * The scan index of a pack (rules P8 and P9 in docs/protocol.md): derived data that lets a scan skip the pack. LevelDB
 * cannot read part of a value, so the index is split into *parts* with separate keys. Each part holds a named *section*:
 *
 *   number of omitted sections | the hash of each one's name (u32) | sections
 *   section: name length | name | raw size | stored size | bytes, which are compressed unless the sizes are equal
 *
 * Numbers are varints unless a type is given. Only format level 11 omitted sections, and readers then use the pack.
 */
import type { Codec } from '../../platform/codec.ts';
import { crc32 } from '../../platform/digest.ts';
import { getUint32 } from '../record.ts';
import { CorruptionError } from '../storage-errors.ts';
import { ByteWriter, VarintReader } from '../varint.ts';

export interface SectionId {
  readonly part: number;
  readonly name: Buffer;
}

const defineSection = (part: number, name: string): SectionId => ({ part, name: Buffer.from(name, 'latin1') });

/** A probe reads only one shard of the value filter. */
export const filterSections = [0, 1, 2, 3].map((part) => defineSection(part, 'filter'));
export const numberRangesSection = defineSection(4, 'number ranges');

const nameHashBytes = 4;
const minBytesToCompress = 64;
const noBytes = new Uint8Array(0);

/** Returns `raw` itself unless compression saves enough to be worth the time to decompress. */
export function compressSection(raw: Uint8Array, codec: Codec): Uint8Array {
  const compressed = raw.length < minBytesToCompress ? raw : codec.compress(raw);
  return compressed.length < 0.9 * raw.length ? compressed : raw;
}

/** The result may be a view of `stored` or of `scratch`. Throws `CorruptionError`. */
export function decompressSection(
  stored: Uint8Array,
  rawBytes: number,
  codec: Codec,
  scratch?: Uint8Array,
): Uint8Array {
  try {
    return stored.length === rawBytes ? stored : codec.decompress(stored, rawBytes, scratch);
  } catch (error) {
    throw new CorruptionError('scan index', 'decompression failed', { cause: error });
  }
}

export function encodeIndexPart({ name }: SectionId, raw: Uint8Array, codec: Codec): Uint8Array {
  const stored = compressSection(raw, codec);
  const writer = new ByteWriter();
  writer.writeVarint(0);
  writer.writeVarint(name.length);
  writer.writeBytes(name);
  writer.writeVarint(raw.length);
  writer.writeVarint(stored.length);
  writer.writeBytes(stored);
  return writer.bytes.slice();
}

/** Returns null if the section is omitted. The result may be a view of `part`. Throws `CorruptionError`. */
export function readSection(part: Uint8Array, { name }: SectionId, codec: Codec): Uint8Array | null {
  const reader = new VarintReader(part);
  const omittedHashes = reader.readBytes(nameHashBytes * reader.readVarint());
  while (!reader.isAtEnd) {
    const storedName = reader.readBytes(reader.readVarint());
    const rawBytes = reader.readVarint();
    const stored = reader.readBytes(reader.readVarint());
    if (reader.isValid && name.equals(storedName)) return decompressSection(stored, rawBytes, codec);
  }
  assertFullyRead(reader);
  for (let offset = 0, hash = crc32(name); offset < omittedHashes.length; offset += nameHashBytes)
    if (getUint32(omittedHashes, offset) === hash) return null;
  return noBytes;
}

export function assertFullyRead(reader: VarintReader): void {
  if (!reader.isValid || !reader.isAtEnd) throw new CorruptionError('scan index', 'section is malformed');
}
