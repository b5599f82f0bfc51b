/**
 * The load generator. It is a process of its own, so that its CPU time does not count as that of the servers. It sends
 * prepared requests over kept-alive connections at a given pace, and looks up acked traces. generator.ts starts and
 * controls it.
 */
import { setImmediate as nextTurn, setTimeout as delay } from 'node:timers/promises';
import { OtlpWorkload } from '../../test/support/otlp-workload.ts';
import { latency } from '../harness/statistics.ts';
import type { Ack, FromLoad, LoadOrder, LoadResult, LoadSetup, ToLoad } from './load-messages.ts';
import { EtcdSender, QuorateSender, type Sender } from './sender.ts';

const openLoopWaitingMax = 2_000;
const attemptsMax = 20;

/** Counts the results of all requests in one run of the load generator. */
class Tally {
  readonly lookups: number[] = [];
  lookupsWrong = 0;
  skipped = 0;
  readonly #acks: number[] = [];
  readonly #kept: Ack[] | null;
  readonly #refused: Record<string, number> = {};
  readonly #retries: Record<string, number> = {};
  readonly #errors: Record<string, number> = {};
  readonly #cpuBefore = process.cpuUsage();
  #spans = 0;
  #bytes = 0;
  #spansInTime = 0;
  #bytesInTime = 0;

  constructor({ keepsAcks = false }: { readonly keepsAcks?: boolean | undefined } = {}) {
    this.#kept = keepsAcks ? [] : null;
  }

  /** Counts an acked request that was due at `sinceMs`. Those acked after `endMs` do not count as throughput. */
  acked(sinceMs: number, endMs: number, spans: number, bytes: number): void {
    const nowMs = performance.now();
    this.#acks.push(nowMs - sinceMs);
    this.#kept?.push({ dueMs: performance.timeOrigin + sinceMs, atMs: performance.timeOrigin + nowMs });
    this.#spans += spans;
    this.#bytes += bytes;
    if (nowMs > endMs) return;
    this.#spansInTime += spans;
    this.#bytesInTime += bytes;
  }

  refused(status: string): void {
    this.#refused[status] = (this.#refused[status] ?? 0) + 1;
  }

  retried(status: string): void {
    this.#retries[status] = (this.#retries[status] ?? 0) + 1;
  }

  failed(why: string): void {
    this.#errors[why] = (this.#errors[why] ?? 0) + 1;
  }

