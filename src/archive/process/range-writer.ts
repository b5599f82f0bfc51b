/** Writes the spans of a range of the log into the archive: one file for each time that some of its traces are kept. */
import { createHash } from 'node:crypto';
import type { Codec } from '../../platform/codec.ts';
import type { Entry, LogIndex } from '../../raft/types.ts';
import type { Fingerprint } from '../../store/blocks/fingerprint.ts';
import type { ArchivedFile, KeepRule } from '../../store/log/archive-record.ts';
import { filterKey, formatFileName, spansKey } from '../file-name.ts';
import { treeOf } from '../proofs/hash-tree.ts';
import { writeFile, type WrittenFile } from './parquet/file-writer.ts';
import { keepName, KeptTraces } from './kept-traces.ts';
import type { ObjectStore } from './object-store/place.ts';
import { spansOfBlocks } from './parquet/row-groups.ts';

/** What the writer needs of an entry. */
export type BlockEntry = Pick<Entry, 'index' | 'kind' | 'timeMs' | 'payload'>;

export interface LogRange {
  readonly epoch: string;
  /** Of the range; null: the first and the last of `entries`. */
  readonly first: LogIndex | null;
  readonly last: LogIndex | null;
  /** Empty: all traces are kept for ever. */
  readonly keep: readonly KeepRule[];
  readonly proofs?: boolean;
  /** `entries` has no trace that was deleted up to this entry. */
  readonly cleanTo: LogIndex;
  /** Each call begins anew. With rules, it is called more than once. */
  readonly entries: () => AsyncIterable<BlockEntry>;
  /** Those beside the range, which also say how long a trace is kept. */
  readonly around?: () => AsyncIterable<BlockEntry>;
}

/** Returns no files if the range has no spans. */
export async function writeFiles(place: ObjectStore, codec: Codec, range: LogRange): Promise<readonly ArchivedFile[]> {
  const traces = new KeptTraces(range.keep);
  if (range.keep.length > 0) {
    for await (const { kind, payload } of range.entries()) if (kind === 'block') traces.add(payload, codec);
    for await (const { payload } of range.around?.() ?? []) traces.addAround(payload, codec);
  }
  const files: ArchivedFile[] = [];
  for (const days of range.keep.length > 0 ? traces.days : [Infinity]) {
    const takes = range.keep.length > 0 ? (trace: Fingerprint) => traces.daysOf(trace) === days : null;
    const file = await writeOne(place, { codec, takes, keep: keepName(days) }, range);
    if (file !== null) files.push(file);
  }
  return files;
}

interface One {
  readonly codec: Codec;
  readonly keep: string;
  /** null: all traces. */
  readonly takes: ((trace: Fingerprint) => boolean) | null;
}

async function writeOne(place: ObjectStore, { keep, ...options }: One, range: LogRange): Promise<ArchivedFile | null> {
  const path = await place.draft();
  let [first, last, times]: [LogIndex | null, LogIndex | null, number[]] = [range.first, range.last, []];
  async function* blocks(): AsyncGenerator<Uint8Array, void, undefined> {
    for await (const { index, kind, timeMs, payload } of range.entries()) {
      first ??= index;
      if (range.last === null) last = index;
      if (kind !== 'block') continue;
      times = [times[0] ?? timeMs, timeMs];
      yield payload;
    }
  }
  const written = await writeFile(path, spansOfBlocks(blocks(), options), { proofs: range.proofs ?? false });
  const [firstMs, lastMs] = times;
  if (written === null || first === null || last === null || firstMs === undefined || lastMs === undefined) return null;
  const { cleanTo } = range;
  const name = formatFileName({ epoch: range.epoch, keep, first, last, firstMs, cleanTo });
  return storeFile(place, { name, first, last, firstMs, lastMs, cleanTo }, { path, written });
}

/** Brings a file that was written to `path` into the archive. */
export async function storeFile(
  place: ObjectStore,
  {
    name,
    first,
    last,
    firstMs,
    lastMs,
    cleanTo,
  }: Pick<ArchivedFile, 'name' | 'first' | 'last' | 'firstMs' | 'lastMs' | 'cleanTo'>,
  { path, written }: { readonly path: string; readonly written: WrittenFile },
): Promise<ArchivedFile> {
  const { filter: ofFile, leaves, md5, earliestNanos, latestNanos, ...file } = written;
  const filter = leaves === null ? ofFile : Buffer.concat([ofFile, leaves]);
  // Where a Parquet file is, its filter is, too.
  await place.putBytes(filterKey(name), filter);
  await place.put(spansKey(name), { path, md5, bytes: file.bytes, sha256: file.sha256 });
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
    ...(leaves === null ? {} : { tree: treeOf(leaves) }),
    filterSha256: createHash('sha256').update(filter).digest('hex'),
  };
}
