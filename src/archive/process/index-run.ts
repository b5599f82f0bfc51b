/**
 * One run of the archive trace index (archive-trace-index.ts): an immutable hash table with the traces of some files,
 * in 65,536 buckets.
 *
 *   run:     checksum u32 | end of each bucket u32, counted in entries | buckets
 *   bucket:  checksum u32 | entries: lower 32 bits of the fingerprint u32, file and row group u32
 *
 * The upper 16 bits of a fingerprint select its bucket. The header is written last, so a partially written run fails
 * its checksum.
 */
import { type FileHandle, open } from 'node:fs/promises';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { KiB } from '../../common/units.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import type { Fingerprint } from '../../store/blocks/fingerprint.ts';
import { verifyChecksum, checksumBytes, toDataView, writeChecksum } from '../../store/record.ts';
import type { FilterReader } from '../filter-file.ts';

export const bucketCount = 65_536;
const headerBytes = checksumBytes + 4 * bucketCount;
const entryBytes = 8;
/** An upper bound on the number of row groups in a file. An entry stores `fileNumber * maxRowGroups + rowGroup`. */
const maxRowGroups = 1_024;
export const maxIndexedFiles = 2 ** 32 / maxRowGroups;
/** A merge copies about this many bytes per step, so that it does not block the node's other work. */
const mergeStepBytes = 512 * KiB;
const maxBucketsPerStep = 1_024;
const noEntries = new Uint8Array(0);

interface BucketedEntries {
  /** The end of each bucket, counted in entries. */
  readonly bucketEnds: Uint32Array;
  /** Returns the entries of each bucket in [firstBucket, endBucket). */
  readonly readBuckets: (firstBucket: number, endBucket: number) => Promise<readonly Uint8Array[]>;
}

export interface IndexRun extends BucketedEntries {
  readonly name: string;
  readonly file: FileHandle;
}

const getBucket = (fingerprint: Fingerprint): number => Math.floor(fingerprint / 0x1_0000_0000);
const getLowBits = (fingerprint: Fingerprint): number => fingerprint % 0x1_0000_0000;
const toFingerprint = (bucket: number, lowBits: number): Fingerprint =>
  (bucket * 0x1_0000_0000 + (lowBits >>> 0)) as Fingerprint;
const getBucketStart = (bucketEnds: Uint32Array, bucket: number): number =>
  bucket === 0 ? 0 : (bucketEnds[bucket - 1] as number);
export const countEntries = ({ bucketEnds }: BucketedEntries): number => bucketEnds[bucketCount - 1] as number;
export const computeRunBytes = (entryCount: number): number =>
  headerBytes + checksumBytes * bucketCount + entryBytes * entryCount;

/** Returns the row groups that may contain the trace, keyed by file number. */
export async function findRowGroups(
  runs: readonly IndexRun[],
  fingerprint: Fingerprint,
): Promise<ReadonlyMap<number, readonly number[]>> {
  const [bucket, lowBits] = [getBucket(fingerprint), getLowBits(fingerprint)];
  const groupsByFile = new Map<number, number[]>();
  // Start all reads immediately, because a merge may replace a run at any time. Its file is closed only after pending
  // reads finish.
  for (const [entries] of await Promise.all(runs.map(({ readBuckets }) => readBuckets(bucket, bucket + 1)))) {
    const view = toDataView(entries as Uint8Array);
    for (let offset = 0; offset < view.byteLength; offset += entryBytes) {
      if (view.getUint32(offset) !== lowBits) continue;
      const packedLocation = view.getUint32(offset + 4);
      const fileNumber = Math.floor(packedLocation / maxRowGroups);
      groupsByFile.set(fileNumber, [...(groupsByFile.get(fileNumber) ?? []), packedLocation % maxRowGroups]);
    }
  }
  return groupsByFile;
}

/** One side of a join: some files, by number, and the runs that have their entries. */
export interface JoinSide {
  readonly fileNumbers: ReadonlySet<number>;
  readonly runs: readonly IndexRun[];
}

