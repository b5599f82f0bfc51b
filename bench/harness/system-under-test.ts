/** The interface of a system under test, and its implementation for Quorate. The baseline is in etcd-cluster.ts. */
import { setTimeout as delay } from 'node:timers/promises';
import type { LocalCluster } from '../../src/cli/dev/local-cluster.ts';
import type { HttpClient } from '../../test/support/http.ts';
import { fetchMetric } from '../../test/support/metrics.ts';
import { LoadGenerator } from '../load/generator.ts';
import type { Credentials, LoadSpec, LoadResult, QuorateTarget } from '../load/load-messages.ts';
import { withClient, fetchJson } from './clients.ts';
import { getPid } from './measure.ts';

/** Longer than an election timeout. */
const pauseRecoveryMs = 1_000;

export type SystemName = 'Quorate' | 'etcd';

export interface SystemUnderTest {
  readonly name: SystemName;
  /** The server processes that are currently running. */
  readonly servers: readonly { readonly id: string; readonly pid: number }[];
  /** Runs a load without measuring the servers. */
  runLoad(spec: LoadSpec): Promise<LoadResult>;
  /** Returns the highest term that any server has seen, and the leader of that term. */
  getLeader(): Promise<{ readonly term: number; readonly leader: string }>;
  /** Returns the server's p99 event-loop delay since the previous call, or NaN if the server has no event loop. */
  takeLoopDelayP99Ms(id: string): Promise<number>;
}

/** Number of spans to generate in advance (about 14 MB), regardless of the batch size. */
const pregeneratedSpans = 49_152;
const maxPregeneratedBatches = 4_096;
const minPregeneratedBatches = 16;
const baseSeed = 1_000;

/** A Quorate cluster and its load generator. Tracks the total number of acknowledged spans and bytes. */
export class QuorateUnderTest implements SystemUnderTest {
  readonly name = 'Quorate';
  readonly generator = new LoadGenerator();
  readonly cluster: LocalCluster;
  readonly #credentials: Credentials | null;
  /** Totals acknowledged since the cluster was bootstrapped, across all senders. */
  readonly acked = { spans: 0, otlpBytes: 0 };
  #setupCount = 0;

  constructor(cluster: LocalCluster, credentials: Credentials | null = null) {
    this.cluster = cluster;
    this.#credentials = credentials;
  }

  /** Returns the addresses and credentials that a load generator needs. `token` overrides the default token. */
  getTarget(token?: string): QuorateTarget {
    const nodes = this.cluster.nodes.map(({ http, grpc }) => ({ http, grpc }));
    const credentials = this.#credentials && { ...this.#credentials, ...(token !== undefined && { token }) };
    return { kind: 'quorate', nodes, credentials };
  }

  /** Reconfigures the generator to send batches of this size, with fresh spans. */
  async setBatchSize(spansPerBatch: number): Promise<void> {
    this.#setupCount += 1;
    const batches = Math.min(
      maxPregeneratedBatches,
      Math.max(minPregeneratedBatches, Math.round(pregeneratedSpans / spansPerBatch)),
    );
    await this.generator.setUp({ target: this.getTarget(), batches, spansPerBatch, seed: baseSeed + this.#setupCount });
  }

  recordAcked({ spans, otlpBytes }: { readonly spans: number; readonly otlpBytes: number }): void {
    this.acked.spans += spans;
    this.acked.otlpBytes += otlpBytes;
  }

  async runLoad(spec: LoadSpec): Promise<LoadResult> {
    const result = await this.generator.run(spec);
    this.recordAcked({ spans: result.spansAcked, otlpBytes: result.bytesAcked });
    return result;
  }

  get servers(): { id: string; pid: number }[] {
    return this.cluster.nodes.map((node) => ({ id: node.id, pid: getPid(node) }));
  }

  async getLeader(): Promise<{ term: number; leader: string }> {
    const fetchStatus = (client: HttpClient) =>
      fetchJson<{ term: number; leader: string | null }>(client, '/api/v1/cluster', 5_000);
    const statuses = await Promise.all(this.cluster.nodes.map(({ http }) => withClient(http, fetchStatus)));
    const [newest] = statuses.toSorted((a, b) => b.term - a.term);
    return { term: newest?.term ?? 0, leader: newest?.leader ?? '' };
  }

  /** Suspends the nodes during `body`. Resolves once they are ready again, possibly after an election. */
  async withPaused<Result>(body: () => Promise<Result>): Promise<Result> {
    const { nodes } = this.cluster;
    const sendSignal = (signal: NodeJS.Signals) => Promise.all(nodes.map((node) => node.kill(signal)));
    await sendSignal('SIGSTOP');
    let result: Result;
    try {
      result = await body();
    } finally {
      await sendSignal('SIGCONT');
    }
    await delay(pauseRecoveryMs);
    await Promise.all(nodes.map((node) => node.waitUntilReady()));
    return result;
  }

  async takeLoopDelayP99Ms(id: string): Promise<number> {
    return 1_000 * (await fetchMetric(this.cluster.node(id).http, 'quorate_event_loop_delay_p99_seconds'));
  }
}
