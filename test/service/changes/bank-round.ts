/**
 * Three quarters of an hour in the life of a bank, with three small faults: a tenant for whom one call takes longer, a version of
 * which some calls fail, and a storm of retries. A seed always gives the same round.
 */
import { minuteMs } from '../../../src/common/units.ts';
import { noParent, type WatchedResource, type WatchedSpan } from '../../../src/service/changes/watched-span.ts';
import { SeededRandom } from '../../support/seeded-random.ts';
import { bank, entries, type Leaf, type ServiceCall, type Step } from './bank-model.ts';

export interface RoundOptions {
  readonly hasFaults: boolean;
  /** Harmless releases, load that swings by five, and calls that take 5 s now and then. */
  readonly isRough?: boolean;
  /** How much each service is slower and faster for minutes. */
  readonly weather?: number;
}

export const roundMinutes = 45;
const tracesPerSecond = 30_000 / 7_200;
/** A minute that is no special one. */
export const roundStartMs = 29_000_000 * minuteMs;

const tenants = [
  ...['aurora', 'birch', 'cobalt', 'delta-savings', 'elm', 'fjord', 'granite', 'harbour', 'iris', 'juniper'],
  ...['kestrel', 'lumen', 'meridian', 'northwind', 'oak', 'piper', 'quartz', 'ridge', 'solstice', 'tundra'],
].map((name, at) => [name, 12 / (at / 3 + 2)] as const);
const regions = ['eu-central-1', 'eu-west-1', 'us-east-1'];
const kinds = { server: 2, client: 3, producer: 4, consumer: 5 } as const;

type MutableSpan = { -readonly [Name in keyof WatchedSpan]: WatchedSpan[Name] };

interface Outcome {
  readonly endMs: number;
  readonly hasFailed: boolean;
}

/** Where a call of the bank is made. */
interface Caller {
  readonly service: string;
  readonly operation: string;
}

export interface RoundTruth {
  readonly slow: Caller & { readonly tenant: string; readonly sinceMinute: number };
  readonly broken: { readonly service: string; readonly version: string; readonly sinceMinute: number };
  readonly storm: Caller & { readonly to: string; readonly fromMinute: number; readonly untilMinute: number };
}

export class BankRound {
  readonly truth: RoundTruth;
  readonly #options: RoundOptions;
  readonly #random: SeededRandom;
  readonly #pods: ReadonlyMap<string, readonly WatchedResource[]>;
  readonly #releases: readonly { readonly service: string; readonly sinceMs: number; readonly version: string }[];
  readonly #released = new Map<WatchedResource, WatchedResource>();
  readonly #slowStep: Leaf;
  readonly #slowMs: number;
  readonly #brokenShare: number;
  readonly #stormCall: ServiceCall;
  readonly #repeated: { readonly step: Leaf; readonly table: string };
  readonly #weathers = new Map<string, readonly number[]>();