/** Returns the fingerprints in [firstBucket, endBucket) that files of both sides have (a hash join on `left`). */
export async function joinBuckets(
  left: JoinSide,
  right: JoinSide,
  firstBucket: number,
  endBucket: number,
): Promise<(readonly [fingerprint: Fingerprint, leftFile: number, rightFile: number])[]> {
  const read = ({ runs }: JoinSide) => Promise.all(runs.map((run) => run.readBuckets(firstBucket, endBucket)));
  // Start all reads immediately, as in `findRowGroups`.
  const [leftRuns, rightRuns] = await Promise.all([read(left), read(right)]);
  const pairs: (readonly [Fingerprint, number, number])[] = [];
  for (let bucket = firstBucket; bucket < endBucket; bucket += 1) {
    const leftFiles = new Map<number, Set<number>>();
    for (const buckets of leftRuns)
      visitEntries(buckets[bucket - firstBucket], (lowBits, fileNumber) => {
        if (left.fileNumbers.has(fileNumber)) leftFiles.getOrInsertComputed(lowBits, () => new Set()).add(fileNumber);
      });
    if (leftFiles.size === 0) continue;
    for (const buckets of rightRuns)
      visitEntries(buckets[bucket - firstBucket], (lowBits, fileNumber) => {
        const matches = leftFiles.get(lowBits);
        if (matches === undefined || !right.fileNumbers.has(fileNumber)) return;
        for (const leftFile of matches) pairs.push([toFingerprint(bucket, lowBits), leftFile, fileNumber]);
      });
  }
  return pairs;
}

/** `lowBits` is signed, which makes it a cheaper key. */
function visitEntries(entries: Uint8Array | undefined, visit: (lowBits: number, fileNumber: number) => void): void {
  if (entries === undefined || entries.length === 0) return;
  const view = toDataView(entries);
  for (let offset = 0; offset < entries.length; offset += entryBytes)
    visit(view.getInt32(offset), Math.floor(view.getUint32(offset + 4) / maxRowGroups));
}

/** Returns the number of entries of each file. It reads the whole run. */
export async function countEntriesByFile(run: BucketedEntries, signal: AbortSignal): Promise<Map<number, number>> {
  const [counts, bucketsPerStep] = [new Map<number, number>(), computeBucketsPerStep([run])];
  for (let firstBucket = 0; firstBucket < bucketCount; firstBucket += bucketsPerStep) {
    signal.throwIfAborted();
    for (const entries of await run.readBuckets(firstBucket, firstBucket + bucketsPerStep))
      visitEntries(entries, (_, fileNumber) => counts.set(fileNumber, (counts.get(fileNumber) ?? 0) + 1));
  }
  return counts;
}

/** Sorts the traces of these filters, which are keyed by file number, into buckets (counting sort). */
export async function buildEntries(filters: ReadonlyMap<number, FilterReader>): Promise<BucketedEntries> {
  const bucketEnds = new Uint32Array(bucketCount);
  for (const filter of filters.values()) {
    for (const [fingerprint] of filter.listTraces())
      bucketEnds[getBucket(fingerprint)] = (bucketEnds[getBucket(fingerprint)] as number) + 1;
    await nextTurn();
  }
  for (let bucket = 1; bucket < bucketCount; bucket += 1)
    bucketEnds[bucket] = (bucketEnds[bucket] as number) + getBucketStart(bucketEnds, bucket);
  const nextEntryByBucket = new Uint32Array(bucketCount);
  nextEntryByBucket.set(bucketEnds.subarray(0, -1), 1);
  const bytes = new Uint8Array(entryBytes * (bucketEnds[bucketCount - 1] as number));
  const view = toDataView(bytes);
  for (const [fileNumber, filter] of filters) {
    for (const [fingerprint, group] of filter.listTraces()) {
      const entryIndex = nextEntryByBucket[getBucket(fingerprint)] as number;
      nextEntryByBucket[getBucket(fingerprint)] = entryIndex + 1;
      view.setUint32(entryBytes * entryIndex, getLowBits(fingerprint));
      view.setUint32(entryBytes * entryIndex + 4, fileNumber * maxRowGroups + group);
    }
    await nextTurn();
  }
  const getBucketEntries = (bucket: number): Uint8Array => {
    const [start, end] = [getBucketStart(bucketEnds, bucket), bucketEnds[bucket] as number];
    return start === end ? noEntries : bytes.subarray(entryBytes * start, entryBytes * end);
  };
  return {
    bucketEnds,
    readBuckets: async (firstBucket, endBucket) =>
      Array.from({ length: endBucket - firstBucket }, (_, i) => getBucketEntries(firstBucket + i)),
  };
}

export interface WriteRunOptions {
  readonly droppedFileNumbers: ReadonlySet<number>;
  readonly signal: AbortSignal;
}

