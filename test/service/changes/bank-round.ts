/**
 * Simulates one round: 45 minutes of traffic at a fictional bank. Four subtle faults can be injected: a call that is
 * slower for one tenant, a version that fails some calls, a retry storm, and a query that starts to be repeated. A
 * round is deterministic for a given seed.
 */
import { minuteMs } from '../../../src/common/units.ts';
import { noParent, type WatchedResource, type WatchedSpan } from '../../../src/service/changes/watched-span.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { bankServices, entryPoints, type LeafCall, type ServiceCall, type Step } from './bank-model.ts';

export interface RoundOptions {
  readonly hasFaults: boolean;
  /** Adds the repeated query to the other three faults. */
  readonly hasQueryRegression?: boolean;
  /** Adds harmless releases, a fivefold variation in load, and occasional calls that take 5 s. */
  readonly isNoisy?: boolean;
  /**
   * The standard deviation of the logarithm of each service's latency, which drifts over minutes as an AR(1) process.
   */
  readonly latencyDrift?: number;
}

export const roundMinutes = 45;
const tracesPerSecond = 30_000 / 7_200;
/** An arbitrary time on a minute boundary. */
export const roundStartMs = 29_000_000 * minuteMs;

/** Each tenant with its relative share of the traffic. */
const tenants = [
  ...['aurora', 'birch', 'cobalt', 'delta-savings', 'elm', 'fjord', 'granite', 'harbour', 'iris', 'juniper'],
  ...['kestrel', 'lumen', 'meridian', 'northwind', 'oak', 'piper', 'quartz', 'ridge', 'solstice', 'tundra'],
].map((name, index) => [name, 12 / (index / 3 + 2)] as const);
const regions = ['eu-central-1', 'eu-west-1', 'us-east-1'];
const spanKinds = { server: 2, client: 3, producer: 4, consumer: 5 } as const;

type MutableSpan = { -readonly [Name in keyof WatchedSpan]: WatchedSpan[Name] };

interface CallOutcome {
  readonly endMs: number;
  readonly hasFailed: boolean;
}

/** The operation that makes a call. */
interface Caller {
  readonly service: string;
  readonly operation: string;
}

/** The faults that were injected. */
export interface GroundTruth {
  /** A call that becomes slower for one tenant. */
  readonly slow: Caller & { readonly tenant: string; readonly sinceMinute: number };
  /** A version that starts to fail some calls. */
  readonly broken: { readonly service: string; readonly version: string; readonly sinceMinute: number };
  /** A retry storm: the service `to` rejects half of the calls from this caller, which retries them. */
  readonly storm: Caller & { readonly to: string; readonly fromMinute: number; readonly untilMinute: number };
  /** A query that starts to be repeated within each request. */
  readonly repeats?: { readonly service: string; readonly query: string; readonly sinceMinute: number };
}

export class BankRound {
  readonly truth: GroundTruth;
  readonly #options: RoundOptions;
  readonly #random: SeededRandom;
  readonly #pods: ReadonlyMap<string, readonly WatchedResource[]>;
  readonly #releases: readonly { readonly service: string; readonly sinceMs: number; readonly version: string }[];
  readonly #upgradedPods = new Map<WatchedResource, WatchedResource>();
  readonly #slowStep: LeafCall;
  readonly #extraLatencyMs: number;
  readonly #brokenFailureRate: number;
  readonly #stormCall: ServiceCall;
  /** An N+1 query that is present throughout the round, and therefore is not a change. */
  readonly #repeatedQuery: { readonly step: LeafCall; readonly table: string };
  /** The query of the `repeats` fault. */
  readonly #regression: { readonly step: LeafCall; readonly extraCalls: number } | null = null;
  readonly #driftByService = new Map<string, readonly number[]>();

