/**
 * The rollups of an index window, merged from those of its blocks by `RollupAccumulator`. They are stored in a separate
 * record, because searches do not need them.
 */
import type { Codec } from '../../platform/codec.ts';
import { BlockRollups } from '../blocks/block-rollups.ts';
import {
  validateRollupColumns,
  type RollupColumns,
  readRollupColumns,
  writeRollupColumns,
} from '../blocks/rollup-columns.ts';
import { CorruptionError, UnsupportedFormatError } from '../storage-errors.ts';
import { getUint64, setUint64, toDataView } from '../record.ts';
import { ByteWriter, VarintReader } from '../varint.ts';

const formatVersion = 1;
const headerBytes = 5;
const location = 'rollup record of an index window';
const minuteMs = 60_000;
/** The approximate memory usage of one series' labels. */
const labelBytes = 300;

export class WindowRollups extends BlockRollups {
  /** The approximate memory usage. */
  get memoryBytes(): number {
    const { bits, series, bucket } = this.columns;
    return this.strings.view.byteLength + labelBytes * bits.length + 24 * series.length + 6 * bucket.length;
  }

  /**
   * Record layout: version u8, raw size u32, and one compressed frame with a base time u64, the string table, and the
   * same columns as in a block.
   */
  encode(codec: Codec): Uint8Array {
    const rawContent = new ByteWriter();
    const timeBytes = new Uint8Array(8);
    const timeMs = minuteMs * (this.columns.minute.at(-1) ?? 0);
    setUint64(toDataView(timeBytes), 0, timeMs);
    rawContent.writeBytes(timeBytes);
    rawContent.writeStringColumn(this.strings);
    // Only searches need the `longest` and `frames` columns. Zeros compress to almost nothing.
    const zeros = new Uint8Array(this.columns.bits.length);
    writeRollupColumns(rawContent, { ...this.columns, longest: zeros, frames: zeros }, timeMs);
    const frame = codec.compress(rawContent.bytes);
    const record = new Uint8Array(headerBytes + frame.length);
    record[0] = formatVersion;
    toDataView(record).setUint32(1, rawContent.bytes.length);
    record.set(frame, headerBytes);
    return record;
  }

  /** Throws `CorruptionError` or `UnsupportedFormatError`. */
  static decode(record: Uint8Array, codec: Codec): WindowRollups {
    const [version = 0] = record;
    if (version > formatVersion) throw new UnsupportedFormatError(location, `format ${version}`);
    if (record.length <= headerBytes) throw new CorruptionError(location, 'data is truncated');
    let rawContent: Uint8Array;
    try {
      rawContent = codec.decompress(record.subarray(headerBytes), toDataView(record).getUint32(1));
    } catch (error) {
      throw new CorruptionError(location, 'decompression failed', { cause: error });
    }
    const reader = new VarintReader(rawContent);
    const timeBytes = reader.readBytes(8);
    const timeMs = reader.isValid ? getUint64(toDataView(timeBytes), 0) : 0;
    const strings = reader.readStringColumn();
    const columns: RollupColumns = readRollupColumns(reader, timeMs);
    if (!reader.isValid || !reader.isAtEnd)
      throw new CorruptionError(location, 'column sizes do not match the data size');
    validateRollupColumns(columns, strings.length, location);
    return new WindowRollups(columns, strings);
  }
}
