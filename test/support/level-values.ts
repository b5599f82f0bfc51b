/**
 * Reads the values in the files of an uncompressed LevelDB store without opening it. Unlike an iterator, this includes
 * the values that have been deleted or overwritten, but not yet compacted away.
 */
import { WireError, WireReader } from '../../src/otlp/wire.ts';

const tableMagic = Buffer.from('57fb808b247547db', 'hex');
const tableFooterBytes = 48;
const batchHeaderBytes = 12;
const putOperation = 1;

/**
 * Strips the record headers from a write-ahead log, because they split large values. Each fragment has one header, and
 * no fragment crosses a 32 KiB block boundary.
 */
export function stripRecordHeaders(log: Buffer): Buffer {
  const [blockBytes, headerBytes] = [32_768, 7];
  const fragments: Buffer[] = [];
  for (let blockStart = 0; blockStart < log.length; blockStart += blockBytes) {
    const end = Math.min(blockStart + blockBytes, log.length);
    for (let offset = blockStart; offset + headerBytes < end;) {
      const nextOffset = offset + headerBytes + log.readUInt16LE(offset + 4);
      fragments.push(log.subarray(offset + headerBytes, Math.min(nextOffset, end)));
      offset = nextOffset;
    }
  }
  return Buffer.concat(fragments);
}

/** Returns the non-empty values of a write-ahead log or a table, and nothing for other files. */
export function listLevelValues(fileName: string, bytes: Buffer): Buffer[] {
  if (fileName.endsWith('.log')) return [...readLogValues(stripRecordHeaders(bytes))];
  // A table has no footer until it is complete. Until then, its values are also in other files.
  const isTable = fileName.endsWith('.ldb') && bytes.subarray(-tableMagic.length).equals(tableMagic);
  return isTable ? readTableValues(bytes).filter((value) => value.length > 0) : [];
}

function readBytes(reader: WireReader, source: Buffer, length: number): Buffer {
  reader.advance(length);
  return source.subarray(reader.offset - length, reader.offset);
}

function* readLogValues(batches: Buffer): Generator<Buffer, void, void> {
  const reader = new WireReader(batches);
  try {
    while (reader.offset < batches.length) {
      const operationCount = readBytes(reader, batches, batchHeaderBytes).readUInt32LE(8);
      for (let operation = 0; operation < operationCount; operation += 1) {
        const isPut = readBytes(reader, batches, 1)[0] === putOperation;
        reader.advance(reader.readLength());
        if (isPut) yield readBytes(reader, batches, reader.readLength());
      }
    }
  } catch (error) {
    // The last batch is incomplete if the process was killed while writing it.
    if (!(error instanceof WireError)) throw error;
  }
}

function readTableValues(table: Buffer): Buffer[] {
  const readBlock = (handle: WireReader): Buffer => {
    const offset = handle.readUint32();
    const end = offset + handle.readUint32();
    if (table[end] !== 0) throw new Error('the table is compressed');
    return table.subarray(offset, end);
  };
  const footer = new WireReader(table.subarray(-tableFooterBytes));
  // The footer locates the metaindex block, and then the index block, whose values locate the data blocks.
  readBlock(footer);
  return readBlockValues(readBlock(footer)).flatMap((handle) => readBlockValues(readBlock(new WireReader(handle))));
}

function readBlockValues(block: Buffer): Buffer[] {
  const restartCount = block.readUInt32LE(block.length - 4);
  const reader = new WireReader(block);
  const values: Buffer[] = [];
  while (reader.offset < block.length - 4 * (restartCount + 1)) {
    const [, keySuffixBytes, valueBytes] = [reader.readUint32(), reader.readUint32(), reader.readUint32()];
    reader.advance(keySuffixBytes);
    values.push(readBytes(reader, block, valueBytes));
  }
  return values;
}
