/** The entries that were ever durable on any disk form a tree, linked by their hashes. Each log is one branch of it. */
import type { EntryOnDisk } from './entry-on-disk.ts';

export interface Position {
  readonly index: number;
  readonly term: number;
}

type LinkedEntry = Position & Pick<EntryOnDisk, 'hash' | 'previousHash'>;

/** The keys are formatted positions. */
type EntryTree = ReadonlyMap<string, LinkedEntry>;

export const formatPosition = ({ index, term }: Position): string => `${index}@${term}`;

/** Returns the term at `index` in the log that ends at `tail`, or undefined if that entry is unknown. */
function findTermAt(entries: EntryTree, tail: Position, index: number): number | undefined {
  const byHash = new Map([...entries.values()].map((entry) => [entry.hash, entry]));
  let entry = entries.get(formatPosition(tail));
  while (entry !== undefined && entry.index > index) entry = byHash.get(entry.previousHash);
  return entry?.index === index ? entry.term : undefined;
}

/**
 * Returns whether `newTail` is an entry of a later leader that conflicts with the log that ended at `oldTail`. A
 * follower that accepts such an entry must drop its own entries from there on (thesis 3.5). Its log is then both
 * shorter and older until the rest of the leader's entries arrive.
 */
export function isConflictTruncation(
  entries: EntryTree,
  oldTail: Position,
  newTail: Position,
  laterLeaderTails: readonly Position[],
): boolean {
  const replacedTerm = findTermAt(entries, oldTail, newTail.index);
  if (replacedTerm === undefined || replacedTerm === newTail.term) return false;
  return laterLeaderTails.some((tail) => findTermAt(entries, tail, newTail.index) === newTail.term);
}
