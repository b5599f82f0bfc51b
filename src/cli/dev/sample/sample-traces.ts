/** Generates the traces of a small web shop, and very large traces, for demonstrating and testing the UI. */
import { bytesField, type EncodedProtobuf, fixed64Field, messageField, varintField } from './protobuf-writer.ts';
import type { SeededRandom } from './seeded-random.ts';
import { encodeAttribute, spanKindCodes } from './span-fields.ts';

/** A span of a sample trace, with its child spans in `calls`. */
export interface SampleCall {
  readonly service: string;
  /** The `service.version`, if it is not the shop's usual one. */
  readonly version?: string;
  readonly name: string;
  readonly kind: number;
  /** The self time, which excludes child calls. */
  readonly selfMs: number;
  readonly calls?: readonly SampleCall[];
  readonly attributes?: Readonly<Record<string, string | number | boolean>>;
  /** The error message, if the call failed. */
  readonly failure?: string;
}

/** Encoded spans, by service. The key is `service@version` if a call specifies its version. */
export type SampleSpans = Map<string, EncodedProtobuf[]>;

export interface SampleShop {
  /** Generates an order. Some orders are slow, with many small queries, and some fail. */
  readonly createCheckoutTrace: (isDeclined?: boolean) => SampleCall;
  readonly createProductTrace: () => SampleCall;
  /** Generates a tree of `spanCount` calls among twelve services. */
  readonly createLargeTrace: (spanCount: number) => SampleCall;
  /** Adds the spans of a trace that ends at `endMs` to `spansByService`, and returns the trace ID. */
  readonly encodeTrace: (root: SampleCall, endMs: number, spansByService: SampleSpans) => string;
}

