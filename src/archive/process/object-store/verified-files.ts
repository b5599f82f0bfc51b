/**
 * The only way to read the contents of archive files. Every byte that it returns belongs to a file with the size and the
 * SHA-256 that the log records.
 *
 * The first read of a Parquet file hashes all of it, and records a digest of each block (block-digests.ts). Every later
 * read fetches whole blocks and compares them with those digests, so it also detects a file that changed afterward.
 *
 * A fault of one file rejects with `ArchiveFileError`. An outage of the store rejects with any other error.
 */
import { createHash } from 'node:crypto';
import { performance } from 'node:perf_hooks';
import { toError } from '../../../common/errors.ts';
import { MiB } from '../../../common/units.ts';
import { fullSha256 } from '../../../platform/digest.ts';
import { realClock } from '../../../platform/real/clock.ts';
import { Semaphore } from '../../../platform/semaphore.ts';
import type { ArchivedFile } from '../../../store/log/archive-record.ts';
import {
  ArchiveFileError,
  type ArchiveListener,
  type FileFault,
  listSkippedFiles,
} from '../../../common/archive-faults.ts';
import { filterKey, spansKey } from '../../file-name.ts';
import { BlockDigests, blockBytes, digestBytes } from './block-digests.ts';
import { type ObjectStore, ColdStorageError, UnreachableError } from './place.ts';

export interface Checksum {
  readonly bytes: number;
  /** In hex. */
  readonly sha256: string;
}

/** A Parquet file or a filter, as the log records it. */
export interface RecordedObject extends Checksum {
  readonly key: string;
}

export const spansObject = ({ name, bytes, sha256 }: ArchivedFile): RecordedObject => ({
  key: spansKey(name),
  bytes,
  sha256,
});

export const filterObject = ({ name, filterBytes, filterSha256 }: ArchivedFile): RecordedObject => ({
  key: filterKey(name),
  bytes: filterBytes,
  sha256: filterSha256,
});

/** Receives a file piece by piece, before it is verified. */
type PieceConsumer = (piece: Uint8Array) => void | Promise<void>;

/** A multiple of `blockBytes`. */
const pieceBytes = 4 * MiB;
const downloadsAtOnce = 4;
/** A large corrupt file is not downloaded again for every trace that a search finds in it. */
const rememberFaultMs = 15_000;

export interface VerifiedFilesOptions {
  /** Where block digests outlive this process. */
  readonly digestDirectory?: string;
  readonly listener?: ArchiveListener;
  /** Ends all downloads. */
  readonly signal?: AbortSignal;
}

export class VerifiedFiles {
  readonly place: ObjectStore;
  readonly #options: VerifiedFilesOptions;
  readonly #digests: BlockDigests;
  readonly #limitDownloads = new Semaphore({ clock: realClock, permits: downloadsAtOnce }).limiter();
  /** By key. Concurrent reads share one download. */
  readonly #hashing = new Map<string, Promise<Buffer>>();
  readonly #recentFaults = new Map<string, { readonly error: ArchiveFileError; readonly untilMs: number }>();

  constructor(place: ObjectStore, options: VerifiedFilesOptions = {}) {
    this.place = place;
    this.#options = options;
    this.#digests = new BlockDigests(options.digestDirectory ?? null);
  }

  /** Downloads both objects of a file, whatever is cached, and returns their faults. */
  async verify(file: ArchivedFile): Promise<readonly FileFault[]> {
    const faults: FileFault[] = [];
    for (const check of [() => this.#hashBlocks(spansObject(file)), () => this.copy(filterObject(file), () => {})])
      await check().catch((error: unknown) => {
        if (!(error instanceof ArchiveFileError)) throw error;
        faults.push(...listSkippedFiles(error));
      });
    return faults;
  }

  /** Verifies the file unless its block digests are known. */
  async prepare(object: RecordedObject): Promise<void> {
    await this.#digestsOf(object);
  }

  /** Returns the bytes [start, end). */
  async read(object: RecordedObject, start: number, end: number): Promise<Uint8Array> {
    const from = start - (start % blockBytes);
    const to = Math.min(object.bytes, Math.ceil(end / blockBytes) * blockBytes);
    if (start >= to) return new Uint8Array(0);
    let digests = await this.#digestsOf(object);
    for (let attempt = 1; ; attempt += 1) {
      const blocks = await this.#fetch(object.key, from, to).catch((error: unknown) => this.#fail(object, error));
      const found = blocks?.length === to - from ? digestsOfBlocks(blocks) : null;
      const at = (digestBytes * from) / blockBytes;
      if (blocks !== null && found?.equals(digests.subarray(at, at + found.length)) === true)
        return blocks.subarray(start - from, end - from);
      if (attempt > 1)
        return this.#fail(object, faultError(object.key, 'corrupt', 'its contents change between reads'));
      // The file, the transfer or the cached digests are damaged. The hash in the log decides which.
      digests = await this.#hashBlocks(object);
    }
  }

  async readWhole(object: RecordedObject): Promise<Uint8Array> {
    const pieces: Uint8Array[] = [];
    await this.copy(object, (piece) => void pieces.push(piece));
    return Buffer.concat(pieces);
  }

  /** Passes the whole object to `consume`, which must discard it if this rejects. */
  async copy(object: RecordedObject, consume: PieceConsumer): Promise<void> {
    const { key } = object;
    // One byte more reveals a file that is too long.
    const found = await this.download(key, consume, object.bytes + 1).catch((error: unknown) =>
      this.#fail(object, error),
    );
    const error = compare(object, found);
    if (error !== null) await this.#fail(object, error);
    this.#recentFaults.delete(key);
    this.#options.listener?.({ kind: 'checked', name: key, fault: null });
  }

  /** Passes an object to `consume` without verifying it, and returns its actual checksum, or null if it does not exist. */
  download(key: string, consume: PieceConsumer, bytesMax = Infinity): Promise<Checksum | null> {
    return this.#limitDownloads(async () => {
      const hash = createHash('sha256');
      for (let bytes = 0; ;) {
        this.#options.signal?.throwIfAborted();
        const piece = await this.#fetch(key, bytes, Math.min(bytesMax, bytes + pieceBytes));
        if (piece === null) return null;
        hash.update(piece);
        await consume(piece);
        bytes += piece.length;
        if (piece.length < pieceBytes || bytes >= bytesMax) return { bytes, sha256: hash.digest('hex') };
      }
    });
  }

