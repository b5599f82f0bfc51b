/**
 * Concurrent clients that export, read and delete a few shared traces through every node.
 *
 * Checking linearizability is NP-complete, and every indeterminate write can double the search space. Each trace is
 * therefore replaced after a fixed number of requests, which bounds its history however long a fault lasts.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { SeededRandom } from '../../support/seeded-random.ts';
import type { Operation } from './history.ts';
import type { RecordingClient } from './recording-client.ts';

const activeTraceCount = 3;
/** A search must be able to list every span: see `maxSearchSpans` in recording-client.ts. */
const maxExportsPerTrace = 10;
const maxDeletionsPerTrace = 2;
/**
 * Reads are paced by exports. Otherwise a trace would reach its read limit before a slow disk has stored any of its
 * spans.
 */
const readsPerExport = 4;
const maxReadsPerTrace = readsPerExport * (maxExportsPerTrace + 1);
const maxThinkTimeMs = 30;
const backoffMs = 100;

interface WorkloadTrace {
  readonly id: string;
  /** The trace can be deleted after this many exports. Infinity for half of the traces. */
  readonly exportsBeforeDeletion: number;
  readonly spanIds: string[];
  deletionCount: number;
  readCount: number;
}

export class Workload {
  readonly #client: RecordingClient;
  readonly #random: SeededRandom;
  readonly #activeTraces: WorkloadTrace[];
  readonly #workers: Promise<void>[];
  #error: Error | null = null;
  #isStopped = false;

  /** Starts the workers. Each sends one kind of request, so a blocked write never blocks the reads on a node. */
  constructor(client: RecordingClient, nodes: readonly string[], random: SeededRandom) {
    this.#client = client;
    this.#random = random;
    this.#activeTraces = Array.from({ length: activeTraceCount }, () => this.#createTrace());
    this.#workers = nodes.flatMap((node) => [
      this.#runWorker((trace) => this.#export(node, trace)),
      this.#runWorker((trace) => this.#delete(node, trace)),
      this.#runWorker((trace) => this.#read('lookup', node, trace)),
      this.#runWorker((trace) => this.#read('search', node, trace)),
    ]);
  }

  /** Throws if a worker has received an unexpected response. */
  assertHealthy(): void {
    if (this.#error !== null) throw this.#error;
  }

  /** Resolves when all requests in flight have ended. */
  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#workers);
  }

  /** Sends requests until the workload stops. `send` returns null if it has no request for the trace. */
  async #runWorker(send: (trace: WorkloadTrace) => Promise<Operation | null> | null): Promise<void> {
    try {
      while (!this.#isStopped) {
        const request = send(this.#pickTrace());
        if (request !== null) {
          const operation = await request;
          if (operation === null || operation.outcome === 'unknown') await delay(backoffMs);
        }
        await delay(this.#random.between(1, maxThinkTimeMs));
      }
    } catch (error) {
      this.#error ??= error as Error;
    }
  }

  #export(node: string, { id, spanIds }: WorkloadTrace): Promise<Operation | null> | null {
    if (spanIds.length === maxExportsPerTrace) return null;
    // Exporters retry, so some spans are sent twice.
    const isRetry = spanIds.length > 0 && this.#random.below(8) === 0;
    const spanId = isRetry ? this.#random.pick(spanIds) : this.#random.bytes(8).toString('hex');
    spanIds.push(spanId);
    return this.#client.export(node, id, spanId);
  }

  #delete(node: string, trace: WorkloadTrace): Promise<Operation | null> | null {
    if (trace.spanIds.length < trace.exportsBeforeDeletion || trace.deletionCount === maxDeletionsPerTrace) return null;
    trace.deletionCount += 1;
    return this.#client.delete(node, trace.id);
  }

  #read(kind: 'lookup' | 'search', node: string, trace: WorkloadTrace): Promise<Operation | null> | null {
    if (trace.readCount === readsPerExport * (trace.spanIds.length + 1)) return null;
    trace.readCount += 1;
    return this.#client[kind](node, trace.id);
  }

  #pickTrace(): WorkloadTrace {
    const trace = this.#random.pick(this.#activeTraces);
    if (trace.readCount < maxReadsPerTrace) return trace;
    const replacement = this.#createTrace();
    this.#activeTraces[this.#activeTraces.indexOf(trace)] = replacement;
    return replacement;
  }

  #createTrace(): WorkloadTrace {
    const exportsBeforeDeletion =
      this.#random.below(2) === 0 ? this.#random.between(1, maxExportsPerTrace - 3) : Infinity;
    return {
      id: this.#random.bytes(16).toString('hex'),
      exportsBeforeDeletion,
      spanIds: [],
      deletionCount: 0,
      readCount: 0,
    };
  }
}
