/**
 * Delegates due archive ranges to followers when the leader alone cannot keep up. Every node computes the same
 * boundaries and writes the same bytes (rule J1 in docs/protocol.md), and the leader appends the `archive` entries in
 * order (rule J2). A follower that is down, slow or faulty therefore costs only time: the leader verifies the files in
 * the object store, and writes the range itself if that fails.
 */
import type { RaftNode } from '../replication/raft-node.ts';
import { limits } from '../common/limits.ts';
import type { NodeId } from '../raft/types.ts';
import { type ArchivedFile, archivedFile } from '../store/log/archive-record.ts';
import { list } from '../store/shape.ts';
import type { Hello, PeerMessage } from '../replication/transport/transport.ts';
import { version } from '../common/version.ts';
import type { ArchiveWorker } from './archive-worker.ts';
import { parseFileRange } from './file-name.ts';
import type { ArchiveRange } from './range-splitter.ts';

interface Assignment {
  readonly range: ArchiveRange;
  readonly assignedAtMs: number;
}

/** Encodes file records for an `archive-written` message. */
export const encodeFileRecords = (files: readonly ArchivedFile[]): Uint8Array => Buffer.from(JSON.stringify(files));

/** Returns null if the payload is malformed. */
function decodeFileRecords(payload: Uint8Array): readonly ArchivedFile[] | null {
  try {
    return list(archivedFile)(JSON.parse(Buffer.from(payload).toString()));
  } catch {
    return null;
  }
}

export interface WriteDelegatorOptions {
  readonly node: RaftNode;
  readonly worker: Pick<ArchiveWorker, 'hasFiles'>;
  /** Called once a follower's files for a range have been verified. */
  readonly onWritten: (
    range: ArchiveRange,
    files: readonly ArchivedFile[],
    writerId: NodeId,
    elapsedMs: number,
  ) => void;
}

export class WriteDelegator {
  readonly #options: WriteDelegatorOptions;
  /** Each follower has at most one range at a time. */
  readonly #assignments = new Map<NodeId, Assignment>();
  /** A follower that failed gets no new range until this time. */
  readonly #backoffUntilMs = new Map<NodeId, number>();

  constructor(options: WriteDelegatorOptions) {
    this.#options = options;
    options.node.context.link.register({
      'archive-written': (response, sender) => void this.#handleResponse(response, sender),
    });
  }

  /**
   * Whether a follower is writing this range. Revokes assignments that are older than `timeoutMs` or whose follower has
   * disconnected.
   */
  isAssigned({ first }: ArchiveRange, timeoutMs: number): boolean {
    const { peers } = this.#options.node.context;
    for (const [nodeId, { assignedAtMs, range }] of this.#assignments)
      if (peers.get(nodeId)?.connected !== true || this.#nowMs - assignedAtMs > timeoutMs)
        this.#revokeAssignment(nodeId);
      else if (range.first === first) return true;
    return false;
  }

  /** Assigns the ranges to idle followers. */
  assign(ranges: readonly ArchiveRange[]): void {
    const { link, peers } = this.#options.node.context;
    const idlePeers = peers.connected.filter(
      (peer) =>
        // Another version might compress differently, and so produce different bytes.
        peer.version === version &&
        !this.#assignments.has(peer.node) &&
        (this.#backoffUntilMs.get(peer.node) ?? 0) <= this.#nowMs,
    );
    for (const [index, { node: nodeId }] of idlePeers.entries()) {
      const range = ranges[index];
      if (range === undefined) return;
      const { first, last, seenTo } = range;
      if (link.send(nodeId, { kind: 'write-archive', first, last, seenTo }))
        this.#assignments.set(nodeId, { range, assignedAtMs: this.#nowMs });
    }
  }

  /** Call this when the node loses leadership. */
  reset(): void {
    this.#assignments.clear();
  }

  get #nowMs(): number {
    return this.#options.node.context.platform.clock.monotonicMs();
  }

  #revokeAssignment(nodeId: NodeId): void {
    this.#assignments.delete(nodeId);
    this.#backoffUntilMs.set(nodeId, this.#nowMs + limits.archiveRetryMsMax);
  }

  async #handleResponse(
    { first, last, payload }: PeerMessage & { readonly kind: 'archive-written' },
    { node: nodeId }: Hello,
  ): Promise<void> {
    const assignment = this.#assignments.get(nodeId);
    if (assignment?.range.first !== first || assignment.range.last !== last) return;
    const elapsedMs = Math.max(1, this.#nowMs - assignment.assignedAtMs);
    const files = decodeFileRecords(payload);
    const isValid = files !== null && (await this.#verifyFiles(assignment.range, files));
    if (this.#assignments.get(nodeId) !== assignment) return;
    if (!isValid) {
      this.#revokeAssignment(nodeId);
      return;
    }
    this.#assignments.delete(nodeId);
    this.#options.onWritten(assignment.range, files, nodeId, elapsedMs);
  }

  /** Every range contains at least one span or log record, so an empty list of files is invalid. */
  async #verifyFiles({ first, last }: ArchiveRange, files: readonly ArchivedFile[]): Promise<boolean> {
    const coversRange = files.every((file) => {
      const nameRange = parseFileRange(file.name);
      return [file, nameRange].every((range) => range?.first === first && range.last === last);
    });
    return files.length > 0 && coversRange && (await this.#options.worker.hasFiles(files).catch(() => false));
  }
}
