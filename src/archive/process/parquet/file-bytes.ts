/** Random access to a Parquet file, and to its row groups and column chunks, for reading it with `hyparquet`. */
import { zstdDecompressSync } from 'node:zlib';
import type { ColumnMetaData, FileMetaData } from 'hyparquet';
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
