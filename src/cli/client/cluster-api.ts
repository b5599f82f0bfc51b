/** Fetches the cluster status from a node (`GET /api/v1/cluster`). */
import type { ArchiveStatus } from '../../archive/archive-status.ts';
import type { HealthStatus } from '../../replication/cluster-admin.ts';
import type { MemberStatus } from '../../replication/membership/status.ts';
import type { RetentionStatus } from '../../replication/maintenance/expiry.ts';
import type { PackingStatus } from '../../replication/maintenance/packer.ts';
import { CommandError } from '../command.ts';
import { fetchResponse, parseJsonBody } from './fetch-json.ts';
import type { PolicyStatus } from '../../replication/policy/policy-guard.ts';

/**
 * The fields of the response that commands use. Null means that the node does not know the value. Older nodes omit the
 * optional fields, and the newer fields of a member.
 */
export interface ClusterStatus extends Partial<Pick<HealthStatus, 'disk' | 'logWrites' | 'queues'>> {
  readonly id: string;
  /** Null until the node belongs to a cluster. */
  readonly clusterId: string | null;
  readonly mode: string;
  readonly modeEpoch: number;
  /** After a switch to CP mode, the members that may still have unreplicated spans. */
  readonly unsettled?: readonly string[];
  readonly leader: string | null;
  readonly term: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly formatLevel: number | null;
  /** Why the node is not ready, or null if it is ready. */
  readonly waiting: string | null;
  /** Whether a membership change (joint consensus) is in progress. */
  readonly joint: boolean;
  readonly members: readonly MemberStatus[];
  /** The nodes that have requested to join, and have not been added yet. */
  readonly applicants: readonly { readonly id: string; readonly peer: string }[];
  readonly eventLoopDelayP99Ms?: number;
  /** The last leadership transfer, and the reason for it. `atMs` is wall-clock time. */
  readonly lastHandOver?: (Readonly<Record<'from' | 'to' | 'why', string>> & { readonly atMs: number }) | null;
  readonly retention?: RetentionStatus;
  readonly packing?: PackingStatus | null;
  /** A description of a clock problem and its remedy, or null if there is none. */
  readonly clockAlarm?: string | null;
  readonly alertRules?: { readonly digest: string } | null;
  readonly policy?: PolicyStatus | null;
  readonly archive?: ArchiveStatus | null;
}

/** A gateway returns the status of its first cell, and names the others in the headers. Throws CommandError. */
export async function fetchClusterResponse(
  url: string,
): Promise<{ readonly status: ClusterStatus; readonly headers: Headers }> {
  const { headers, body } = await fetchResponse(url, '/api/v1/cluster');
  return { status: parseJsonBody(url, new TextDecoder().decode(body)) as ClusterStatus, headers };
}

/** Throws CommandError. */
export const fetchClusterStatus = async (url: string): Promise<ClusterStatus> =>
  (await fetchClusterResponse(url)).status;

/** A different node responded at the address of a member. */
export class WrongNodeError extends CommandError {}

/**
 * Fetches the status from the member `id` at its advertised address, and verifies the responder's identity: if all
 * members advertise 127.0.0.1, one node would respond for all of them. Throws CommandError.
 * @param clusterId the cluster ID of the node that listed the member
 */
export async function fetchMemberStatus(
  { id, http: httpUrl }: { readonly id: string; readonly http: string },
  clusterId: string | null,
): Promise<ClusterStatus> {
  const status = await fetchClusterStatus(httpUrl);
  const isOtherNode = status.id !== id;
  const isOtherCluster = clusterId !== null && status.clusterId !== null && status.clusterId !== clusterId;
  if (!isOtherNode && !isOtherCluster) return status;
  const responder = `${status.id}${isOtherCluster ? ' from another cluster' : ''}`;
  throw new WrongNodeError(
    `failed to query ${id}: ${httpUrl} belongs to ${responder}; start ${id} with --advertise HOST, using an address that every machine can reach`,
  );
}
