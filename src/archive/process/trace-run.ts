/**
 * A run of the table of archived traces (trace-filters.ts): the traces of some files in 65,536 buckets.
 *
 *   run:     checksum u32 | where each bucket ends u32, in entries | buckets
 *   bucket:  checksum u32 | entries: lower 32 bits of the fingerprint u32, file and row group u32
 *
 * The upper 16 bits of a fingerprint are its bucket. The beginning is written last, so a half-written run is damaged.
 */
import { type FileHandle, open } from 'node:fs/promises';
import { join } from 'node:path';
import { setImmediate as nextTurn } from 'node:timers/promises';
import { KiB } from '../../common/units.ts';
import { CorruptionError } from '../../store/storage-errors.ts';
import type { Fingerprint } from '../../store/blocks/fingerprint.ts';
import { verifyChecksum, checksumBytes, toDataView, writeChecksum } from '../../store/record.ts';
import type { FilterReader } from '../filter-file.ts';

const bucketCount = 65_536;
const headBytes = checksumBytes + 4 * bucketCount;
const entryBytes = 8;
/** More than a file has row groups. */
const groupsMax = 1_024;
/** A merge copies about this many bytes at a time, because the node has other work. */
const stepBytes = 512 * KiB;
const stepBucketsMax = 1_024;
const none = new Uint8Array(0);

/** Entries by bucket. */
interface Entries {
  /** Where each bucket ends. */
  readonly ends: Uint32Array;
  /** Those of each of the buckets [from, to). */
  readonly read: (from: number, to: number) => Promise<readonly Uint8Array[]>;
}

export interface Run extends Entries {
  readonly name: string;
  readonly file: FileHandle;
}

const bucketOf = (fingerprint: Fingerprint): number => Math.floor(fingerprint / 0x1_0000_0000);
const restOf = (fingerprint: Fingerprint): number => fingerprint % 0x1_0000_0000;
const startOf = (ends: Uint32Array, bucket: number): number => (bucket === 0 ? 0 : (ends[bucket - 1] as number));
export const lengthOf = ({ ends }: Entries): number => ends[bucketCount - 1] as number;

/** The row groups that may have the trace, by the number of their file. */
export async function groupsIn(
  runs: readonly Run[],
  fingerprint: Fingerprint,
): Promise<ReadonlyMap<number, readonly number[]>> {
  const [bucket, rest] = [bucketOf(fingerprint), restOf(fingerprint)];
  const groups = new Map<number, number[]>();
  // All reads begin at once, because a run can be replaced meanwhile. Its file is closed after them.
  for (const [entries] of await Promise.all(runs.map(({ read }) => read(bucket, bucket + 1)))) {
    const view = toDataView(entries as Uint8Array);
    for (let at = 0; at < view.byteLength; at += entryBytes) {
      if (view.getUint32(at) !== rest) continue;
      const place = view.getUint32(at + 4);
      const number = Math.floor(place / groupsMax);
      groups.set(number, [...(groups.get(number) ?? []), place % groupsMax]);
    }
  }
  return groups;
}

/** The traces of these filters. The first filter is that of file number `first`. */
export async function entriesOf(filters: readonly FilterReader[], first: number): Promise<Entries> {
  const ends = new Uint32Array(bucketCount);
  for (const filter of filters) {
    for (const [fingerprint] of filter.traces())
      ends[bucketOf(fingerprint)] = (ends[bucketOf(fingerprint)] as number) + 1;
    await nextTurn();
  }
  for (let bucket = 1; bucket < bucketCount; bucket += 1)
    ends[bucket] = (ends[bucket] as number) + startOf(ends, bucket);
  const next = new Uint32Array(bucketCount);
  next.set(ends.subarray(0, -1), 1);
  const bytes = new Uint8Array(entryBytes * (ends[bucketCount - 1] as number));
  const view = toDataView(bytes);
  for (const [at, filter] of filters.entries()) {
    for (const [fingerprint, group] of filter.traces()) {
      const entry = next[bucketOf(fingerprint)] as number;
      next[bucketOf(fingerprint)] = entry + 1;
      view.setUint32(entryBytes * entry, restOf(fingerprint));
      view.setUint32(entryBytes * entry + 4, (first + at) * groupsMax + group);
    }
    await nextTurn();
  }
  const inBucket = (bucket: number): Uint8Array => {
    const [start, end] = [startOf(ends, bucket), ends[bucket] as number];
    return start === end ? none : bytes.subarray(entryBytes * start, entryBytes * end);
  };
  return { ends, read: async (from, to) => Array.from({ length: to - from }, (_, n) => inBucket(from + n)) };
}

