/**
 * Reads every trace from a running store, newest first. Most stores do not paginate, so a search that may have hit a
 * limit is repeated for each half of its period. Limits are learned from rejections, and by comparing a result with its
 * halves. Whatever is still missing is recorded in `gaps`.
 */
import { dayMs, hourMs, minuteMs } from '../../common/units.ts';
import { CommandError } from '../command.ts';
import type { FoundTrace, Period, Store } from './known-stores.ts';
import type { Piece } from './read-pieces.ts';
import { RequestRejectedError, type StoreClient } from './store-client.ts';

/** Traces of one answer, and of one about the shortest period. */
const [usualLimit, lastLimit] = [100, 10_000];
/** No store is assumed to truncate results this small. */
const trustedCountMin = 10;
const readsAtOnce = 8;
/** A trace of several services is found several times. */
const idsKept = 200_000;

/**
 * The periods that are left of `whole`, if an import that was stopped has taken `taken`. The newer one comes first.
 */
export function periodsLeft(whole: Period, taken: Period | null): readonly Period[] {
  if (taken === null) return [whole];
  const periods = [
    { fromMs: Math.max(whole.fromMs, taken.toMs), toMs: whole.toMs },
    { fromMs: whole.fromMs, toMs: Math.min(whole.toMs, taken.fromMs) },
  ];
  return periods.filter(({ fromMs, toMs }) => fromMs < toMs);
}

export class RunningStore {
  readonly #store: Store;
  #seen = new Set<string>();
  #seenBefore = new Set<string>();
  /** The most results that the store returns, as far as is known. */
  #limitMax = Infinity;
  /** Results up to this size were shown to be complete. */
  #trustedCount = trustedCountMin;
  /** The longest period that the store accepts, as far as is known. */
  #stepMsMax = dayMs;
  /** What is missing. Each continues a sentence that begins with the name of the store. */
  readonly gaps: Set<string>;
  /** Traces that searches listed, and those of them that could not be read. */
  readonly counts = { found: 0, missing: 0 };

  private constructor(store: Store, gaps: Set<string>) {
    this.#store = store;
    this.gaps = gaps;
  }

  /** Throws CommandError if the program is not known. */
  static async open(client: StoreClient): Promise<RunningStore> {
    // Loaded on demand, because its schemas would slow the start of every other command.
    const { knownStore } = await import('./known-stores.ts');
    const gaps = new Set<string>();
    const store = await knownStore(client, (gap) => gaps.add(gap));
    if (store !== null) return new RunningStore(store, gaps);
    throw new CommandError(
      `The server at ${client.url} answers neither as Jaeger, Tempo, Zipkin nor Quorate. Give --from the address of its API, for example http://jaeger:16686, and --from-headers if it wants a token or a tenant.`,
    );
  }

  get name(): string {
    return this.#store.name;
  }

  /** All traces of the period. `done` is called with the time down to which all were given. */
  async *traces(
    { fromMs, toMs }: Period,
    done: (downToMs: number) => Promise<void>,
  ): AsyncGenerator<Piece, void, undefined> {
    const services = await this.#store.services();
    let stepMs = hourMs;
    for (let endMs = toMs; endMs > fromMs;) {
      const period = { fromMs: Math.max(fromMs, endMs - stepMs), toMs: endMs };
      let found = 0;
      for (const service of services) {
        for await (const piece of this.#within(service, period)) {
          found += 1;
          yield piece;
        }
      }
      endMs = period.fromMs;
      await done(endMs);
      stepMs = found > usualLimit ? Math.max(stepMs / 2, minuteMs) : stepMs * 2;
      stepMs = Math.ceil(Math.min(stepMs, this.#stepMsMax));
    }
  }

  /** Yields the traces that were not seen before. Returns the size of the period's own result, and all IDs in it. */
  async *#within(service: string | null, period: Period): AsyncGenerator<Piece, Searched, undefined> {
    const { fromMs, toMs } = period;
    const { leastMs, hasPages } = this.#store;
    const isShortest = toMs - fromMs <= leastMs;
    const { found, limit } = await this.#search(service, period, isShortest);
    const ids = new Set(found?.map(({ id }) => id));
    const count = found?.length ?? Infinity;
    const mayBeTruncated = found === null || (!hasPages && (count >= limit || count > this.#trustedCount));
    if (mayBeTruncated && !isShortest) {
      const middleMs = toMs - Math.max(leastMs, Math.floor((toMs - fromMs) / 2 / leastMs) * leastMs);
      const newer = yield* this.#within(service, { fromMs: middleMs, toMs });
      const older = yield* this.#within(service, { fromMs, toMs: middleMs });
      for (const id of newer.ids.union(older.ids)) ids.add(id);
      if (count < limit && ids.size > count && Math.max(newer.count, older.count) <= count)
        this.#limitMax = Math.min(this.#limitMax, count);
      else if (count < limit && Math.max(newer.count, older.count) < count) this.#trustedCount = count;
    } else if (mayBeTruncated && count >= limit) {
      const whose = service === null ? '' : ` of ${service}`;
      this.gaps.add(`returns only ${limit} traces${whose} at ${new Date(fromMs).toISOString()}, and may have more`);
    }
    yield* this.#readUnseen(found ?? []);
    return { count, ids };
  }

  /** `found` is null if the store rejected the search, and a shorter period may succeed. */
  async #search(
    service: string | null,
    period: Period,
    isShortest: boolean,
  ): Promise<{ readonly found: readonly FoundTrace[] | null; readonly limit: number }> {
    const limit = Math.min(isShortest ? lastLimit : usualLimit, this.#limitMax);
    try {
      return { found: await this.#store.find(service, period, limit), limit };
    } catch (error) {
      if (!(error instanceof RequestRejectedError)) throw error;
      const allowed = Number(/exceeds max limit (\d+)/.exec(error.message)?.[1]);
      if (allowed > 0 && allowed < limit) {
        this.#limitMax = allowed;
        return this.#search(service, period, isShortest);
      }
      if (isShortest) throw error;
      if (error.message.includes('range specified by start and end exceeds'))
        this.#stepMsMax = Math.min(this.#stepMsMax, (period.toMs - period.fromMs) / 2);
      return { found: null, limit };
    }
  }

  async *#readUnseen(found: readonly FoundTrace[]): AsyncGenerator<Piece, void, undefined> {
    const unseen = found.filter(({ id }) => !this.#seen.has(id) && !this.#seenBefore.has(id));
    for (let at = 0; at < unseen.length; at += readsAtOnce) {
      const batch = unseen.slice(at, at + readsAtOnce);
      const pieces = await Promise.all(batch.map((trace) => this.#read(trace)));
      if (this.#seen.size >= idsKept) [this.#seenBefore, this.#seen] = [this.#seen, new Set()];
      for (const { id } of batch) this.#seen.add(id);
      yield* pieces.filter((piece) => piece !== null);
    }
  }

  async #read({ id, read }: FoundTrace): Promise<Piece | null> {
    this.counts.found += 1;
    let cause = '';
    try {
      const piece = await read();
      if (piece !== null) return piece;
    } catch (error) {
      if (!(error instanceof RequestRejectedError)) throw error;
      cause = `: ${error.message.replace(/\.$/, '')}`;
    }
    this.counts.missing += 1;
    this.gaps.add(`listed trace ${id}, but did not return it${cause}`);
    return null;
  }
}

interface Searched {
  /** Infinity if the search was rejected. */
  readonly count: number;
  readonly ids: ReadonlySet<string>;
}