  async #digestsOf(object: RecordedObject): Promise<Buffer> {
    const recent = this.#recentFaults.get(object.key);
    if (recent !== undefined && performance.now() < recent.untilMs) throw recent.error;
    return (await this.#digests.get(object)) ?? this.#hashBlocks(object);
  }

  #hashBlocks(object: RecordedObject): Promise<Buffer> {
    const hash = async (): Promise<Buffer> => {
      const parts: Buffer[] = [];
      await this.copy(object, (piece) => void parts.push(digestsOfBlocks(piece)));
      const digests = Buffer.concat(parts);
      await this.#digests.set(object, digests);
      return digests;
    };
    const running = this.#hashing.get(object.key) ?? hash().finally(() => this.#hashing.delete(object.key));
    this.#hashing.set(object.key, running);
    return running;
  }

  /** An error counts as a fault of this file only if the rest of the store is available. */
  async #fetch(key: string, start: number, end: number): Promise<Uint8Array | null> {
    let bytes: Uint8Array | null;
    try {
      bytes = await this.place.read(key, start, end);
    } catch (error) {
      if (error instanceof UnreachableError) throw error;
      if (error instanceof ColdStorageError) throw faultError(key, 'cold', 'the store requires a restore request');
      await this.place.checkAvailable();
      throw faultError(key, 'unreadable', describeReadError(toError(error)));
    }
    if (bytes === null) await this.place.checkAvailable();
    return bytes;
  }

  async #fail(object: RecordedObject, error: unknown): Promise<never> {
    const [fault] = listSkippedFiles(error);
    if (!(error instanceof ArchiveFileError) || fault === undefined) throw error;
    // The next read verifies the whole file, and so reports when it is intact again.
    await this.#digests.delete(object);
    if (error.code === 'damaged' && object.bytes > pieceBytes)
      this.#recentFaults.set(object.key, { error, untilMs: performance.now() + rememberFaultMs });
    this.#options.listener?.({ kind: 'checked', name: object.key, fault });
    throw error;
  }
}

const faultError = (name: string, problem: FileFault['problem'], reason: string): ArchiveFileError =>
  new ArchiveFileError([{ name, problem, reason }]);

/** The message of a `DiskError` gives advice for writing, so its system error code is used instead. */
function describeReadError({ message, cause }: Error): string {
  const { code } = (cause ?? {}) as NodeJS.ErrnoException;
  return code === undefined ? message.replace(/\.$/, '') : `the read failed with ${code}`;
}

function compare({ key, bytes, sha256 }: RecordedObject, found: Checksum | null): ArchiveFileError | null {
  if (found === null) return faultError(key, 'missing', '');
  if (found.bytes < bytes)
    return faultError(key, 'truncated', `it has ${found.bytes} bytes, but the log records ${bytes}`);
  if (found.bytes > bytes)
    return faultError(key, 'corrupt', `it is longer than the ${bytes} bytes that the log records`);
  return found.sha256 === sha256 ? null : faultError(key, 'corrupt', 'its SHA-256 differs from the one in the log');
}

function digestsOfBlocks(bytes: Uint8Array): Buffer {
  const digests: Buffer[] = [];
  for (let at = 0; at < bytes.length; at += blockBytes) digests.push(fullSha256(bytes.subarray(at, at + blockBytes)));
  return Buffer.concat(digests);
}
