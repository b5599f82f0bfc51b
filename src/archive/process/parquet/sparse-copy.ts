/**
 * Copies of a Parquet file some columns and the end, to the places where they stand in the file. All else is a hole. So DuckDB needs neither
 * the whole file nor an extension that reads buckets.
 */
import { open } from 'node:fs/promises';
import { parquetMetadataAsync } from 'hyparquet';
import { MiB } from '../../../common/units.ts';
import { withDiskErrors } from '../../../platform/real/system-error.ts';
import { blockBytes } from '../object-store/block-digests.ts';
import type { FileBytes } from './read-trace.ts';

type Range = readonly [start: number, end: number];

/** Ranges with less between them are read as one, because each read takes long. */
const gapMax = blockBytes;
const readBytesMax = 8 * MiB;
/** Parquet files begin with these bytes. */
const magic: Range = [0, 4];

export interface SparseCopyOptions {
  readonly isNeeded: (column: string) => boolean;
  readonly signal: AbortSignal;
}

export async function copySparsely(
  source: FileBytes,
  path: string,
  { isNeeded, signal }: SparseCopyOptions,
): Promise<void> {
  const { row_groups: groups } = await parquetMetadataAsync(source);
  const chunks = groups.flatMap(({ columns }) =>
    columns.flatMap(({ meta_data: chunk }) => {
      if (chunk === undefined) return [];
      const start = Number(chunk.dictionary_page_offset ?? chunk.data_page_offset);
      const range: Range = [start, start + Number(chunk.total_compressed_size)];
      return [{ column: chunk.path_in_schema[0] ?? '', range }];
    }),
  );
  const dataEnd = Math.max(...chunks.map(({ range: [, end] }) => end));
  const needed = chunks.filter(({ column }) => isNeeded(column)).map(({ range }) => range);
  // Errors of the source are not errors of this node's disk.
  const file = await withDiskErrors(path, () => open(path, 'wx'));
  try {
    await withDiskErrors(path, () => file.truncate(source.byteLength));
    for (const [from, to] of joined([magic, ...needed, [dataEnd, source.byteLength]]))
      for (let at = from; at < to; at += readBytesMax) {
        signal.throwIfAborted();
        const bytes = new Uint8Array(await source.slice(at, Math.min(to, at + readBytesMax)));
        await withDiskErrors(path, async () => {
          for (let done = 0; done < bytes.length;)
            done += (await file.write(bytes, done, bytes.length - done, at + done)).bytesWritten;
        });
      }
  } finally {
    await file.close();
  }
}

function joined(ranges: readonly Range[]): Range[] {
  const all: [start: number, end: number][] = [];
  for (const [start, end] of ranges.toSorted(([a], [b]) => a - b)) {
    const last = all.at(-1);
    if (last === undefined || start - last[1] > gapMax) all.push([start, end]);
    else last[1] = Math.max(last[1], end);
  }
  return all;
}
