/**
 * Finds the restored traces that have lost spans before the base of the restored log (rule BK7 in docs/protocol.md).
 * The newest snapshot of a node's markers covers the older entries, and the files between that snapshot and the base
 * cover the rest.
 */
import type { Codec } from '../platform/codec.ts';
import { asIndex, type Entry } from '../raft/types.ts';
import { BlockReader } from '../store/blocks/block-reader.ts';
import { type Fingerprint, FingerprintTable } from '../store/blocks/fingerprint.ts';
import { ExpiryMarkers } from '../store/index/expiry-markers.ts';
import { type Posting, postingBucketCount } from '../store/index/postings.ts';
import type { BaseRecord } from '../store/log/base-record.ts';
import { ignoreCorruption } from '../store/storage-errors.ts';
import { type BackupFile, openBackupFile } from './backup-file.ts';
import { mapAhead } from './read-ahead.ts';

/** These bound the search in a backup without a recent snapshot. The traces take about 300 MiB. */
const lookbackTracesMax = 8_000_000;
const lookbackFilesMax = 10_000;

export class RestoredMarkerCollector {
  readonly losses: string[] = [];
  readonly #codec: Codec;
  readonly #snapshotMarkers = new ExpiryMarkers();
  /** The traces of the files before the base. The arrays hold the bounds of their entries, by the table's ID. */
  readonly #expiredTraces = new FingerprintTable();
  readonly #firstIndexes: number[] = [];
  readonly #lastIndexes: number[] = [];
  readonly #survivorIds = new Set<number>();

  private constructor(codec: Codec) {
    this.#codec = codec;
  }

  static async load(files: readonly BackupFile[], base: BaseRecord, codec: Codec): Promise<RestoredMarkerCollector> {
    const collector = new RestoredMarkerCollector(codec);
    const baseIndex = base.position.index;
    if (baseIndex === 0) return collector;
    const snapshotThrough = await collector.#loadSnapshot(files, baseIndex);
    const olderFiles = files.filter(({ first, last }) => first <= baseIndex && last > snapshotThrough);
    const unknownThrough = await collector.#loadFiles(olderFiles.toReversed().slice(0, lookbackFilesMax), baseIndex);
    if (unknownThrough > snapshotThrough)
      collector.losses.push(
        `the marks on partly expired traces: a trace whose missing spans were all in the entries up to ${unknownThrough} appears to be whole`,
      );
    return collector;
  }

  /** Call this with every restored entry. */
  add({ kind, payload }: Entry): void {
    if (kind !== 'block' || this.#expiredTraces.size === 0) return;
    for (const fingerprint of new BlockReader(payload, this.#codec).fingerprints()) {
      const id = this.#expiredTraces.find(fingerprint);
      if (id >= 0) this.#survivorIds.add(id);
    }
  }

  finish(): ExpiryMarkers {
    const markers = new ExpiryMarkers();
    markers.addBuckets(
      Array.from(this.#survivorIds, (id) => ({
        fingerprint: this.#expiredTraces.at(id),
        indices: [...new Set([this.#firstIndexes[id] ?? 1, this.#lastIndexes[id] ?? 1])].map(asIndex),
      })),
    );
    return markers.union(this.#snapshotMarkers);
  }

  /** Returns the entry up to which the snapshot has all markers, or 0. */
  async #loadSnapshot(files: readonly BackupFile[], baseIndex: number): Promise<number> {
    const snapshots = files.flatMap(({ markers }) => markers ?? []);
    // A later snapshot lacks the traces that had expired entirely by then, but is better than none.
    const listed = snapshots.findLast(({ through }) => through <= baseIndex) ?? snapshots[0];
    const snapshot = await listed?.read().catch(ignoreCorruption(undefined));
    if (snapshot === undefined) return 0;
    const markers = ExpiryMarkers.fromBuckets(snapshot.buckets);
    const clamp = ({ fingerprint, indices }: Posting): Posting[] =>
      (indices[0] ?? Infinity) > baseIndex
        ? []
        : [{ fingerprint, indices: [...new Set(indices.map((index) => asIndex(Math.min(index, baseIndex))))] }];
    for (let bucket = 0; bucket < postingBucketCount; bucket += 1)
      this.#snapshotMarkers.addBuckets(markers.readBucket(bucket).flatMap(clamp));
    return snapshot.isComplete && snapshot.through <= baseIndex ? snapshot.through : 0;
  }

  /** `files` are newest first. Returns the newest entry up to the base whose traces remain unknown, or 0. */
  async #loadFiles(files: readonly BackupFile[], baseIndex: number): Promise<number> {
    let [unknownThrough, nextIndex] = [0, baseIndex];
    const load = async (file: BackupFile) => ({ file, traces: await this.#readTraces(file, baseIndex) });
    for await (const { file, traces } of mapAhead(files, load, ({ bytes = 0 }) => bytes)) {
      if (traces === null || file.last < nextIndex) unknownThrough ||= nextIndex;
      for (const fingerprint of traces ?? []) {
        const id = this.#expiredTraces.add(fingerprint);
        this.#lastIndexes[id] ??= Math.min(file.last, baseIndex);
        this.#firstIndexes[id] = file.first;
      }
      nextIndex = file.first - 1;
      if (this.#expiredTraces.size >= lookbackTracesMax) break;
    }
    return unknownThrough || nextIndex;
  }

  /** Returns null if neither the file nor its filter is intact. */
  async #readTraces(file: BackupFile, baseIndex: number): Promise<Iterable<Fingerprint> | null> {
    const fromFilter = file.last > baseIndex ? null : await file.readFingerprints?.().catch(ignoreCorruption(null));
    if (fromFilter != null) return fromFilter;
    const readEntries = async (): Promise<Set<Fingerprint>> => {
      const traces = new Set<Fingerprint>();
      for await (const { index, kind, payload } of (await openBackupFile(file, null)).entries) {
        if (index > baseIndex) break;
        if (kind === 'block')
          for (const trace of new BlockReader(payload, this.#codec).fingerprints()) traces.add(trace);
      }
      return traces;
    };
    return readEntries().catch(ignoreCorruption(null));
  }
}
