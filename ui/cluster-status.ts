/** Cluster status as reported by the node that served this page, polled every 2 s while the page is visible. */
import { signal } from '@preact/signals';
import type { ApiResponse } from '../src/api/v1/client-types.ts';
import { ApiError, getJson } from './api.ts';

/** A member in the response of `GET /api/v1/cluster` (docs/http.md). */
export type ClusterMember = Omit<
  ApiResponse<'getClusterStatus'>['members'][number],
  'replica' | 'peer' | 'modeEpoch' | 'askedMode'
>;

export interface ClusterInfo extends Pick<
  ApiResponse<'getClusterStatus'>,
  | 'id'
  | 'mode'
  | 'ready'
  | 'waiting'
  | 'leader'
  | 'term'
  | 'appliedIndex'
  | 'commitIndex'
  | 'lastIndex'
  | 'leaderSinceMs'
  | 'stalledMs'
  | 'acks'
  | 'lastWrite'
  | 'voterSets'
  | 'applicants'
  | 'unsettled'
  | 'clockAlarm'
  | 'policy'
  | 'disagreements'
  | 'brokenLinks'
  | 'backups'
> {
  readonly members: readonly ClusterMember[];
}

const pollIntervalMs = 2_000;
/** A node that does not respond within this time is shown as unreachable. */
const timeoutMs = 4_000;

/** Null until the first response arrives. */
export const clusterStatus = signal<ClusterInfo | null>(null);
/** When `clusterStatus` was received. */
export const clusterStatusAtMs = signal(0);
/** The error of the last request, or null if it succeeded. After an error, `clusterStatus` keeps its previous value. */
export const clusterError = signal<ApiError | null>(null);

async function fetchCluster(): Promise<void> {
  try {
    clusterStatus.value = await getJson<ClusterInfo>('/api/v1/cluster', {}, AbortSignal.timeout(timeoutMs));
    clusterStatusAtMs.value = Date.now();
    clusterError.value = null;
  } catch (error) {
    const timeoutMessage = `This node has not responded for ${timeoutMs / 1_000} s. Check that it is running.`;
    clusterError.value = error instanceof ApiError ? error : new ApiError('no-answer', timeoutMessage);
  }
}

let isPolling = false;
async function pollCluster(): Promise<void> {
  if (isPolling || document.hidden) return;
  isPolling = true;
  await fetchCluster();
  isPolling = false;
}

/** Polls at a shorter interval until the returned function is called. */
export function startFastPolling(intervalMs: number): () => void {
  const timer = setInterval(() => void pollCluster(), intervalMs);
  return () => clearInterval(timer);
}

export function startClusterPolling(): void {
  void pollCluster();
  setInterval(() => void pollCluster(), pollIntervalMs);
  document.addEventListener('visibilitychange', () => void pollCluster());
}
