/** Writes a log range to the archive. Each retention period gets one file for spans and one for log records. */
import { rm } from 'node:fs/promises';
import type { Codec } from '../../platform/codec.ts';
import { fullSha256 } from '../../platform/digest.ts';
import type { Entry, LogIndex, QueryRule } from '../../raft/types.ts';
import { readRecordCount } from '../../store/blocks/block-format.ts';
import type { Fingerprint } from '../../store/blocks/fingerprint.ts';
import type { ArchivedFile, KeepRule } from '../../store/log/archive-record.ts';
import { type FileContentKind, toFilterKey, formatFileName, toParquetKey } from '../file-name.ts';
import { buildMerkleTree } from '../proofs/merkle-tree.ts';
import { BlockSpool } from './block-spool.ts';
import { writeParquetFile, type WrittenFile } from './parquet/file-writer.ts';
import { formatRetention, TraceRetention } from './trace-retention.ts';
import type { ObjectStore } from '../../object-store/object-store.ts';
import { type BlockSpanOptions, readSpanBatches } from './parquet/row-groups.ts';

/** The fields of a log entry that the writer needs. */
export type BlockEntry = Pick<Entry, 'index' | 'kind' | 'timeMs' | 'payload'>;

export interface LogRange {
  readonly epoch: string;
  /** The bounds of the range. If null, they are taken from the first and last entry that `entries` yields. */
  readonly first: LogIndex | null;
  readonly last: LogIndex | null;
  /** Retention rules. If empty, all traces are kept forever. */
  readonly keep: readonly KeepRule[];
  readonly queryRules?: readonly QueryRule[];
  readonly proofs?: boolean;
  readonly omitsAttributeFilter?: boolean;
  /** The purge watermark: the entries contain no trace that was deleted up to this log index. */
  readonly cleanTo: LogIndex;
  /** Streams the entries of the range. It is called only once. */
  readonly entries: () => AsyncIterable<BlockEntry>;
  /** Streams the entries just outside the range, which also affect how long a trace is retained. */
  readonly adjacentEntries?: () => AsyncIterable<BlockEntry>;
}

/** Returns no files if the range has neither spans nor log records. */
export async function writeRangeFiles(
  store: ObjectStore,
  codec: Codec,
  range: LogRange,
): Promise<readonly ArchivedFile[]> {
  const [scan, spool] = [new RangeScan(range), new BlockSpool(store)];
  async function* spoolRecords(): AsyncGenerator<Uint8Array, void, undefined> {
    for await (const payload of scan.readBlocks()) {
      if (readRecordCount(payload) > 0) await spool.append(payload);
      yield payload;
    }
  }
  try {
    if (range.keep.length === 0) {
      const sources = { spans: spoolRecords(), records: spool.read() };
      return await writePeriodFiles(store, { codec, includesTrace: null, days: Infinity }, scan, sources);
    }
    const retention = new TraceRetention(range.keep, range.queryRules);
    for await (const payload of scan.readBlocks()) {
      retention.addBlock(payload, codec);
      await spool.append(payload);
    }
    for await (const { payload } of range.adjacentEntries?.() ?? []) retention.addAdjacentBlock(payload, codec);
    const files: ArchivedFile[] = [];
    for (const days of retention.distinctRetentionDays) {
      const includesTrace = (trace: Fingerprint, tenant: string): boolean =>
        retention.getRetentionDays(trace, tenant) === days;
      const sources = { spans: spool.read(), records: spool.read() };
      files.push(...(await writePeriodFiles(store, { codec, includesTrace, days }, scan, sources)));
    }
    const { ruleMatches } = retention;
    // The last file has the longest period.
    return files.map((file, position) =>
      position === files.length - 1 && ruleMatches !== null ? { ...file, ruleMatches } : file,
    );
  } finally {
    await spool.remove();
  }
}

