/** Services, operations and dependencies for Jaeger and Zipkin. A list covers all stored spans, or its response says that it does not. */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { dayMs, hourMs, nsPerMs } from '../../common/units.ts';
import { isIpAddress } from '../../otlp/address-keys.ts';
import type { Clock } from '../../platform/clock.ts';
import type { SpanCondition } from '../../query/language/query.ts';
import { search } from '../../query/search/search.ts';
import { byAddress, byOperation, byService, type CallSeries, type Grouping } from '../../query/aggregate/call-rates.ts';
import { createSingleStep } from '../../query/scan/time-steps.ts';
import type { TraceReads } from '../../service/trace-store.ts';
import { findPartialReasons, type HeaderSink, markPartial, type PartialReason } from './partial-list.ts';

export interface Operation {
  readonly name: string;
  /** As in `spanKinds`; '' if it is unspecified. */
  readonly kind: string;
}

export interface Dependency {
  /** Names of services. A message broker can stand between two of them. */
  readonly parent: string;
  readonly child: string;
  readonly calls: number;
  readonly errors: number;
}

const valuesMax = 1_000;
const shownKinds: ReadonlySet<string> = new Set(['service', 'messaging']);
const allTime = { fromNs: 0n, toNs: 2n ** 63n - 1n };

export class Listings {
  readonly #statistics: TraceReads['statistics'];
  readonly #searches: TraceReads['searches'];
  readonly #clock: Clock;
  readonly #reply: HeaderSink | null;

  /** `reply` gets the header `Quorate-Partial` if a list is incomplete. */
  constructor({ statistics, searches }: TraceReads, clock: Clock, reply: HeaderSink | null = null) {
    this.#statistics = statistics;
    this.#searches = searches;
    this.#clock = clock;
    this.#reply = reply;
  }

  /** Names in the order of their characters; '' if there are spans without one. */
  async services(): Promise<string[]> {
    const series = await this.#series(byService);
    return series.map(({ name }) => name).toSorted();
  }

  async operations(service: string): Promise<Operation[]> {
    const series = await this.#series(byOperation(service));
    return series.map(({ name, kind = '' }) => ({ name, kind: kind === 'unspecified' ? '' : kind }));
  }

  async attributes(): Promise<string[]> {
    const { attributes } = await this.#readAll((fromMs, toMs) =>
      this.#statistics.attributes(null, { fromMs, toMs }, null),
    );
    return attributes.map(({ name }) => name);
  }

  /** The most frequent values of an attribute, of one service or of all. They come from a sample if there are many spans. */
  async values(key: string, service: string | null): Promise<string[]> {
    const wanted = { key, service, prefix: '', limit: valuesMax };
    const { values } = await this.#readAll((fromMs, toMs) =>
      this.#statistics.attributeValues(null, { fromMs, toMs }, wanted),
    );
    return values.map(({ value }) => value);
  }

  /**
   * The values of `peer.service` on the spans of a service. A sample can miss a rare one, but the index has the address of every call.
   * So each address that the sample lacks is looked up as a value.
   */
  async remoteServices(service: string): Promise<string[]> {
    const key = 'peer.service';
    const names = new Set(await this.values(key, service));
    const addresses = (await this.#series(byAddress)).flatMap(({ name, to = '' }) =>
      name === service && !isIpAddress(to) ? to : [],
    );
    await this.#searches.within(limits.searchStreamMs, null, async (options) => {
      for (const text of new Set(addresses).difference(names)) {
        const spans: SpanCondition = {
          kind: 'and',
          of: [
            { kind: 'service', test: { kind: 'equals', text: service } },
            { kind: 'attribute', key, test: { kind: 'equals', text, isString: true } },
          ],
        };
        const found = search({ traces: { kind: 'some', spans }, time: allTime, limit: 1, after: null }, options);
        for await (const _ of found) names.add(text);
        if (this.#clock.monotonicMs() >= options.untilMs) {
          this.#markPartial('time');
          break;
        }
      }
      return {};
    });
    return [...names];
  }

  /** Which services call which others, and which brokers. Times in ms. */
  async dependencies(fromMs: number, toMs: number): Promise<Dependency[]> {
    const nsOf = (ms: number): bigint => BigInt(Math.max(0, Math.floor(ms))) * nsPerMs;
    const time = { fromNs: nsOf(fromMs), toNs: nsOf(toMs) };
    if (time.fromNs >= time.toNs) return [];
    const { answer } = await this.#statistics.serviceMap(null, time, { at: null, hops: 1 });
    const { sample, summarisedFrom, more } = answer;
    this.#markPartial(
      ...findPartialReasons({ summarisedFrom, ...(more && { more }), sample: { blocks: sample.spans, of: sample.of } }),
    );
    const nodes = new Map(answer.nodes.map((node) => [node.name, node]));
    // A broker is one service there, whatever its queues are called.
    const nameOf = (name: string): string => nodes.get(name)?.system ?? name;
    const found = new Map<string, Dependency>();
    for (const { from, to, calls, errors } of answer.edges) {
      if ([from, to].some((name) => !shownKinds.has(nodes.get(name)?.kind ?? ''))) continue;
      const [parent, child] = [nameOf(from), nameOf(to)];
      const key = JSON.stringify([parent, child]);
      const known = found.get(key) ?? { parent, child, calls: 0, errors: 0 };
      found.set(key, { parent, child, calls: known.calls + calls, errors: known.errors + errors });
    }
    return [...found.values()];
  }

  async #series(grouping: Grouping): Promise<readonly CallSeries[]> {
    return (
      await this.#readAll((fromMs, toMs) => this.#statistics.callRates(null, createSingleStep(fromMs, toMs), grouping))
    ).series;
  }

  /** Reads the statistics of all time. If that times out, it reads those of the last day. */
  async #readAll<Result extends Parameters<typeof findPartialReasons>[0]>(
    read: (fromMs: number, toMs: number) => Promise<{ readonly answer: Result }>,
  ): Promise<Result> {
    // The index has sums of whole hours.
    const hourStartMs = Math.floor(this.#clock.nowMs() / hourMs) * hourMs;
    const toMs = hourStartMs + 366 * dayMs;
    const { answer } = await read(0, toMs).catch(async (error: unknown) => {
      if (!(error instanceof QuorateError) || error.code !== 'unavailable') throw error;
      const recent = await read(Math.max(0, hourStartMs - dayMs), toMs);
      this.#markPartial('time');
      return recent;
    });
    this.#markPartial(...findPartialReasons(answer));
    return answer;
  }

  #markPartial(...reasons: readonly PartialReason[]): void {
    if (this.#reply !== null) markPartial(this.#reply, ...reasons);
  }
}
