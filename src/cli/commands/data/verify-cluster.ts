/** Compares the nodes of a running cluster at one log index, using digests that each node computes. */
import { setTimeout as delay } from 'node:timers/promises';
import { pluralize } from '../../../common/format.ts';
import { limits } from '../../../common/limits.ts';
import type { MemberStatus } from '../../../replication/membership/status.ts';
import { fetchClusterStatus, fetchMemberStatus, WrongNodeError } from '../../client/cluster-api.ts';
import { CommandError } from '../../command.ts';
import { ApiRequestError, fetchJson } from '../../client/fetch-json.ts';
import { formatTable } from '../../output/table.ts';

interface NodeDigest {
  /** The index up to which the node's log is trimmed. */
  readonly begins: number;
  readonly logHash: string;
  readonly indexDigest: string;
  /**
   * The version of the rollup format, a dash, and the digest of the rollups. Null or absent if there is no such digest.
   */
  readonly rowsDigest?: string | null;
  /** The number of references from traces to blocks in the index. */
  readonly references: number;
}
interface NodeComparison {
  readonly id: string;
  readonly digest: NodeDigest | null;
  /** Why this node differs or could not be compared, or null if it matches the others. */
  readonly fault: string | null;
}
type MemberDigest = MemberStatus & { readonly digest: NodeDigest | null; readonly fault: string | null };
export interface ClusterVerdict {
  readonly index: number;
  readonly nodes: readonly NodeComparison[];
  /** Whether all nodes were compared and are equal. */
  readonly sound: boolean;
}

/** How long failures are retried, to allow for a node that is lagging or busy. It does not limit a node's index scan. */
const defaultTimeoutMs = 20_000;
const retryDelayMs = 500;

/** Throws CommandError if the cluster is unreachable. */
export async function compareCluster(url: string, timeoutMs = defaultTimeoutMs): Promise<ClusterVerdict> {
  const status = await fetchClusterStatus(url);
  const { appliedIndex: index, clusterId } = status;
  // A node that is listed in `--cluster` but is not a member has no data.
  const members = status.members.filter(({ voter, learner }) => voter || learner);
  const fetchAllDigests = (): Promise<MemberDigest[]> =>
    Promise.all(
      members.map(async (member) => ({ ...member, ...(await fetchDigest(member, { index, clusterId, timeoutMs })) })),
    );
  let responses = await fetchAllDigests();
  const trimDeadlineMs = performance.now() + timeoutMs;
  // Nodes apply a trim at different times, so wait until all logs start at the same entry.
  while (countDistinctLogStarts(responses) > 1 && performance.now() < trimDeadlineMs) {
    await delay(retryDelayMs);
    responses = await fetchAllDigests();
  }
  responses = dropIncomparableRollups(responses);
  // The most common digest is the reference. In a tie, the digest that appears first wins.
  const responsesByDigest = Map.groupBy(
    responses.filter(({ digest }) => digest !== null),
    ({ digest }) => JSON.stringify(digest),
  );
  const [largestGroup = []] = [...responsesByDigest.values()].sort((a, b) => b.length - a.length);
  const reference = largestGroup[0];
  const nodes = responses.map(({ id, digest, fault: problem }) => ({
    id,
    digest,
    fault: problem ?? describeDifference(digest, reference),
  }));
  return { index, nodes, sound: nodes.length > 0 && nodes.every(({ fault: problem }) => problem === null) };
}

/**
 * Drops the rollup digests unless all nodes have one in the same format, because the nodes may run different versions.
 */
function dropIncomparableRollups(responses: readonly MemberDigest[]): MemberDigest[] {
  const versions = responses.flatMap(({ digest }) =>
    digest === null ? [] : [digest.rowsDigest?.split('-')[0] ?? null],
  );
  if (new Set(versions).size <= 1) return [...responses];
  return responses.map((response) => ({
    ...response,
    digest: response.digest && { ...response.digest, rowsDigest: null },
  }));
}

