/**
 * An on-disk signature file that identifies the old windows that may contain a trace. The newest windows keep their
 * Bloom filters in memory (bloom-filter.ts), but a week at 5,000 spans per second would take 370 MB, so the filters are
 * limited to `traceFilterBytesMax`. For older windows, a signature of each trace is stored on disk, and a lookup reads
 * one record per group of 64 windows. Invariant:
 *
 *   a window whose filter is not in memory has signatures for all of its traces
 *
 * A signature is two bytes of the fingerprint. The false positive rate is about one window in 2,000.
 */
import type { KeyValueOperation } from '../../platform/key-value.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import { CorruptionError } from '../storage-errors.ts';
import type { Limiter } from '../../platform/semaphore.ts';
import { ByteWriter, VarintReader } from '../varint.ts';
import { signaturesKey, verifyRecord, addRecordChecksum, type StoredWindow } from './index-records.ts';
import { postingBucketCount, getPostingBucket, type Posting } from './postings.ts';

/** The number of consecutive windows whose signatures are stored in the same records. */
const windowsPerGroup = 64;

/** A group's signatures are stored under its last window, and expire with it. */
export const getLastWindowInGroup = (windowNumber: number): number =>
  windowNumber - (windowNumber % windowsPerGroup) + windowsPerGroup - 1;

export const isUnsignedGroupStart = ({ number, hasSignatures }: StoredWindow): boolean =>
  number % windowsPerGroup === 0 && !hasSignatures;

const getSignature = (fingerprint: Fingerprint): number => Math.floor(fingerprint / postingBucketCount) & 0xffff;

/**
 * Returns the oldest group of windows that is ready for signatures. Returns null if there is none, or if all Bloom
 * filters fit into `maxBytes`.
 */
export function findNextSignatureGroup(
  windows: readonly StoredWindow[],
  maxBytes: number,
): readonly StoredWindow[] | null {
  if (windows.reduce((sum, { filterBytes }) => sum + filterBytes, 0) <= maxBytes) return null;
  // A window that a purge replaces while its group's signatures are being written keeps its filter, so the other
  // windows of the group may already have signatures.
  const groupStart = windows.findIndex(isUnsignedGroupStart);
  const group = groupStart < 0 ? [] : windows.slice(groupStart, groupStart + windowsPerGroup);
  // A window's record includes its Bloom filter, so the filter can be dropped only if no backfill will rewrite the
  // record.
  return group.length === windowsPerGroup && group.every(({ isComplete }) => isComplete) ? group : null;
}

interface SignatureBucket {
  /** The number of signatures of each window. */
  readonly counts: Uint32Array;
  /** The signatures of all windows, concatenated. */
  readonly signatures: ByteWriter;
}

/** Builds the signature records of one group of windows. */
export class SignatureWriter {
  readonly #lastWindow: number;
  readonly #buckets: readonly SignatureBucket[] = Array.from({ length: postingBucketCount }, () => ({
    counts: new Uint32Array(windowsPerGroup),
    signatures: new ByteWriter(),
  }));

  constructor([firstWindow]: readonly StoredWindow[]) {
    this.#lastWindow = getLastWindowInGroup(firstWindow?.number ?? 0);
  }

  /** Adds all traces in one bucket of a window. Windows must be added in order. */
  add({ number }: StoredWindow, bucket: number, postings: readonly Posting[]): void {
    const { counts, signatures } = this.#buckets[bucket] as SignatureBucket;
    counts[number % windowsPerGroup] = postings.length;
    for (const { fingerprint } of postings) {
      const signature = getSignature(fingerprint);
      signatures.writeByte(signature >>> 8);
      signatures.writeByte(signature & 0xff);
    }
  }

  /** The records must be written in one batch, because the presence of the first one implies that all exist. */
  get records(): KeyValueOperation[] {
    return this.#buckets.map(({ counts, signatures }, bucket) => {
      const record = new ByteWriter();
      record.writeVarints(counts);
      record.writeBytes(signatures.bytes);
      const key = signaturesKey(this.#lastWindow, bucket);
      return { type: 'put', key, value: addRecordChecksum(key, record.bytes) };
    });
  }
}

