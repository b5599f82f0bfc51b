/** Writes the spans of a log range to the archive, as one file per retention period. */
import { createHash } from 'node:crypto';
import type { Codec } from '../../platform/codec.ts';
import type { Entry, LogIndex } from '../../raft/types.ts';
import type { Fingerprint } from '../../store/blocks/fingerprint.ts';
import type { ArchivedFile, KeepRule } from '../../store/log/archive-record.ts';
import { toFilterKey, formatFileName, toSpansKey } from '../file-name.ts';
import { buildMerkleTree } from '../proofs/merkle-tree.ts';
import { writeParquetFile, type WrittenFile } from './parquet/file-writer.ts';
import { formatRetention, TraceRetention } from './trace-retention.ts';
import type { ObjectStore } from './object-store/object-store.ts';
import { readSpanBatches } from './parquet/row-groups.ts';

/** The fields of a log entry that the writer needs. */
export type BlockEntry = Pick<Entry, 'index' | 'kind' | 'timeMs' | 'payload'>;

export interface LogRange {
  readonly epoch: string;
  /** The bounds of the range. If null, they are taken from the first and last entry that `entries` yields. */
  readonly first: LogIndex | null;
  readonly last: LogIndex | null;
  /** Retention rules. If empty, all traces are kept forever. */
  readonly keep: readonly KeepRule[];
  readonly proofs?: boolean;
  /** The purge watermark: the entries contain no trace that was deleted through this index. */
  readonly cleanTo: LogIndex;
  /**
   * Streams the entries of the range. Each call restarts from the beginning. With retention rules, it is called several
   * times.
   */
  readonly entries: () => AsyncIterable<BlockEntry>;
  /** Streams the entries just outside the range, which also affect how long a trace is retained. */
  readonly adjacentEntries?: () => AsyncIterable<BlockEntry>;
}

/** Returns no files if the range has no spans. */
export async function writeRangeFiles(
  store: ObjectStore,
  codec: Codec,
  range: LogRange,
): Promise<readonly ArchivedFile[]> {
  const retention = new TraceRetention(range.keep);
  if (range.keep.length > 0) {
    for await (const { kind, payload } of range.entries()) if (kind === 'block') retention.addBlock(payload, codec);
    for await (const { payload } of range.adjacentEntries?.() ?? []) retention.addAdjacentBlock(payload, codec);
  }
  const files: ArchivedFile[] = [];
  for (const retentionDays of range.keep.length > 0 ? retention.distinctRetentionDays : [Infinity]) {
    const includesTrace =
      range.keep.length > 0 ? (trace: Fingerprint) => retention.getRetentionDays(trace) === retentionDays : null;
    const file = await writeRangeFile(store, { codec, includesTrace, keep: formatRetention(retentionDays) }, range);
    if (file !== null) files.push(file);
  }
  return files;
}

interface FileSpec {
  readonly codec: Codec;
  readonly keep: string;
  /** Null selects all traces. */
  readonly includesTrace: ((trace: Fingerprint) => boolean) | null;
}

async function writeRangeFile(
  store: ObjectStore,
  { keep, ...options }: FileSpec,
  range: LogRange,
): Promise<ArchivedFile | null> {
  const path = await store.createTempPath();
  let [first, last, blockTimeRangeMs]: [LogIndex | null, LogIndex | null, number[]] = [range.first, range.last, []];
  async function* readBlocks(): AsyncGenerator<Uint8Array, void, undefined> {
    for await (const { index, kind, timeMs, payload } of range.entries()) {
      first ??= index;
      if (range.last === null) last = index;
      if (kind !== 'block') continue;
      blockTimeRangeMs = [blockTimeRangeMs[0] ?? timeMs, timeMs];
      yield payload;
    }
  }
  const writtenFile = await writeParquetFile(path, readSpanBatches(readBlocks(), options), {
    proofs: range.proofs ?? false,
  });
  const [firstMs, lastMs] = blockTimeRangeMs;
  if (writtenFile === null || first === null || last === null || firstMs === undefined || lastMs === undefined)
    return null;
  const { cleanTo } = range;
  const name = formatFileName({ epoch: range.epoch, keep, first, last, firstMs, cleanTo });
  return storeFile(store, { name, first, last, firstMs, lastMs, cleanTo }, { path, written: writtenFile });
}

/** Moves a file that was written to `path` into the object store, together with its filter, and returns its record. */
export async function storeFile(
  store: ObjectStore,
  {
    name,
    first,
    last,
    firstMs,
    lastMs,
    cleanTo,
  }: Pick<ArchivedFile, 'name' | 'first' | 'last' | 'firstMs' | 'lastMs' | 'cleanTo'>,
  { path, written: writtenFile }: { readonly path: string; readonly written: WrittenFile },
): Promise<ArchivedFile> {
  const { filter: baseFilter, leaves, md5, earliestNanos, latestNanos, ...file } = writtenFile;
  const filter = leaves === null ? baseFilter : Buffer.concat([baseFilter, leaves]);
  // Store the filter first, so that a Parquet file never exists without one.
  await store.putBytes(toFilterKey(name), filter);
  await store.putFile(toSpansKey(name), { path, md5, bytes: file.bytes, sha256: file.sha256 });
  return {
    ...file,
    name,
    first,
    last,
    firstMs,
    lastMs,
    cleanTo,
    earliestNanos: String(earliestNanos),
    latestNanos: String(latestNanos),
    filterBytes: filter.length,
    ...(leaves === null ? {} : { tree: buildMerkleTree(leaves) }),
    filterSha256: createHash('sha256').update(filter).digest('hex'),
  };
}
