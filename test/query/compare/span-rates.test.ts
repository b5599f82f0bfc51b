/** Trace comparisons in which one side has more spans, and therefore more of every attribute value. */
import { expect, test } from 'vitest';
import { bytesField, fixed64Field, messageField, varintField } from '../../../src/cli/dev/sample/protobuf-writer.ts';
import { encodeAttribute } from '../../../src/cli/dev/sample/span-fields.ts';
import { DifferenceAnalyzer } from '../../../src/query/compare/trace-differences.ts';
import { formatQuery } from '../../../src/query/language/format-query.ts';
import type { SpanSlice } from '../../../src/query/spans/span-slice.ts';
import type { BlockScope } from '../../../src/store/blocks/scope-table.ts';
import { SeededRandom } from '../../support/seeded-random.ts';

interface TestSpan {
  readonly service: string;
  readonly name: string;
  readonly pod?: string;
  readonly ms?: number;
  readonly hasFailed?: boolean;
  readonly attributes?: Readonly<Record<string, string>>;
}

/** The first span is the root, and all others are its children. */
const encodeTrace = (spans: readonly TestSpan[]): SpanSlice[] =>
  spans.map(({ service, name, pod = service, ms = 1, hasFailed = false, attributes = {} }, index) => {
    const toSpanId = (position: number): Buffer => Buffer.from(`${position}`.padStart(16, 'b'), 'hex');
    const bytes = Buffer.concat([
      ...[bytesField(1, Buffer.alloc(16, 1)), bytesField(2, toSpanId(index))],
      ...(index === 0 ? [] : [bytesField(4, toSpanId(0))]),
      ...[bytesField(5, name), varintField(6, 2), fixed64Field(7, 1n), fixed64Field(8, 1n + BigInt(ms * 1e6))],
      ...Object.entries(attributes).map(([key, value]) => encodeAttribute(9, key, value)),
      ...(hasFailed ? [messageField(15, [varintField(3, 2)])] : []),
    ]);
    const resource = messageField(1, [encodeAttribute(1, 'service.name', service), encodeAttribute(1, 'pod', pod)]);
    const scope = { resourceBytes: Buffer.from(resource), scopeBytes: Buffer.alloc(0) } as unknown as BlockScope;
    return { scope, bytes, start: 0, end: bytes.length };
  });

type TraceFactory = (random: SeededRandom) => readonly TestSpan[];

/** Compares 52 selected (inside) traces with 39 others (outside). Returns the reported conditions and call counts. */
function compare(seed: number, createInside: TraceFactory, createOutside: TraceFactory): string[] {
  const random = new SeededRandom(seed);
  const analyzer = new DifferenceAnalyzer();
  for (let index = 0; index < 52; index += 1) Array.from(analyzer.add('inside', encodeTrace(createInside(random))));
  for (let index = 0; index < 39; index += 1) Array.from(analyzer.add('outside', encodeTrace(createOutside(random))));
  const comparison = analyzer.compare(() => false);
  for (;;) {
    const { done, value } = comparison.next();
    if (done === true)
      return value.flatMap(({ condition, also, calls }) => [
        ...(calls === null ? [] : [`${calls.inside} × ${calls.operation}`]),
        ...(condition === null ? [] : [condition, ...also]).map((spans) =>
          formatQuery({ traces: { kind: 'some', spans }, lastMs: null }),
        ),
      ]);
  }
}

const seeds = [1, 2, 3, 4, 5, 6, 7, 8];
const repeat = (count: number, create: () => TestSpan): TestSpan[] => Array.from({ length: count }, create);
const root: TestSpan = { service: 'shop', name: 'Order' };
const charge = (random: SeededRandom, podCount = 5): TestSpan => ({
  ...{ service: 'cards', name: 'Charge' },
  pod: `cards-${random.below(podCount)}`,
});
const withAttempts =
  (count: number): TraceFactory =>
  (random) => [root, ...repeat(count, () => charge(random))];

