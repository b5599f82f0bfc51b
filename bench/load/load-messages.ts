/** IPC messages between a benchmark and its load generator process. */
import type { LatencyStats } from '../harness/statistics.ts';

/**
 * Export formats. `gzip` and `json` cycle through a fixed set of bodies, because encoding each one costs too much CPU.
 */
export const formats = ['protobuf', 'grpc', 'gzip', 'json'] as const;
export type Format = (typeof formats)[number];

/** Client credentials for a cluster with TLS and authentication: a token, and the CA certificate in PEM format. */
export interface Credentials {
  readonly token: string;
  readonly caCertificate: string;
}

export interface QuorateTarget {
  readonly kind: 'quorate';
  /** The base URL of each node's HTTP API, and its gRPC address as `HOST:PORT`. */
  readonly nodes: readonly { readonly http: string; readonly grpc: string }[];
  readonly credentials: Credentials | null;
  /** If not empty, exports use these tokens in turn, instead of the one in `credentials`. */
  readonly exportTokens?: readonly string[];
}

/** Returns a target that sends everything to one gateway. */
export const toGatewayTarget = ({ http, grpc }: QuorateTarget['nodes'][number]): QuorateTarget => ({
  kind: 'quorate',
  nodes: [{ http, grpc }],
  credentials: null,
});

export interface LoadSetup {
  readonly target:
    | QuorateTarget
    /** etcd receives the same bytes, split into values. `leader` is a `HOST:PORT` address. */
    | { readonly kind: 'etcd'; readonly leader: string };
  /** The number of exports to generate in advance. They are then reused with new IDs and timestamps. */
  readonly batches: number;
  readonly spansPerBatch: number;
  /** Must differ between setups that write to the same store, because the same seed generates the same spans. */
  readonly seed: number;
}

/**
 * A closed loop keeps a fixed number of requests in flight. An open loop starts requests at a fixed rate, whether or
 * not earlier ones have completed.
 */
export type LoadModel =
  | { readonly kind: 'closed'; readonly inFlight: number }
  | {
      readonly kind: 'open';
      readonly bytesPerSecond: number;
      /** Allows requests to start a few milliseconds late, because precise timing takes CPU away from the servers. */
      readonly isCoarse?: true;
    };

export interface LoadSpec {
  readonly seconds: number;
  /** If absent, no exports are sent. */
  readonly ingest?: LoadModel;
  /** Defaults to protobuf over HTTP. */
  readonly format?: Format;
  /** The nodes that receive exports and lookups, as indexes into the target's nodes. Defaults to all, round-robin. */
  readonly nodeIndexes?: readonly number[];
  /**
   * Counts an export that gets a 429 or 503 as rejected instead of retrying it, so that the offered load stays fixed.
   */
  readonly noRetry?: boolean;
  /** Number of concurrent lookups, 0 by default. Each lookup is followed by a pause of `lookupPauseMs`. */
  readonly lookupsInFlight?: number;
  readonly lookupPauseMs?: number;
}

/** A load without its duration. */
export type LoadShape = Omit<LoadSpec, 'seconds'>;

/** Spans per export, unless a section varies it. */
export const spansPerBatch = 512;

export const closedLoop = (inFlight: number): LoadShape => ({ ingest: { kind: 'closed', inFlight } });
export const openLoop = (bytesPerSecond: number): LoadShape => ({ ingest: { kind: 'open', bytesPerSecond } });
/** The closed-loop load that saturates a cluster. */
export const peakLoad = closedLoop(16);

export interface LoadResult {
  /** Throughput, counting only requests that were acknowledged before the end of the run. */
  readonly spansPerSecond: number;
  readonly bytesPerSecond: number;
  /** Totals, including requests that were acknowledged just after the end of the run. */
  readonly spansAcked: number;
  readonly bytesAcked: number;
  /** Milliseconds from the first attempt to the ack. An open loop measures from the scheduled start. */
  readonly ack: LatencyStats;
  /** Lookup latency in milliseconds. */
  readonly lookup: LatencyStats;
  /** Lookups of an acknowledged span that returned 404, or 200 without the span. Must be 0. */
  readonly lookupsWrong: number;
  /** Exports that were rejected and not retried, by HTTP status. */
  readonly refused: Readonly<Record<string, number>>;
  /** Retries of exports, by the HTTP status that caused them. */
  readonly retries: Readonly<Record<string, number>>;
  /** Failed exports and lookups, by error message. */
  readonly errors: Readonly<Record<string, number>>;
  /** Exports that an open loop skipped because too many were in flight. */
  readonly skipped: number;
  /** Cores used by the generator. On a shared machine, they are unavailable to the servers. */
  readonly generatorCores: number;
}

export type GeneratorRequest =
  | { readonly kind: 'setup'; readonly setup: LoadSetup }
  | { readonly kind: 'run'; readonly spec: LoadSpec };
export type GeneratorResponse =
  | { readonly kind: 'ready'; readonly bytesPerSpan: number; readonly bytesPerRequest: number }
  | { readonly kind: 'result'; readonly result: LoadResult };
