/**
 * Clients of a simulated cluster that delete traces, send them again, and look for them (invariant Y1). The traces are their own, so what others
 * see only grows.
 */
import { toError, QuorateError } from '../../src/common/errors.ts';
import type { LogIndex } from '../../src/raft/types.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import type { ClientOptions, ClientTarget } from './client.ts';
import { scanTraceIds } from './deleted-traces.ts';
import type { SimRandom } from './platform/random.ts';

/** What the disk of a node says. */
export interface NodeOnDisk {
  readonly replica: string;
  /** The last entry that it knows to be committed. */
  readonly commit: LogIndex;
}

export interface DeletionClientsOptions extends ClientOptions {
  readonly random: SimRandom;
  /** Waits for an answer as long as a client does; null if there is none, or if the node refused. */
  readonly ask: <Answer>(target: ClientTarget, answer: Promise<Answer>) => Promise<Answer | null>;
  /** null: the disk was damaged, or is gone. */
  readonly onDisk: (node: string) => NodeOnDisk | null;
}

interface Trace {
  readonly id: string;
  readonly spanIds: string[];
  /** Clients leave it alone, so it gets into old blocks and into the archive. It is deleted at a bad moment (`deleteNow`). */
  readonly isLasting: boolean;
  /** The entry that deleted it; null: no client was told so. */
  deletedBy: LogIndex | null;
  /** The replicas that hide it for ever, also from stale reads: they had applied the entry, and their disks knew that it is committed. */
  readonly hiddenOn: Set<string>;
}

/** Of seeds. In the others, nothing is deleted. */
const deletingShare = 0.25;
/** Of traces. */
const lastingShare = 0.6;
const always = { fromNs: 0n, toNs: (1n << 64n) - 1n };

export class DeletionClients {
  readonly #options: DeletionClientsOptions;
  readonly #isOn: boolean;
  readonly #spans: SeededRandom;
  readonly #traces: Trace[] = [];
  readonly counts = { deleted: 0, looks: 0 };

  constructor(options: DeletionClientsOptions) {
    this.#options = options;
    this.#isOn = options.random.chance(deletingShare);
    this.#spans = new SeededRandom(options.random.below(2 ** 31));
  }

  /** Whether traces are deleted in this seed. */
  get isOn(): boolean {
    return this.#isOn;
  }

  /** Whether a client should do something now. It draws from a stream of its own, so reads and writes stay as they are. */
  get isDue(): boolean {
    return this.#isOn && this.#options.random.below(3) === 0;
  }

  async doSome(name: string): Promise<void> {
    const { random, getTargets } = this.#options;
    const targets = getTargets();
    if (targets.length === 0) return;
    const target = random.pick(targets);
    const deleted = this.#deleted;
    const what = random.below(5);
    if (what < 2) await this.#write(name, target, this.#pickKnown());
    // Nobody waits for it: it can take longer than a client waits for anything else.
    else if (what === 2) this.#deleteSome(target);
    else if (deleted.length > 0) await this.#look(name, target, random.pick(deleted));
  }

