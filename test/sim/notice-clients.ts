/**
 * Tells changes in a simulated cluster, as its nodes do once a minute with `--watch-changes`, and compares the log and the events
 * with what was told (invariant Q7). The changes are made up: each has a service of its own.
 */
import { retainedMinutes } from '../../src/service/changes/call-table.ts';
import { QuorateError } from '../../src/common/errors.ts';
import type { DetectedChange } from '../../src/common/api-types.ts';
import { asIndex, type Entry } from '../../src/raft/types.ts';
import { minuteMs } from '../../src/common/units.ts';
import { NotInLogError } from '../../src/store/log/block-log.ts';
import { decodeTombstoneRecord } from '../../src/store/log/tombstone-record.ts';
import { decodeTrim } from '../../src/store/log/trim-record.ts';
import type { EventPage } from '../../src/service/events.ts';
import type { TraceStore } from '../../src/service/trace-store.ts';
import type { ClientOptions, ClientTarget } from './client.ts';
import { epochMs } from './platform/clock.ts';
import type { SimRandom } from './platform/random.ts';

export interface NoticeClientsOptions extends ClientOptions {
  readonly random: SimRandom;
  /** Waits for an answer as long as a client does; null if there is none, or if the node refused. */
  readonly ask: <Answer>(target: ClientTarget, answer: Promise<Answer>) => Promise<Answer | null>;
}

/** Of seeds. In the others, the log has no notices. */
const toldShare = 0.2;
/** So often there is a new change. */
const changeEveryMs = 5_000;

export class NoticeClients {
  readonly #options: NoticeClientsOptions;
  readonly #isOn: boolean;
  /** What the committed notices are about, by their entries, ascending. */
  readonly #notices = new Map<number, { readonly service: string; readonly timeMs: number }>();
  /** The entries whose events a node gave to its webhook. */
  readonly #told = new Set<number>();
  /** Stores that look: each does it once at a time. */
  readonly #looking = new WeakSet<TraceStore>();
  /** The entries that completed a deletion, ascending. */
  readonly #deletions: number[] = [];
  #trimmed = 0;
  readonly counts = { told: 0 };

  constructor(options: NoticeClientsOptions) {
    this.#options = options;
    this.#isOn = options.random.chance(toldShare);
  }

  /** Whether a node should look now. It draws from a stream of its own, so reads and writes stay as they are. */
  get isDue(): boolean {
    return this.#isOn && this.#options.random.below(3) === 0;
  }

  /** An entry is applied for the first time. */
  committed({ index, kind, payload, timeMs }: Entry): void {
    if (kind === 'trim') this.#trimmed = decodeTrim(payload).position.index;
    if (kind === 'erase' && decodeTombstoneRecord(payload).isLast) this.#deletions.push(index);
    if (kind !== 'notice') return;
    const { service } = JSON.parse(Buffer.from(payload).toString()) as DetectedChange;
    // What was told longer ago than the page looks back is forgotten: the clocks of a cluster can jump by days.
    const sinceMs = timeMs - retainedMinutes * minuteMs;
    for (const [before, old] of this.#notices)
      if (old.service === service && before > this.#trimmed && old.timeMs > sinceMs)
        this.#options.reportViolation(`Q7: entries ${before} and ${index} both tell ${service}`);
    this.#notices.set(index, { service, timeMs });
  }

  /** A node looks, finds all changes so far, and tells the new ones if it leads. Nobody waits for that. */
  async lookSome(): Promise<void> {
    const { random, getTargets, scheduler } = this.#options;
    const targets = getTargets();
    if (targets.length === 0) return;
    const { id, store, process } = random.pick(targets);
    if (this.#looking.has(store)) return;
    this.#looking.add(store);
    const found = Array.from({ length: 1 + Math.floor(scheduler.nowMs / changeEveryMs) }, (_, at) => changeOf(at));
    try {
      if ((await store.changes.read(null)).isReading) return;
      for await (const event of store.changePublisher.publish(found)) if (process.alive) this.#tells(id, event.id);
    } catch (error) {
      // It tries again in a minute.
      const isUsual = error instanceof QuorateError || error instanceof NotInLogError;
      if (process.alive && !isUsual) throw error;
    } finally {
      this.#looking.delete(store);
    }
  }

  #tells(node: string, event: string): void {
    const index = indexOf(event);
    if (!this.#notices.has(index) || this.#told.has(index))
      this.#options.reportViolation(
        `Q7: ${node} tells ${event}, which is ${this.#told.has(index) ? 'told' : 'not committed'}`,
      );
    this.#told.add(index);
    this.counts.told += 1;
  }

  /** The events of a node when all is well: one for each notice, in their order. Resolves with null if it refused. */
  async listAll(target: ClientTarget): Promise<true | null> {
    if (!this.#isOn) return true;
    const { events } = target.store;
    const found: number[] = [];
    const expected: number[] = [];
    let place = events.baseIndex;
    while (place < events.appliedIndex) {
      // A notice can name what only a deleted trace had, so those before the last applied deletion are hidden.
      const shownAfter = Math.max(place, this.#deletions.findLast((index) => index <= events.appliedIndex) ?? 0);
      const read: Promise<EventPage> = events.read(asIndex(place), { services: null, onlyErrors: false });
      const page = await this.#options.ask(target, read);
      if (page === null) return null;
      found.push(
        ...page.events.filter(({ json }) => json.includes('io.quorate.change.found')).map(({ id }) => indexOf(id)),
      );
      expected.push(...[...this.#notices.keys()].filter((index) => index > shownAfter && index <= page.upTo));
      place = page.upTo;
    }
    if (found.join() !== expected.join())
      this.#options.reportViolation(
        `Q7: ${target.id} has events of entries ${found.join()}, and the notices are ${expected.join()}`,
      );
    return true;
  }
}

const indexOf = (event: string): number => Number(event.split('-')[1]);

const changeOf = (number: number): DetectedChange => ({
  ...{ kind: 'failed', service: `changed ${number}`, operation: null, to: null, attribute: null },
  ...{ sinceMs: [epochMs, epochMs], untilMs: null, q: 'error', qOf: '', time: { from: '1', to: '2' } },
  ...{ spans: 1, of: 2, counted: 'all', usual: 0, tookMs: 1, usualMs: 1 },
});
