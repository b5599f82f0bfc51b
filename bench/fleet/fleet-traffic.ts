/**
 * The traces of a Kubernetes fleet, with SQL, caches, queues, exceptions and model calls. Nothing is replayed: URLs,
 * users, sessions, addresses and request IDs are as varied as in production. The same options produce the same spans.
 */
import { hourMs, minuteMs } from '../../src/common/units.ts';
import { FleetRandom, formatUint16, getItem, repeat } from './fleet-random.ts';
import { type CallPlan, type FleetAttributes, type Pod, type Service, Topology } from './topology.ts';

export interface FleetOptions {
  /** The last trace is completed, so there can be a few more. */
  readonly spanCount: number;
  readonly seed: number;
  readonly toMs: number;
  /** The spans are spread evenly over this time before `toMs`. Must be at least `fleetMarginMs`. */
  readonly rangeMs: number;
}

export interface FleetException {
  readonly type: string;
  readonly message: string;
  readonly stackTrace: string;
}

/** IDs are in hex. */
export interface FleetSpan {
  readonly pod: Pod;
  readonly traceId: string;
  readonly spanId: string;
  readonly parentSpanId: string | null;
  readonly name: string;
  readonly kind: 'server' | 'client' | 'producer';
  readonly startUs: number;
  readonly endUs: number;
  readonly attributes: FleetAttributes;
  readonly isError: boolean;
  /** Recorded as an event at the end of the span. */
  readonly exception: FleetException | null;
}

export interface FleetTrace {
  readonly traceId: string;
  readonly requestId: string;
  readonly user: string;
  readonly session: string;
  /** In the order in which they end, so the root is the last. */
  readonly spans: readonly FleetSpan[];
  /** When the next trace starts. */
  readonly nextStartUs: number;
}

export const defaultFleetRangeMs = 6 * hourMs;

/** No trace starts this shortly before the end of the range, so that all spans are inside it. */
export const fleetMarginMs = minuteMs;

/** One prompt in a hundred has this word, and no other value does. */
export const refundWord = 'chargeback';

/** The root covers the times of all other spans. */
export const getRootSpan = ({ spans }: FleetTrace): FleetSpan => getItem(spans, spans.length - 1);

const sessionUs = 30 * minuteMs * 1_000;
/** The time from the start of a call to the start of the callee's span, and likewise between their ends. */
const networkDelayUs = 300;
const exceptionTypes = ['java.sql.SQLTransientException', 'TimeoutError', 'KeyError'];
const models = ['opal-4', 'opal-4-mini', 'quartz-2'];

interface TraceContext extends Pick<FleetTrace, 'traceId' | 'requestId' | 'user'> {
  readonly tenant: string;
  readonly spans: FleetSpan[];
}

interface Request {
  readonly plan: CallPlan;
  readonly parentSpanId: string | null;
  readonly startUs: number;
  readonly path: string;
  readonly extraAttributes: FleetAttributes;
}

/** A span without children, which never fails. */
interface Operation extends Pick<FleetSpan, 'name' | 'kind' | 'attributes'> {
  readonly durationUs: number;
}

/** An instance generates its traces once. */
export class FleetTraffic {
  readonly options: FleetOptions;
  readonly topology: Topology;
  readonly #random: FleetRandom;
  #traceCount = 0;
  #spanCount = 0;