export function createSampleShop(random: SeededRandom): SampleShop {
  const createSqlCall = (statement: string, medianMs: number, pool = 'main'): SampleCall => ({
    service: 'postgres',
    name: statement,
    kind: spanKindCodes.server,
    selfMs: random.logNormal(medianMs, 0.4),
    attributes: { 'db.system': 'postgresql', 'db.statement': `${statement} WHERE id = $1`, 'db.pool': pool },
  });
  const repeat = (count: number, make: () => SampleCall): SampleCall[] => Array.from({ length: count }, make);

  function createCheckoutTrace(isDeclined = random.below(12) === 0): SampleCall {
    const isSlow = random.below(10) === 0;
    const failureFields = isDeclined ? { failure: 'card declined' } : {};
    // Correlate the pool with slowness, so that nearly all slow orders share this attribute.
    const pool = isSlow === random.below(12) > 0 ? 'orders' : 'main';
    const user = `u${random.below(4_000)}`;
    const payment: SampleCall = {
      service: 'payment',
      name: 'Charge',
      kind: spanKindCodes.server,
      selfMs: random.logNormal(isSlow ? 400 : 60, 0.4),
      attributes: { 'payment.provider': random.pick(['acme', 'zeta']), 'payment.cents': random.below(90_000) },
      ...failureFields,
    };
    return {
      service: 'frontend',
      name: 'POST /checkout',
      kind: spanKindCodes.server,
      selfMs: random.logNormal(8, 0.3),
      attributes: {
        'http.method': 'POST',
        'http.route': '/checkout',
        'user.id': user,
        'http.status_code': isDeclined ? 402 : 200,
      },
      ...failureFields,
      calls: [
        {
          service: 'cart',
          name: 'GetCart',
          kind: spanKindCodes.server,
          selfMs: 3,
          calls: [createSqlCall('SELECT cart_items', 2)],
        },
        {
          service: 'checkout',
          name: 'PlaceOrder',
          kind: spanKindCodes.server,
          selfMs: random.logNormal(12, 0.3),
          attributes: { 'order.items': 1 + random.below(9), 'user.id': user },
          ...failureFields,
          calls: [
            ...repeat(isSlow ? 40 + random.below(80) : 2 + random.below(8), () =>
              createSqlCall('SELECT orders', 3, pool),
            ),
            payment,
            ...(isDeclined
              ? []
              : [
                  createSqlCall('INSERT orders', 5),
                  { service: 'email', name: 'Send', kind: spanKindCodes.server, selfMs: 2 },
                ]),
          ],
        },
      ],
    };
  }

  function createProductTrace(): SampleCall {
    return {
      service: 'frontend',
      name: 'GET /products/{id}',
      kind: spanKindCodes.server,
      selfMs: random.logNormal(5, 0.4),
      attributes: { 'http.method': 'GET', 'http.route': '/products/{id}', 'http.status_code': 200 },
      calls: [
        {
          service: 'catalog',
          name: 'GetProduct',
          kind: spanKindCodes.server,
          selfMs: 2,
          calls: [createSqlCall('SELECT products', 2)],
        },
        { service: 'recommend', name: 'List', kind: spanKindCodes.server, selfMs: random.logNormal(14, 0.8) },
      ],
    };
  }

  function createLargeTrace(spanCount: number): SampleCall {
    const services =
      'frontend checkout cart payment inventory shipping ledger auth email recommend worker postgres'.split(' ');
    const names = 'Read,Append,Validate,List,Quote,GetCart,Price,Verify,SELECT orders,Render'.split(',');
    let remainingSpans = spanCount - 1;
    const createSubtree = (depth: number, service: string): SampleCall => {
      const childCount =
        depth > 10 ? 0 : Math.min(remainingSpans, depth === 0 ? spanCount : random.below(depth < 4 ? 22 : 5));
      const calls: SampleCall[] = [];
      for (let index = 0; index < childCount && remainingSpans > 0; index += 1) {
        remainingSpans -= 1;
        calls.push(createSubtree(depth + 1, random.below(4) === 0 ? service : random.pickSkewed(services)));
      }
      const failureFields = random.below(300) === 0 ? { failure: 'deadline exceeded' } : {};
      const attributes = {
        'user.id': `u${random.below(900)}`,
        region: random.pick(['eu', 'us']),
        shard: random.below(64),
        'build.id': '2026.12.4',
      };
      const name = services.indexOf(service) % 3 === 0 ? random.pickSkewed(names) : random.pick(names);
      return {
        service,
        name,
        kind: random.pick([1, 2, 3]),
        selfMs: random.logNormal(0.05, 1),
        calls,
        attributes,
        ...failureFields,
      };
    };
    return { ...createSubtree(0, 'frontend'), name: 'POST /orders' };
  }

  function encodeTrace(root: SampleCall, endMs: number, spansByService: SampleSpans): string {
    const traceId = random.bytes(16);
    const toNs = (ms: number): bigint => BigInt(Math.round(ms * 1e3)) * 1_000n;
    const getDurationMs = (call: SampleCall): number =>
      call.selfMs + (call.calls ?? []).reduce((sum, child) => sum + getDurationMs(child), 0);
    const encodeCall = (call: SampleCall, parentSpanId: Uint8Array | null, startMs: number): number => {
      const spanId = random.bytes(8);
      const { calls = [], attributes = {}, failure } = call;
      let cursorMs = startMs + call.selfMs / 2;
      for (const child of calls) cursorMs = encodeCall(child, spanId, cursorMs);
      const callEndMs = cursorMs + call.selfMs / 2;
      const exceptionEvent = messageField(11, [
        fixed64Field(1, toNs(callEndMs)),
        bytesField(2, 'exception'),
        encodeAttribute(3, 'exception.message', failure ?? ''),
        encodeAttribute(3, 'exception.type', 'UpstreamError'),
      ]);
      const span = messageField(2, [
        bytesField(1, traceId),
        bytesField(2, spanId),
        ...(parentSpanId === null ? [] : [bytesField(4, parentSpanId)]),
        bytesField(5, call.name),
        varintField(6, call.kind),
        fixed64Field(7, toNs(startMs)),
        fixed64Field(8, toNs(callEndMs)),
        ...Object.entries(attributes).map(([key, value]) => encodeAttribute(9, key, value)),
        ...(failure === undefined
          ? []
          : [exceptionEvent, messageField(15, [bytesField(2, failure), varintField(3, 2)])]),
      ]);
      const resourceKey = call.version === undefined ? call.service : `${call.service}@${call.version}`;
      const serviceSpans = spansByService.getOrInsert(resourceKey, []);
      serviceSpans.push(span);
      return callEndMs;
    };
    encodeCall(root, null, endMs - getDurationMs(root));
    return traceId.toString('hex');
  }

  return { createCheckoutTrace, createProductTrace, createLargeTrace, encodeTrace };
}

const encodedResources = new Map<string, EncodedProtobuf>();
function encodeResource(resourceKey: string): EncodedProtobuf {
  const [service = '', version = '2.4.1'] = resourceKey.split('@');
  const encoded =
    encodedResources.get(resourceKey) ??
    messageField(1, [
      encodeAttribute(1, 'service.name', service),
      encodeAttribute(1, 'service.version', version),
      encodeAttribute(1, 'host.name', `${service}-7c9f`),
    ]);
  encodedResources.set(resourceKey, encoded);
  return encoded;
}

/** Encodes the spans as a protobuf ExportTraceServiceRequest. */
export function encodeSampleExport(spansByService: ReadonlyMap<string, readonly EncodedProtobuf[]>): Buffer {
  return Buffer.concat(
    [...spansByService].map(([resourceKey, serviceSpans]) =>
      messageField(1, [
        encodeResource(resourceKey),
        messageField(2, [messageField(1, [bytesField(1, 'shop')]), ...serviceSpans]),
      ]),
    ),
  );
}
