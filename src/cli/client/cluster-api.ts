/** Fetches the cluster status from a node (`GET /api/v1/cluster`). */
import type { ApiResponse } from '../../api/v1/client-types.ts';
import type { ArchiveStatus } from '../../archive/archive-status.ts';
import type { RetentionStatus } from '../../replication/maintenance/expiry.ts';
import type { MemberStatus } from '../../replication/membership/status.ts';
import { CommandError } from '../command.ts';
import { fetchResponse, parseJsonBody } from './fetch-json.ts';

/** Null means that the node does not know the value. */
export interface ClusterStatus extends Omit<ApiResponse<'getClusterStatus'>, 'members' | 'retention' | 'archive'> {
  // The schema is checked against these types, which add the branded IDs and indexes.
  readonly members: readonly MemberStatus[];
  readonly retention: RetentionStatus;
  readonly archive: ArchiveStatus | null;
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
