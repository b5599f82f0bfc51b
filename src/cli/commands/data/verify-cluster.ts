/** Compares the data of the nodes of a running cluster at one log index, by digests that each node computes. */
import { setTimeout as delay } from 'node:timers/promises';
import type { MemberStatus } from '../../../replication/membership/status.ts';
import { requestCluster, requestMemberStatus, WrongNodeError } from '../../client/cluster-api.ts';
import { CommandError } from '../../command.ts';
import { fetchJson } from '../../client/fetch-json.ts';
import { formatTable } from '../../output/table.ts';

interface Digest {
  readonly begins: number;
  readonly logHash: string;
  readonly indexDigest: string;
  /** A number for how spans are counted, a dash, and the digest. null or absent: not counted. */
  readonly rowsDigest?: string | null;
  readonly references: number;
}
interface Compared {
  readonly id: string;
  readonly digest: Digest | null;
  /** Why this node is not equal to the others; null when it is. */
  readonly fault: string | null;
}
type Answer = MemberStatus & { readonly digest: Digest | null; readonly fault: string | null };
export interface ClusterVerdict {
  readonly index: number;
  readonly nodes: readonly Compared[];
  readonly sound: boolean;
}

/** A node that is behind the others or busy has this long to answer. */
const defaultPatienceMs = 20_000;
const retryMs = 500;

/** Throws CommandError when the cluster cannot be asked at all. */
export async function compareCluster(url: string, timeoutMs = defaultPatienceMs): Promise<ClusterVerdict> {
  const status = await requestCluster(url);
  const { appliedIndex: index, clusterId } = status;
  // A node that is only named in --cluster, and is no member, has no data.
  const members = status.members.filter(({ voter, learner }) => voter || learner);
  const deadlineMs = performance.now() + timeoutMs;
  const askAll = (): Promise<Answer[]> =>
    Promise.all(
      members.map(async (member) => ({ ...member, ...(await ask(member, { index, clusterId, deadlineMs })) })),
    );
  let answers = await askAll();
  // The nodes apply a trim one after the other, so wait until all logs begin at the same entry.
  while (beginningsOf(answers) > 1 && performance.now() < deadlineMs) {
    await delay(retryMs);
    answers = await askAll();
  }
  answers = withComparableRows(answers);
  // The answer of most nodes counts as right; among equals, the first one.
  const votes = Map.groupBy(
    answers.filter(({ digest }) => digest !== null),
    ({ digest }) => JSON.stringify(digest),
  );
  const [most = []] = [...votes.values()].sort((a, b) => b.length - a.length);
  const model = most[0];
  const nodes = answers.map(({ id, digest, fault }) => ({ id, digest, fault: fault ?? differenceOf(digest, model) }));
  return { index, nodes, sound: nodes.length > 0 && nodes.every(({ fault }) => fault === null) };
}

/** Without the digests of rows, unless all nodes have one and count alike: they may have different versions. */
function withComparableRows(answers: readonly Answer[]): Answer[] {
  const ways = answers.flatMap(({ digest }) => (digest === null ? [] : [digest.rowsDigest?.split('-')[0] ?? null]));
  if (new Set(ways).size <= 1) return [...answers];
  return answers.map((one) => ({ ...one, digest: one.digest && { ...one.digest, rowsDigest: null } }));
}

const beginningsOf = (answers: readonly Answer[]): number =>
  new Set(answers.flatMap(({ digest }) => digest?.begins ?? [])).size;

async function ask(
  { id, http }: MemberStatus,
  {
    index,
    clusterId,
    deadlineMs,
  }: { readonly index: number; readonly clusterId: string | null; readonly deadlineMs: number },
): Promise<{ digest: Digest | null; fault: string | null }> {
  if (http === null)
    return {
      digest: null,
      fault: `${id} could not be compared: it is not connected to the node that was asked. Start it, or run this command with the --url of another node`,
    };
  for (;;) {
    try {
      await requestMemberStatus({ id, http }, clusterId);
      return { digest: (await fetchJson(http, `/api/v1/cluster/digest?index=${index}`)) as Digest, fault: null };
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      if (error instanceof WrongNodeError) return { digest: null, fault: error.message.replace(/\.$/, '') };
      if (performance.now() > deadlineMs || error.message.startsWith('No node answers'))
        return { digest: null, fault: `${id} could not be compared: ${error.message}` };
    }
    await delay(retryMs);
  }
}

function differenceOf(
  digest: Digest | null,
  model: { readonly id: string; readonly digest: Digest | null } | undefined,
) {
  if (digest === null || model === undefined || model.digest === null) return null;
  const { id } = model;
  if (digest.begins !== model.digest.begins)
    return `it could not be compared: its entries have expired up to ${digest.begins}, those of ${id} up to ${model.digest.begins}. Run this command again later`;
  if (digest.logHash !== model.digest.logHash)
    return `its log differs from that of ${id}. Stop it and run \`quorate verify --data DIR\` on its data directory`;
  const { indexDigest, references, rowsDigest } = model.digest;
  if (digest.indexDigest !== indexDigest || digest.references !== references || digest.rowsDigest !== rowsDigest)
    return `its index differs from that of ${id}. To rebuild it, stop the node, run \`quorate reindex --data DIR\` on its data directory, and start it again`;
  return null;
}

export function renderVerdict({ index, nodes, sound }: ClusterVerdict): string {
  const rows = nodes.map(({ id, digest, fault }) => [
    id,
    digest?.logHash ?? '-',
    digest?.indexDigest ?? '-',
    digest === null ? '-' : String(digest.references),
    fault ?? 'equal',
  ]);
  const silent = nodes.filter(({ digest }) => digest === null).map(({ id }) => id);
  const isDifferent = nodes.some(({ digest, fault }) => digest !== null && fault !== null);
  const result = sound ? 'equal' : isDifferent ? 'not equal' : `${silent.join(' and ')} could not be compared`;
  const head = `${nodes.length} nodes at entry ${index}: ${result}.`;
  return `${head}\n\n${formatTable(['ID', 'LOG', 'INDEX', 'REFERENCES', 'RESULT'], rows)}`;
}
