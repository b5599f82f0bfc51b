/**
 * Seeded traffic of a shop with any number of faults. Requests pass a chain of callers and reach `orders`, which has
 * two endpoints. `POST /orders` queries a database, and calls `pricing` for half of its requests. `search` is unrelated.
 */
import { minuteMs } from '../../../src/common/units.ts';
import { spanKind } from '../../../src/otlp/constants.ts';
import { noParent, type WatchedResource, type WatchedSpan } from '../../../src/service/changes/watched-span.ts';
import { SeededRandom } from '../../support/seeded-random.ts';

export const shopMinutes = 30;
export const shopFaultMinute = 22;
const podCount = 4;
const delayMs = 400;

/** A request or a query. */
export interface ShopCall {
  /** The name of the span, which is unique in the shop. */
  readonly name: string;
  readonly service: string;
  /** The pods 0 and 1 run version 1.0, and the others 1.1. */
  readonly pod: number;
  readonly customer: number;
}

export interface ShopFault {
  readonly effect: 'fails' | 'slow' | 'times out';
  readonly where: Partial<ShopCall> | ((call: ShopCall) => boolean);
  /** The fraction of the matching calls that are affected. */
  readonly rate?: number;
  readonly sinceMinute?: number;
}

export interface ShopOptions {
  readonly faults: readonly ShopFault[];
  readonly customers?: number;
  readonly requestsPerMinute?: number;
  /** The number of services in front of `orders`. */
  readonly callers?: number;
  /** Whether a call between services has a client span, and whether that span records a failure. */
  readonly clientSpans?: 'complete' | 'without status' | 'none';
  /** The only service whose requests have attributes. By default, all have them. */
  readonly customerService?: string;
  readonly getExtraAttributes?: (hasFailed: boolean) => Record<string, string>;
}

type MutableSpan = { -readonly [Name in keyof WatchedSpan]: WatchedSpan[Name] };

export const generateShopTraffic = (startMs: number, seed: number, options: ShopOptions): WatchedSpan[][] => {
  const { requestsPerMinute = 120 } = options;
  const shop = new Shop(seed, options);
  return Array.from({ length: shopMinutes * requestsPerMinute }, (_, index) =>
    shop.createTrace(index, startMs, index / requestsPerMinute),
  );
};

class Shop {
  readonly #options: ShopOptions;
  readonly #random: SeededRandom;
  readonly #resources = new Map<string, WatchedResource>();
  #trace = { spans: [] as MutableSpan[], startMs: 0, minute: 0, customer: 0 };

  constructor(seed: number, options: ShopOptions) {
    this.#options = options;
    this.#random = new SeededRandom(seed);
  }

  createTrace(index: number, startMs: number, minute: number): WatchedSpan[] {
    const { customers = 7, callers = 0 } = this.#options;
    const draw = this.#random.fraction();
    this.#trace = { spans: [], startMs: startMs + minute * minuteMs, minute, customer: index % customers };
    const serveOrders = (parent: number): MutableSpan =>
      draw < 0.4
        ? this.#serve('orders', 'GET /history', parent)
        : this.#serve('orders', 'POST /orders', parent, (request) => [
            this.#query(request),
            ...(draw < 0.7
              ? [this.#call(request, 'pricing', (call) => this.#serve('pricing', 'GET /price', call))]
              : []),
          ]);
    const serveCaller = (level: number, parent: number): MutableSpan =>
      level === callers
        ? serveOrders(parent)
        : this.#serve(`caller-${level}`, 'ANY', parent, (request) => [
            this.#call(request, `after-${level}`, (call) => serveCaller(level + 1, call)),
          ]);
    if (draw < 0.15) this.#serve('search', 'GET /search', noParent);
    else serveCaller(0, noParent);
    return this.#trace.spans;
  }

  /** A request that fails by itself makes no calls. `makeCalls` receives the index of the request. */
  #serve(service: string, name: string, parent: number, makeCalls?: (index: number) => MutableSpan[]): MutableSpan {
    const { customerService = service, getExtraAttributes } = this.#options;
    const pod = this.#random.below(podCount);
    const resource = this.#resources.getOrInsertComputed(`${service}-${pod}`, (podName) => ({
      service,
      attributes: new Map(Object.entries({ 'service.version': pod < 2 ? '1.0' : '1.1', 'k8s.pod.name': podName })),
    }));
    const span = this.#addSpan({ resource, name, kind: spanKind.server, parent });
    const calls = span.hasFailed ? [] : (makeCalls?.(this.#trace.spans.length - 1) ?? []);
    for (const { hasFailed, durationMs } of calls) {
      span.hasFailed ||= hasFailed;
      span.durationMs += durationMs;
    }
    const attributes = { 'customer.id': `c${this.#trace.customer}`, ...getExtraAttributes?.(span.hasFailed) };
    if (customerService === service) span.attributes = new Map(Object.entries(attributes));
    return span;
  }

  #query(parent: number): MutableSpan {
    return this.#addClientSpan(parent, 'SELECT', 'db');
  }

  /** Returns the span of the callee. */
  #call(parent: number, address: string, serve: (parent: number) => MutableSpan): MutableSpan {
    const { clientSpans = 'complete' } = this.#options;
    if (clientSpans === 'none') return serve(parent);
    const client = this.#addClientSpan(parent, 'HTTP', address);
    const server = serve(this.#trace.spans.length - 1);
    client.hasFailed = server.hasFailed && clientSpans === 'complete';
    client.durationMs = server.durationMs + 1;
    return server;
  }

  #addClientSpan(parent: number, name: string, address: string): MutableSpan {
    const { resource } = this.#trace.spans[parent] as MutableSpan;
    const span = this.#addSpan({ resource, name, kind: spanKind.client, parent });
    span.peer = { key: 'server.address', value: address };
    return span;
  }

  #addSpan(fields: Pick<WatchedSpan, 'resource' | 'name' | 'kind' | 'parent'>): MutableSpan {
    const { spans, startMs, minute, customer } = this.#trace;
    const { service, attributes } = fields.resource;
    const call = { name: fields.name, service, pod: Number(attributes.get('k8s.pod.name')?.at(-1)), customer };
    const effects = this.#options.faults
      .filter(
        ({ where, rate = 1, sinceMinute = shopFaultMinute }) =>
          minute >= sinceMinute && matches(where, call) && this.#random.fraction() < rate,
      )
      .map(({ effect }) => effect);
    const span = {
      ...fields,
      peer: null,
      startMs,
      durationMs: 8 + 4 * this.#random.fraction() + (effects.some((effect) => effect !== 'fails') ? delayMs : 0),
      hasFailed: effects.some((effect) => effect !== 'slow'),
      attributes: new Map<string, string>(),
    };
    spans.push(span);
    return span;
  }
}

const matches = (where: ShopFault['where'], call: ShopCall): boolean =>
  typeof where === 'function'
    ? where(call)
    : Object.entries(where).every(([key, value]) => call[key as keyof ShopCall] === value);
