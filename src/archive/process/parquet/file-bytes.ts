/** Random access to a Parquet file, and to its row groups and column chunks, for reading it with `hyparquet`. */
import { zstdDecompressSync } from 'node:zlib';
import type { ColumnMetaData, FileMetaData, RowGroup } from 'hyparquet';
import { nsPerUs } from '../../../common/units.ts';
import type { ObjectStore } from '../../../object-store/object-store.ts';

export interface FileBytes {
  readonly byteLength: number;
  slice(start: number, end?: number): Promise<ArrayBuffer>;
}

/** Reads an object without checking it against the hash in the log. */
export const openUnverified = (store: ObjectStore, key: string, byteLength: number): FileBytes => ({
  byteLength,
  slice: async (start, end = byteLength) => new Uint8Array((await store.read(key, start, end)) ?? []).buffer,
});

export const compressors = { ZSTD: (input: Uint8Array): Uint8Array => zstdDecompressSync(input) };

/** Returns the rows [rowStart, rowEnd) of each row group. */
export function listRowRanges({ row_groups: groups }: FileMetaData): { rowStart: number; rowEnd: number }[] {
  let rowEnd = 0;
  return groups.map(({ num_rows: rowCount }) => ({ rowStart: rowEnd, rowEnd: (rowEnd += Number(rowCount)) }));
}

export type ByteRange = readonly [start: number, end: number];

export function getChunkRange(chunk: ColumnMetaData): ByteRange {
  const start = Number(chunk.dictionary_page_offset ?? chunk.data_page_offset);
  return [start, start + Number(chunk.total_compressed_size)];
}

export const microsecondParsers = { timestampFromMicroseconds: (us: bigint) => us };

/** Needs `microsecondParsers`, and rounds outward. Returns null if the group has no statistics. */
export function getTimeBounds({ columns }: RowGroup): { earliestNanos: bigint; latestNanos: bigint } | null {
  const { min_value: minUs, max_value: maxUs } =
    columns.find(({ meta_data: chunk }) => chunk?.path_in_schema[0] === 'Timestamp')?.meta_data?.statistics ?? {};
  if (typeof minUs !== 'bigint' || typeof maxUs !== 'bigint') return null;
  return { earliestNanos: minUs * nsPerUs, latestNanos: (maxUs + 1n) * nsPerUs - 1n };
}
