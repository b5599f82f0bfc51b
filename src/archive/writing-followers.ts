/**
 * Followers that write the next files of the archive for the leader, when one writer is not enough. Each node finds the same ends and
 * writes the same bytes (rule J1), and the leader appends the records in order (rule J2). So a follower that is away, slow or wrong costs
 * only time: the leader believes what it finds in the place, and writes all else itself.
 */
import type { RaftNode } from '../replication/raft-node.ts';
import { limits } from '../common/limits.ts';
import type { NodeId } from '../raft/types.ts';
import { type ArchivedFile, archivedFile } from '../store/log/archive-record.ts';
import { list } from '../store/shape.ts';
import type { Hello, PeerMessage } from '../replication/transport/transport.ts';
import { version } from '../common/version.ts';
import type { ArchiveWorker } from './archive-worker.ts';
import { rangeInName } from './file-name.ts';
import type { FileRange } from './next-files.ts';

interface Asked {
  readonly range: FileRange;
  readonly atMs: number;
}

/** As they travel from node to node. */
export const encodeFiles = (files: readonly ArchivedFile[]): Uint8Array => Buffer.from(JSON.stringify(files));

/** null: these are no records. */
function decodeFiles(payload: Uint8Array): readonly ArchivedFile[] | null {
  try {
    return list(archivedFile)(JSON.parse(Buffer.from(payload).toString()));
  } catch {
    return null;
  }
}

export interface WritingFollowersOptions {
  readonly node: RaftNode;
  readonly worker: Pick<ArchiveWorker, 'has'>;
  /** The archive has the files of this range. */
  readonly written: (range: FileRange, files: readonly ArchivedFile[], by: NodeId, tookMs: number) => void;
}

export class WritingFollowers {
  readonly #options: WritingFollowersOptions;
  /** Each has one file at a time. */
  readonly #asked = new Map<NodeId, Asked>();
  /** Those that could not write are not asked before. */
  readonly #restsUntilMs = new Map<NodeId, number>();

  constructor(options: WritingFollowersOptions) {
    this.#options = options;
    options.node.parts.link.answer({ 'archive-written': (answer, from) => void this.#take(answer, from) });
  }

  /** Whether a follower writes this file. One that takes longer than `patienceMs` is not waited for. */
  writes({ first }: FileRange, timeoutMs: number): boolean {
    const { peers } = this.#options.node.parts;
    for (const [node, { atMs, range }] of this.#asked)
      if (peers.get(node)?.connected !== true || this.#nowMs - atMs > timeoutMs) this.#giveUp(node);
      else if (range.first === first) return true;
    return false;
  }

  /** Gives the ranges to followers that have nothing to write. */
  ask(ranges: readonly FileRange[]): void {
    const { link, peers } = this.#options.node.parts;
    const free = peers.connected.filter(
      (peer) =>
        // Another version may compress in another way.
        peer.version === version &&
        !this.#asked.has(peer.node) &&
        (this.#restsUntilMs.get(peer.node) ?? 0) <= this.#nowMs,
    );
    for (const [at, { node }] of free.entries()) {
      const range = ranges[at];
      if (range === undefined) return;
      const { first, last, seenTo } = range;
      if (link.send(node, { kind: 'write-archive', first, last, seenTo }))
        this.#asked.set(node, { range, atMs: this.#nowMs });
    }
  }

  /** This node does not lead any more. */
  forget(): void {
    this.#asked.clear();
  }

  get #nowMs(): number {
    return this.#options.node.parts.platform.clock.monotonicMs();
  }

  #giveUp(node: NodeId): void {
    this.#asked.delete(node);
    this.#restsUntilMs.set(node, this.#nowMs + limits.archiveRetryMsMax);
  }

  async #take(
    { first, last, payload }: PeerMessage & { readonly kind: 'archive-written' },
    { node }: Hello,
  ): Promise<void> {
    const asked = this.#asked.get(node);
    if (asked?.range.first !== first || asked.range.last !== last) return;
    const tookMs = Math.max(1, this.#nowMs - asked.atMs);
    const found = decodeFiles(payload);
    const isRight = found !== null && (await this.#has(asked.range, found));
    if (this.#asked.get(node) !== asked) return;
    if (!isRight) {
      this.#giveUp(node);
      return;
    }
    this.#asked.delete(node);
    this.#options.written(asked.range, found, node, tookMs);
  }

  /** A range ends only after a span, so it has a file. */
  async #has({ first, last }: FileRange, files: readonly ArchivedFile[]): Promise<boolean> {
    const isNamed = files.every((file) => {
      const named = rangeInName(file.name);
      return [file, named].every((range) => range?.first === first && range.last === last);
    });
    return files.length > 0 && isNamed && (await this.#options.worker.has(files).catch(() => false));
  }
}
