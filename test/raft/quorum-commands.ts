/**
 * The scenario commands that test the core's quorum arithmetic without replicas. Each result is compared with a naive
 * oracle.
 */
import { countJointVotes, getJointQuorumValue } from '../../src/raft/quorum.ts';
import { getNaiveQuorumValue, countVotesNaively } from './naive-quorum.ts';

/**
 * Evaluates arguments such as `1=5 2=3 3=_`, which give each voter's match index. `_` means no reply, and counts as 0.
 */
export function runCommitIndexCommand(tokens: readonly string[]): string {
  const voterSets = splitVoterSets(tokens).map(parseMatchIndexes);
  const commitIndex = getJointQuorumValue(voterSets, (match) => match);
  return formatCheckedResult(commitIndex, Math.min(...voterSets.map(getNaiveQuorumValue)));
}

/** A `|` separates the two voter sets of a joint configuration. */
function splitVoterSets(tokens: readonly string[]): string[][] {
  const bar = tokens.indexOf('|');
  return bar < 0 ? [[...tokens]] : [tokens.slice(0, bar), tokens.slice(bar + 1)];
}

function parseMatchIndexes(tokens: readonly string[]): number[] {
  return tokens.map((token) => {
    const [, match = ''] = /^\d+=(\d+|_)$/.exec(token) ?? [];
    if (match === '') throw new Error(`not a voter and its index: ${token}`);
    return match === '_' ? 0 : Number(match);
  });
}

/** Evaluates arguments such as `y n _`, which mean granted, rejected and no reply. */
export function runVoteResultCommand(tokens: readonly string[]): string {
  const voterSets = splitVoterSets(tokens).map(parseVotes);
  const votesByVoter = new Map<string, boolean>();
  const voters = voterSets.map((votes, setIndex) =>
    votes.map((vote, voterIndex) => {
      const voter = `${setIndex}.${voterIndex}`;
      if (vote !== undefined) votesByVoter.set(voter, vote);
      return voter;
    }),
  );
  const naive = voterSets.map(countVotesNaively);
  const joint = naive.includes('lost') ? 'lost' : naive.includes('pending') ? 'pending' : 'won';
  return formatCheckedResult(countJointVotes(voters, votesByVoter), joint);
}

function parseVotes(tokens: readonly string[]): (boolean | undefined)[] {
  return tokens.map((token) => {
    if (!['y', 'n', '_'].includes(token)) throw new Error(`not a vote: ${token}`);
    return token === '_' ? undefined : token === 'y';
  });
}

/** Throws if the core's result differs from the oracle's. */
function formatCheckedResult<Value extends number | string>(core: Value, naive: Value): string {
  if (core !== naive) throw new Error(`the core returned ${core}, but the oracle returned ${naive}`);
  return `${core}`;
}