  constructor(seed: number, options: RoundOptions) {
    this.#options = options;
    this.#random = new SeededRandom(seed);
    const services = Object.keys(bank);
    let pod = 0;
    this.#pods = new Map(
      services.map((service) => {
        const [major, minor] = [this.#between(1, 9), this.#between(0, 40)];
        const pods = Array.from({ length: 5 }, (_, at): WatchedResource => {
          pod += 1;
          const attributes = {
            'service.version': at < 3 ? `${major}.${minor}.2` : `${major}.${minor + 1}.0`,
            'cloud.region': regions[at % 3] as string,
            'k8s.pod.name': `${service}-${pod}`,
            'host.name': `node-${this.#between(1, 14)}`,
          };
          return { service, attributes: new Map(Object.entries(attributes)) };
        });
        return [service, pods];
      }),
    );
    this.#releases = Array.from({ length: options.isRough === true ? 3 : 0 }, () => ({
      service: this.#pick(services),
      sinceMs: roundStartMs + this.#between(5, roundMinutes - 5) * minuteMs,
      version: `9.${this.#between(0, 90)}.0`,
    }));
    const places = services.flatMap((service) =>
      Object.entries(bank[service] ?? {}).flatMap(([operation, steps]) =>
        steps.flatMap(singleSteps).map((step) => ({ service, operation, step })),
      ),
    );
    const leaves = places.flatMap(({ step, ...caller }) => ('to' in step ? [{ ...caller, step }] : []));
    const calls = places.flatMap(({ step, ...caller }) => ('operation' in step ? [{ ...caller, step }] : []));
    const slow = this.#pick(leaves.filter(({ service, step }) => step.name !== 'BEGIN' && service !== 'notifications'));
    this.#slowStep = slow.step;
    this.#slowMs = this.#between(60, 250);
    const inner = services.filter((service) => !service.endsWith('gateway') && service !== slow.service);
    const broken = this.#pick(inner);
    this.#brokenShare = this.#between(4, 12) / 100;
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
    const fromMinute = this.#between(18, 32);
    this.truth = {
      slow: {
        ...{ service: slow.service, operation: slow.operation },
        tenant: tenants[this.#between(8, 20)]?.[0] ?? '',
        sinceMinute: 25,
      },
      broken: {
        service: broken,
        version: this.#pods.get(broken)?.[4]?.attributes.get('service.version') ?? '',
        sinceMinute: this.#between(10, 20),
      },
      storm: {
        ...{ service: storm.service, operation: storm.operation, to: storm.step.service },
        fromMinute,
        untilMinute: fromMinute + this.#between(6, 14),
      },
    };
    const untouched = [broken, slow.service, storm.step.service, 'notifications'];
    this.#repeated = {
      step: this.#pick(
        leaves.filter(({ service, step }) => step.name.startsWith('SELECT') && !untouched.includes(service)),
      ).step,
      table: this.#pick(['addresses', 'merchants', 'categories', 'consents', 'currencies']),
    };
  }

  /** In the order in which they start. The bank can go on after its round. */
  *traces(minutes = roundMinutes): Generator<readonly WatchedSpan[], void, void> {
    const load = (minute: number): number =>
      this.#options.isRough === true ? 0.4 + 1.6 * Math.sin((Math.PI * minute) / roundMinutes) : 1;
    for (let atMs = 0; atMs < minutes * minuteMs; atMs += 1_000 / (tracesPerSecond * load(atMs / minuteMs))) {
      const [service, operation] = this.#weighted(entries);
      const common = new Map([
        ['tenant.id', this.#weighted(tenants)],
        [
          'user.tier',
          this.#weighted([
            ['basic', 7],
            ['plus', 2],
            ['private', 1],
          ] as const),
        ],
        ['app.platform', service === 'web-gateway' ? 'web' : this.#pick(['ios', 'android'])],
        ['feature.new_ledger_ui', String(this.#random.fraction() < 0.3)],
      ]);
      const spans: MutableSpan[] = [];
      this.#serve({ spans, common }, noParent, { service, operation }, roundStartMs + atMs, kinds.server);
      yield spans;
    }
  }

  #serve(
    trace: { readonly spans: MutableSpan[]; readonly common: ReadonlyMap<string, string> },
    parent: number,
    { service, operation }: Caller,
    startMs: number,
    kind: number,
  ): Outcome {
    const resource = this.#pick(this.#pods.get(service) ?? []);
    const attributes = new Map([
      ...trace.common,
      ['client.address', `10.${this.#between(0, 9)}.${this.#between(0, 250)}`],
      ['thread.id', String(this.#between(1, 64))],
      ['url.path', String(this.#between(10_000, 99_999))],
    ]);
    const span = this.#span(trace.spans, { resource, name: operation, kind, startMs, parent, attributes });
    const at = trace.spans.length - 1;
    let nowMs = startMs + this.#around(0.6);
    let hasFailed = false;
    for (const step of bank[service]?.[operation] ?? []) {
      const ends = singleSteps(step).map((one) =>
        this.#run(
          trace,
          { at, place: resource, service, operation },
          one,
          nowMs + ('all' in step ? this.#random.fraction() * 0.3 : 0),
        ),
      );
      nowMs = Math.max(...ends.map(({ endMs }) => endMs));
      hasFailed = ends.some((end) => end.hasFailed);
      if (hasFailed) break;
      nowMs += this.#around(0.25);
    }
    nowMs += this.#around(0.8);
    const { broken } = this.truth;
    const isBroken =
      this.#isSince(startMs, broken.sinceMinute) &&
      service === broken.service &&
      resource.attributes.get('service.version') === broken.version;
    hasFailed ||= isBroken && this.#random.fraction() < this.#brokenShare;
    hasFailed ||= this.#random.fraction() < 0.0015;
    this.#end(span, nowMs, hasFailed);
    return { endMs: nowMs, hasFailed };
  }

  #run(
    trace: { readonly spans: MutableSpan[]; readonly common: ReadonlyMap<string, string> },
    caller: Caller & { readonly at: number; readonly place: WatchedResource },
    step: Leaf | ServiceCall,
    startMs: number,
  ): Outcome {
    const { at: parent, place: resource, service } = caller;
    const span = (name: string, to: string, kind: number, atMs: number): MutableSpan =>
      this.#span(trace.spans, {
        ...{ resource, name, kind, startMs: atMs, parent },
        peer: { key: 'server.address', value: to.replace('{service}', service) },
      });
    if ('to' in step) {
      const { slow } = this.truth;
      const isSlow =
        step === this.#slowStep &&
        this.#isSince(startMs, slow.sinceMinute) &&
        trace.common.get('tenant.id') === slow.tenant;
      const tookMs = this.#around(step.ms) + (isSlow ? this.#slowMs * (0.7 + this.#random.fraction() * 0.6) : 0);
      this.#end(span(step.name, step.to, kinds.client, startMs), startMs + tookMs, false);
      let endMs = startMs + tookMs;
      for (let left = step === this.#repeated.step ? this.#between(8, 17) : 0; left > 0; left -= 1) {
        const one = this.#around(1.3);
        const again = span(`SELECT ${this.#repeated.table}`, step.to, kinds.client, endMs + 0.1);
        this.#end(again, endMs + 0.1 + one, false);
        endMs += one + 0.15;
      }
      return { endMs, hasFailed: false };
    }
    if (this.#random.fraction() > step.share) return { endMs: startMs, hasFailed: false };
    if (step.topic !== undefined) {
      const sent = span(`${step.topic} publish`, `kafka/${step.topic}`, kinds.producer, startMs);
      this.#end(sent, startMs + this.#around(1.5), false);
      this.#serve(trace, trace.spans.length - 1, step, startMs + this.#around(12), kinds.consumer);
      return { endMs: startMs + 2, hasFailed: false };
    }
    return this.#call(trace, step, startMs, (atMs) =>
      span(step.operation.split(' ')[0] ?? '', `${step.service}.bank.svc`, kinds.client, atMs),
    );
  }

  /** Calls another service, and again if it refuses in the storm. */
  #call(
    trace: { readonly spans: MutableSpan[]; readonly common: ReadonlyMap<string, string> },
    step: ServiceCall,
    startMs: number,
    begin: (atMs: number) => MutableSpan,
  ): Outcome {
    const { storm } = this.truth;
    const isInStorm =
      step === this.#stormCall &&
      this.#isSince(startMs, storm.fromMinute) &&
      !this.#isSince(startMs, storm.untilMinute);
    let nowMs = startMs;
    for (let attempt = 0; ; attempt += 1) {
      const isRefused = isInStorm && this.#random.fraction() < 0.5;
      const client = begin(nowMs);
      const at = trace.spans.length - 1;
      let endMs: number;
      let hasFailed = isRefused;
      if (isRefused) {
        const tookMs = this.#around(60);
        const refused = this.#span(trace.spans, {
          ...{ resource: this.#pick(this.#pods.get(step.service) ?? []), name: step.operation, kind: kinds.server },
          ...{ startMs: nowMs + 0.4, parent: at, attributes: trace.common },
        });
        this.#end(refused, nowMs + tookMs, true);
        endMs = nowMs + tookMs + 0.4;
      } else {
        const served = this.#serve(trace, at, step, nowMs + this.#around(0.4), kinds.server);
        endMs = served.endMs + this.#around(0.3);
        ({ hasFailed } = served);
      }
      this.#end(client, endMs, hasFailed);
      if (isRefused && attempt < 3) nowMs = endMs + this.#around(8);
      // Some callers can do without the answer.
      else return { endMs, hasFailed: hasFailed && this.#random.fraction() < 0.75 };
    }
  }

  #span(
    spans: MutableSpan[],
    given: Pick<WatchedSpan, 'resource' | 'name' | 'kind' | 'startMs' | 'parent'> & Partial<WatchedSpan>,
  ): MutableSpan {
    const span = { peer: null, attributes: new Map<string, string>(), durationMs: 0, hasFailed: false, ...given };
    span.resource = this.#placeAt(given.resource, given.startMs);
    spans.push(span);
    return span;
  }

  #end(span: MutableSpan, endMs: number, hasFailed: boolean): void {
    const { isRough = false, weather = 0 } = this.#options;
    const isStuck = isRough && span.kind === kinds.client && this.#random.fraction() < 0.0007;
    const factor = weather === 0 ? 1 : this.#weatherOf(span.resource.service, span.startMs, weather);
    span.durationMs = (endMs - span.startMs + (isStuck ? 5_000 : 0)) * factor;
    span.hasFailed = hasFailed;
  }

  #weatherOf(service: string, atMs: number, spread: number): number {
    let weather = this.#weathers.get(service);
    if (weather === undefined) {
      let now = this.#normal() * spread;
      weather = Array.from({ length: 2 * roundMinutes + 2 }, () => {
        now = 0.8 * now + 0.6 * spread * this.#normal();
        return now;
      });
      this.#weathers.set(service, weather);
    }
    return Math.exp(weather[Math.floor((atMs - roundStartMs) / 30_000)] ?? 0);
  }

  /** A release that does nothing wrong reaches the pods of one region. */
  #placeAt(place: WatchedResource, atMs: number): WatchedResource {
    const release = this.#releases.find(({ service, sinceMs }) => service === place.service && atMs > sinceMs);
    if (release === undefined || place.attributes.get('cloud.region') !== regions[0]) return place;
    const known = this.#released.get(place);
    if (known !== undefined) return known;
    const attributes = new Map([...place.attributes, ['service.version', release.version]]);
    const newer = { service: place.service, attributes };
    this.#released.set(place, newer);
    return newer;
  }

  #isSince(atMs: number, minute: number): boolean {
    return this.#options.hasFaults && atMs > roundStartMs + minute * minuteMs;
  }

  #between(from: number, to: number): number {
    return from + Math.floor(this.#random.fraction() * (to - from));
  }
  #pick<Item>(items: readonly Item[]): Item {
    return items[this.#between(0, items.length)] as Item;
  }
  #weighted<Item>(items: readonly (readonly [Item, number])[]): Item {
    let at = this.#random.fraction() * items.reduce((sum, [, weight]) => sum + weight, 0);
    const found = items.find(([, weight]) => (at -= weight) < 0);
    return (found ?? items.at(-1))?.[0] as Item;
  }
  #normal(): number {
    return Math.sqrt(-2 * Math.log(1 - this.#random.fraction())) * Math.cos(2 * Math.PI * this.#random.fraction());
  }
  #around(median: number): number {
    return median * Math.exp(0.45 * this.#normal()) * (this.#random.fraction() < 0.004 ? 6 : 1);
  }
}

const singleSteps = (step: Step): readonly (Leaf | ServiceCall)[] => ('all' in step ? step.all : [step]);
