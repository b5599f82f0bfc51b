/**
 * Identifies the blocks that all pages of a search cover (rule S3 in docs/protocol.md). In ap mode, these include the
 * blocks that were in the local log of the node that served the first page. They move to the Raft log between pages,
 * where they follow `lastIndex` and are recognized by their IDs.
 */
import type { Entry, LogIndex } from '../raft/types.ts';
import { readLocalBlockId } from '../store/blocks/block-format.ts';

/** The last block of the local log that `origin` names. */
export interface LocalLogEnd {
  readonly origin: string;
  readonly index: LogIndex;
}

export interface LogSnapshot {
  /** The last applied entry of the Raft log. */
  readonly lastIndex: LogIndex;
  /** Null if the snapshot has no unreplicated blocks. */
  readonly localEnd: LocalLogEnd | null;
}

/** Whether an entry of the Raft log is a replicated local block at or before `end`. */
export function isLocalBlockThrough({ kind, payload }: Entry, end: LocalLogEnd): boolean {
  const id = kind === 'block' ? readLocalBlockId(payload) : null;
  return id !== null && id.origin === end.origin && id.number <= end.index;
}