const countDistinctLogStarts = (responses: readonly MemberDigest[]): number =>
  new Set(responses.flatMap(({ digest }) => digest?.begins ?? [])).size;

async function fetchDigest(
  { id, http }: MemberStatus,
  {
    index,
    clusterId,
    timeoutMs,
  }: { readonly index: number; readonly clusterId: string | null; readonly timeoutMs: number },
): Promise<{ digest: NodeDigest | null; fault: string | null }> {
  if (http === null)
    return {
      digest: null,
      fault: `${id} could not be compared: it is not connected to the queried node; start it, or use --url to select another node`,
    };
  // The deadline starts at the first failure, so that a long scan does not use up the time for retries.
  let deadlineMs: number | undefined;
  for (;;) {
    try {
      await fetchMemberStatus({ id, http }, clusterId);
      return { digest: await waitForDigest(http, index), fault: null };
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      if (error instanceof WrongNodeError) return { digest: null, fault: error.message };
      const isForbidden = error instanceof ApiRequestError && error.details.code === 'forbidden';
      deadlineMs ??= performance.now() + timeoutMs;
      if (isForbidden || performance.now() >= deadlineMs || error.message.startsWith('failed to connect'))
        return { digest: null, fault: `${id} could not be compared: ${error.message}` };
    }
    await delay(retryDelayMs);
  }
}

/**
 * Repeats the request for as long as the node reports that it is still scanning its index. Older nodes never report
 * this, so their scan must finish within one request. Throws CommandError.
 */
async function waitForDigest(url: string, index: number): Promise<NodeDigest> {
  const idleTimeoutMs = limits.digestWaitMs + 2 * limits.readDeadlineMs;
  for (;;) {
    try {
      return (await fetchJson(url, `/api/v1/cluster/digest?index=${index}`, { idleTimeoutMs })) as NodeDigest;
    } catch (error) {
      // Retry without a delay, because the node discards a result for which no request is waiting.
      if (!(error instanceof ApiRequestError && error.details.isComputing === true)) throw error;
    }
  }
}

function describeDifference(
  digest: NodeDigest | null,
  reference: { readonly id: string; readonly digest: NodeDigest | null } | undefined,
) {
  if (digest === null || reference === undefined || reference.digest === null) return null;
  const { id } = reference;
  if (digest.begins !== reference.digest.begins)
    return `could not be compared: its log is trimmed up to entry ${digest.begins}, but ${id}'s up to entry ${reference.digest.begins}; retry later`;
  if (digest.logHash !== reference.digest.logHash)
    return `log differs from ${id}: stop the node and run \`quorate verify --data DIR\``;
  const { indexDigest, references, rowsDigest } = reference.digest;
  if (digest.indexDigest !== indexDigest || digest.references !== references || digest.rowsDigest !== rowsDigest)
    return `index differs from ${id}: stop the node, run \`quorate reindex --data DIR\`, and restart it`;
  return null;
}

export function renderVerdict({ index, nodes, sound }: ClusterVerdict): string {
  const rows = nodes.map(({ id, digest, fault: problem }) => [
    id,
    digest?.logHash ?? '-',
    digest?.indexDigest ?? '-',
    digest === null ? '-' : String(digest.references),
    problem ?? 'equal',
  ]);
  const unreachableIds = nodes.filter(({ digest }) => digest === null).map(({ id }) => id);
  const isDifferent = nodes.some(({ digest, fault: problem }) => digest !== null && problem !== null);
  const problemSummary = isDifferent ? 'they differ' : `${unreachableIds.join(' and ')} could not be compared`;
  const headline = `Checked ${pluralize(nodes.length, 'node')} at entry ${index}: ${sound ? 'no differences' : problemSummary}.`;
  return `${headline}\n\n${formatTable(['ID', 'LOG', 'INDEX', 'REFERENCES', 'RESULT'], rows)}`;
}