  result(seconds: number): LoadResult {
    const { user, system } = process.cpuUsage(this.#cpuBefore);
    return {
      spansPerSecond: this.#spansInTime / seconds,
      bytesPerSecond: this.#bytesInTime / seconds,
      spansAcked: this.#spans,
      bytesAcked: this.#bytes,
      ack: latency(this.#acks),
      acks: this.#kept ?? [],
      lookup: latency(this.lookups),
      lookupsWrong: this.lookupsWrong,
      refused: this.#refused,
      retries: this.#retries,
      errors: this.#errors,
      skipped: this.skipped,
      generatorCores: (user + system) / 1e6 / seconds,
    };
  }
}

class Load {
  readonly sender: Sender;
  readonly #workload: OtlpWorkload;
  readonly #lookups: QuorateSender | undefined;
  readonly #nodes: number;
  readonly #acked: number[] = [];
  #next = 0;

  constructor({ target, ...made }: LoadSetup) {
    this.#workload = new OtlpWorkload({ ...made, startMs: Date.now() });
    if (target.kind === 'etcd') {
      this.sender = new EtcdSender(this.#workload, target.leader);
      this.#nodes = 1;
    } else {
      this.sender = this.#lookups = new QuorateSender(this.#workload, target);
      this.#nodes = target.nodes.length;
    }
  }

  async run(order: LoadOrder): Promise<LoadResult> {
    // This makes the fixed bodies before the time is measured.
    if (order.format !== undefined) this.sender.message(0, order.format);
    const tally = new Tally({ keepsAcks: order.keepsAcks });
    const startedMs = performance.now();
    const endMs = startedMs + order.seconds * 1_000;
    const work: Promise<void>[] = [];
    if (order.ingest?.kind === 'closed') {
      for (let n = 0; n < order.ingest.inFlight; n += 1) work.push(this.#sendUntil(endMs, n, order, tally));
    } else if (order.ingest !== undefined) {
      const perSecond = order.ingest.bytesPerSecond / this.sender.bytesPerRequest;
      work.push(this.#sendAtRate(perSecond, startedMs, endMs, order, tally));
    }
    for (let n = 0; n < (order.lookupsInFlight ?? 0); n += 1) work.push(this.#lookUntil(endMs, n, order, tally));
    await Promise.all(work);
    return tally.result(order.seconds);
  }

  async #sendUntil(endMs: number, sender: number, order: LoadOrder, tally: Tally): Promise<void> {
    while (performance.now() < endMs) await this.#send(sender, performance.now(), endMs, order, tally);
  }

  async #sendAtRate(
    perSecond: number,
    startedMs: number,
    endMs: number,
    order: LoadOrder,
    tally: Tally,
  ): Promise<void> {
    const isCoarse = order.ingest?.kind === 'open' && order.ingest.isCoarse === true;
    const waiting = new Set<Promise<void>>();
    for (let n = 0; ; n += 1) {
      const dueMs = startedMs + (n * 1_000) / perSecond;
      if (dueMs >= endMs) break;
      if (isCoarse) await delay(Math.max(0, dueMs - performance.now()));
      else await until(dueMs);
      if (waiting.size >= openLoopWaitingMax) {
        tally.skipped += 1;
        continue;
      }
      const sent: Promise<void> = this.#send(n, dueMs, endMs, order, tally).finally(() => waiting.delete(sent));
      waiting.add(sent);
    }
    await Promise.all(waiting);
  }

  /** Sends one request until it is acked. After a 503, a 429 or a lost connection it goes to another node. */
  async #send(sender: number, sinceMs: number, endMs: number, order: LoadOrder, tally: Tally): Promise<void> {
    const { format = 'protobuf', refusalsAreFinal = false } = order;
    const index = this.#next;
    this.#next += 1;
    const message = this.sender.message(index, format);
    for (let attempt = 0; attempt < attemptsMax; attempt += 1) {
      try {
        const answer = await this.sender.send(message, format, this.#connection(sender + attempt, order));
        if (answer.status === 200) {
          // An empty answer has no partial_success: every span was stored.
          if (answer.body.length > 2) tally.failed(`partial success: ${answer.body.toString('latin1')}`);
          tally.acked(sinceMs, endMs, message.spans, message.otlpBytes);
          if (format === 'protobuf') this.#acked.push(index);
          return;
        }
        if (answer.status !== 503 && answer.status !== 429) {
          tally.failed(`export answered ${answer.status}: ${answer.body.toString('latin1').slice(0, 200)}`);
          return;
        }
        if (refusalsAreFinal) {
          tally.refused(String(answer.status));
          return;
        }
        tally.retried(String(answer.status));
        await delay(1_000 * Math.random());
      } catch (error) {
        tally.failed(`export: ${sentence(error)}`);
        await delay(50);
      }
    }
    tally.failed(`an export was given up after ${attemptsMax} attempts`);
  }

  async #lookUntil(endMs: number, reader: number, order: LoadOrder, tally: Tally): Promise<void> {
    const { lookupPauseMs = 0 } = order;
    for (let n = reader; performance.now() < endMs; n += 1) {
      const index = this.#acked[Math.floor(Math.random() * this.#acked.length)];
      if (index === undefined || this.#lookups === undefined) {
        await delay(10);
        continue;
      }
      const { traceId, spanId } = this.#workload.ids(index, Math.floor(Math.random() * this.#workload.spansPerBatch));
      const sinceMs = performance.now();
      try {
        const answer = await this.#lookups.lookUp(traceId, this.#connection(n, order));
        if (answer.status === 200 && answer.body.includes(spanId)) tally.lookups.push(performance.now() - sinceMs);
        else if (answer.status === 200 || answer.status === 404) tally.lookupsWrong += 1;
        else tally.failed(`lookup answered ${answer.status}: ${answer.body.toString('latin1').slice(0, 200)}`);
      } catch (error) {
        tally.failed(`lookup: ${sentence(error)}`);
      }
      if (lookupPauseMs > 0) await delay(lookupPauseMs);
    }
  }

  /** Number `n` of the connections to the nodes that take part. The nodes take turns. */
  #connection(n: number, { through }: LoadOrder): number {
    const node = through?.[n % through.length];
    return through === undefined || node === undefined ? n : node + this.#nodes * Math.floor(n / through.length);
  }
}

/**
 * Waits until `dueMs`. Timers only have whole milliseconds, which would add to every latency. So the last part is
 * waited for in turns of the event loop.
 */
async function until(dueMs: number): Promise<void> {
  for (let leftMs = dueMs - performance.now(); leftMs > 0; leftMs = dueMs - performance.now()) {
    await (leftMs > 2 ? delay(Math.floor(leftMs) - 1) : nextTurn());
  }
}

function sentence(error: unknown): string {
  return error instanceof Error ? error.message : String(error);
}

function reply(message: FromLoad): void {
  process.send?.(message);
}

let load: Load | undefined;
process.on('disconnect', () => process.exit(1));
process.on('message', (message: ToLoad) => {
  if (message.kind === 'setup') {
    load?.sender.close();
    load = new Load(message.setup);
    const { bytesPerSpan, bytesPerRequest } = load.sender;
    reply({ kind: 'ready', bytesPerSpan, bytesPerRequest });
    return;
  }
  if (load === undefined) throw new Error('the load generator was told to run before it was set up');
  void load.run(message.order).then((result) => reply({ kind: 'result', result }));
});