export class SignatureReader {
  readonly #readRecords: (keys: readonly Uint8Array[]) => Promise<(Uint8Array | undefined)[]>;

  constructor(readRecords: (keys: readonly Uint8Array[]) => Promise<(Uint8Array | undefined)[]>) {
    this.#readRecords = readRecords;
  }

  /** Returns those of `windows`, which must be in order, that may contain the trace. Rejects with `CorruptionError`. */
  async filterWindows(
    windows: readonly StoredWindow[],
    fingerprint: Fingerprint,
    limiter: Limiter,
  ): Promise<StoredWindow[]> {
    // A large node has over 100,000 windows, so the two passes over them avoid allocations and hash tables.
    const groupLastWindows: number[] = [];
    for (let position = 0, groupLast = -1; position < windows.length; position += 1) {
      const window = windows[position] as StoredWindow;
      if (window.number > groupLast && window.hasSignatures)
        groupLastWindows.push((groupLast = getLastWindowInGroup(window.number)));
    }
    if (groupLastWindows.length === 0) return windows.filter((window) => window.mayContain(fingerprint));
    const keys = groupLastWindows.map((lastWindow) => signaturesKey(lastWindow, getPostingBucket(fingerprint)));
    const records = await limiter(() => this.#readRecords(keys));
    const matches = keys.map((key, group) => matchWindows(key, records[group], fingerprint));
    let group = 0;
    return windows.filter((window) => {
      const groupLast = getLastWindowInGroup(window.number);
      while (group + 1 < groupLastWindows.length && (groupLastWindows[group] as number) < groupLast) group += 1;
      // Keep any window whose group was not read, even if it has gained signatures in the meantime.
      const isRuledOut =
        groupLastWindows[group] === groupLast &&
        !(matches[group] as number[]).includes(window.number % windowsPerGroup);
      return !isRuledOut && window.mayContain(fingerprint);
    });
  }

  /**
   * Returns the first fingerprint whose signature the window lacks. Returns null if there is none, or if the window
   * still uses its Bloom filter.
   */
  async findMissingFingerprint(
    window: StoredWindow,
    fingerprintsByBucket: ReadonlyMap<number, readonly Fingerprint[]>,
  ): Promise<Fingerprint | null> {
    if (!window.hasSignatures) return null;
    const keys = [...fingerprintsByBucket.keys()].map((bucket) =>
      signaturesKey(getLastWindowInGroup(window.number), bucket),
    );
    const records = await this.#readRecords(keys);
    for (const [i, fingerprints] of [...fingerprintsByBucket.values()].entries())
      for (const fingerprint of fingerprints)
        if (!matchWindows(keys[i] as Uint8Array, records[i], fingerprint).includes(window.number % windowsPerGroup))
          return fingerprint;
    return null;
  }
}

/** Returns the positions in the group of the windows that have the trace's signature. */
function matchWindows(key: Uint8Array, record: Uint8Array | undefined, fingerprint: Fingerprint): number[] {
  const location = 'trace signature record';
  const bytes = verifyRecord(key, record, location);
  const reader = new VarintReader(bytes);
  const counts = reader.readUint32Array(windowsPerGroup);
  const signature = getSignature(fingerprint);
  const [high, low] = [signature >>> 8, signature & 0xff];
  // Nearly all records lack the signature, so search the whole record natively.
  const buffer = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  const matches: number[] = [];
  let { offset } = reader;
  for (let window = 0, found = buffer.indexOf(high, offset); window < counts.length; window += 1) {
    offset += 2 * (counts[window] as number);
    for (; found >= 0 && found < offset; found = buffer.indexOf(high, found + 1))
      if ((offset - found) % 2 === 0 && bytes[found + 1] === low) matches.push(window);
  }
  if (offset !== bytes.length) throw new CorruptionError(location, 'data is truncated');
  return matches;
}
