/**
 * Cluster membership, changed by joint consensus (thesis 4, rules B2, G4 in docs/protocol.md). A configuration is a log
 * entry, and takes effect as soon as it is appended. While `outgoing` is not empty, every decision needs a majority of
 * both `voters` and `outgoing`.
 *
 *   voters -> voters and a learner -> joint (the learner votes, a departing voter still does) -> voters
 *
 * A new replica joins as a learner and is promoted once it has caught up, so a change never creates a majority that
 * lacks the log.
 */
import { type Configuration, type Learner, type NodeId, toNodeId, type ReplicaId } from './types.ts';

/**
 * - `add` adds a learner, which is promoted once it has caught up. If `replaces` is set, that voter is removed in the
 *   same step.
 * - `remove` removes a replica.
 * - `move` changes only the addresses of members.
 */
export type ConfigurationChange =
  | {
      readonly kind: 'add';
      readonly replica: ReplicaId;
      readonly addresses: Readonly<Record<NodeId, string>>;
      readonly replaces: ReplicaId | null;
    }
  | { readonly kind: 'remove'; readonly replica: ReplicaId }
  | { readonly kind: 'move'; readonly addresses: Readonly<Record<NodeId, string>> };

export const createVoterConfiguration = (voters: readonly ReplicaId[]): Configuration => ({
  voters,
  outgoing: [],
  learners: [],
  addresses: {},
});

export const isJoint = ({ outgoing }: Configuration): boolean => outgoing.length > 0;

/** Returns one set of voters, or two for a joint configuration. Every decision needs a majority in each set. */
export const getVoterSets = ({ voters, outgoing }: Configuration): readonly (readonly ReplicaId[])[] =>
  outgoing.length === 0 ? [voters] : [voters, outgoing];

export const isVoter = ({ voters, outgoing }: Configuration, replica: ReplicaId): boolean =>
  voters.includes(replica) || outgoing.includes(replica);

/** Returns the union of the incoming and outgoing voters. */
export const listVoters = ({ voters, outgoing }: Configuration): ReplicaId[] => [...new Set([...voters, ...outgoing])];

/** Returns every replica that receives the log: all voters and learners. */
export const listReplicas = (configuration: Configuration): ReplicaId[] => [
  ...new Set([...listVoters(configuration), ...configuration.learners.map(({ replica }) => replica)]),
];

export const hasMember = (configuration: Configuration, replica: ReplicaId): boolean =>
  isVoter(configuration, replica) || configuration.learners.some((learner) => learner.replica === replica);

/**
 * Returns the configuration that results from the change, or an error message if the change is invalid. `current` must
 * not be joint.
 */
export function applyConfigurationChange(
  current: Configuration,
  change: ConfigurationChange,
  maxMembers: number,
): Configuration | string {
  const { voters, learners, addresses } = current;
  if (change.kind === 'move') return pruneAddresses({ ...current, addresses: { ...addresses, ...change.addresses } });
  const node = toNodeId(change.replica);
  if (change.kind === 'add') {
    const { replica, replaces } = change;
    if (hasMember(current, replica)) return `${node} is already a member`;
    if (replaces !== null && !voters.includes(replaces))
      return `cannot replace ${toNodeId(replaces)} because it is not a voter: run \`quorate cluster status\` to list the voters`;
    const voterOnSameNode = voters.find((voter) => toNodeId(voter) === node);
    if (voterOnSameNode !== undefined && voterOnSameNode !== replaces)
      return `${node} is already a voter under its previous data directory: wait for the leader to replace it automatically`;
    // If a learner is on the same node or would replace the same voter, the disk has been replaced a second time, so
    // the new learner supersedes it.
    const otherLearners = learners.filter(
      (learner) => toNodeId(learner.replica) !== node && (replaces === null || learner.replaces !== replaces),
    );
    const additionalMembers = otherLearners.filter((learner) => learner.replaces === null);
    if (replaces === null && voters.length + additionalMembers.length >= maxMembers)
      return `the cluster already has the maximum of ${maxMembers} members: remove one first`;
    return pruneAddresses({
      voters,
      outgoing: [],
      learners: [...otherLearners, { replica, replaces }],
      addresses: { ...addresses, ...change.addresses },
    });
  }
  const { replica } = change;
  if (!hasMember(current, replica))
    return `${node} is not a member of this cluster: run \`quorate cluster status\` to list the members`;
  const remainingLearners = learners.filter((learner) => learner.replica !== replica && learner.replaces !== replica);
  if (!voters.includes(replica)) return pruneAddresses({ ...current, learners: remainingLearners });
  if (voters.length === 1) return `cannot remove ${node} because it is the last voter: add another node first`;
  return {
    ...current,
    voters: voters.filter((voter) => voter !== replica),
    outgoing: voters,
    learners: remainingLearners,
  };
}

/** Returns the joint configuration in which the given learners are voters. */
export function promoteLearners(current: Configuration, caughtUpLearners: readonly Learner[]): Configuration {
  const replacedVoters = new Set(caughtUpLearners.map(({ replaces }) => replaces));
  const voters = current.voters.filter((voter) => !replacedVoters.has(voter));
  return {
    ...current,
    voters: [...voters, ...caughtUpLearners.map(({ replica }) => replica)].toSorted(),
    outgoing: current.voters,
    learners: current.learners.filter((learner) => !caughtUpLearners.includes(learner)),
  };
}

/** Returns the configuration that follows a joint one. Replicas that are only in `outgoing` leave the cluster. */
export const leaveJoint = (joint: Configuration): Configuration => pruneAddresses({ ...joint, outgoing: [] });

/** Removes the addresses of nodes that are no longer members. */
function pruneAddresses(configuration: Configuration): Configuration {
  const nodes = new Set<string>(listReplicas(configuration).map(toNodeId));
  const addresses = Object.fromEntries(Object.entries(configuration.addresses).filter(([node]) => nodes.has(node)));
  return { ...configuration, addresses };
}