/** Merges the entries of `sources` into one run file. */
export async function writeRun(
  path: string,
  sources: readonly BucketedEntries[],
  { droppedFileNumbers, signal }: WriteRunOptions,
): Promise<void> {
  const bucketsPerStep = computeBucketsPerStep(sources);
  const header = new Uint8Array(headerBytes);
  const headerView = toDataView(header);
  let entryCount = 0;
  const file = await open(path, 'w');
  try {
    await file.writeFile(header);
    for (let firstBucket = 0; firstBucket < bucketCount; firstBucket += bucketsPerStep) {
      signal.throwIfAborted();
      const bucketsBySource = await Promise.all(
        sources.map((source) => source.readBuckets(firstBucket, firstBucket + bucketsPerStep)),
      );
      const chunkBytes = bucketsBySource
        .flat()
        .reduce((sum, { length }) => sum + length, checksumBytes * bucketsPerStep);
      const bytes = new Uint8Array(chunkBytes);
      let offset = 0;
      for (let bucketOffset = 0; bucketOffset < bucketsPerStep; bucketOffset += 1) {
        const start = offset;
        offset += checksumBytes;
        for (const source of bucketsBySource) {
          const entries = source[bucketOffset] ?? noEntries;
          if (entries.length === 0) continue;
          const output = droppedFileNumbers.size === 0 ? entries : omitFiles(entries, droppedFileNumbers);
          bytes.set(output, offset);
          offset += output.length;
        }
        if (offset > start + checksumBytes) writeChecksum(bytes.subarray(start, offset));
        entryCount += (offset - start - checksumBytes) / entryBytes;
        headerView.setUint32(checksumBytes + 4 * (firstBucket + bucketOffset), entryCount);
      }
      await file.writeFile(bytes.subarray(0, offset));
    }
    writeChecksum(header);
    await file.write(header, 0, headerBytes, 0);
  } finally {
    await file.close();
  }
}

export function computeBucketsPerStep(sources: readonly BucketedEntries[]): number {
  const meanBucketBytes =
    checksumBytes + (entryBytes * sources.reduce((sum, source) => sum + countEntries(source), 0)) / bucketCount;
  return Math.min(maxBucketsPerStep, 2 ** Math.max(0, Math.floor(Math.log2(mergeStepBytes / meanBucketBytes))));
}

function omitFiles(entries: Uint8Array, fileNumbers: ReadonlySet<number>): Uint8Array {
  const output = Uint8Array.from(entries);
  const view = toDataView(output);
  let outputOffset = 0;
  for (let offset = 0; offset < output.length; offset += entryBytes) {
    const packedLocation = view.getUint32(offset + 4);
    if (fileNumbers.has(Math.floor(packedLocation / maxRowGroups))) continue;
    view.setUint32(outputOffset, view.getUint32(offset));
    view.setUint32(outputOffset + 4, packedLocation);
    outputOffset += entryBytes;
  }
  return output.subarray(0, outputOffset);
}

/** Opens a run file. Throws `CorruptionError` if its header is corrupt. Later reads throw it for a corrupt bucket. */
export async function openRun(directory: string, name: string): Promise<IndexRun> {
  const file = await open(join(directory, name));
  const errorContext = `archive trace index (${name})`;
  const readBytes = async (start: number, length: number): Promise<Uint8Array> => {
    const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(length), 0, length, start);
    if (bytesRead < length) throw new CorruptionError(errorContext, 'data is truncated');
    return buffer;
  };
  try {
    const header = toDataView(verifyChecksum(await readBytes(0, headerBytes), errorContext));
    const bucketEnds = new Uint32Array(bucketCount);
    for (let bucket = 0; bucket < bucketCount; bucket += 1) bucketEnds[bucket] = header.getUint32(4 * bucket);
    const getBucketOffset = (bucket: number): number =>
      headerBytes + checksumBytes * bucket + entryBytes * getBucketStart(bucketEnds, bucket);
    const readBuckets = async (firstBucket: number, endBucket: number): Promise<Uint8Array[]> => {
      const start = getBucketOffset(firstBucket);
      const bytes = await readBytes(start, getBucketOffset(endBucket) - start);
      return Array.from({ length: endBucket - firstBucket }, (_, i) => {
        const bucket = firstBucket + i;
        if (getBucketStart(bucketEnds, bucket) === bucketEnds[bucket]) return noEntries;
        const stored = bytes.subarray(getBucketOffset(bucket) - start, getBucketOffset(bucket + 1) - start);
        return verifyChecksum(stored, errorContext);
      });
    };
    return { name, file, bucketEnds, readBuckets };
  } catch (error) {
    await file.close();
    throw error;
  }
}
