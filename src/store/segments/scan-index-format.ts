/**
 * The scan index of a pack (rules P8 and P9 in docs/protocol.md): derived data that lets a scan skip the pack, or read
 * a few columns without decoding it. LevelDB cannot read part of a value, so the index is split into *parts* with
 * separate keys. Each part is self-contained, and holds named *sections*:
 *
 *   number of omitted sections | the hash of each one's name (u32) | sections
 *   section: name length | name | raw size | stored size | bytes, which are compressed unless the sizes are equal
 *
 * Numbers are varints unless a type is given. A section is *omitted* if it is too large, and readers then use the pack.
 * A section that is neither stored nor omitted is empty: no span has that field.
 */
import { decodeLatin1 } from '../../otlp/encoded-fields.ts';
import type { Codec } from '../../platform/codec.ts';
import { crc32 } from '../../platform/digest.ts';
import { getUint32, setUint32 } from '../record.ts';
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
export const startRangeSection = defineSection(5, 'start range');
export const scopesSection = defineSection(5, 'scopes');
export const scopeClassesSection = defineSection(5, 'scope classes');
const firstColumnGroupPart = 6;
const columnGroupCount = 8;
export const entriesSection = defineSection(14, 'entries');
export const startSecondsSection = defineSection(14, 'start seconds');
// The largest part comes last. A small one would share its LevelDB block with the next pack.
export const durationSizesSection = defineSection(15, 'duration sizes');
export const durationBitsSection = defineSection(15, 'duration bits');

const defineFieldSection = (name: string): SectionId =>
  defineSection(firstColumnGroupPart + (crc32(Buffer.from(name, 'latin1')) % columnGroupCount), name);

export const rootSection = defineFieldSection('root');
export const defineTagSection = (tag: number): SectionId => defineFieldSection(`tag ${tag}`);
export const defineAttributeSection = (key: Uint8Array): SectionId => defineFieldSection(`@${decodeLatin1(key)}`);

const nameHashBytes = 4;
const minBytesToCompress = 64;
const noBytes = new Uint8Array(0);

export function encodeSection({ name }: SectionId, raw: Uint8Array, codec: Codec): Uint8Array {
  const compressed = raw.length < minBytesToCompress ? raw : codec.compress(raw);
  // A small saving is not worth the time to decompress.
  const stored = compressed.length < 0.9 * raw.length ? compressed : raw;
  const writer = new ByteWriter();
  writer.writeVarint(name.length);
  writer.writeBytes(name);
  writer.writeVarint(raw.length);
  writer.writeVarint(stored.length);
  writer.writeBytes(stored);
  return writer.bytes;
}

export function encodeIndexPart(sections: readonly Uint8Array[], omitted: readonly SectionId[]): Uint8Array {
  const hashes = new Uint8Array(nameHashBytes * omitted.length);
  for (const [position, { name }] of omitted.entries()) setUint32(hashes, nameHashBytes * position, crc32(name));
  const writer = new ByteWriter();
  writer.writeVarint(omitted.length);
  for (const bytes of [hashes, ...sections]) writer.writeBytes(bytes);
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
    if (!reader.isValid || storedName.length !== name.length || !name.equals(storedName)) continue;
    try {
      return stored.length === rawBytes ? stored : codec.decompress(stored, rawBytes);
    } catch (error) {
      throw new CorruptionError('scan index', 'decompression failed', { cause: error });
    }
  }
  assertFullyRead(reader);
  for (let offset = 0, hash = crc32(name); offset < omittedHashes.length; offset += nameHashBytes)
    if (getUint32(omittedHashes, offset) === hash) return null;
  return noBytes;
}

export function assertFullyRead(reader: VarintReader): void {
  if (!reader.isValid || !reader.isAtEnd) throw new CorruptionError('scan index', 'section is malformed');
}
