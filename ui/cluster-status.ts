/** Cluster status as reported by the node that served this page, polled every 2 s while the page is visible. */
import { signal } from '@preact/signals';
import { ApiError, getJson } from './api.ts';
import { tokenVersion } from './token.ts';

/** Rate and latency of acknowledgements over the last few seconds. */
export interface AckStats {
  readonly perSecond: number;
  readonly p50Ms: number;
  readonly p99Ms: number;
}

/** A member in the response of `GET /api/v1/cluster` (docs/http.md). */
export interface ClusterMember {
  readonly id: string;
  readonly connected: boolean;
  /** Base URL of the member's HTTP API. */
  readonly http: string | null;
  readonly version: string | null;
  readonly role: 'leader' | 'follower' | 'candidate' | 'none' | null;
  readonly voter: boolean;
  readonly learner: boolean;
  readonly matchIndex: number | null;
  readonly lagMs: number | null;
  readonly appliedIndex: number | null;
  readonly ready: boolean;
  readonly recovering: boolean | null;
  /** The ID of the member whose place this learner takes once it has caught up. */
  readonly replaces: string | null;
  /** Spans that the member has acknowledged locally but not yet replicated (AP mode). */
  readonly uncopied: { readonly spans: number; readonly bytes: number; readonly ageMs: number } | null;
  readonly firstIndex: number | null;
  readonly lastIndex: number | null;
  /** Number of committed entries that the member is missing. */
  readonly behind: number | null;
  /** Time since the member last had all committed entries. */
  readonly behindMs: number | null;
  readonly disk: {
    readonly freeBytes: number;
    readonly totalBytes: number;
    readonly level: 'ample' | 'low' | 'reserve';
  } | null;
  readonly syncP50Ms: number | null;
  readonly droppedLogRecords?: number | null;
  readonly acks: AckStats | null;
}

export interface ClusterInfo {
  readonly id: string;
  readonly mode: 'cp' | 'ap';
  readonly ready: boolean;
  /** The reason why the node is not ready, or null. */
  readonly waiting: string | null;
  readonly leader: string | null;
  readonly term: number;
  readonly appliedIndex: number;
  readonly commitIndex: number;
  readonly lastIndex: number;
  /** When the leader was elected, on its wall clock. */
  readonly leaderSinceMs: number | null;
  /** How long commits have been stalled, or null if they are not. */
  readonly stalledMs: number | null;
  readonly acks: AckStats | null;
  /** A sampled write: how long after its append it was committed, and durable on each node. */
  readonly lastWrite: {
    readonly index: number;
    readonly committedMicros: number;
    readonly onDiskMicros: Readonly<Record<string, number>>;
  } | null;
  readonly voterSets: readonly (readonly string[])[];
  readonly members: readonly ClusterMember[];
  /** Nodes that are waiting to be added to the cluster. */
  readonly applicants: readonly { readonly id: string; readonly peer: string }[];
  /** Members that may still hold unreplicated spans from AP mode. */
  readonly unsettled: readonly string[];
  /** A description of a clock problem and its remedy, or null. */
  readonly clockAlarm: string | null;
  /** Absent on older nodes. */
  readonly policy?: { readonly conflicts: readonly { readonly message: string }[] } | null;
}

const pollIntervalMs = 2_000;
/** A node that does not respond within this time is shown as unreachable. */
const timeoutMs = 4_000;

/** Null until the first response arrives. */
export const clusterStatus = signal<ClusterInfo | null>(null);
/** The error of the last request, or null if it succeeded. After an error, `clusterStatus` keeps its previous value. */
export const clusterError = signal<ApiError | null>(null);

async function fetchCluster(): Promise<void> {
  try {
    clusterStatus.value = await getJson<ClusterInfo>('/api/v1/cluster', {}, AbortSignal.timeout(timeoutMs));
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
  // Poll immediately, and again whenever the token changes.
  tokenVersion.subscribe(() => void pollCluster());
  setInterval(() => void pollCluster(), pollIntervalMs);
  document.addEventListener('visibilitychange', () => void pollCluster());
}
