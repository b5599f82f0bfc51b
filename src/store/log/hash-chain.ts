/**
 * Walks a hash chain in which each entry refers to its predecessor by index and hash, as `archive` and `erase` entries
 * do.
 */
import { emptyLog, type EntryRef } from '../../raft/types.ts';

export interface HashChain<Link> {
  /** Reads an entry and verifies its hash. Returns null if the entry is missing, which ends the walk. */
  readonly read: (entry: EntryRef) => Promise<Link | null>;
  readonly getPrevious: (link: Link) => EntryRef | undefined;
  /** Ends the walk at an entry that the caller already has. */
  readonly isKnown?: (entry: EntryRef) => boolean;
}

export interface ChainWalk<Link> {
  /** In log order. */
  readonly links: readonly Link[];
  /** The missing or known entry that precedes `links`, or null if they reach the start of the chain. */
  readonly stoppedAt: EntryRef | null;
}

/** Reads the chain backward from `head`, its newest entry. */
export async function walkHashChain<Link>(
  head: EntryRef | undefined,
  { read, getPrevious, isKnown }: HashChain<Link>,
): Promise<ChainWalk<Link>> {
  const links: Link[] = [];
  for (let ref = head; ref !== undefined && ref.index > emptyLog.index;) {
    const link = isKnown?.(ref) === true ? null : await read(ref);
    if (link === null) return { links: links.toReversed(), stoppedAt: ref };
    links.push(link);
    ref = getPrevious(link);
  }
  return { links: links.toReversed(), stoppedAt: null };
}