export interface RunOptions {
  /** New numbers of the files, by their old ones. Files without one are left out. null: all files keep theirs. */
  readonly numbers: ReadonlyMap<number, number> | null;
  readonly signal: AbortSignal;
}

/** Writes all entries of `parts` as one run. */
export async function writeRun(
  path: string,
  parts: readonly Entries[],
  { numbers, signal }: RunOptions,
): Promise<void> {
  const bucketBytes = checksumBytes + (entryBytes * parts.reduce((sum, part) => sum + lengthOf(part), 0)) / bucketCount;
  const step = Math.min(stepBucketsMax, 2 ** Math.max(0, Math.floor(Math.log2(stepBytes / bucketBytes))));
  const head = new Uint8Array(headBytes);
  const ends = toDataView(head);
  let end = 0;
  const file = await open(path, 'w');
  try {
    await file.writeFile(head);
    for (let from = 0; from < bucketCount; from += step) {
      signal.throwIfAborted();
      const read = await Promise.all(parts.map((part) => part.read(from, from + step)));
      const size = read.flat().reduce((sum, { length }) => sum + length, checksumBytes * step);
      const bytes = new Uint8Array(size);
      let at = 0;
      for (let n = 0; n < step; n += 1) {
        const start = at;
        at += checksumBytes;
        for (const part of read) {
          const entries = part[n] ?? none;
          if (entries.length === 0) continue;
          const kept = numbers === null ? entries : renumbered(entries, numbers);
          bytes.set(kept, at);
          at += kept.length;
        }
        if (at > start + checksumBytes) writeChecksum(bytes.subarray(start, at));
        end += (at - start - checksumBytes) / entryBytes;
        ends.setUint32(checksumBytes + 4 * (from + n), end);
      }
      await file.writeFile(bytes.subarray(0, at));
    }
    writeChecksum(head);
    await file.write(head, 0, headBytes, 0);
  } finally {
    await file.close();
  }
}

function renumbered(entries: Uint8Array, numbers: ReadonlyMap<number, number>): Uint8Array {
  const kept = Uint8Array.from(entries);
  const view = toDataView(kept);
  let end = 0;
  for (let at = 0; at < kept.length; at += entryBytes) {
    const place = view.getUint32(at + 4);
    const number = numbers.get(Math.floor(place / groupsMax));
    if (number === undefined) continue;
    view.setUint32(end, view.getUint32(at));
    view.setUint32(end + 4, number * groupsMax + (place % groupsMax));
    end += entryBytes;
  }
  return kept.subarray(0, end);
}

/** Throws `DamagedError`, as its reads do. */
export async function openRun(directory: string, name: string): Promise<Run> {
  const file = await open(join(directory, name));
  const where = `the table of archived traces (${name})`;
  const bytesAt = async (start: number, length: number): Promise<Uint8Array> => {
    const { buffer, bytesRead } = await file.read(Buffer.allocUnsafe(length), 0, length, start);
    if (bytesRead < length) throw new CorruptionError(where, 'it is cut');
    return buffer;
  };
  try {
    const head = toDataView(verifyChecksum(await bytesAt(0, headBytes), where));
    const ends = new Uint32Array(bucketCount);
    for (let bucket = 0; bucket < bucketCount; bucket += 1) ends[bucket] = head.getUint32(4 * bucket);
    const placeOf = (bucket: number): number => headBytes + checksumBytes * bucket + entryBytes * startOf(ends, bucket);
    const read = async (from: number, to: number): Promise<Uint8Array[]> => {
      const start = placeOf(from);
      const bytes = await bytesAt(start, placeOf(to) - start);
      return Array.from({ length: to - from }, (_, n) => {
        if (startOf(ends, from + n) === ends[from + n]) return none;
        return verifyChecksum(bytes.subarray(placeOf(from + n) - start, placeOf(from + n + 1) - start), where);
      });
    };
    return { name, file, ends, read };
  } catch (error) {
    await file.close();
    throw error;
  }
}
