/**
 * The only way to read the contents of archive files. Every byte that it returns belongs to a file with the size and
 * the SHA-256 that the log records.
 *
 * The first read of a Parquet file hashes all of it, and records a digest of each block (block-digests.ts). Every later
 * read fetches whole blocks and compares them with those digests, so it also detects a file that changed afterward.
 *
 * A fault of one file rejects with `ArchiveFileError`. An outage of the store rejects with any other error.
 */
import { createHash } from 'node:crypto';
import { performance } from 'node:perf_hooks';
import { toError } from '../../common/errors.ts';
import { MiB } from '../../common/units.ts';
import { fullSha256 } from '../../platform/digest.ts';
import { realClock } from '../../platform/real/clock.ts';
import { Semaphore } from '../../platform/semaphore.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import {
  ArchiveFileError,
  type ArchiveListener,
  type FileFault,
  listSkippedFiles,
} from '../../common/archive-faults.ts';
import { toFilterKey, toParquetKey } from '../file-name.ts';
import {
  BlockDigestCache,
  type Checksum,
  digestBlockSizeBytes,
  blockDigestSizeBytes,
} from '../../object-store/block-digests.ts';
import { type ObjectStore, ColdStorageError, StoreUnreachableError } from '../../object-store/object-store.ts';

/** A Parquet file or a filter, as the log records it. */
export interface RecordedObject extends Checksum {
  readonly key: string;
}

export const toParquetObject = ({ name, bytes, sha256 }: ArchivedFile): RecordedObject => ({
  key: toParquetKey(name),
  bytes,
  sha256,
});

export const toFilterObject = ({ name, filterBytes, filterSha256 }: ArchivedFile): RecordedObject => ({
  key: toFilterKey(name),
  bytes: filterBytes,
  sha256: filterSha256,
});

/** Receives a file chunk by chunk, before it is verified. */
type ChunkConsumer = (chunk: Uint8Array) => void | Promise<void>;

/** Must be a multiple of `digestBlockSizeBytes`. */
const chunkBytes = 4 * MiB;
const downloadConcurrency = 4;
/**
 * Faults are cached, so that a large corrupt file is not downloaded again for every trace that a search finds in it.
 */
const faultCacheTtlMs = 15_000;

export interface VerifyingReaderOptions {
  /** A directory in which to persist block digests across restarts. */
  readonly digestDirectory?: string;
  readonly listener?: ArchiveListener;
  /** Aborts all downloads. */
  readonly signal?: AbortSignal;
}

export class VerifyingReader {
  readonly store: ObjectStore;
  readonly #options: VerifyingReaderOptions;
  readonly #digestCache: BlockDigestCache;
  readonly #limitDownloads = new Semaphore({ clock: realClock, permits: downloadConcurrency }).createLimiter();
  /** Downloads in progress, by key. Concurrent reads share one download. */
  readonly #pendingVerifications = new Map<string, Promise<Buffer>>();
  readonly #recentFaults = new Map<string, { readonly error: ArchiveFileError; readonly expiresAtMs: number }>();
  /** Faults in files that have the recorded hash, by key. A matching hash must not clear them. */
  readonly #inconsistencies = new Map<string, FileFault>();

  constructor(store: ObjectStore, options: VerifyingReaderOptions = {}) {
    this.store = store;
    this.#options = options;
    this.#digestCache = new BlockDigestCache(options.digestDirectory ?? null);
  }

  /** Downloads a Parquet file and its filter, bypassing the cache, and returns their faults. */
  async verify(file: ArchivedFile): Promise<readonly FileFault[]> {
    const faults: FileFault[] = [];
    for (const check of [
      () => this.#hashBlocks(toParquetObject(file)),
      () => this.streamVerified(toFilterObject(file), () => {}),
    ])
      await check().catch((error: unknown) => {
        if (!(error instanceof ArchiveFileError)) throw error;
        faults.push(...listSkippedFiles(error));
      });
    return faults;
  }

  /** Reports a file that has the recorded hash, but contradicts itself. It remains readable. */
  reportInconsistency({ key }: RecordedObject, reason: string): FileFault {
    const fault: FileFault = { name: key, problem: 'corrupt', reason };
    this.#inconsistencies.set(key, fault);
    this.#options.listener?.({ kind: 'checked', name: key, fault });
    return fault;
  }

  /** Verifies the file unless its block digests are cached. */
  async ensureVerified(object: RecordedObject): Promise<void> {
    await this.#getDigests(object);
  }

