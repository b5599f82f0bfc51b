/** Messages between the bench and its load generator, which is a process of its own. */
import type { Latency } from '../harness/statistics.ts';

/**
 * How exports are sent. For the last two, a fixed set of bodies is sent repeatedly, because making them costs too much.
 */
export const formats = ['protobuf', 'grpc', 'gzip', 'json'] as const;
export type Format = (typeof formats)[number];

/** What clients need for a cluster with a lock: a token, and the authority of its certificates, as PEM. */
export interface Access {
  readonly token: string;
  readonly trusted: string;
}

export interface QuorateTarget {
  readonly kind: 'quorate';
  /** Base URL of each node's HTTP API, and `HOST:PORT` of its gRPC. */
  readonly nodes: readonly { readonly http: string; readonly grpc: string }[];
  readonly access: Access | null;
}

export interface LoadSetup {
  readonly target:
    | QuorateTarget
    /** The same bytes, cut into values. `leader` is the `HOST:PORT` of the leader. */
    | { readonly kind: 'etcd'; readonly leader: string };
  readonly batches: number;
  readonly spansPerBatch: number;
  /** Must differ between setups on the same data, because the same seed makes the same spans. */
  readonly seed: number;
}

/**
 * `closed`: a fixed number of requests is in flight at any time. `open`: requests begin at a fixed rate, even if
 * earlier ones have no answer yet.
 */
export type Pace =
  | { readonly kind: 'closed'; readonly inFlight: number }
  | {
      readonly kind: 'open';
      readonly bytesPerSecond: number;
      /** Requests may begin some ms late. Exact waiting takes CPU time, which the servers lack. */
      readonly isCoarse?: true;
    };

export interface LoadOrder {
  readonly seconds: number;
  /** Absent: no ingest. */
  readonly ingest?: Pace;
  /** Default: protobuf over HTTP. */
  readonly format?: Format;
  /** The nodes that take exports and lookups, by their place in the setup. By default all take part, in turn. */
  readonly through?: readonly number[];
  /** A 429 or 503 ends an export, which counts as refused. So retries do not add to the offered load. */
  readonly refusalsAreFinal?: boolean;
  /** The result lists every single ack. */
  readonly keepsAcks?: boolean;
  /** Concurrent lookups, none by default. Each is followed by a pause of `lookupPauseMs`. */
  readonly lookupsInFlight?: number;
  readonly lookupPauseMs?: number;
}

/** A load without its duration. */
export type LoadShape = Omit<LoadOrder, 'seconds'>;

/** Spans per export, unless a section varies it. */
export const spansPerBatch = 512;

export const closedLoop = (inFlight: number): LoadShape => ({ ingest: { kind: 'closed', inFlight } });
export const openLoop = (bytesPerSecond: number): LoadShape => ({ ingest: { kind: 'open', bytesPerSecond } });
/** The closed-loop load that saturates a cluster. */
export const peakLoad = closedLoop(16);

/** When a request was due and when it was acked, in ms since the epoch. */
export interface Ack {
  readonly dueMs: number;
  readonly atMs: number;
}

export interface LoadResult {
  /** Throughput of what was acked within the given time. */
  readonly spansPerSecond: number;
  readonly bytesPerSecond: number;
  /** All that was acked, including what came just after the end. */
  readonly spansAcked: number;
  readonly bytesAcked: number;
  /** ms from the first send (open loop: when it was due) to the ack. */
  readonly ack: Latency;
  /** Empty unless `keepsAcks` was set. */
  readonly acks: readonly Ack[];
  /** ms. */
  readonly lookup: Latency;
  /** Answers that were 200 and lacked the span, or 404: acked data not shown. Must be 0. */
  readonly lookupsWrong: number;
  /** Exports that were refused and not sent again, by HTTP status. */
  readonly refused: Readonly<Record<string, number>>;
  /** Retries of exports, by the HTTP status that caused them. */
  readonly retries: Readonly<Record<string, number>>;
  /** Exports and lookups that ended in an error, by its message. */
  readonly errors: Readonly<Record<string, number>>;
  /** Open loop: exports not begun because too many were waiting. */
  readonly skipped: number;
  /** CPU cores that the generator used. On a shared machine the servers lack them. */
  readonly generatorCores: number;
}

export type ToLoad =
  | { readonly kind: 'setup'; readonly setup: LoadSetup }
  | { readonly kind: 'run'; readonly order: LoadOrder };
export type FromLoad =
  | { readonly kind: 'ready'; readonly bytesPerSpan: number; readonly bytesPerRequest: number }
  | { readonly kind: 'result'; readonly result: LoadResult };
