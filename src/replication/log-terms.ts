/**
 * Finds where the terms of a log begin. Raft cannot start without them. If a damaged entry hides where a term begins,
 * either the caller gets that entry, to have it repaired first, or the log is cut below it.
 */
import type { Logger } from '../common/logger.ts';
import type { BlockLog } from '../store/log/block-log.ts';
import { DamagedEntryError } from '../store/damaged.ts';
import type { HardState } from '../store/log/hard-state.ts';
import type { TermRun } from '../raft/types.ts';

/** The terms, or the damaged entry that hides where one begins. */
export async function findTerms(log: BlockLog): Promise<readonly TermRun[] | DamagedEntryError> {
  try {
    return await log.termRuns();
  } catch (error) {
    if (error instanceof DamagedEntryError) return error;
    throw error;
  }
}

/**
 * Like `findTerms`, but returns a damaged entry only if other nodes have it: the log holds its promise, and the commit
 * index covers the entry. Any other damaged entry may have been replaced on all other nodes, and then none could send
 * it. So the log is cut below it, and the node gets the rest from the others, bound by its promise (rule A2).
 */
export async function findTermsOrCut(
  log: BlockLog,
  { promised, commit }: Pick<HardState, 'promised' | 'commit'>,
  logger: Logger,
): Promise<readonly TermRun[] | DamagedEntryError> {
  for (;;) {
    const terms = await findTerms(log);
    if (!(terms instanceof DamagedEntryError)) return terms;
    if (terms.index <= commit && (await log.holds(promised))) return terms;
    logger.warn(
      { end: terms.index - 1 },
      `the log is damaged (${terms.message}), so this node keeps the entries up to ${terms.index - 1}. It gets the others from the other nodes by itself`,
    );
    await log.cutFrom(terms.index);
  }
}
