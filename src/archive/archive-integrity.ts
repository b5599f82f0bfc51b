/**
 * Tracks the archive files that this node has found to be faulty, and verifies the archive on request.
 *
 * A fault is tracked from the moment any operation encounters it until the file passes verification or leaves the
 * archive. Faulty files are rechecked with backoff, so the alert clears without a restart once a file has been
 * restored. The faults survive a restart (known-faults.ts).
 */
import { QuorateError } from '../common/errors.ts';
import { hourMs } from '../common/units.ts';
import { Backoff } from '../platform/backoff.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import type { ArchiveReader, StoredContents } from './archive-reader.ts';
import { ArchiveScrubber } from './archive-scrubber.ts';
import type { IntegrityStatus } from './archive-status.ts';
import type { ArchiveWorker } from './archive-worker.ts';
import { FileAcceptor } from './file-acceptor.ts';
import {
  type ArchiveEvent,
  type FileFault,
  maskLegalHoldTraceId,
  maskLegalHoldFileNames,
} from '../common/archive-faults.ts';
import { toParquetKey } from './file-name.ts';
import { memoizeByJournal } from './journal-memo.ts';
import { parseObjectKey } from './sweep.ts';

export interface IntegrityOptions {
  /**
   * The files recorded in the archive journal (the log's `archive` entries, including trimmed ones). `files` may be
   * incomplete; `loadFiles` waits for the full journal.
   */
  readonly archive: { readonly files: readonly ArchivedFile[]; loadFiles(): Promise<readonly ArchivedFile[]> };
  /** `reader` and `worker` are null without --archive. */
  readonly reader: Pick<ArchiveReader, 'verify' | 'inspect' | 'listSizes' | 'watch'> | null;
  readonly worker: Pick<ArchiveWorker, 'watch'> | null;
}

export interface VerificationPage {
  /** The number of files that this page checked. `bytes` is their recorded size, including their filter files. */
  readonly files: number;
  readonly bytes: number;
  readonly faults: readonly FileFault[];
  /** The `after` cursor for the next page, or null on the last page. */
  readonly next: string | null;
}

export interface FileInspection {
  readonly file: ArchivedFile;
  readonly faults: readonly FileFault[];
  /** Null if the Parquet file is missing. */
  readonly stored: StoredContents | null;
}

interface TrackedFault {
  readonly fault: FileFault;
  readonly backoff: Backoff;
  recheckAtMs: number;
}

/** Time budget for one page of a verification. Once it has elapsed, no further file is checked. */
const pageTimeBudgetMs = 5_000;
const minRecheckDelayMs = 10_000;
/** The backoff may grow to an hour, because each recheck downloads the whole file. */
const maxRecheckDelayMs = hourMs;
const maxListedFaults = 20;

const mapFilesByName = memoizeByJournal(
  (files: readonly ArchivedFile[]) => new Map(files.map((file) => [file.name, file])),
);

export class ArchiveIntegrity {
  /** Handles requests from an operator to accept a modified or lost file as it is. */
  readonly fileAcceptor: FileAcceptor;
  readonly #node: RaftNode;
  readonly #options: IntegrityOptions;
  /** Keyed by the object key of the faulty Parquet file or filter. */
  readonly #faults = new Map<string, TrackedFault>();
  /** Set if a versioned bucket may still hold old object versions of deleted files. */
  #versionsWarning: string | null = null;
  /** Null while no recheck is scheduled or running. */
  #cancelRecheck: (() => void) | null = null;
  #scrubber: ArchiveScrubber | null = null;
  #isClosed = false;

