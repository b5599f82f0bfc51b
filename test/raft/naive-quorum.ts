/** Brute-force quorum arithmetic that follows the definitions directly, as an oracle for the core. */

/** Returns the largest value that more than half of `values` have reached, by trying every value. */
export function getNaiveQuorumValue(values: readonly number[]): number {
  for (let value = Math.max(0, ...values); value > 0; value -= 1) {
    if (values.filter((candidate) => candidate >= value).length * 2 > values.length) return value;
  }
  return 0;
}

/** `undefined` is a missing vote. The election is decided if all outcomes of the missing votes give the same result. */
export function countVotesNaively(votes: readonly (boolean | undefined)[]): 'won' | 'lost' | 'pending' {
  const missingIndex = votes.indexOf(undefined);
  if (missingIndex < 0) return votes.filter((vote) => vote === true).length * 2 > votes.length ? 'won' : 'lost';
  const resultIfGranted = countVotesNaively(votes.with(missingIndex, true));
  return resultIfGranted === countVotesNaively(votes.with(missingIndex, false)) ? resultIfGranted : 'pending';
}
