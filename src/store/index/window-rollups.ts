/**
 * The rollups of an index window, merged from those of its blocks by `RollupAccumulator`. They are stored in a separate
 * record, because searches do not need them.
 */
import { minuteMs } from '../../common/units.ts';
import type { Codec } from '../../platform/codec.ts';
import { BlockRollups } from '../blocks/block-rollups.ts';
import {
  validateRollupColumns,
  type RollupColumns,
  readRollupColumns,
  writeRollupColumns,
} from '../blocks/rollup-columns.ts';
import { CorruptionError } from '../storage-errors.ts';
import { decodeCompressed, encodeCompressed } from '../record.ts';
import { ByteWriter, VarintReader } from '../varint.ts';

const formatVersion = 1;
const location = 'rollup record of an index window';
/** The approximate memory usage of one series' labels. */
const labelBytes = 300;

export class WindowRollups extends BlockRollups {
  /** The approximate memory usage. */
  get memoryBytes(): number {
    const { bits, series, bucket } = this.columns;
    return this.strings.view.byteLength + labelBytes * bits.length + 24 * series.length + 6 * bucket.length;
  }

  /** Layout before compression: base time u64 | string table | the same columns as in a block. */
  encode(codec: Codec): Uint8Array {
    const rawContent = new ByteWriter();
    const baseTimeMs = minuteMs * (this.columns.minute.at(-1) ?? 0);
    rawContent.writeUint64(baseTimeMs);
    rawContent.writeStringColumn(this.strings);
    // Only searches need the `longest` and `frames` columns. Zeros compress to almost nothing.
    const zeros = new Uint8Array(this.columns.bits.length);
    writeRollupColumns(rawContent, { ...this.columns, longest: zeros, frames: zeros }, baseTimeMs);
    return encodeCompressed(rawContent.bytes, formatVersion, codec);
  }

  /** Throws `CorruptionError` or `UnsupportedFormatError`. */
  static decode(record: Uint8Array, codec: Codec): WindowRollups {
    const reader = new VarintReader(decodeCompressed(record, formatVersion, codec, location));
    const baseTimeMs = reader.readUint64();
    const strings = reader.readStringColumn();
    const columns: RollupColumns = readRollupColumns(reader, baseTimeMs);
    if (!reader.isValid || !reader.isAtEnd)
      throw new CorruptionError(location, 'column sizes do not match the data size');
    validateRollupColumns(columns, strings.length, location);
    return new WindowRollups(columns, strings);
  }
}