/** The one pass over a range, which also finds its bounds. */
class RangeScan {
  readonly range: LogRange;
  /** Null until a block has been read. */
  bounds: Omit<FileIdentity, 'name' | 'cleanTo'> | null = null;
  hasRecords = false;

  constructor(range: LogRange) {
    this.range = range;
  }

  async *readBlocks(): AsyncGenerator<Uint8Array, void, undefined> {
    let { first } = this.range;
    for await (const { index, kind, timeMs, payload } of this.range.entries()) {
      first ??= index;
      const last = this.range.last ?? index;
      if (kind === 'block') {
        this.bounds = { first, last, firstMs: this.bounds?.firstMs ?? timeMs, lastMs: timeMs };
        yield payload;
        this.hasRecords ||= readRecordCount(payload) > 0;
      } else this.bounds &&= { ...this.bounds, last };
    }
  }
}

/** Writes the files of one retention period. The blocks of the log records are read after those of the spans. */
async function writePeriodFiles(
  store: ObjectStore,
  { days, ...options }: BlockSpanOptions & { readonly days: number },
  scan: RangeScan,
  sources: Readonly<Record<FileContentKind, AsyncIterable<Uint8Array>>>,
): Promise<readonly ArchivedFile[]> {
  const { epoch, cleanTo, proofs = false, omitsAttributeFilter = true } = scan.range;
  const write = async (kind: FileContentKind): Promise<NamedFile | null> => {
    const path = await store.createTempPath();
    const spanBatches = readSpanBatches(sources[kind], { ...options, kind });
    const written = await writeParquetFile(path, spanBatches, {
      kind,
      proofs,
      omitsAttributeFilter,
      mode: store.tempFileMode,
    });
    const { bounds } = scan;
    if (written === null || bounds === null) return null;
    const name = formatFileName({ kind, epoch, keep: formatRetention(days), ...bounds, cleanTo });
    return { record: { name, ...bounds, cleanTo }, path, written };
  };
  const spanFile = await write('spans');
  let logRecordFile: NamedFile | null = null;
  try {
    if (scan.hasRecords) logRecordFile = await write('records');
    // Store the span file's filter first, and the span file itself last. `quorate archive write` has no log that lists
    // its files, so it recognizes an incomplete range by a filter without a Parquet file.
    if (spanFile !== null && logRecordFile !== null)
      await store.putBytes(toFilterKey(spanFile.record.name), encodeFilter(spanFile.written));
    const files: ArchivedFile[] = [];
    for (const file of [logRecordFile, spanFile])
      if (file !== null) files.unshift(await storeFile(store, file.record, file));
    return files;
  } finally {
    for (const file of [logRecordFile, spanFile]) if (file !== null) await rm(file.path, { force: true });
  }
}

type FileIdentity = Pick<ArchivedFile, 'name' | 'first' | 'last' | 'firstMs' | 'lastMs' | 'cleanTo'>;

/** A Parquet file that has not been moved into the object store yet. */
interface DraftFile {
  readonly path: string;
  readonly written: WrittenFile;
}

type NamedFile = DraftFile & { readonly record: FileIdentity };

const encodeFilter = ({ filter, leaves }: WrittenFile): Uint8Array =>
  leaves === null ? filter : Buffer.concat([filter, leaves]);

/** Moves a file that was written to `path` into the object store, along with its filter, and returns its metadata. */
export async function storeFile(
  store: ObjectStore,
  { name, first, last, firstMs, lastMs, cleanTo }: FileIdentity,
  { path, written: writtenFile }: DraftFile,
): Promise<ArchivedFile> {
  const { filter: _, leaves, md5, earliestNanos, latestNanos, ...file } = writtenFile;
  const filter = encodeFilter(writtenFile);
  // Store the filter first, so that a Parquet file never exists without one.
  await store.putBytes(toFilterKey(name), filter);
  await store.putFile(toParquetKey(name), { path, md5, bytes: file.bytes, sha256: file.sha256 });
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
    filterSha256: fullSha256(filter).toString('hex'),
  };
}
