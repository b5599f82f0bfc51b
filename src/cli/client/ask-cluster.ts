/** Asks a node about its cluster: the answer of `GET /api/v1/cluster`, as far as commands read it. */
import type { ArchiveStatus } from '../../archive/archive-status.ts';
import type { HealthStatus } from '../../replication/cluster-admin.ts';
import type { MemberStatus } from '../../replication/membership/status.ts';
import type { RetentionStatus } from '../../replication/maintenance/expiry.ts';
import { CommandError } from '../command.ts';
import { fetchJson } from './fetch-json.ts';

/** null: the node does not know. Nodes of older versions leave out what is optional here, and the newer fields of a member. */
export interface ClusterStatus extends Partial<Pick<HealthStatus, 'disk' | 'logWrites' | 'queues'>> {
  readonly id: string;
  /** null until the node belongs to a cluster. */
  readonly clusterId: string | null;
  readonly mode: string;
  readonly modeEpoch: number;
  /** After a switch to CP: members that may have spans which the others lack. */
  readonly unsettled?: readonly string[];
  readonly leader: string | null;
  readonly term: number;
  readonly commitIndex: number;
  readonly appliedIndex: number;
  readonly formatLevel: number | null;
  readonly waiting: string | null;
  readonly joint: boolean;
  readonly members: readonly MemberStatus[];
  readonly applicants: readonly { readonly id: string; readonly peer: string }[];
  readonly eventLoopDelayP99Ms?: number;
  /** `atMs` is wall-clock time. */
  readonly lastHandOver?: (Readonly<Record<'from' | 'to' | 'why', string>> & { readonly atMs: number }) | null;
  readonly retention?: RetentionStatus;
  readonly clockAlarm?: string | null;
  readonly archive?: ArchiveStatus | null;
}

/** Throws CommandError. */
export const requestCluster = async (url: string): Promise<ClusterStatus> =>
  (await fetchJson(url, '/api/v1/cluster')) as ClusterStatus;

/** Another node answers at the address of a member. */
export class WrongNodeError extends CommandError {}

/**
 * The cluster as the member `id` sees it, asked at the address that it advertises. If all members advertise 127.0.0.1, the same
 * node answers for all of them. Throws CommandError.
 * @param clusterId of the node that named the member
 */
export async function askMember(
  { id, http }: { readonly id: string; readonly http: string },
  clusterId: string | null,
): Promise<ClusterStatus> {
  const status = await requestCluster(http);
  const isOther = status.id !== id;
  const isElsewhere = clusterId !== null && status.clusterId !== null && status.clusterId !== clusterId;
  if (!isOther && !isElsewhere) return status;
  const answering = `${status.id}${isElsewhere ? ' of another cluster' : ''}`;
  throw new WrongNodeError(
    `${id} cannot be asked: ${http} is answered by ${answering}. Start ${id} with --advertise HOST, an address at which every machine reaches it.`,
  );
}
