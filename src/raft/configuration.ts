/**
 * Which replicas belong to the cluster, and which of them vote (thesis 4, rules B2, G4). A configuration is an entry of
 * the log. It is in force as soon as it is appended. While `outgoing` is not empty, every decision needs a majority of
 * both halves: `voters` and `outgoing`.
 *
 *   voters -> voters and a learner -> joint (the learner votes, a leaving voter still does) -> voters
 *
 * A new replica begins as a learner and becomes a voter once it has caught up, so a change never leaves the majority
 * without copies of the log.
 */
import { type Configuration, type Learner, type NodeId, toNodeId, type ReplicaId } from './types.ts';

/**
 * `add`: adds a learner. It becomes a voter once it has caught up, in the place of the voter `replaces`, if that is
 * given. `remove`: removes a replica. `move`: changes the addresses of members and nothing else.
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

export const votersOnly = (voters: readonly ReplicaId[]): Configuration => ({
  voters,
  outgoing: [],
  learners: [],
  addresses: {},
});

export const isJoint = ({ outgoing }: Configuration): boolean => outgoing.length > 0;

/** The sets of voters. Every decision needs a majority in each set. */
export const getVoterSets = ({ voters, outgoing }: Configuration): readonly (readonly ReplicaId[])[] =>
  outgoing.length === 0 ? [voters] : [voters, outgoing];

export const votes = ({ voters, outgoing }: Configuration, replica: ReplicaId): boolean =>
  voters.includes(replica) || outgoing.includes(replica);

/** All replicas that vote, in either half; each one once. */
export const decidersOf = ({ voters, outgoing }: Configuration): ReplicaId[] => [...new Set([...voters, ...outgoing])];

/** All replicas that get the log, voters and learners; each one once. */
export const listReplicas = (configuration: Configuration): ReplicaId[] => [
  ...new Set([...decidersOf(configuration), ...configuration.learners.map(({ replica }) => replica)]),
];

export const belongs = (configuration: Configuration, replica: ReplicaId): boolean =>
  votes(configuration, replica) || configuration.learners.some((learner) => learner.replica === replica);

/**
 * The configuration that follows `active`, which is not joint; or a sentence that says why the change is refused.
 */
export function configurationAfter(
  active: Configuration,
  change: ConfigurationChange,
  membersMax: number,
): Configuration | string {
  const { voters, learners, addresses } = active;
  if (change.kind === 'move') return prunedTo({ ...active, addresses: { ...addresses, ...change.addresses } });
  const node = toNodeId(change.replica);
  if (change.kind === 'add') {
    const { replica, replaces } = change;
    if (belongs(active, replica)) return `${node} is a member already: no action is needed`;
    if (replaces !== null && !voters.includes(replaces))
      return `${toNodeId(replaces)} is not a voter, so no node can take its place: \`quorate cluster status\` lists the voters`;
    const namesake = voters.find((voter) => toNodeId(voter) === node);
    if (namesake !== undefined && namesake !== replaces)
      return `${node} is a voter already, with the data directory that it lost: wait until the leader has replaced that by itself`;
    // Drop a learner that waited for the same place: its disk was replaced again.
    const others = learners.filter(
      (learner) => toNodeId(learner.replica) !== node && (replaces === null || learner.replaces !== replaces),
    );
    const newcomers = others.filter((learner) => learner.replaces === null);
    if (replaces === null && voters.length + newcomers.length >= membersMax)
      return `the cluster has ${membersMax} members, and cannot have more: remove one first`;
    return prunedTo({
      voters,
      outgoing: [],
      learners: [...others, { replica, replaces }],
      addresses: { ...addresses, ...change.addresses },
    });
  }
  const { replica } = change;
  if (!belongs(active, replica))
    return `${node} is not a member of this cluster: \`quorate cluster status\` lists the members`;
  const remaining = learners.filter((learner) => learner.replica !== replica && learner.replaces !== replica);
  if (!voters.includes(replica)) return prunedTo({ ...active, learners: remaining });
  if (voters.length === 1) return `${node} is the last voter: add another node first`;
  return { ...active, voters: voters.filter((voter) => voter !== replica), outgoing: voters, learners: remaining };
}

/** The joint configuration in which these learners vote. */
export function promoted(active: Configuration, caughtUp: readonly Learner[]): Configuration {
  const replaced = new Set(caughtUp.map(({ replaces }) => replaces));
  const voters = active.voters.filter((voter) => !replaced.has(voter));
  return {
    ...active,
    voters: [...voters, ...caughtUp.map(({ replica }) => replica)].toSorted(),
    outgoing: active.voters,
    learners: active.learners.filter((learner) => !caughtUp.includes(learner)),
  };
}

/** What follows a joint configuration: the replicas that are only in its outgoing half leave. */
export const leaveJoint = (joint: Configuration): Configuration => prunedTo({ ...joint, outgoing: [] });

/** Removes the addresses of nodes that are no longer members. */
function prunedTo(configuration: Configuration): Configuration {
  const nodes = new Set<string>(listReplicas(configuration).map(toNodeId));
  const addresses = Object.fromEntries(Object.entries(configuration.addresses).filter(([node]) => nodes.has(node)));
  return { ...configuration, addresses };
}
