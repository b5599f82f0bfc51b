/** What goes on when nodes are gone: the arithmetic of majorities. Nothing is done to any node. */
import type { Cluster } from '../../cluster-status.ts';

export interface Outlook {
  /** Whether the nodes that are left can elect a leader and commit. */
  readonly hasMajority: boolean;
  /** How many more voters may go. */
  readonly spare: number;
  /** How many have to come back. */
  readonly missing: number;
  /** The voters that are left, and those that are gone. */
  readonly left: readonly string[];
  readonly lost: readonly string[];
}

export const majorityOf = (count: number): number => Math.floor(count / 2) + 1;

/** While the members change, there are two sets of voters, and a decision needs a majority in each (joint consensus). */
export function outlook(voterSets: Cluster['voterSets'], gone: ReadonlySet<string>): Outlook {
  const spares = voterSets.map((set) => set.filter((id) => !gone.has(id)).length - majorityOf(set.length));
  const spare = Math.min(...spares);
  const voters = [...new Set(voterSets.flat())];
  return {
    hasMajority: voters.length > 0 && spare >= 0,
    spare: voters.length > 0 ? Math.max(0, spare) : 0,
    missing: Math.max(0, -spare),
    left: voters.filter((id) => !gone.has(id)),
    lost: voters.filter((id) => gone.has(id)),
  };
}

export const listOf = (names: readonly string[], word = 'and'): string =>
  names.length < 2 ? names.join('') : `${names.slice(0, -1).join(', ')} ${word} ${names.at(-1)}`;

/** `No other node may fail.`, `Two more nodes may fail.` A cluster has at most seven voters. */
export const spareText = (spare: number): string =>
  ['No other node may fail.', 'One more node may fail.', 'Two more nodes may fail.'][spare] ??
  'Three more nodes may fail.';

/** What becomes of writes and reads without some nodes, and what helps. Commands are in backticks. */
export interface Effect {
  readonly isFine: boolean;
  readonly writes: string;
  readonly reads: string;
  readonly help: string;
}

export function effectOf(
  { voterSets, mode, leader }: Pick<Cluster, 'voterSets' | 'mode' | 'leader'>,
  gone: ReadonlySet<string>,
  /** Nodes that run, but have lost their data. */
  wiped: ReadonlySet<string> = new Set(),
): Effect {
  const { hasMajority, spare, missing, left, lost } = outlook(voterSets, gone);
  const names = listOf(lost);
  const [they, are] = lost.length === 1 ? ['it', 'is'] : ['they', 'are'];
  if (lost.length === 0)
    return { isFine: true, writes: `They go on. ${spareText(spare)}`, reads: 'They go on.', help: 'Nothing to do.' };
  if (left.length === 0)
    return {
      isFine: false,
      writes: 'No node takes spans. Exporters keep them for a while, and try again.',
      reads: 'No node answers.',
      help: 'Start the nodes again. They go on with the data on their disks.',
    };
  const stopped = lost.filter((id) => !wiped.has(id));
  const wanted =
    missing < stopped.length && missing > 1
      ? `${missing} of ${listOf(stopped)}`
      : listOf(stopped, missing === 1 ? 'or' : 'and');
  const help = hasMajority
    ? `Start ${names} again. If a disk is lost, an empty one will do. To give the place to a new node: \`quorate cluster replace ${lost[0]} NEW\``
    : `Start ${wanted || 'more nodes'} again. Only if the disks are lost for good: \`quorate recover\``;
  if (mode === 'ap')
    return {
      isFine: hasMajority,
      writes: `They go on at every node that is left.${hasMajority ? '' : ' The spans stay on the disk of that node until a majority is back.'}`,
      reads: `They show what the asked node has. Spans that only ${listOf(lost, 'or')} has are missing until ${they} ${are} back.`,
      help,
    };
  if (!hasMajority)
    return {
      isFine: false,
      writes: 'They wait for a majority. Exporters keep the spans for a while, and try again.',
      reads: `With \`consistency=stale\` they show what ${listOf(left, 'or')} has. Others wait.`,
      help,
    };
  const isElection = leader !== null && gone.has(leader);
  const election = `They wait for about half a second, until ${left.length === 1 ? `${left[0]} leads` : `${listOf(left, 'or')} is elected`}.`;
  return {
    isFine: true,
    writes: `${isElection ? election : 'They go on.'} ${spareText(spare)}`,
    reads: `${isElection ? 'They wait as long. ' : 'They go on. '}Nothing that was acknowledged is missing.`,
    help,
  };
}
