/**
 * Lets an operator accept an archive file that differs from its record in the log, because it was rewritten manually or
 * is lost.
 *
 * The leader's purger rewrites the accepted contents under a new name with a new filter file (filter-file.ts), and
 * records that in a `clean` entry, exactly as for a deletion (rule J4 in docs/protocol.md). This class hands one
 * request at a time to the purger and waits for the entry.
 */
import { QuorateError } from '../common/errors.ts';
import type { RaftNode } from '../replication/raft-node.ts';
import { waitUntil } from '../platform/timers.ts';
import type { ArchivedFile } from '../store/log/archive-record.ts';
import type { JournalEntry } from '../store/log/archive-journal.ts';
import { toParquetKey } from './file-name.ts';
import { listLiveFiles } from './live-files.ts';

export interface AcceptFileRequest {
  readonly file: ArchivedFile;
  /** The hash of the contents that the operator inspected, or null to accept that the file is lost. */
  readonly sha256: string | null;
  /** Accepts the file even if held traces may have lost spans. */
  readonly acceptLoss?: boolean;
  readonly ticket: string;
  readonly by: string;
}

export interface PendingAcceptRequest extends AcceptFileRequest {
  readonly fail: (error: Error) => void;
}

/** Long enough to rewrite the largest file, but below the five minutes after which HTTP clients commonly time out. */
export const acceptTimeoutMs = 240_000;
const pollIntervalMs = 100;

export class FileAcceptor {
  readonly #node: RaftNode;
  #pendingRequest: PendingAcceptRequest | null = null;
  #isClosed = false;

  constructor(node: RaftNode) {
    this.#node = node;
  }

  /** The request that the purger has yet to carry out, or null. */
  get pendingRequest(): PendingAcceptRequest | null {
    return this.#pendingRequest !== null && this.#findRemovalEntry(this.#pendingRequest.file) === undefined
      ? this.#pendingRequest
      : null;
  }

  /** Resolves with the key of the file that replaces the accepted one, or with null if it has no spans left. */
  async accept(acceptRequest: AcceptFileRequest): Promise<string | null> {
    const { file, sha256, acceptLoss = false, ticket, by } = acceptRequest;
    const { logger, platform } = this.#node.context;
    this.#checkPreconditions();
    const failures: Error[] = [];
    this.#pendingRequest = {
      ...acceptRequest,
      fail: (error) => {
        failures.push(error);
        this.#pendingRequest = null;
      },
    };
    const pendingRequest = this.#pendingRequest;
    const logFields = { file: toParquetKey(file.name), recordedSha256: file.sha256, sha256, acceptLoss, ticket, by };
    // Log the request before carrying it out, because its entry can be committed after this node has stopped.
    logger.warn(logFields, 'accepting an archive file that differs from the log');
    const isDone = (): boolean => this.pendingRequest !== pendingRequest || this.#isClosed || !this.#isLeader;
    await waitUntil(platform.clock, isDone, {
      deadlineMs: platform.clock.monotonicMs() + acceptTimeoutMs,
      pollIntervalMs,
    });
    if (this.#pendingRequest === pendingRequest) this.#pendingRequest = null;
    const removalEntry = this.#findRemovalEntry(file);
    if (removalEntry?.what === 'clean') return removalEntry.files.map(({ name }) => toParquetKey(name))[0] ?? null;
    if (removalEntry !== undefined) throw new QuorateError('conflict', `archive file ${logFields.file} has expired`);
    const [failure] = failures;
    if (failure === undefined)
      throw new QuorateError('unavailable', 'the change was not confirmed: inspect the file again and retry if needed');
    logger.warn({ ...logFields, error: failure.message }, 'failed to accept an archive file');
    throw new QuorateError('conflict', `failed to accept ${logFields.file}: ${failure.message}`);
  }

  close(): void {
    this.#isClosed = true;
  }

  get #isLeader(): boolean {
    return this.#node.group?.replica.status.role === 'leader';
  }

  #checkPreconditions(): void {
    if (!this.#isLeader)
      throw new QuorateError(
        'conflict',
        'only the leader can accept an archive file: send the request to the leader shown by `quorate cluster status`',
      );
    if (this.#pendingRequest !== null)
      throw new QuorateError('conflict', 'another archive file is being accepted: retry when that has finished');
  }

  /** Returns the entry that removed the file from the archive, or undefined while the file is live. */
  #findRemovalEntry({ name }: ArchivedFile): JournalEntry | undefined {
    const { entries } = this.#node.context.archiveJournal;
    // A take-over can add a name again after it was removed.
    if (listLiveFiles(entries).some((file) => file.name === name)) return undefined;
    return entries.findLast((entry) => 'names' in entry && entry.names.includes(name));
  }
}