  get #deleted(): readonly Trace[] {
    return this.#traces.filter(({ deletedBy }) => deletedBy !== null);
  }

  /** The ids of a few lasting traces that have spans in these blocks, and are not deleted yet. */
  lastingIn(payloads: readonly Uint8Array[]): readonly string[] {
    const there = new Set(this.#isOn ? payloads.flatMap(scanTraceIds) : []);
    const lasting = this.#traces.filter(
      ({ id, isLasting, deletedBy }) => isLasting && deletedBy === null && there.has(id),
    );
    return lasting.slice(0, 2).map(({ id }) => id);
  }

  /** Deletes these traces through `node`, if it runs. */
  deleteNow(node: string, traceIds: readonly string[]): void {
    const target = this.#options.getTargets().find(({ id }) => id === node);
    if (target !== undefined) this.#delete(target, this.#named(traceIds));
  }

  /** Sends more spans of these traces through `node`, if it runs. */
  sendAgain(node: string, traceIds: readonly string[]): void {
    const { getTargets, reportViolation } = this.#options;
    const target = getTargets().find(({ id }) => id === node);
    if (target === undefined) return;
    for (const trace of this.#named(traceIds))
      this.#write('a queue', target, trace).catch((error: unknown) =>
        reportViolation(`L6: a client was answered with ${toError(error).stack}`),
      );
  }

  #named(traceIds: readonly string[]): readonly Trace[] {
    return this.#traces.filter(({ id }) => traceIds.includes(id));
  }

  /** A trace that may be deleted; undefined: a new one is due. */
  #pickKnown(): Trace | undefined {
    const { random } = this.#options;
    return this.#traces.length === 0 || random.below(2) === 0 ? undefined : random.pick(this.#traces);
  }

  /** More spans of a known trace, or a new trace. */
  async #write(name: string, target: ClientTarget, known: Trace | undefined): Promise<void> {
    const { random, ask, recordOperation, scheduler } = this.#options;
    const { traceId, spanIds, body } = createSmallExport(this.#spans, {
      spans: 1 + random.below(3),
      hasIdAttribute: true,
      ...(known === undefined ? {} : { traceId: known.id }),
    });
    const trace = known ?? {
      id: traceId,
      spanIds: [],
      isLasting: random.chance(lastingShare),
      deletedBy: null,
      hiddenOn: new Set(),
    };
    if (known === undefined) this.#traces.push(trace);
    trace.spanIds.push(...spanIds);
    const startMs = scheduler.nowMs;
    const answer = await ask(target, target.store.write(body));
    recordOperation({
      client: name,
      node: target.id,
      action: 'write',
      startMs,
      outcome: answer === null ? 'unknown' : 'ok',
    });
  }

  #deleteSome(target: ClientTarget): void {
    const left = this.#traces.filter(({ deletedBy, isLasting }) => deletedBy === null && !isLasting);
    this.#delete(target, this.#options.random.shuffle(left).slice(0, 3));
  }

  #delete({ store, process, id }: ClientTarget, traces: readonly Trace[]): void {
    const { reportViolation } = this.#options;
    if (traces.length === 0) return;
    const traceIds = Buffer.from(traces.map((trace) => trace.id).join(''), 'hex');
    store.deletions.deleteTraces({ traceIds, spans: traces.length, ticket: null, by: id }).then(
      (deletion) => {
        const index = store.deletions.all.find((one) => one.deletion === deletion)?.index;
        if (!process.alive) return;
        if (index === undefined)
          return reportViolation(`Y1: ${id} does not know deletion ${deletion}, which it has just made`);
        for (const trace of traces) trace.deletedBy = index;
        this.counts.deleted += traces.length;
      },
      (error: unknown) => {
        if (process.alive && !(error instanceof QuorateError))
          reportViolation(
            `L6: a deletion on ${id} failed with ${error instanceof Error ? error.stack : String(error)}`,
          );
      },
    );
  }

  /** Which nodes must hide the trace by now. */
  #note({ deletedBy, hiddenOn }: Trace): void {
    for (const { id, store } of this.#options.getTargets()) {
      const disk = this.#options.onDisk(id);
      const applied = store.cluster.replicaStatus?.applied ?? 0;
      if (disk !== null && deletedBy !== null && Math.min(applied, disk.commit) >= deletedBy)
        hiddenOn.add(disk.replica);
    }
  }

  /** Resolves with null if the node refused. */
  async #look(name: string, target: ClientTarget, trace: Trace): Promise<true | null> {
    const { random, ask, apObserver, reportViolation, recordOperation, scheduler, onDisk } = this.#options;
    this.#note(trace);
    const startMs = scheduler.nowMs;
    const isHidden = trace.hiddenOn.has(onDisk(target.id)?.replica ?? '');
    // At last all nodes have all of the log, and the cluster may be in mode ap.
    const isLast = name === 'at last';
    const isStale = (isHidden || isLast) && (apObserver !== null || random.below(2) === 0);
    const asked = isStale ? 'stale' : 'linearizable';
    const searches = random.below(3) === 0;
    const found = searches
      ? await this.#search(target, random.pick(trace.spanIds), asked)
      : await ask(
          target,
          target.store.read(Buffer.from(trace.id, 'hex'), asked).then((page) => {
            page.release();
            return { isShown: page.trace !== null };
          }),
        );
    recordOperation({
      client: name,
      node: target.id,
      action: 'read',
      startMs,
      outcome: found === null ? 'refused' : 'ok',
    });
    if (found === null) return null;
    this.counts.looks += 1;
    if (found.isShown)
      reportViolation(
        `Y1: a ${asked} ${searches ? 'search' : 'lookup'} on ${target.id} shows trace ${trace.id}, which entry ${trace.deletedBy} deleted`,
      );
    return true;
  }

  #search(
    target: ClientTarget,
    spanId: string,
    asked: 'stale' | 'linearizable',
  ): Promise<{ readonly isShown: boolean } | null> {
    const test = { kind: 'equals', text: spanId, isString: true } as const;
    const traces = { kind: 'some', spans: { kind: 'attribute', key: 'span', test } } as const;
    const request = { query: { traces, lastMs: null }, time: always, limit: 2, after: null, workMs: 400 };
    const page = target.store.searches.page(request, asked);
    return this.#options.ask(
      target,
      page.then((answer) => ({ isShown: answer.traces.length > 0 })),
    );
  }

  /** The ids of all deleted traces. */
  get deletedIds(): readonly Buffer[] {
    return this.#deleted.map(({ id }) => Buffer.from(id, 'hex'));
  }

  /** All is well, and the node is asked for every deleted trace. Resolves with null if it refused. */
  async lookForAll(target: ClientTarget): Promise<true | null> {
    for (const trace of this.#deleted) if ((await this.#look('at last', target, trace)) === null) return null;
    return true;
  }
}