  /** Returns the bytes [start, end). */
  async read(object: RecordedObject, start: number, end: number): Promise<Uint8Array> {
    const alignedStart = start - (start % digestBlockSizeBytes);
    const alignedEnd = Math.min(object.bytes, Math.ceil(end / digestBlockSizeBytes) * digestBlockSizeBytes);
    if (start >= alignedEnd) return new Uint8Array(0);
    let digests = await this.#getDigests(object);
    for (let attempt = 1; ; attempt += 1) {
      const blocks = await this.#fetch(object.key, alignedStart, alignedEnd).catch((error: unknown) =>
        this.#reportAndThrow(object, error),
      );
      const actualDigests = blocks?.length === alignedEnd - alignedStart ? computeBlockDigests(blocks) : null;
      const digestOffset = (blockDigestSizeBytes * alignedStart) / digestBlockSizeBytes;
      if (
        blocks !== null &&
        actualDigests?.equals(digests.subarray(digestOffset, digestOffset + actualDigests.length)) === true
      )
        return blocks.subarray(start - alignedStart, end - alignedStart);
      if (attempt > 1)
        await this.#reportAndThrow(
          object,
          createFaultError(object.key, 'corrupt', 'its contents change between reads'),
        );
      // The file, the transfer or the cached digests are corrupt. Verifying the whole file against the hash in the log
      // shows which.
      digests = await this.#hashBlocks(object);
    }
  }

  async readAll(object: RecordedObject): Promise<Uint8Array> {
    const chunks: Uint8Array[] = [];
    await this.streamVerified(object, (chunk) => void chunks.push(chunk));
    return Buffer.concat(chunks);
  }

  /**
   * Passes the whole object to `consume`, and then verifies it. If the call rejects, the caller must discard the
   * chunks.
   */
  async streamVerified(object: RecordedObject, consume: ChunkConsumer): Promise<void> {
    const { key } = object;
    // Request one extra byte, to detect a file that is too long.
    const actualChecksum = await this.streamUnverified(key, consume, object.bytes + 1).catch((error: unknown) =>
      this.#reportAndThrow(object, error),
    );
    const error = compareChecksums(object, actualChecksum);
    if (error !== null) await this.#reportAndThrow(object, error);
    this.#recentFaults.delete(key);
    this.#options.listener?.({ kind: 'checked', name: key, fault: this.#inconsistencies.get(key) ?? null });
  }

  /** Passes an object to `consume` without verifying it. Returns its actual checksum, or null if it is missing. */
  streamUnverified(key: string, consume: ChunkConsumer, maxBytes = Infinity): Promise<Checksum | null> {
    return this.#limitDownloads(async () => {
      const hash = createHash('sha256');
      for (let downloadedBytes = 0; ;) {
        this.#options.signal?.throwIfAborted();
        const chunk = await this.#fetch(key, downloadedBytes, Math.min(maxBytes, downloadedBytes + chunkBytes));
        if (chunk === null) return null;
        hash.update(chunk);
        await consume(chunk);
        downloadedBytes += chunk.length;
        if (chunk.length < chunkBytes || downloadedBytes >= maxBytes)
          return { bytes: downloadedBytes, sha256: hash.digest('hex') };
      }
    });
  }

  async #getDigests(object: RecordedObject): Promise<Buffer> {
    const recentFault = this.#recentFaults.get(object.key);
    if (recentFault !== undefined && performance.now() < recentFault.expiresAtMs) throw recentFault.error;
    return (await this.#digestCache.get(object)) ?? this.#hashBlocks(object);
  }

  /** Downloads and verifies the whole object, and then caches and returns its block digests. */
  #hashBlocks(object: RecordedObject): Promise<Buffer> {
    const verifyAndHash = async (): Promise<Buffer> => {
      const parts: Buffer[] = [];
      await this.streamVerified(object, (chunk) => void parts.push(computeBlockDigests(chunk)));
      const digests = Buffer.concat(parts);
      await this.#digestCache.set(object, digests);
      return digests;
    };
    const verification =
      this.#pendingVerifications.get(object.key) ??
      verifyAndHash().finally(() => this.#pendingVerifications.delete(object.key));
    this.#pendingVerifications.set(object.key, verification);
    return verification;
  }

  /**
   * Reads a range from the store. An error counts as a fault of this file only if the rest of the store is available.
   */
  async #fetch(key: string, start: number, end: number): Promise<Uint8Array | null> {
    let bytes: Uint8Array | null;
    try {
      bytes = await this.store.read(key, start, end);
    } catch (error) {
      if (error instanceof StoreUnreachableError) throw error;
      if (error instanceof ColdStorageError)
        throw createFaultError(key, 'cold', 'it must be restored before it can be read');
      await this.store.checkAvailable();
      throw createFaultError(key, 'unreadable', describeReadError(toError(error)));
    }
    if (bytes === null) await this.store.checkAvailable();
    return bytes;
  }

  async #reportAndThrow(object: RecordedObject, error: unknown): Promise<never> {
    const [fault] = listSkippedFiles(error);
    if (!(error instanceof ArchiveFileError) || fault === undefined) throw error;
    // Drop the digests, so that the next read verifies the whole file and reports when it is intact again.
    await this.#digestCache.delete(object);
    if (error.code === 'damaged' && object.bytes > chunkBytes)
      this.#recentFaults.set(object.key, { error, expiresAtMs: performance.now() + faultCacheTtlMs });
    this.#options.listener?.({ kind: 'checked', name: object.key, fault });
    throw error;
  }
}

const createFaultError = (name: string, problem: FileFault['problem'], reason: string): ArchiveFileError =>
  new ArchiveFileError([{ name, problem, reason }]);

/** Prefers the system error code, because the message of a `DiskError` contains a hint that applies only to writes. */
function describeReadError({ message, cause }: Error): string {
  const { code } = (cause ?? {}) as NodeJS.ErrnoException;
  return code === undefined ? message.replace(/\.$/, '') : `the read failed with ${code}`;
}

function compareChecksums({ key, bytes, sha256 }: RecordedObject, actual: Checksum | null): ArchiveFileError | null {
  if (actual === null) return createFaultError(key, 'missing', '');
  if (actual.bytes < bytes)
    return createFaultError(key, 'truncated', `it has ${actual.bytes} bytes, but the log records ${bytes}`);
  if (actual.bytes > bytes)
    return createFaultError(key, 'corrupt', `it is longer than the ${bytes} bytes that the log records`);
  if (actual.sha256 !== sha256) return createFaultError(key, 'corrupt', 'its SHA-256 differs from the one in the log');
  return null;
}

function computeBlockDigests(bytes: Uint8Array): Buffer {
  const digests: Buffer[] = [];
  for (let offset = 0; offset < bytes.length; offset += digestBlockSizeBytes)
    digests.push(fullSha256(bytes.subarray(offset, offset + digestBlockSizeBytes)));
  return Buffer.concat(digests);
}
