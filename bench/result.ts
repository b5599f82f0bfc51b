/** The result of a benchmark run, as written to the JSON file. Sections that were not selected are absent. */
import type { MachineInfo } from './harness/measure.ts';
import type { Phase } from './harness/phases.ts';
import type { PacksResult } from './packs/packs.ts';
import type { SearchesResult } from './search/searches.ts';
import type { ArchiveResult } from './sections/archive.ts';
import type { BadSearchResult } from './sections/bad-search.ts';
import type { BesideArchiveResult } from './sections/beside-archive.ts';
import type { CellsResult } from './sections/cells.ts';
import type { DeletionResult } from './sections/deletion.ts';
import type { AuthorizationResult } from './sections/authorization.ts';
import type { EventsResult } from './sections/events.ts';
import type { GatewayResult } from './sections/gateway.ts';
import type { Failover } from './sections/kill-leaders.ts';
import type { LatencyResult } from './sections/latency.ts';
import type { SecurityResult } from './sections/security.ts';
import type { ModesResult } from './sections/modes.ts';
import type { EtcdComparisonResult } from './sections/etcd-comparison.ts';
import type { SmallExportsResult } from './sections/small-exports.ts';
import type { StorageResult } from './sections/storage.ts';
import type { UiResult } from './sections/ui.ts';
import type { TenantsResult } from './tenants.ts';

/** The values of `--only`. `lock` measures TLS and authentication overhead, and `door` measures authorization. */
export const sections = [
  'load',
  'storage',
  'matrix',
  'small',
  'modes',
  'lock',
  'door',
  'events',
  'gateway',
  'cells',
  'failover',
  'latency',
  'search',
  'bad-search',
  'ui',
  'archive',
  'beside-archive',
  'deletion',
  'packs',
  'tenants',
] as const;
export type Section = (typeof sections)[number];

export interface FailoverResult {
  readonly rounds: readonly Omit<Failover, 'firstAckMs' | 'firstExportMs'>[];
  /** Time until each survivor's first ack. */
  readonly firstAckMs: readonly number[];
  /** Number of acknowledged spans that some node did not return. */
  readonly missing: number;
  /** Number of acknowledged spans. */
  readonly spans: number;
}

export interface BenchResult {
  readonly commit: string;
  readonly startedAt: string;
  readonly machine: MachineInfo;
  /** The version of etcd. */
  readonly etcd?: string | undefined;
  readonly nodes: number;
  readonly rounds: number;
  readonly seconds: number;
  readonly bytesPerSpan: number;
  readonly spansPerBatch: number;
  readonly load?: EtcdComparisonResult | undefined;
  readonly storage?: StorageResult | undefined;
  readonly matrix?: readonly Phase[] | undefined;
  /** CPU time per export, by export size. */
  readonly small?: readonly SmallExportsResult[] | undefined;
  readonly modes?: readonly ModesResult[] | undefined;
  /** Overhead of TLS, authentication and rate limiting. */
  readonly lock?: SecurityResult | undefined;
  /** Cost of authorizing one request. */
  readonly authorizer?: AuthorizationResult | undefined;
  readonly events?: EventsResult | undefined;
  readonly gateway?: GatewayResult | undefined;
  readonly cells?: CellsResult | undefined;
  readonly failover?: FailoverResult | undefined;
  /** The effect of network latency between nodes. */
  readonly latency?: LatencyResult | undefined;
  readonly searches?: SearchesResult | undefined;
  /** Slowdown caused by a continuous full-scan search. */
  readonly badSearch?: BadSearchResult | undefined;
  readonly ui?: UiResult | undefined;
  readonly archive?: ArchiveResult | undefined;
  /** Slowdown caused by archiving. */
  readonly besideArchive?: BesideArchiveResult | undefined;
  readonly deletion?: DeletionResult | undefined;
  readonly packs?: PacksResult | undefined;
  readonly tenants?: TenantsResult | undefined;
}
