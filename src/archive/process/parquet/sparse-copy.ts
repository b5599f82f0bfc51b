/**
 * Makes a sparse local copy of a Parquet file, with only the required columns and the footer at their original offsets.
 * DuckDB then needs neither the whole file nor an extension for reading buckets.
 */
import { open } from 'node:fs/promises';
import { type FileMetaData, parquetMetadataAsync } from 'hyparquet';
import { MiB } from '../../../common/units.ts';
import { withDiskErrors } from '../../../platform/real/system-error.ts';
import { digestBlockSizeBytes } from '../../../object-store/block-digests.ts';
import { type ByteRange, type FileBytes, getChunkRange } from './file-bytes.ts';

/** Ranges with a smaller gap are coalesced, because each read has high latency. */
const maxGapBytes = digestBlockSizeBytes;
const maxReadBytes = 8 * MiB;
/** The magic number at the start of every Parquet file. */
const magicRange: ByteRange = [0, 4];

export interface SparseCopyOptions {
  readonly isColumnNeeded: (column: string) => boolean;
  readonly signal: AbortSignal;
}

/** Returns the file's metadata. */
export async function copySparsely(
  source: FileBytes,
  path: string,
  { isColumnNeeded, signal }: SparseCopyOptions,
): Promise<FileMetaData> {
  const metadata = await parquetMetadataAsync(source);
  const chunks = metadata.row_groups.flatMap(({ columns }) => columns.flatMap(({ meta_data: chunk }) => chunk ?? []));
  const dataEnd = Math.max(...chunks.map((chunk) => getChunkRange(chunk)[1]));
  const neededRanges = chunks.filter((chunk) => isColumnNeeded(chunk.path_in_schema[0] ?? '')).map(getChunkRange);
  // Only local writes are wrapped, so that read errors of the source are not reported as errors of this node's disk.
  const file = await withDiskErrors(path, () => open(path, 'wx'));
  try {
    await withDiskErrors(path, () => file.truncate(source.byteLength));
    for (const [rangeStart, rangeEnd] of coalesceRanges([magicRange, ...neededRanges, [dataEnd, source.byteLength]]))
      for (let offset = rangeStart; offset < rangeEnd; offset += maxReadBytes) {
        signal.throwIfAborted();
        const bytes = new Uint8Array(await source.slice(offset, Math.min(rangeEnd, offset + maxReadBytes)));
        await withDiskErrors(path, async () => {
          for (let writtenBytes = 0; writtenBytes < bytes.length;)
            writtenBytes += (await file.write(bytes, writtenBytes, bytes.length - writtenBytes, offset + writtenBytes))
              .bytesWritten;
        });
      }
  } finally {
    await file.close();
  }
  return metadata;
}

function coalesceRanges(ranges: readonly ByteRange[]): ByteRange[] {
  const mergedRanges: [start: number, end: number][] = [];
  for (const [start, end] of ranges.toSorted(([a], [b]) => a - b)) {
    const lastRange = mergedRanges.at(-1);
    if (lastRange === undefined || start - lastRange[1] > maxGapBytes) mergedRanges.push([start, end]);
    else lastRange[1] = Math.max(lastRange[1], end);
  }
  return mergedRanges;
}
