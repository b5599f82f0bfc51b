/** Compares the nodes of a running cluster at one log index, using digests that each node computes. */
import { setTimeout as delay } from 'node:timers/promises';
import { isDeepStrictEqual } from 'node:util';
import { pluralize } from '../../../common/format.ts';
import { limits } from '../../../common/limits.ts';
import type { MemberStatus } from '../../../replication/membership/status.ts';
import { fetchClusterStatus, fetchMemberStatus, WrongNodeError } from '../../client/cluster-api.ts';
import { CommandError } from '../../command.ts';
import { ApiRequestError, fetchJson, hasErrorCode } from '../../client/fetch-json.ts';
import { UnsupportedServerError } from '../../client/server-version.ts';
import { formatTable } from '../../output/table.ts';
import type { ApiResponse } from '../../../api/v1/client-types.ts';

type NodeDigest = Omit<ApiResponse<'getDigest'>, 'index'>;
interface NodeComparison {
  readonly id: string;
  readonly digest: NodeDigest | null;
  /** Why this node differs or could not be compared, or null if it matches the others. */
  readonly fault: string | null;
}
interface DigestResponse extends NodeComparison {
  /** Present if the node may have purged later deletions than the requested one. */
  readonly minDeletedThrough?: number;
}
export interface ClusterVerdict {
  /** The log index at which the nodes were compared. */
  readonly index: number;
  readonly nodes: readonly NodeComparison[];
  /** Whether all nodes were compared and are equal. */
  readonly sound: boolean;
}

/**
 * How long failures are retried, to allow for a node that is lagging or busy. It does not limit a node's index scan.
 */
const defaultTimeoutMs = 20_000;
const retryDelayMs = 500;
const maxAgreementAttempts = 5;
/** The prefix of `fault` if a node reports corruption itself. */
const corruptionPrefix = 'corrupt';
/** The prefix of `fault` if the digests differ for a reason that does not indicate damage. */
const inconclusivePrefix = 'could not be compared';

/** Throws CommandError if the cluster is unreachable. */
export async function compareCluster(url: string, timeoutMs = defaultTimeoutMs): Promise<ClusterVerdict> {
  const status = await fetchClusterStatus(url);
  const { appliedIndex: logIndex, clusterId } = status;
  // A node that is listed in `--cluster` but is not a member has no data.
  const members = status.members.filter(({ voter, learner }) => voter || learner);
  /** Nodes that have used up their retries. Waiting for them again would outlast the pauses of the others. */
  const failures = new Map<string, DigestResponse>();
  const fetchAllDigests = async (): Promise<NodeComparison[]> => {
    // The first request pauses the purge on each node, and reveals the earliest deletion that all of them can serve.
    for (let [deletedThrough, attempt] = [0, 1]; ; attempt += 1) {
      const path = `/api/v1/cluster/digest?index=${logIndex}&deletedThrough=${deletedThrough}`;
      const digests = await Promise.all(
        members.map(
          async (member) =>
            failures.get(member.id) ?? { id: member.id, ...(await fetchDigest(member, path, clusterId, timeoutMs)) },
        ),
      );
      for (const response of digests)
        if (response.digest === null && response.minDeletedThrough === undefined) failures.set(response.id, response);
      deletedThrough = Math.max(0, ...digests.map(({ minDeletedThrough = 0 }) => minDeletedThrough));
      if (deletedThrough === 0 || attempt === maxAgreementAttempts) return dropIncomparableRollups(digests);
    }
  };
  let responses = await fetchAllDigests();
  let nodes = compareResponses(responses, false);
  const deadlineMs = performance.now() + timeoutMs;
  // Trims and purges change the digest at a fixed entry, and the nodes scan at different times. A trace index
  // therefore counts as different only if all logs start at the same entry and a second round returns the same digests.
  while (nodes.some(isInconclusive)) {
    await delay(retryDelayMs);
    const previous = responses;
    responses = await fetchAllDigests();
    const isStable = responses.every(({ digest }, i) => isDeepStrictEqual(digest, previous[i]?.digest));
    nodes = compareResponses(responses, isStable);
    if (performance.now() >= deadlineMs) break;
  }
  return { index: logIndex, nodes, sound: nodes.length > 0 && nodes.every(({ fault }) => fault === null) };
}

const isInconclusive = ({ fault }: NodeComparison): boolean => fault?.startsWith(inconclusivePrefix) === true;

/** `isStable` is true if the previous round returned the same digests. */
function compareResponses(responses: readonly NodeComparison[], isStable: boolean): NodeComparison[] {
  // The most common digest is the reference. In a tie, the digest that appears first wins.
  const responsesByDigest = Map.groupBy(
    responses.filter(({ digest }) => digest !== null),
    ({ digest }) => JSON.stringify(digest),
  );
  const [largestGroup = []] = [...responsesByDigest.values()].sort((a, b) => b.length - a.length);
  const reference = largestGroup[0];
  return responses.map(({ id, digest, fault }) => ({
    id,
    digest,
    fault: fault ?? describeDifference(digest, reference, isStable),
  }));
}

