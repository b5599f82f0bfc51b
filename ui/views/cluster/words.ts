/** The first sentence of the page, and what stands in the rows. */
import type { Cluster, Member } from '../../cluster-status.ts';
import { formatBytes, formatCount } from '../../format.ts';
import { msText } from './past.ts';
import { listOf, majorityOf, outlook, spareText } from './what-if.ts';

/** Whether the cluster counts on the vote of a node. A node that lost its disk has to get its data back before it votes. */
const isNamed = ({ voterSets }: Cluster, { id }: Member): boolean => voterSets.some((set) => set.includes(id));

/** Nodes that the node of this page does not reach, and those that cannot vote as the cluster expects. */
export const goneNow = (cluster: Cluster): ReadonlySet<string> =>
  new Set([...cluster.members.filter(({ connected }) => !connected).map(({ id }) => id), ...withNewDisk(cluster)]);

/** In mode AP, spans that wait for longer than this are worth a sentence. */
const lateMs = 1_000;

export interface State {
  readonly text: string;
  /** What may come, or what has to be done. */
  readonly outlook: string;
  readonly isFine: boolean;
}

/** Who leads, what an acknowledgement means and how long it takes, and how many more nodes may fail. `since`: a time of day. */
export function stateOf(cluster: Cluster, since: string | null): State {
  const { mode, id, acks, voterSets, members } = cluster;
  const gone = goneNow(cluster);
  const leader = cluster.leader !== null && !gone.has(cluster.leader) ? cluster.leader : null;
  const { hasMajority, spare, missing, left } = outlook(voterSets, gone);
  const count = new Set(voterSets.flat()).size;
  if (count === 0) return { text: `${id} belongs to no cluster yet.`, outlook: '', isFine: false };
  const took =
    acks === null
      ? '.'
      : `: half of the time within ${msText(acks.p50Ms)}, 99 of 100 times within ${msText(acks.p99Ms)}.`;
  const leads = leader === null ? 'No node leads.' : `${leader} leads${since === null ? '' : ` since ${since}`}.`;
  if (mode === 'ap') {
    const alone = members.filter(({ uncopied }) => (uncopied?.ageMs ?? 0) >= lateMs);
    const sizes = alone.map(
      ({ id: node, uncopied }) =>
        `${node} ${formatBytes(uncopied?.bytes ?? 0)}, the oldest ${msText(uncopied?.ageMs ?? 0)}`,
    );
    return {
      text: `${leads} An export is acknowledged when the node that took it has it on disk${took}`,
      outlook:
        alone.length === 0 ? 'The others have it within a second.' : `Only there right now: ${sizes.join('; ')}.`,
      isFine: alone.length === 0 && leader !== null && hasMajority,
    };
  }
  if (!hasMajority)
    return {
      text: `${left.length} of ${count} voters ${left.length === 1 ? 'is' : 'are'} here, and ${left.length + missing} are needed.`,
      outlook: `Writes wait. Reads show what ${id} has, perhaps without the newest spans.`,
      isFine: false,
    };
  if (leader === null)
    return {
      text: cluster.leader === null ? 'No node leads.' : `${cluster.leader} is gone.`,
      outlook: `Writes wait until ${listOf(left, 'or')} is elected.`,
      isFine: false,
    };
  const disks =
    voterSets.length > 1 ? 'a majority of the old and of the new nodes' : `${majorityOf(count)} of ${count} nodes`;
  return {
    text: `${leads} An export is acknowledged when ${count === 1 ? 'this one node has' : `${disks} have`} it on disk${took}`,
    outlook: count === 1 ? 'No other node has a copy.' : spareText(spare),
    isFine: spare > 0 || count === 1,
  };
}

/** Why a member cannot be made the leader now; null: it can. */
export function whyNotLead({ leader }: Cluster, { id, voter, connected }: Member): string | null {
  if (leader === id) return `${id} leads already`;
  if (!connected) return `${id} is gone`;
  if (!voter) return `${id} has no vote`;
  return leader === null ? 'No node leads, so none can hand over' : null;
}

/** A node that was removed goes on running until somebody stops it. */
const hasLeft = (cluster: Cluster, member: Member): boolean =>
  cluster.voterSets.length > 0 && !member.learner && !isNamed(cluster, member);

export const withoutLeft = (cluster: Cluster): Cluster => ({
  ...cluster,
  members: cluster.members.filter((member) => !hasLeft(cluster, member)),
});

const patienceMs = 3_000;

/** What somebody should know or do, with commands in backticks. */
export function notesOf(cluster: Cluster): string[] {
  const { voterSets, ready, waiting, leader, stalledMs, applicants, unsettled, clockAlarm, members } = cluster;
  // Most elections end before anybody could read it.
  const isBrief = leader === null && (stalledMs ?? 0) < patienceMs;
  return [
    ...applicants.map(({ id: node, peer }) =>
      voterSets.flat().includes(node)
        ? `${node} has lost its data. The others give it all again, as soon as a majority is there.`
        : members.some((member) => member.id === node && hasLeft(cluster, member))
          ? `${node} does not belong to the cluster any more: stop it, and delete its data.`
          : `${node} at ${peer} waits to be added: \`quorate cluster add ${node}\``,
    ),
    ...(unsettled.length === 0
      ? []
      : [`${listOf(unsettled)} may still have spans from mode ap that the others lack. They are being copied.`]),
    ...(clockAlarm === null ? [] : [clockAlarm]),
    ...(ready || waiting === null || isBrief ? [] : [`${waiting.charAt(0).toUpperCase()}${waiting.slice(1)}.`]),
  ];
}

/** These run, and still cannot vote. */
export const withNewDisk = (cluster: Cluster): ReadonlySet<string> =>
  new Set(
    cluster.members
      .filter((member) => member.connected && !member.voter && isNamed(cluster, member))
      .map(({ id }) => id),
  );

/** `leads`, `follows`, `gone`. */
export function roleText(member: Member, cluster: Cluster): string {
  const { id, connected, role, voter, learner, replaces, recovering, ready } = member;
  if (!connected) return 'gone';
  if (role === 'leader') return 'leads';
  if (!voter && isNamed(cluster, member)) return 'has a new disk';
  if (learner) return replaces === null || replaces === id ? 'is joining' : `replaces ${replaces}`;
  if (recovering === true) return 'gets lost entries';
  if (cluster.leader === null) return cluster.mode === 'ap' ? 'takes spans' : 'waits';
  return ready ? 'follows' : 'is not ready';
}

/** How far the log of a member is behind the others. */
export function lagText(member: Member, commitIndex: number): string {
  const missing = missingOf(member, commitIndex);
  if (missing === null) return '';
  if (missing === 0) return member.connected ? 'up to date' : '';
  const { connected, behindMs } = member;
  return `${formatCount(missing)} behind${behindMs === null || !connected ? '' : `, ${msText(behindMs)}`}`;
}

/** Entries that the member lacks. While it is connected, `lastIndex` is a little older than `commitIndex`. */
export const missingOf = ({ connected, behind, lastIndex }: Member, commitIndex: number): number | null =>
  connected || lastIndex === null ? behind : Math.max(0, commitIndex - lastIndex);