  constructor(options: FleetOptions) {
    this.options = options;
    this.#random = new FleetRandom(options.seed);
    this.topology = new Topology(this.#random);
  }

  /** Returns traffic of the same services and pods that shares no trace with that of the constructor. */
  static createContinuation(options: FleetOptions): FleetTraffic {
    const traffic = new FleetTraffic(options);
    traffic.#random.skipHalfPeriod();
    return traffic;
  }

  /** Yields the traces in the order in which they start. */
  *generateTraces(): Generator<FleetTrace, void, void> {
    while (this.#spanCount < this.options.spanCount) yield this.#createTrace();
  }

  #getNextStartUs(): number {
    const { spanCount, toMs, rangeMs } = this.options;
    return Math.round((toMs - rangeMs + (this.#spanCount / spanCount) * (rangeMs - fleetMarginMs)) * 1_000);
  }

  #createTrace(): FleetTrace {
    const random = this.#random;
    const startUs = this.#getNextStartUs();
    const userNumber = random.skewedBelow(2e6);
    const traceId = random.id(16);
    const requestId = random.uuid();
    const user = `u${userNumber}`;
    const spans: FleetSpan[] = [];
    const plan = random.pickSkewed(this.topology.endpoints);
    const period = Math.floor(startUs / sessionUs).toString(16);
    const session = `${formatUint16(userNumber)}${formatUint16(userNumber >> 5)}-${period}`;
    const extraAttributes = {
      'session.id': session,
      'client.address': `100.${userNumber % 250}.${(userNumber >> 8) % 250}.${(userNumber >> 16) + 1}`,
      'user_agent.original': getItem(this.topology.userAgents, userNumber % this.topology.userAgents.length),
      'url.query': `ref=${random.hex(8)}&page=${random.skewedBelow(30)}`,
    };
    this.#serve(
      { traceId, requestId, user, tenant: `t${userNumber % 800}`, spans },
      { plan, parentSpanId: null, startUs, path: this.#createPath(plan), extraAttributes },
    );
    this.#spanCount += spans.length;
    this.#traceCount += 1;
    return { traceId, requestId, user, session, spans, nextStartUs: this.#getNextStartUs() };
  }

  #createPath({ route }: CallPlan): string {
    return route.replace('{id}', String(100_000 + this.#random.skewedBelow(5e6)));
  }

  /** Adds the spans of a request to the trace, and returns its server span. */
  #serve(trace: TraceContext, { plan, parentSpanId, startUs, path, extraAttributes }: Request): FleetSpan {
    const random = this.#random;
    const { service } = plan;
    const { traceId } = trace;
    const pod = random.pick(service.pods);
    const spanId = random.id(8);
    let nowUs = startUs + 200 + random.below(900);
    const addChild = (
      child: Pick<FleetSpan, 'spanId' | 'name' | 'kind' | 'endUs' | 'attributes' | 'isError'>,
    ): void => {
      trace.spans.push({ pod, traceId, parentSpanId: spanId, startUs: nowUs, exception: null, ...child });
      nowUs = child.endUs;
    };
    const perform = ({ name, kind, durationUs, attributes }: Operation): void =>
      addChild({ spanId: random.id(8), name, kind, endUs: nowUs + durationUs, attributes, isError: false });

    if (plan.hasCache) perform(this.#createCacheRead(service, trace.user));
    for (let query = 0; query < plan.queryCount; query += 1) perform(this.#createQuery(service));
    let hasFailedCall = false;
    for (const callee of plan.callees) {
      const callId = random.id(8);
      const calleePath = this.#createPath(callee);
      const { endUs, isError } = this.#serve(trace, {
        plan: callee,
        parentSpanId: callId,
        startUs: nowUs + networkDelayUs,
        path: calleePath,
        extraAttributes: {},
      });
      const attributes = {
        'http.request.method': callee.method,
        'url.full': `http://${callee.service.name}:8080${calleePath}`,
        'server.address': callee.service.name,
        'server.port': 8080,
        'http.response.status_code': isError ? 500 : 200,
      };
      const name = callee.method;
      addChild({ spanId: callId, name, kind: 'client', endUs: endUs + networkDelayUs, attributes, isError });
      if (isError && random.chance(0.6)) hasFailedCall = true;
    }
    if (plan.hasQueue) perform(this.#createMessage(service));
    if (service.name.endsWith('search') && random.chance(0.03)) perform(this.#createModelCall());

    const exception = random.chance(0.002) ? this.#createException(service, path) : null;
    const isError = hasFailedCall || exception !== null;
    const attributes = {
      'http.request.method': plan.method,
      'http.route': plan.route,
      'url.path': path,
      'url.scheme': 'http',
      'http.response.status_code': isError ? 500 : 200,
      'http.response.body.size': random.skewedBelow(200_000),
      'network.protocol.version': '1.1',
      'request.id': trace.requestId,
      'user.id': trace.user,
      'tenant.id': trace.tenant,
      'thread.name': `worker-${random.below(32)}`,
      ...extraAttributes,
    };
    const span: FleetSpan = {
      pod,
      traceId,
      parentSpanId,
      startUs,
      exception,
      spanId,
      name: `${plan.method} ${plan.route}`,
      kind: 'server',
      endUs: nowUs + 100 + random.skewedBelow(20_000),
      attributes,
      isError,
    };
    trace.spans.push(span);
    return span;
  }

  #createCacheRead(service: Service, user: string): Operation {
    const attributes = {
      'db.system.name': 'redis',
      'db.operation.name': 'GET',
      'db.query.text': `GET ${service.name}:${user}`,
      'server.address': 'cache.internal',
      'server.port': 6379,
    };
    return { name: 'GET', kind: 'client', durationUs: 150 + this.#random.skewedBelow(3_000), attributes };
  }

  #createQuery(service: Service): Operation {
    const random = this.#random;
    const { table, text } = random.pickSkewed(service.statements);
    const usualUs = 400 + random.skewedBelow(40_000);
    const stallUs = random.chance(0.0005) ? 1e6 + random.below(2e6) : 0;
    const attributes = {
      'db.system.name': 'postgresql',
      'db.namespace': service.name,
      'db.collection.name': table,
      'db.query.text': text,
      'db.response.returned_rows': random.skewedBelow(200),
      'server.address': `${service.name}-db.internal`,
      'server.port': 5432,
    };
    return { name: `SELECT ${table}`, kind: 'client', durationUs: usualUs + stallUs, attributes };
  }

  #createMessage(service: Service): Operation {
    const durationUs = 300 + this.#random.skewedBelow(5_000);
    const attributes = {
      'messaging.system': 'kafka',
      'messaging.destination.name': `${service.name}.events`,
      'messaging.message.id': this.#random.uuid(),
      'messaging.kafka.offset': this.#traceCount,
    };
    return { name: `send ${service.name}.events`, kind: 'producer', durationUs, attributes };
  }

  #createModelCall(): Operation {
    const random = this.#random;
    const isRefund = random.chance(0.01);
    const inputTokens = 200 + random.below(3_000);
    const durationUs = 300_000 + random.skewedBelow(4e6);
    const model = random.pickSkewed(models);
    const outputTokens = random.below(600);
    const prose = repeat(100 + random.skewedBelow(900), () => this.topology.pickWord()).join(' ');
    const content = isRefund ? `${prose} ${refundWord} please` : prose;
    const attributes = {
      'gen_ai.operation.name': 'chat',
      'gen_ai.request.model': model,
      'gen_ai.usage.input_tokens': inputTokens,
      'gen_ai.usage.output_tokens': outputTokens,
      'gen_ai.input.messages': JSON.stringify([{ role: 'user', parts: [{ type: 'text', content }] }]),
    };
    return { name: 'chat opal-4', kind: 'client', durationUs, attributes };
  }

  /** The message ends with a reference in parentheses, which is almost certainly unique. */
  #createException(service: Service, path: string): FleetException {
    const message = `could not load ${path} (ref${this.#random.hex(8)})`;
    const type = this.#random.pickSkewed(exceptionTypes);
    return { type, message, stackTrace: this.#random.pickSkewed(service.stackTraces) };
  }
}
