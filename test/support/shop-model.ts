/**
 * The data model of the workload: ten shop services, their call graph, and attributes with realistic cardinalities (few
 * routes, many users, unique message IDs). Measured compression ratios depend on these cardinalities.
 */
import { encodeAttribute, type AttributeValue, spanKindCodes } from '../../src/cli/dev/sample/span-fields.ts';
import { bytesField, messageField } from './protobuf-writer.ts';
import type { EncodedProtobuf } from './protobuf-writer.ts';
import type { SeededRandom } from './seeded-random.ts';

export { encodeAttribute, spanKindCodes };

type Attributes = readonly (readonly [key: string, value: AttributeValue])[];

/** One operation of a service: the name, kind, instrumentation scope and attributes of its spans. */
export interface Operation {
  readonly name: string;
  readonly kind: number;
  readonly scope: EncodedProtobuf;
  /** Returns seven attributes that are always present, and up to five optional ones. */
  readonly generateAttributes: (
    random: SeededRandom,
    failed: boolean,
  ) => { required: Attributes; optional: Attributes };
  readonly medianMs: number;
}

export interface Service {
  readonly name: string;
  /** One encoded Resource per running instance. */
  readonly instances: readonly EncodedProtobuf[];
  readonly operations: readonly Operation[];
  readonly calls: readonly string[];
}

const languageByService = {
  frontend: 'nodejs',
  cart: 'dotnet',
  checkout: 'go',
  catalog: 'go',
  currency: 'cpp',
  payment: 'nodejs',
  shipping: 'rust',
  email: 'ruby',
  recommendation: 'python',
  ads: 'java',
};
const calleesByService: Record<keyof typeof languageByService, readonly string[]> = {
  frontend: ['cart', 'checkout', 'catalog', 'currency', 'recommendation', 'ads'],
  checkout: ['cart', 'payment', 'shipping', 'email', 'currency', 'catalog'],
  recommendation: ['catalog'],
  shipping: ['currency'],
  cart: [],
  catalog: [],
  currency: [],
  payment: [],
  email: [],
  ads: [],
};
const resourceNamesByService: Record<keyof typeof languageByService, readonly string[]> = {
  frontend: ['home', 'product', 'cart', 'checkout', 'search'],
  cart: ['items', 'coupons'],
  checkout: ['orders', 'quotes'],
  catalog: ['products', 'categories', 'stock'],
  currency: ['rates'],
  payment: ['charges', 'refunds', 'cards'],
  shipping: ['quotes', 'parcels', 'addresses'],
  email: ['confirmations'],
  recommendation: ['lists'],
  ads: ['banners', 'slots'],
};
const browsers = [
  'Mozilla/5.0 (X11; Linux x86_64) Chrome/139.0',
  'Mozilla/5.0 (Macintosh) Safari/18.5',
  'Mozilla/5.0 (Windows NT 10.0) Firefox/141.0',
  'okhttp/4.12.0',
  'shop-ios/7.3.1',
  'shop-android/7.2.9',
];
const tiers = ['free', 'basic', 'gold'];
const countries = ['DE', 'US', 'FR', 'IT', 'NL', 'PL', 'JP', 'BR'];

const scopeCache = new Map<string, EncodedProtobuf>();

/**
 * Encodes an InstrumentationScope. Returns the same buffer for the same name, because spans are grouped by the identity
 * of that buffer.
 */
function getScope(name: string, version: string): EncodedProtobuf {
  const encoded = scopeCache.get(name) ?? messageField(1, [bytesField(1, name), bytesField(2, version)]);
  scopeCache.set(name, encoded);
  return encoded;
}

const randomHex = (random: SeededRandom, bytes: number): string => random.bytes(bytes).toString('hex');
const skewedNumber = (random: SeededRandom, bound: number): number => Math.floor(bound * random.fraction() ** 3);
const randomAddress = (random: SeededRandom): string =>
  `10.${skewedNumber(random, 4)}.${skewedNumber(random, 30)}.${random.below(250)}`;

function createHttpServerOperation(service: string, resourceName: string): Operation {
  const method = resourceName.length % 2 === 0 ? 'GET' : 'POST';
  const route = `/${resourceName}/{id}`;
  return {
    name: `${method} ${route}`,
    kind: spanKindCodes.server,
    medianMs: 24,
    scope: getScope('otel/http', '0.58.1'),
    generateAttributes: (random, failed) => ({
      required: [
        ['http.method', method],
        ['http.route', route],
        ['http.target', `/${resourceName}/${skewedNumber(random, 5_000)}`],
        ['http.status', failed ? 500 : random.below(30) === 0 ? 404 : 200],
        ['peer.ip', randomAddress(random)],
        ['user.id', `u${skewedNumber(random, 60_000)}`],
        ['http.flavor', '1.1'],
      ],
      optional: [
        ['agent', random.pickSkewed(browsers)],
        ['user.tier', random.pickSkewed(tiers)],
        ['geo', random.pickSkewed(countries)],
        ['session', randomHex(random, 4)],
        ['http.bytes', Math.floor(random.logNormal(2_000, 1))],
      ],
    }),
  };
}

