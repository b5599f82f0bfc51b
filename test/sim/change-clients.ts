/**
 * Publishes change events, such as a rise in errors, in a simulated cluster, as nodes do once a minute with
 * `--watch-changes`. Compares the log and the event stream with what was published (invariant Q7 in invariants.ts). In
 * the log, a change event has the kind `notice`, and a deletion the kind `erase`.
 */
import { retainedMinutes } from '../../src/service/changes/call-table.ts';
import { QuorateError } from '../../src/common/errors.ts';
import type { DetectedChange } from '../../src/common/api-types.ts';
import { asIndex, type Entry } from '../../src/raft/types.ts';
import { defaultTenant } from '../../src/common/tenants.ts';
import { minuteMs } from '../../src/common/units.ts';
import { NotInLogError } from '../../src/store/log/block-log.ts';
import { decodeTombstoneRecord } from '../../src/store/log/tombstone-record.ts';
import { decodeTrim } from '../../src/store/log/trim-record.ts';
import type { EventPage } from '../../src/service/events.ts';
import type { TraceStore } from '../../src/service/trace-store.ts';
import type { ClientOptions, ClientTarget } from './client.ts';
import { epochMs } from './platform/clock.ts';
import type { SimRandom } from './platform/random.ts';

export interface ChangeClientsOptions extends ClientOptions {
  readonly random: SimRandom;
  /** Waits for a response until the client's timeout. Resolves to null on a timeout or a rejection. */
  readonly awaitResponse: <Result>(target: ClientTarget, response: Promise<Result>) => Promise<Result | null>;
}

/** Fraction of seeds that publish changes. */
const publishingShare = 0.2;
/** Interval between new changes. */
const changeIntervalMs = 5_000;

export class ChangeClients {
  readonly #options: ChangeClientsOptions;
  readonly #isEnabled: boolean;
  /** The committed `notice` entries by index, ascending. */
  readonly #changes = new Map<number, { readonly service: string; readonly timeMs: number }>();
  /** The entries whose events a node has passed to its webhook. */
  readonly #published = new Set<number>();
  /** Stores with a poll in progress. Each runs only one at a time. */
  readonly #polling = new WeakSet<TraceStore>();
  /** Indexes of the entries that completed a deletion in the default tenant, to which all changes belong. Ascending. */
  readonly #deletions: number[] = [];
  /** The last trimmed index. */
  #base = 0;
  readonly counts = { published: 0 };

  constructor(options: ChangeClientsOptions) {
    this.#options = options;
    this.#isEnabled = options.random.chance(publishingShare);
  }

  /** Whether a node should poll now. Uses a separate random stream, so it does not affect reads and writes. */
  get isDue(): boolean {
    return this.#isEnabled && this.#options.random.below(3) === 0;
  }

  /** Called when an entry is applied for the first time on any node. */
  onCommitted({ index, kind, payload, timeMs }: Entry): void {
    if (kind === 'trim') this.#base = decodeTrim(payload).position.index;
    if (kind === 'erase') {
      const { isLast, tenant = defaultTenant } = decodeTombstoneRecord(payload);
      if (isLast && tenant === defaultTenant) this.#deletions.push(index);
    }
    if (kind !== 'notice') return;
    const { service } = JSON.parse(Buffer.from(payload).toString()) as DetectedChange;
    // A change older than the retained period may be published again. That can happen here, because clocks jump by
    // days.
    const sinceMs = timeMs - retainedMinutes * minuteMs;
    for (const [earlierIndex, earlier] of this.#changes)
      if (earlier.service === service && earlierIndex > this.#base && earlier.timeMs > sinceMs)
        this.#options.reportViolation(`Q7: entries ${earlierIndex} and ${index} both publish ${service}`);
    this.#changes.set(index, { service, timeMs });
  }

  /** A random node detects all changes so far and, if it is the leader, publishes the new ones. */
  async pollRandomNode(): Promise<void> {
    const { random, getTargets, scheduler } = this.#options;
    const targets = getTargets();
    if (targets.length === 0) return;
    const { id, store, process } = random.pick(targets);
    if (this.#polling.has(store)) return;
    this.#polling.add(store);
    const changes = Array.from({ length: 1 + Math.floor(scheduler.nowMs / changeIntervalMs) }, (_, number) =>
      createChange(number),
    );
    try {
      // Skip a node that is still scanning the last few hours of its log.
      if ((await store.changes.read(null)).isReading) return;
      for await (const event of store.changePublisher.publish(changes))
        if (process.alive) this.#onPublished(id, event.id);
    } catch (error) {
      // Expected errors are ignored: a real node would retry a minute later.
      const isExpected = error instanceof QuorateError || error instanceof NotInLogError;
      if (process.alive && !isExpected) throw error;
    } finally {
      this.#polling.delete(store);
    }
  }

  #onPublished(node: string, eventId: string): void {
    const index = parseEntryIndex(eventId);
    if (!this.#changes.has(index) || this.#published.has(index))
      this.#options.reportViolation(
        `Q7: ${node} published ${eventId}, which is ${this.#published.has(index) ? 'a duplicate' : 'not committed'}`,
      );
    this.#published.add(index);
    this.counts.published += 1;
  }

  /**
   * The final check: the node must have one event per `notice` entry, in log order. Resolves to null if it rejects a
   * read.
   */
  async checkEvents(target: ClientTarget): Promise<true | null> {
    if (!this.#isEnabled) return true;
    const { events } = target.store;
    const actual: number[] = [];
    const expected: number[] = [];
    let position = events.baseIndex;
    // A change can reveal data from a deleted trace, so changes from before the last applied deletion are hidden.
    const getLastDeletion = (): number => this.#deletions.findLast((index) => index <= events.appliedIndex) ?? 0;
    while (position < events.appliedIndex) {
      const lastDeletion = getLastDeletion();
      const visibleAfter = Math.max(position, lastDeletion);
      const read: Promise<EventPage> = events.read(asIndex(position), { services: null, onlyErrors: false });
      const page = await this.#options.awaitResponse(target, read);
      if (page === null) return null;
      // A deletion that was applied during the read may or may not have hidden its changes, so read the page again.
      if (getLastDeletion() !== lastDeletion) continue;
      actual.push(
        ...page.events
          .filter(({ json }) => json.includes('io.quorate.change.found'))
          .map(({ id }) => parseEntryIndex(id)),
      );
      expected.push(...[...this.#changes.keys()].filter((index) => index > visibleAfter && index <= page.lastIndex));
      position = page.lastIndex;
    }
    if (actual.join() !== expected.join())
      this.#options.reportViolation(
        `Q7: ${target.id} has events for entries ${actual.join()}, but the notice entries are ${expected.join()}`,
      );
    return true;
  }
}

const parseEntryIndex = (eventId: string): number => Number(eventId.split('-')[1]);

/** The checks identify a change by its service. All other fields are arbitrary. */
const createChange = (number: number): DetectedChange => ({
  kind: 'failed',
  service: `changed ${number}`,
  operation: null,
  to: null,
  attribute: null,
  sinceMs: [epochMs, epochMs],
  untilMs: null,
  q: 'error',
  qOf: '',
  time: { from: '1', to: '2' },
  spans: 1,
  of: 2,
  counted: 'all',
  usual: 0,
  tookMs: 1,
  usualMs: 1,
});