  constructor(node: RaftNode, options: IntegrityOptions) {
    this.#node = node;
    this.#options = options;
    this.fileAcceptor = new FileAcceptor(node);
    options.reader?.watch((event) => this.#handleEvent(event));
    options.worker?.watch?.((event) => this.#handleEvent(event));
    if (options.reader !== null) for (const fault of node.context.knownFaults.archiveFaults) this.#track(fault);
  }

  /** Call this once the node is running. */
  startScrub(): void {
    const { limits, logger, platform } = this.#node.context;
    const { archive, reader } = this.#options;
    if (reader === null || limits.scrubBytesPerSecond === 0 || this.#isClosed) return;
    this.#scrubber = new ArchiveScrubber({
      clock: platform.clock,
      logger,
      reader,
      loadFiles: () => archive.loadFiles(),
      hasFault: (key) => this.#faults.has(key),
    });
  }

  get scrubLagMs(): number {
    return this.#scrubber?.lagMs ?? 0;
  }

  get faults(): readonly FileFault[] {
    return Array.from(this.#faults.values(), ({ fault }) => fault).filter(
      ({ name }) => this.#findFile(name) !== undefined,
    );
  }

  get status(): IntegrityStatus {
    const { faults } = this;
    return {
      faultyFiles: faults.length,
      faults: faults.slice(0, maxListedFaults).map(maskLegalHoldTraceId),
      versionsWarning: this.#versionsWarning && maskLegalHoldFileNames(this.#versionsWarning),
    };
  }

  /**
   * Verifies the files after `cursor` until the time budget of one page is spent. Rejects if the object store is
   * unavailable.
   */
  async verify(cursor: string | null): Promise<VerificationPage> {
    const reader = this.#requireReader();
    const { clock } = this.#node.context.platform;
    const deadlineMs = clock.monotonicMs() + pageTimeBudgetMs;
    // Files are ordered by hash, so that a cursor stays valid while files are added and removed.
    const filesByHash = Map.groupBy(await this.#options.archive.loadFiles(), ({ sha256 }) => sha256);
    const page = { files: 0, bytes: 0, faults: [] as FileFault[], next: null };
    for (const hash of [...filesByHash.keys()].sort()) {
      if (cursor !== null && hash <= cursor) continue;
      for (const file of filesByHash.get(hash) ?? []) {
        const faults = await reader.verify(file);
        if (faults.length > 0) await this.#refreshFiles();
        page.faults.push(...faults.filter(({ name }) => this.#findFile(name) !== undefined));
        page.files += 1;
        page.bytes += file.bytes + file.filterBytes;
      }
      if (clock.monotonicMs() >= deadlineMs) return { ...page, next: hash };
    }
    return page;
  }

  /**
   * Verifies the affected files now, ignoring their backoff, and those that only other nodes have found to be faulty.
   * Resolves when that is done, or after a few seconds.
   */
  async recheckNow(faults: readonly FileFault[]): Promise<void> {
    const { peers } = this.#node.context;
    const reportedKeys = peers.connected.flatMap(({ node }) => peers.get(node)?.report?.faultyFiles ?? []);
    const keys = [...faults.map(({ name }) => name), ...reportedKeys.filter((key) => !this.#faults.has(key))];
    if (keys.length === 0) return;
    const { promise, resolve } = Promise.withResolvers<void>();
    const cancelTimer = this.#node.context.platform.clock.after(pageTimeBudgetMs, resolve);
    await Promise.race([this.#verifyAll(keys), promise]);
    cancelTimer();
  }

  /**
   * Compares a stored file with its record in the log. `pathOrName` is the object key of the file or of its filter, a
   * path or URL that ends with that key, or the bare file name.
   */
  async inspect(pathOrName: string): Promise<FileInspection> {
    const reader = this.#requireReader();
    await this.#options.archive.loadFiles();
    const key = /(?:spans|logs|filters)\/keep=.*$/.exec(pathOrName)?.[0] ?? toParquetKey(pathOrName);
    const file = this.#findFile(key);
    if (file === undefined)
      throw new QuorateError(
        'not-found',
        `file ${JSON.stringify(pathOrName)} not found in the archive: use the name printed by \`quorate verify --url\``,
      );
    const faults = await reader.verify(file);
    const isIntact = !faults.some(({ name }) => name === toParquetKey(file.name));
    const { bytes, sha256, spans } = file;
    return { file, faults, stored: isIntact ? { bytes, sha256, spans } : await reader.inspect(file) };
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelRecheck?.();
    this.#scrubber?.stop();
    this.fileAcceptor.close();
  }

  #requireReader(): NonNullable<IntegrityOptions['reader']> {
    const { reader } = this.#options;
    if (reader !== null) return reader;
    throw new QuorateError('conflict', 'this node cannot read the archive because it is running without --archive');
  }

  /** `key` is that of a Parquet file or of its filter. */
  #findFile(key: string): ArchivedFile | undefined {
    return mapFilesByName(this.#options.archive.files).get(parseObjectKey(key) ?? '');
  }

  #handleEvent(event: ArchiveEvent): void {
    const { logger } = this.#node.context;
    if (event.kind === 'removed') {
      if (event.warning !== null && event.warning !== this.#versionsWarning)
        logger.warn({ error: event.warning }, 'old versions of deleted archive files may remain in the bucket');
      this.#versionsWarning = event.warning;
      return;
    }
    const { name, fault } = event;
    if (fault === null) {
      if (!this.#faults.delete(name)) return;
      logger.info({ file: name }, 'archive file is intact again');
    } else {
      if (this.#findFile(name) === undefined || this.#faults.get(name)?.fault.problem === fault.problem) return;
      this.#track(fault);
      void this.#logFault(name, fault);
    }
    this.#saveFaults();
  }

  #track(fault: FileFault): void {
    const backoff = new Backoff(minRecheckDelayMs, maxRecheckDelayMs);
    const recheckAtMs = this.#node.context.platform.clock.monotonicMs() + backoff.nextDelayMs();
    this.#faults.set(fault.name, { fault, backoff, recheckAtMs });
    if (this.#cancelRecheck === null) this.#scheduleRecheck();
  }

  /** The newest files come first. While the log still has their spans, no search would find their faults again. */
  #saveFaults(): void {
    const faults = Array.from(this.#faults.values(), ({ fault }) => ({
      fault,
      last: this.#findFile(fault.name)?.last ?? 0,
    }));
    this.#node.context.knownFaults.setArchiveFaults(
      faults.toSorted((a, b) => b.last - a.last).map(({ fault }) => fault),
    );
  }

  /** Rejects without a leader, because the file list of a node that has just restarted can lack live files. */
  async #dropRemovedFiles(): Promise<void> {
    if (this.faults.length === this.#faults.size) return;
    await this.#node.requireGroup().replica.linearize();
    await this.#options.archive.loadFiles();
    for (const key of this.#faults.keys()) if (this.#findFile(key) === undefined) this.#faults.delete(key);
    this.#saveFaults();
  }

  async #logFault(name: string, { problem, reason }: FileFault): Promise<void> {
    if (problem === 'missing') await this.#refreshFiles().catch(() => undefined);
    if (this.#isClosed || this.#findFile(name) === undefined) return;
    this.#node.context.logger.error({ file: name, problem, reason }, 'archive file failed verification');
  }

  /**
   * Brings the file list up to date with the leader. The leader deletes a file from the object store as soon as its
   * expiry or rewrite is committed, so a lagging node would report it as missing. Without a leader, this node's own
   * list is used.
   */
  async #refreshFiles(): Promise<void> {
    const { replica } = this.#node.requireGroup();
    await replica.linearize().catch(() => undefined);
    await this.#options.archive.loadFiles();
  }

  #scheduleRecheck(): void {
    this.#cancelRecheck =
      this.#isClosed || this.#faults.size === 0
        ? null
        : this.#node.context.platform.clock.after(minRecheckDelayMs, () => void this.#recheck());
  }

  async #recheck(): Promise<void> {
    const nowMs = this.#node.context.platform.clock.monotonicMs();
    const dueFaults = [...this.#faults.values()].filter(({ recheckAtMs }) => recheckAtMs <= nowMs);
    for (const trackedFault of dueFaults) trackedFault.recheckAtMs = nowMs + trackedFault.backoff.nextDelayMs();
    await this.#verifyAll(dueFaults.map(({ fault }) => fault.name));
    await this.#dropRemovedFiles().catch(() => undefined);
    this.#scheduleRecheck();
  }

  async #verifyAll(keys: readonly string[]): Promise<void> {
    try {
      // The reader reports each outcome to `#handleEvent`.
      for (const file of new Set(keys.flatMap((key) => this.#findFile(key) ?? [])))
        await this.#options.reader?.verify(file);
    } catch {
      // During an outage, the tracked faults remain unchanged.
    }
  }
}