test.each(seeds)('reports the retries of a retry storm, but none of the pods that they reach (seed %i)', (seed) => {
  expect(compare(seed, withAttempts(6), withAttempts(1))).toEqual(['6 × Charge']);
});

test.each(seeds)('does not report that traces with fewer spans lack a pod (seed %i)', (seed) => {
  expect(compare(seed, withAttempts(1), withAttempts(6))).toEqual([]);
});

test.each(seeds.slice(0, 3))('treats the spans of one request as one observation of its pod (seed %i)', (seed) => {
  const withRequests =
    (count: number): TraceFactory =>
    (random) => [
      root,
      ...repeat(count, () => charge(random, 40)).flatMap((call) => [
        call,
        ...['SELECT', 'UPDATE', 'INSERT'].flatMap((name) => repeat(3, () => ({ ...call, name }))),
      ]),
    ];
  expect(compare(seed, withRequests(30), withRequests(1)).filter((text) => text.includes('pod'))).toEqual([]);
});

test.each(seeds)('does not report errors and slow calls that are equally likely per call (seed %i)', (seed) => {
  const withQueries =
    (count: number): TraceFactory =>
    (random) => [
      root,
      ...repeat(count, () => ({
        ...{ service: 'shop', name: 'SELECT' },
        ms: random.below(20) === 0 ? 30 : 1,
        hasFailed: random.below(30) === 0,
      })),
    ];
  expect(compare(seed, withQueries(60), withQueries(2))).toEqual(['60 × SELECT']);
});

test('reports a service that only one side calls, and its errors, but not its pods', () => {
  const withCharge: TraceFactory = (random) => [
    root,
    { ...charge(random, 2), attributes: random.below(5) === 0 ? {} : { 'error.type': 'Declined' } },
  ];
  const conditions = compare(1, withCharge, () => [root]);
  expect(conditions).toEqual(expect.arrayContaining(['service:cards operation:Charge', 'error.type=Declined']));
  expect(conditions.filter((text) => text.includes('pod'))).toEqual([]);
});

test.each(seeds)('reports a pod that causes the retries (seed %i)', (seed) => {
  const withRetry: TraceFactory = (random) => [root, { ...charge(random), pod: 'cards-bad' }, charge(random)];
  expect(compare(seed, withRetry, withAttempts(1))).toEqual(['pod=cards-bad']);
});

test.each(seeds)('reports a tenant whose requests make more calls (seed %i)', (seed) => {
  const forTenant = (tenant: string, spans: readonly TestSpan[]): TestSpan[] =>
    spans.map((span) => ({ ...span, attributes: { tenant } }));
  const conditions = compare(
    seed,
    (random) => forTenant(random.below(3) > 0 ? 'kestrel' : `t${random.below(9)}`, withAttempts(6)(random)),
    (random) => forTenant(random.below(10) === 0 ? 'kestrel' : `t${random.below(9)}`, withAttempts(1)(random)),
  );
  expect(conditions).toEqual(['6 × Charge', 'tenant=kestrel']);
});

test('reports one unusual call among many, if both sides make many', () => {
  const query = (shard: string): TestSpan => ({ service: 'shop', name: 'SELECT', attributes: { shard } });
  const createInside: TraceFactory = () => [root, query('cold'), ...repeat(29, () => query('hot'))];
  expect(compare(1, createInside, () => [root, ...repeat(22, () => query('hot'))])).toEqual(['shard=cold']);
});

test('reports an attribute although every span name is unique', () => {
  const forTenant = (random: SeededRandom, tenant: string): TestSpan[] => [
    { service: 'shop', name: `GET /orders/${random.below(200)}`, attributes: { tenant } },
  ];
  const conditions = compare(
    1,
    (random) => forTenant(random, random.below(4) > 0 ? 'kestrel' : `t${random.below(9)}`),
    (random) => forTenant(random, `t${random.below(9)}`),
  );
  expect(conditions).toEqual(['tenant=kestrel']);
});
