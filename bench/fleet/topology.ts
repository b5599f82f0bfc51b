/** What stays the same throughout the fleet's traffic: 48 services in about 300 pods, and the calls between them. */
import { type FleetRandom, getItem, repeat } from './fleet-random.ts';

/** Numbers are non-negative integers. */
export type FleetAttributes = Readonly<Record<string, string | number>>;

export interface Pod {
  readonly service: string;
  readonly resource: FleetAttributes;
  readonly scope: { readonly name: string; readonly version: string };
  /** The offset of the pod's flushes within `flushIntervalUs`. */
  readonly flushPhaseUs: number;
}

export interface Service {
  readonly name: string;
  readonly index: number;
  readonly pods: readonly Pod[];
  readonly statements: readonly { readonly table: string; readonly text: string }[];
  readonly stackTraces: readonly string[];
  readonly routes: readonly string[];
}

/** What a service does for every request to one route. */
export interface CallPlan {
  readonly service: Service;
  readonly route: string;
  readonly method: string;
  readonly callees: readonly CallPlan[];
  readonly queryCount: number;
  readonly hasCache: boolean;
  readonly hasQueue: boolean;
}

export const flushIntervalUs = 5e6;

/** Every trace starts in this service. */
export const edgeService = 'edge';

const serviceCount = 48;
/** A service calls only services with a higher index, and those from this index on call none. */
const firstLeafService = 40;
const maxCallDepth = 3;

const syllables = 'ka ri to mu sen la vo pe dra ni shu gor el bi fa tun or mi zu ce'.split(' ');
const nouns = 'order cart user item price stock review coupon invoice parcel account offer'.split(' ');
const roles = ['api', 'store', 'worker', 'search'];
const languages = ['java', 'go', 'python', 'nodejs'];
const platforms = ['Windows NT 10.0; Win64; x64', 'Macintosh; Intel Mac OS X 14_5', 'Linux; Android 15'];

function getServiceName(index: number): string {
  if (index === 0) return edgeService;
  return `${getItem(nouns, (index - 1) % nouns.length)}-${getItem(roles, Math.floor((index - 1) / nouns.length))}`;
}

export class Topology {
  readonly services: readonly Service[];
  readonly endpoints: readonly CallPlan[];
  readonly userAgents: readonly string[];
  readonly #random: FleetRandom;
  readonly #vocabulary: readonly string[];
  readonly #hosts: readonly string[];

  constructor(random: FleetRandom) {
    this.#random = random;
    this.#vocabulary = repeat(6_000, () => repeat(2 + random.below(2), () => random.pick(syllables)).join(''));
    this.#hosts = repeat(40, (index) => `ip-10-${random.below(4)}-${index}-${random.below(250)}.internal`);
    this.services = repeat(serviceCount, (index) => this.#createService(index));
    this.endpoints = repeat(60, () => this.#planCall(getItem(this.services, 0), 0));
    this.userAgents = repeat(300, () => this.#createUserAgent());
  }

  pickWord(): string {
    return this.#random.pickSkewed(this.#vocabulary);
  }

  #createService(index: number): Service {
    const random = this.#random;
    const name = getServiceName(index);
    const version = `${1 + random.below(9)}.${random.below(40)}.${random.below(9)}`;
    const pods = repeat(name === edgeService ? 16 : 2 + random.below(9), () => this.#createPod(name, index, version));
    const tables = repeat(6, () => `${random.pick(nouns)}_${this.pickWord()}`);
    const statements = repeat(10, (position) => {
      const table = getItem(tables, position % tables.length);
      const columns = repeat(3 + random.below(14), () => this.pickWord()).join(', ');
      const selection = `SELECT ${columns} FROM ${table} WHERE ${this.pickWord()}_id = $1`;
      const suffix = position === 9 ? 'FOR UPDATE' : `ORDER BY ${this.pickWord()} LIMIT $2`;
      return { table, text: `${selection} ${suffix}` };
    });
    const createFrame = (): string =>
      `\tat com.shop.${this.pickWord()}.${this.pickWord()}(${this.pickWord()}.java:${random.below(900)})`;
    const stackTraces = repeat(3, () => repeat(25 + random.below(30), createFrame).join('\n'));
    const createRoute = (): string => `/v${1 + random.below(2)}/${random.pick(nouns)}s/{id}/${this.pickWord()}`;
    return { name, index, pods, statements, stackTraces, routes: repeat(3 + random.below(6), createRoute) };
  }

  #createPod(service: string, serviceIndex: number, version: string): Pod {
    const random = this.#random;
    const language = getItem(languages, serviceIndex % languages.length);
    const name = `${service}-${random.hex(8)}-${random.hex(4)}`;
    const host = random.pick(this.#hosts);
    const resource = {
      'service.name': service,
      'service.version': version,
      'service.namespace': 'shop',
      'service.instance.id': random.uuid(),
      'deployment.environment.name': 'production',
      'k8s.cluster.name': 'prod-eu-1',
      'k8s.namespace.name': `team-${serviceIndex % 7}`,
      'k8s.deployment.name': service,
      'k8s.pod.name': name,
      'k8s.pod.uid': random.uuid(),
      'k8s.node.name': host,
      'host.name': host,
      'cloud.region': 'eu-west-1',
      'cloud.availability_zone': `eu-west-1${random.pick(['a', 'b', 'c'])}`,
      'container.id': random.hex(64),
      'os.type': 'linux',
      'process.pid': 1 + random.below(90),
      'telemetry.sdk.name': 'opentelemetry',
      'telemetry.sdk.language': language,
      'telemetry.sdk.version': '1.44.0',
    };
    const scope = { name: `io.opentelemetry.${language}`, version: '2.9.0' };
    return { service, resource, scope, flushPhaseUs: random.below(flushIntervalUs) };
  }

  #planCall(service: Service, depth: number): CallPlan {
    const random = this.#random;
    const planCallee = (): CallPlan => this.#planCall(random.pick(this.services.slice(service.index + 1)), depth + 1);
    const canCall = depth < maxCallDepth && service.index < firstLeafService;
    const callees = canCall ? repeat(random.below(3) + (depth === 0 ? 1 : 0), planCallee) : [];
    return {
      service,
      callees,
      route: random.pick(service.routes),
      method: random.chance(0.7) ? 'GET' : 'POST',
      queryCount: depth === 0 ? 0 : random.below(4),
      hasCache: random.chance(0.4),
      hasQueue: random.chance(0.15),
    };
  }

  #createUserAgent(): string {
    const random = this.#random;
    const platform = random.pickSkewed(platforms);
    const version = `${130 + random.below(26)}.0.${random.below(7_000)}.${random.below(200)}`;
    return `Mozilla/5.0 (${platform}) AppleWebKit/537.36 Chrome/${version} Safari/537.36`;
  }
}