  constructor(seed: number, options: RoundOptions) {
    this.#options = options;
    this.#random = new SeededRandom(seed);
    const services = Object.keys(bankServices);
    let podCount = 0;
    this.#pods = new Map(
      services.map((service) => {
        const [major, minor] = [this.#randomInteger(1, 9), this.#randomInteger(0, 40)];
        const pods = Array.from({ length: 5 }, (_, index): WatchedResource => {
          podCount += 1;
          const attributes = {
            'service.version': index < 3 ? `${major}.${minor}.2` : `${major}.${minor + 1}.0`,
            'cloud.region': regions[index % 3] as string,
            'k8s.pod.name': `${service}-${podCount}`,
            'host.name': `node-${this.#randomInteger(1, 14)}`,
          };
          return { service, attributes: new Map(Object.entries(attributes)) };
        });
        return [service, pods];
      }),
    );
    this.#releases = Array.from({ length: options.isNoisy === true ? 3 : 0 }, () => ({
      service: this.#pick(services),
      sinceMs: roundStartMs + this.#randomInteger(5, roundMinutes - 5) * minuteMs,
      version: `9.${this.#randomInteger(0, 90)}.0`,
    }));
    const callSites = services.flatMap((service) =>
      Object.entries(bankServices[service] ?? {}).flatMap(([operation, steps]) =>
        steps.flatMap(flattenStep).map((step) => ({ service, operation, step })),
      ),
    );
    const leaves = callSites.flatMap(({ step, ...caller }) => ('to' in step ? [{ ...caller, step }] : []));
    const calls = callSites.flatMap(({ step, ...caller }) => ('operation' in step ? [{ ...caller, step }] : []));
    const slow = this.#pick(leaves.filter(({ service, step }) => step.name !== 'BEGIN' && service !== 'notifications'));
    this.#slowStep = slow.step;
    this.#extraLatencyMs = this.#randomInteger(60, 250);
    const backends = services.filter((service) => !service.endsWith('gateway') && service !== slow.service);
    const broken = this.#pick(backends);
    this.#brokenFailureRate = this.#randomInteger(4, 12) / 100;
    const storm = this.#pick(
      calls.filter(
        ({ service, step }) =>
          step.topic === undefined &&
          step.service !== 'auth' &&
          ![step.service, service].includes(broken) &&
          step.service !== slow.service,
      ),
    );
    this.#stormCall = storm.step;
    const fromMinute = this.#randomInteger(18, 32);
    this.truth = {
      slow: {
        ...{ service: slow.service, operation: slow.operation },
        tenant: tenants[this.#randomInteger(8, 20)]?.[0] ?? '',
        sinceMinute: 25,
      },
      broken: {
        service: broken,
        version: this.#pods.get(broken)?.[4]?.attributes.get('service.version') ?? '',
        sinceMinute: this.#randomInteger(10, 20),
      },
      storm: {
        ...{ service: storm.service, operation: storm.operation, to: storm.step.service },
        fromMinute,
        untilMinute: fromMinute + this.#randomInteger(6, 14),
      },
    };
    const excludedServices = [broken, slow.service, storm.step.service, 'notifications'];
    this.#repeatedQuery = {
      step: this.#pick(
        leaves.filter(({ service, step }) => step.name.startsWith('SELECT') && !excludedServices.includes(service)),
      ).step,
      table: this.#pick(['addresses', 'merchants', 'categories', 'consents', 'currencies']),
    };
    if (options.hasQueryRegression !== true) return;
    const { service, step } = this.#pick(
      leaves.filter(
        (leaf) =>
          leaf.step.name.startsWith('SELECT') &&
          leaf.step !== this.#repeatedQuery.step &&
          ![...excludedServices, storm.service].includes(leaf.service),
      ),
    );
    this.#regression = { step, extraCalls: this.#randomInteger(3, 12) };
    this.truth = { ...this.truth, repeats: { service, query: step.name, sinceMinute: this.#randomInteger(15, 36) } };
  }

  /** Yields the traces in order of start time. `minutes` may exceed the length of a round. */
  *generateTraces(minutes = roundMinutes): Generator<readonly WatchedSpan[], void, void> {
    const getLoadFactor = (minute: number): number =>
      this.#options.isNoisy === true ? 0.4 + 1.6 * Math.sin((Math.PI * minute) / roundMinutes) : 1;
    for (let atMs = 0; atMs < minutes * minuteMs; atMs += 1_000 / (tracesPerSecond * getLoadFactor(atMs / minuteMs))) {
      const [service, operation] = this.#pickWeighted(entryPoints);
      const common = new Map([
        ['tenant.id', this.#pickWeighted(tenants)],
        [
          'user.tier',
          this.#pickWeighted([
            ['basic', 7],
            ['plus', 2],
            ['private', 1],
          ] as const),
        ],
        ['app.platform', service === 'web-gateway' ? 'web' : this.#pick(['ios', 'android'])],
        ['feature.new_ledger_ui', String(this.#random.fraction() < 0.3)],
      ]);
      const spans: MutableSpan[] = [];
      this.#serve({ spans, common }, noParent, { service, operation }, roundStartMs + atMs, spanKinds.server);
      yield spans;
    }
  }

  #serve(
    trace: { readonly spans: MutableSpan[]; readonly common: ReadonlyMap<string, string> },
    parent: number,
    { service, operation }: Caller,
    startMs: number,
    kind: number,
  ): CallOutcome {
    const resource = this.#pick(this.#pods.get(service) ?? []);
    const attributes = new Map([
      ...trace.common,
      ['client.address', `10.${this.#randomInteger(0, 9)}.${this.#randomInteger(0, 250)}`],
      ['thread.id', String(this.#randomInteger(1, 64))],
      ['url.path', String(this.#randomInteger(10_000, 99_999))],
    ]);
    const span = this.#startSpan(trace.spans, { resource, name: operation, kind, startMs, parent, attributes });
    const spanIndex = trace.spans.length - 1;
    let nowMs = startMs + this.#sampleDurationMs(0.6);
    let hasFailed = false;
    for (const step of bankServices[service]?.[operation] ?? []) {
      const outcomes = flattenStep(step).map((singleStep) =>
        this.#runStep(
          trace,
          { spanIndex, resource, service, operation },
          singleStep,
          nowMs + ('all' in step ? this.#random.fraction() * 0.3 : 0),
        ),
      );
      nowMs = Math.max(...outcomes.map(({ endMs }) => endMs));
      hasFailed = outcomes.some((outcome) => outcome.hasFailed);
      if (hasFailed) break;
      nowMs += this.#sampleDurationMs(0.25);
    }
    nowMs += this.#sampleDurationMs(0.8);
    const { broken } = this.truth;
    const isBroken =
      this.#isFaultActive(startMs, broken.sinceMinute) &&
      service === broken.service &&
      resource.attributes.get('service.version') === broken.version;
    hasFailed ||= isBroken && this.#random.fraction() < this.#brokenFailureRate;
    hasFailed ||= this.#random.fraction() < 0.0015;
    this.#endSpan(span, nowMs, hasFailed);
    return { endMs: nowMs, hasFailed };
  }

  #runStep(
    trace: { readonly spans: MutableSpan[]; readonly common: ReadonlyMap<string, string> },
    caller: Caller & { readonly spanIndex: number; readonly resource: WatchedResource },
    step: LeafCall | ServiceCall,
    startMs: number,
  ): CallOutcome {
    const { spanIndex: parent, resource, service } = caller;
    const span = (name: string, to: string, kind: number, atMs: number): MutableSpan =>
      this.#startSpan(trace.spans, {
        ...{ resource, name, kind, startMs: atMs, parent },
        peer: { key: 'server.address', value: to.replace('{service}', service) },
      });
    if ('to' in step) {
      const { slow } = this.truth;
      const isSlow =
        step === this.#slowStep &&
        this.#isFaultActive(startMs, slow.sinceMinute) &&
        trace.common.get('tenant.id') === slow.tenant;
      const durationMs =
        this.#sampleDurationMs(step.medianMs) +
        (isSlow ? this.#extraLatencyMs * (0.7 + this.#random.fraction() * 0.6) : 0);
      this.#endSpan(span(step.name, step.to, spanKinds.client, startMs), startMs + durationMs, false);
      let endMs = startMs + durationMs;
      if (step === this.#regression?.step && this.#isFaultActive(startMs, this.truth.repeats?.sinceMinute ?? 0))
        for (let call = 0; call < this.#regression.extraCalls; call += 1) {
          const extraSpan = span(step.name, step.to, spanKinds.client, endMs);
          endMs += this.#sampleDurationMs(step.medianMs);
          this.#endSpan(extraSpan, endMs, false);
        }
      for (
        let remaining = step === this.#repeatedQuery.step ? this.#randomInteger(8, 17) : 0;
        remaining > 0;
        remaining -= 1
      ) {
        const queryMs = this.#sampleDurationMs(1.3);
        const repeatedSpan = span(`SELECT ${this.#repeatedQuery.table}`, step.to, spanKinds.client, endMs + 0.1);
        this.#endSpan(repeatedSpan, endMs + 0.1 + queryMs, false);
        endMs += queryMs + 0.15;
      }
      return { endMs, hasFailed: false };
    }
    if (this.#random.fraction() > step.probability) return { endMs: startMs, hasFailed: false };
    if (step.topic !== undefined) {
      const producerSpan = span(`${step.topic} publish`, `kafka/${step.topic}`, spanKinds.producer, startMs);
      this.#endSpan(producerSpan, startMs + this.#sampleDurationMs(1.5), false);
      this.#serve(trace, trace.spans.length - 1, step, startMs + this.#sampleDurationMs(12), spanKinds.consumer);
      return { endMs: startMs + 2, hasFailed: false };
    }
    return this.#callService(trace, step, startMs, (atMs) =>
      span(step.operation.split(' ')[0] ?? '', `${step.service}.bank.svc`, spanKinds.client, atMs),
    );
  }

  /** Calls another service, and retries if the call is rejected during the retry storm. */
  #callService(
    trace: { readonly spans: MutableSpan[]; readonly common: ReadonlyMap<string, string> },
    step: ServiceCall,
    startMs: number,
    startClientSpan: (atMs: number) => MutableSpan,
  ): CallOutcome {
    const { storm } = this.truth;
    const isInStorm =
      step === this.#stormCall &&
      this.#isFaultActive(startMs, storm.fromMinute) &&
      !this.#isFaultActive(startMs, storm.untilMinute);
    let nowMs = startMs;
    for (let attempt = 0; ; attempt += 1) {
      const isRejected = isInStorm && this.#random.fraction() < 0.5;
      const clientSpan = startClientSpan(nowMs);
      const clientIndex = trace.spans.length - 1;
      let endMs: number;
      let hasFailed = isRejected;
      if (isRejected) {
        const durationMs = this.#sampleDurationMs(60);
        const rejectedSpan = this.#startSpan(trace.spans, {
          ...{ resource: this.#pick(this.#pods.get(step.service) ?? []), name: step.operation, kind: spanKinds.server },
          ...{ startMs: nowMs + 0.4, parent: clientIndex, attributes: trace.common },
        });
        this.#endSpan(rejectedSpan, nowMs + durationMs, true);
        endMs = nowMs + durationMs + 0.4;
      } else {
        const serverOutcome = this.#serve(
          trace,
          clientIndex,
          step,
          nowMs + this.#sampleDurationMs(0.4),
          spanKinds.server,
        );
        endMs = serverOutcome.endMs + this.#sampleDurationMs(0.3);
        ({ hasFailed } = serverOutcome);
      }
      this.#endSpan(clientSpan, endMs, hasFailed);
      if (isRejected && attempt < 3) nowMs = endMs + this.#sampleDurationMs(8);
      // Some callers tolerate a failed call.
      else return { endMs, hasFailed: hasFailed && this.#random.fraction() < 0.75 };
    }
  }

  #startSpan(
    spans: MutableSpan[],
    fields: Pick<WatchedSpan, 'resource' | 'name' | 'kind' | 'startMs' | 'parent'> & Partial<WatchedSpan>,
  ): MutableSpan {
    const span = { peer: null, attributes: new Map<string, string>(), durationMs: 0, hasFailed: false, ...fields };
    span.resource = this.#applyRelease(fields.resource, fields.startMs);
    spans.push(span);
    return span;
  }

  #endSpan(span: MutableSpan, endMs: number, hasFailed: boolean): void {
    const { isNoisy = false, latencyDrift = 0 } = this.#options;
    const isStuck = isNoisy && span.kind === spanKinds.client && this.#random.fraction() < 0.0007;
    const factor = latencyDrift === 0 ? 1 : this.#getDriftFactor(span.resource.service, span.startMs, latencyDrift);
    span.durationMs = (endMs - span.startMs + (isStuck ? 5_000 : 0)) * factor;
    span.hasFailed = hasFailed;
  }

  #getDriftFactor(service: string, atMs: number, standardDeviation: number): number {
    let drift = this.#driftByService.get(service);
    if (drift === undefined) {
      let current = this.#sampleNormal() * standardDeviation;
      drift = Array.from({ length: 2 * roundMinutes + 2 }, () => {
        current = 0.8 * current + 0.6 * standardDeviation * this.#sampleNormal();
        return current;
      });
      this.#driftByService.set(service, drift);
    }
    return Math.exp(drift[Math.floor((atMs - roundStartMs) / 30_000)] ?? 0);
  }

  /** Applies harmless releases, which reach only the pods of one region. */
  #applyRelease(resource: WatchedResource, atMs: number): WatchedResource {
    const release = this.#releases.find(({ service, sinceMs }) => service === resource.service && atMs > sinceMs);
    if (release === undefined || resource.attributes.get('cloud.region') !== regions[0]) return resource;
    const cached = this.#upgradedPods.get(resource);
    if (cached !== undefined) return cached;
    const attributes = new Map([...resource.attributes, ['service.version', release.version]]);
    const upgraded = { service: resource.service, attributes };
    this.#upgradedPods.set(resource, upgraded);
    return upgraded;
  }

  #isFaultActive(atMs: number, minute: number): boolean {
    return this.#options.hasFaults && atMs > roundStartMs + minute * minuteMs;
  }

  /** Returns a random integer in [from, to). */
  #randomInteger(from: number, to: number): number {
    return from + Math.floor(this.#random.fraction() * (to - from));
  }
  #pick<Item>(items: readonly Item[]): Item {
    return items[this.#randomInteger(0, items.length)] as Item;
  }
  #pickWeighted<Item>(items: readonly (readonly [Item, number])[]): Item {
    let remainingWeight = this.#random.fraction() * items.reduce((sum, [, weight]) => sum + weight, 0);
    const picked = items.find(([, weight]) => (remainingWeight -= weight) < 0);
    return (picked ?? items.at(-1))?.[0] as Item;
  }
  #sampleNormal(): number {
    return Math.sqrt(-2 * Math.log(1 - this.#random.fraction())) * Math.cos(2 * Math.PI * this.#random.fraction());
  }
  /** Draws from a log-normal distribution, with rare sixfold outliers. */
  #sampleDurationMs(medianMs: number): number {
    return medianMs * Math.exp(0.45 * this.#sampleNormal()) * (this.#random.fraction() < 0.004 ? 6 : 1);
  }
}

/** Whether `caller` is `service`, or calls it directly or indirectly. */
export const dependsOn = (caller: string, service: string): boolean =>
  caller === service ||
  Object.values(bankServices[caller] ?? {})
    .flatMap((steps) => steps.flatMap(flattenStep))
    .some((step) => 'operation' in step && dependsOn(step.service, service));

const flattenStep = (step: Step): readonly (LeafCall | ServiceCall)[] => ('all' in step ? step.all : [step]);