function createRpcClientOperation(service: string, callee: string): Operation {
  const method = `${callee === 'cart' ? 'Get' : 'List'}${callee.slice(0, 1).toUpperCase()}${callee.slice(1)}`;
  return {
    name: `${callee}.v1.${method}`,
    kind: spanKindCodes.client,
    medianMs: 9,
    scope: getScope('otel/grpc', '0.58.1'),
    generateAttributes: (random, failed) => ({
      required: [
        ['rpc.system', 'grpc'],
        ['rpc.service', `${callee}.v1`],
        ['rpc.method', method],
        ['rpc.code', failed ? 14 : 0],
        ['peer', `${callee}-${random.below(2)}`],
        ['port', 8080],
        ['thread', random.below(32)],
      ],
      optional: [
        ['retries', random.below(2)],
        ['rpc.bytes', Math.floor(random.logNormal(40, 1))],
        ['request.id', randomHex(random, 6)],
        ['canary', random.below(10) === 0],
        ['tenant', `t${skewedNumber(random, 300)}`],
      ],
    }),
  };
}

function createDatabaseOperation(service: string, resourceName: string): Operation {
  const table = `${service}_${resourceName}`;
  return {
    name: `SELECT ${table}`,
    kind: spanKindCodes.client,
    medianMs: 3,
    scope: getScope('otel/sql', '0.51.0'),
    generateAttributes: (random) => ({
      required: [
        ['db.system', 'postgresql'],
        ['db.name', 'shop'],
        ['db.op', 'SELECT'],
        ['db.table', table],
        ['db.rows', skewedNumber(random, 400)],
        ['peer', `db-${random.below(3)}`],
        ['thread', random.below(32)],
      ],
      optional: [
        ['db.statement', `SELECT * FROM ${table} WHERE id = $1`],
        ['db.pool', random.below(16)],
        ['cached', random.below(2) === 0],
        ['db.us', { double: Math.round(random.logNormal(1_800, 0.7)) / 10 }],
        ['shard', random.below(8)],
      ],
    }),
  };
}

function createInternalOperation(service: string, resourceName: string): Operation {
  return {
    name: `${service}.price_${resourceName}`,
    kind: spanKindCodes.internal,
    medianMs: 1,
    scope: getScope(`shop/${service}`, '7.3.1'),
    generateAttributes: (random) => ({
      required: [
        ['code.fn', `price_${resourceName}`],
        ['code.line', 40 + resourceName.length],
        ['thread', random.below(32)],
        ['items', random.between(1, 9)],
        ['sku', `sku-${skewedNumber(random, 3_000)}`],
        ['currency', random.pickSkewed(['EUR', 'USD', 'JPY', 'PLN'])],
        ['amount', { double: skewedNumber(random, 900) + 0.99 }],
      ],
      optional: [
        ['user.tier', random.pickSkewed(tiers)],
        ['discount', random.below(30)],
        ['flag', random.pick(['on', 'off'])],
        ['order.id', randomHex(random, 4)],
        ['stock', skewedNumber(random, 900)],
      ],
    }),
  };
}

function createPublishOperation(service: string, resourceName: string): Operation {
  return {
    name: `publish ${resourceName}`,
    kind: spanKindCodes.producer,
    medianMs: 2,
    scope: getScope('otel/amqp', '0.49.0'),
    generateAttributes: (random) => ({
      required: [
        ['mq.system', 'rabbitmq'],
        ['mq.dest', resourceName],
        ['mq.id', randomHex(random, 6)],
        ['peer', `mq-${random.below(3)}`],
        ['mq.bytes', Math.floor(random.logNormal(700, 0.8))],
        ['thread', random.below(32)],
        ['persistent', true],
      ],
      optional: [
        ['order.id', randomHex(random, 4)],
        ['priority', random.below(5)],
        ['geo', random.pickSkewed(countries)],
      ],
    }),
  };
}

function encodeResource(random: SeededRandom, service: string, language: string, instance: number): EncodedProtobuf {
  const pod = `${service}-${randomHex(random, 5)}-${randomHex(random, 3)}`;
  return messageField(1, [
    encodeAttribute(1, 'service.name', service),
    encodeAttribute(1, 'service.version', `7.${service.length}.1`),
    encodeAttribute(1, 'service.instance.id', `${randomHex(random, 4)}-${randomHex(random, 2)}-${instance}`),
    encodeAttribute(1, 'k8s.pod.name', pod),
    encodeAttribute(1, 'k8s.namespace.name', 'shop'),
    encodeAttribute(1, 'host.name', `node-${random.below(12)}`),
    encodeAttribute(1, 'deployment.environment', 'production'),
    encodeAttribute(1, 'cloud.region', 'eu-1'),
    encodeAttribute(1, 'telemetry.sdk.language', language),
    encodeAttribute(1, 'telemetry.sdk.version', '1.31.0'),
  ]);
}

/** Creates the ten services, with two instances each. */
export function createShopServices(random: SeededRandom): Service[] {
  return Object.entries(languageByService).map(([name, language]) => {
    const service = name as keyof typeof languageByService;
    return {
      name,
      calls: calleesByService[service],
      instances: [0, 1].map((instance) => encodeResource(random, name, language, instance)),
      operations: [
        ...resourceNamesByService[service].flatMap((resourceName) => [
          createHttpServerOperation(name, resourceName),
          createDatabaseOperation(name, resourceName),
          createInternalOperation(name, resourceName),
        ]),
        ...calleesByService[service].map((callee) => createRpcClientOperation(name, callee)),
        ...(service === 'checkout' || service === 'payment' || service === 'email'
          ? [createPublishOperation(name, `${name}.events`)]
          : []),
      ],
    };
  });
}
