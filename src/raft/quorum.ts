/**
 * Quorum arithmetic for commits, votes and read rounds. All three share this implementation, so they cannot disagree.
 * Results are always recomputed, because an incrementally maintained commit index could run ahead of the majority.
 */

export const getQuorumSize = (voterCount: number): number => Math.floor(voterCount / 2) + 1;

/** Returns the largest value that a majority of `values` has reached. */
export function getQuorumValue(values: readonly number[]): number {
  const descending = values.toSorted((left, right) => right - left);
  return descending[getQuorumSize(values.length) - 1] ?? 0;
}

/** Returns the largest value that a majority of every voter set has reached. */
export function getJointQuorumValue<Voter>(
  voterSets: readonly (readonly Voter[])[],
  getValue: (voter: Voter) => number,
): number {
  return Math.min(...voterSets.map((voters) => getQuorumValue(voters.map(getValue))));
}

export type VoteResult = 'won' | 'lost' | 'pending';

/**
 * `votes` maps a voter to true if it granted its vote, and to false if it rejected the request. Voters that have not
 * replied are absent.
 */
export function countVotes<Voter>(voters: readonly Voter[], votes: ReadonlyMap<Voter, boolean>): VoteResult {
  const grantedCount = voters.filter((voter) => votes.get(voter) === true).length;
  const rejectedCount = voters.filter((voter) => votes.get(voter) === false).length;
  if (grantedCount >= getQuorumSize(voters.length)) return 'won';
  return voters.length - rejectedCount < getQuorumSize(voters.length) ? 'lost' : 'pending';
}

/** An election is won if it is won in every voter set, and lost if it is lost in any. */
export function countJointVotes<Voter>(
  voterSets: readonly (readonly Voter[])[],
  votes: ReadonlyMap<Voter, boolean>,
): VoteResult {
  const results = voterSets.map((voters) => countVotes(voters, votes));
  if (results.includes('lost')) return 'lost';
  return results.every((result) => result === 'won') ? 'won' : 'pending';
}