/** Drops the rollup digests unless all have the same format, which may not be the case during an upgrade. */
function dropIncomparableRollups(responses: readonly NodeComparison[]): NodeComparison[] {
  const versions = responses.flatMap(({ digest }) =>
    digest === null ? [] : [digest.rowsDigest?.split('-')[0] ?? null],
  );
  if (new Set(versions).size <= 1) return [...responses];
  return responses.map((response) => ({
    ...response,
    digest: response.digest && { ...response.digest, rowsDigest: null },
  }));
}

async function fetchDigest(
  { id, http }: MemberStatus,
  path: string,
  clusterId: string | null,
  timeoutMs: number,
): Promise<Omit<DigestResponse, 'id'>> {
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
      return { digest: await waitForDigest(http, path), fault: null };
    } catch (error) {
      if (!(error instanceof CommandError)) throw error;
      if (error instanceof WrongNodeError || error instanceof UnsupportedServerError)
        return { digest: null, fault: error.message };
      // Corruption is retried too, because a repair from another node takes only moments.
      const fault = `${hasErrorCode(error, 'damaged') ? corruptionPrefix : `${id} could not be compared`}: ${error.message}`;
      const minDeletedThrough = error instanceof ApiRequestError ? error.details.deletedThrough : undefined;
      if (typeof minDeletedThrough === 'number') return { digest: null, fault, minDeletedThrough };
      const isForbidden = hasErrorCode(error, 'forbidden');
      deadlineMs ??= performance.now() + timeoutMs;
      if (isForbidden || performance.now() >= deadlineMs || error.message.startsWith('failed to connect'))
        return { digest: null, fault };
    }
    await delay(retryDelayMs);
  }
}

/**
 * Repeats the request for as long as the node reports that it is still scanning its trace index. Throws
 * CommandError.
 */
async function waitForDigest(url: string, path: string): Promise<NodeDigest> {
  const idleTimeoutMs = limits.digestWaitMs + 2 * limits.readDeadlineMs;
  for (;;) {
    try {
      return (await fetchJson(url, path, { idleTimeoutMs })) as NodeDigest;
    } catch (error) {
      // Retry without a delay, because the node discards a result for which no request is waiting.
      if (!(error instanceof ApiRequestError && error.details.isComputing === true)) throw error;
    }
  }
}

function describeDifference(digest: NodeDigest | null, reference: NodeComparison | undefined, isStable: boolean) {
  if (digest === null || reference === undefined || reference.digest === null) return null;
  const { id } = reference;
  if (digest.begins !== reference.digest.begins)
    return `${inconclusivePrefix}: its log is trimmed up to entry ${digest.begins}, but ${id}'s up to entry ${reference.digest.begins}; retry later`;
  if (digest.logHash !== reference.digest.logHash)
    return `log differs from ${id}: stop the node and run \`quorate verify --data DIR\``;
  const { indexDigest, references, rowsDigest } = reference.digest;
  if (digest.indexDigest !== indexDigest || digest.references !== references || digest.rowsDigest !== rowsDigest)
    return isStable
      ? `index differs from ${id}: stop the node, run \`quorate reindex --data DIR\`, and restart it`
      : `${inconclusivePrefix}: the digests changed between scans, probably because traces were deleted or expired; retry later`;
  return null;
}

export function renderClusterVerdict({ index: logIndex, nodes, sound }: ClusterVerdict): string {
  const rows = nodes.map(({ id, digest, fault }) => [
    id,
    digest?.logHash ?? '-',
    digest?.indexDigest ?? '-',
    digest === null ? '-' : String(digest.references),
    fault ?? 'equal',
  ]);
  const uncomparedIds = nodes.filter((node) => node.digest === null || isInconclusive(node)).map(({ id }) => id);
  const isDifferent = nodes.some(({ id, fault }) => fault !== null && !uncomparedIds.includes(id));
  const corruptIds = nodes
    .filter(({ fault }) => fault?.startsWith(`${corruptionPrefix}:`) === true)
    .map(({ id }) => id);
  const comparisonSummary = isDifferent ? 'they differ' : `${uncomparedIds.join(' and ')} could not be compared`;
  const problemSummary = corruptIds.length > 0 ? `corrupt data on ${corruptIds.join(' and ')}` : comparisonSummary;
  const headline = `Checked ${pluralize(nodes.length, 'node')} at entry ${logIndex}: ${sound ? 'no differences' : problemSummary}.`;
  return `${headline}\n\n${formatTable(['ID', 'LOG', 'INDEX', 'REFERENCES', 'RESULT'], rows)}`;
}
