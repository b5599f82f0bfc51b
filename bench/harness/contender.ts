/** The interface of a cluster under test, and its implementation for Quorate. etcd-cluster.ts has the baseline. */
import type { LocalCluster } from '../../cluster/local-cluster.ts';
import { HttpClient } from '../../test/support/http.ts';
import { metric } from '../../test/support/metrics.ts';
import { Generator } from '../load/generator.ts';
import type { Access, LoadOrder, LoadResult, QuorateTarget } from '../load/load-messages.ts';

export type ContenderName = 'Quorate' | 'etcd';

export interface Contender {
  readonly name: ContenderName;
  /** The server processes that run now. */
  readonly servers: readonly { readonly id: string; readonly pid: number }[];
  /** Runs a load without measuring the servers. */
  load(order: LoadOrder): Promise<LoadResult>;
  /** The highest term that any server has seen, and its leader. */
  whoLeads(): Promise<{ readonly term: number; readonly leader: string }>;
  /** 99th percentile of this server's event-loop delay since the last call, ms; NaN when it has no event loop. */
  takeLoopDelayP99Ms(id: string): Promise<number>;
}

/** Number of spans that are made in advance, some 14 MB, whatever the size of a batch. */
const spansAhead = 49_152;
const batchesAheadMax = 4_096;
const batchesAheadMin = 16;
const seedFrom = 1_000;

/** A Quorate cluster with its load generator. Counts everything that the nodes have acknowledged. */
export class QuorateContender implements Contender {
  readonly name = 'Quorate';
  readonly generator = new Generator();
  readonly cluster: LocalCluster;
  readonly #access: Access | null;
  #spans = 0;
  #otlpBytes = 0;
  #setUps = 0;

  constructor(cluster: LocalCluster, access: Access | null = null) {
    this.cluster = cluster;
    this.#access = access;
  }

  /** Its nodes, for a client with this token; without one, for the usual clients. */
  targetFor(token?: string): QuorateTarget {
    const nodes = this.cluster.nodes.map(({ http, grpc }) => ({ http, grpc }));
    const access = this.#access && { ...this.#access, ...(token !== undefined && { token }) };
    return { kind: 'quorate', nodes, access };
  }

  /** From now on the generator sends batches of this size, with new spans. */
  async sendBatchesOf(spansPerBatch: number): Promise<void> {
    this.#setUps += 1;
    const batches = Math.min(batchesAheadMax, Math.max(batchesAheadMin, Math.round(spansAhead / spansPerBatch)));
    await this.generator.setUp({
      target: this.targetFor(),
      batches,
      spansPerBatch,
      seed: seedFrom + this.#setUps,
    });
  }

  /** Everything that was acknowledged since the cluster was founded, from all senders. */
  get acked(): { spans: number; otlpBytes: number } {
    return { spans: this.#spans, otlpBytes: this.#otlpBytes };
  }

  count({ spans, otlpBytes }: { readonly spans: number; readonly otlpBytes: number }): void {
    this.#spans += spans;
    this.#otlpBytes += otlpBytes;
  }

  async load(order: LoadOrder): Promise<LoadResult> {
    const result = await this.generator.run(order);
    this.count({ spans: result.spansAcked, otlpBytes: result.bytesAcked });
    return result;
  }

  get servers(): { id: string; pid: number }[] {
    return this.cluster.nodes.map(({ id, process: server }) => {
      if (server?.pid === undefined) throw new Error(`${id} does not run`);
      return { id, pid: server.pid };
    });
  }

  async whoLeads(): Promise<{ term: number; leader: string }> {
    const views = await Promise.all(
      this.cluster.nodes.map(async ({ http }) => {
        const client = new HttpClient(http);
        try {
          const { body } = await client.send({ path: '/api/v1/cluster', timeoutMs: 5_000 });
          const { term, leader } = JSON.parse(body.toString('utf8')) as { term: number; leader: string | null };
          return { term, leader: leader ?? '' };
        } finally {
          client.close();
        }
      }),
    );
    return views.toSorted((a, b) => b.term - a.term)[0] ?? { term: 0, leader: '' };
  }

  async takeLoopDelayP99Ms(id: string): Promise<number> {
    return 1_000 * (await metric(this.cluster.node(id).http, 'quorate_event_loop_delay_p99_seconds'));
  }
}
