/**
 * Recorded Jaeger responses convert back to the spans that Jaeger was sent, except for what its JSON cannot represent.
 */
import { expect, test } from 'vitest';
import { type JaegerTrace, convertJaegerTrace } from '../../../src/cli/import/jaeger-traces.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { type DecodedSpan, iterateSpans } from '../../../src/otlp/read-trace.ts';
import { tracesData } from '../../../src/otlp/schema.ts';
import { writeObject } from '../../../src/otlp/write-object.ts';
import { type Exchange, type Json, readCorpus } from '../../support/corpus.ts';

const sent = readCorpus<{ readonly body: Json }>('input', 0).flatMap(({ body }) => [
  ...iterateSpans(decodeJsonExport(Buffer.from(JSON.stringify(body))).request),
]);
const recorded = new Map(readCorpus<Exchange>('jaeger-v1', 0).map((exchange) => [exchange.name, exchange]));

const convertToSpans = (trace: JaegerTrace): DecodedSpan[] => [
  ...iterateSpans(writeObject(tracesData, { resourceSpans: convertJaegerTrace(trace) })),
];

/** Jaeger sorts attributes, and drops flags. */
function normalize({ attributes, events, resource, ...span }: DecodedSpan): object {
  const sortByKey = (pairs: DecodedSpan['attributes']): DecodedSpan['attributes'] =>
    pairs.toSorted(([a], [b]) => (a < b ? -1 : 1));
  return {
    ...span,
    flags: 0,
    resource: sortByKey(resource.attributes),
    attributes: sortByKey(attributes),
    events: events.map((event) => ({ ...event, attributes: sortByKey(event.attributes) })),
  };
}

test.each(['usual', 'errors', 'two-roots', 'unicode', 'short-id-16', 'clock-skew-adjusted', 'child-first-clock-skew'])(
  'converts a recorded Jaeger trace: %s',
  (name) => {
    const body = recorded.get(`jaeger-v1-trace-${name}`)?.answer.body as unknown as { readonly data: [JaegerTrace] };
    const converted = convertToSpans(body.data[0]);
    const ids = converted.map(({ traceId, spanId }) => traceId + spanId);
    expect(converted.length).toBeGreaterThan(1);
    expect(converted.map(normalize)).toEqual(
      ids.map((id) => normalize(sent.find((span) => span.traceId + span.spanId === id) as DecodedSpan)),
    );
  },
);

test('maps value types, references, warnings and OpenTracing tags to OTLP', () => {
  const tag = (key: string, type: string, value: unknown) => ({ key, type, value });
  const reference = (refType: string, traceID: string, spanID: string) => ({ refType, traceID, spanID });
  const [span] = convertToSpans({
    processes: { p1: { serviceName: 'till', tags: [tag('port', 'int64', 80)] } },
    spans: [
      {
        traceID: 'abc',
        spanID: '2',
        processID: 'p1',
        operationName: 'sell',
        startTime: 1_797_523_200_000_001,
        duration: 5,
        references: [
          reference('FOLLOWS_FROM', 'abc', '9'),
          reference('CHILD_OF', 'abc', '1'),
          reference('CHILD_OF', 'def', '3'),
        ],
        tags: [
          tag('span.kind', 'string', 'consumer'),
          tag('error', 'bool', true),
          tag('big', 'int64', '9007199254740993'),
          tag('whole', 'float64', 3),
          tag('odd', 'float64', 'NaN'),
          tag('raw', 'binary', 'AAH/'),
          tag('yes', 'bool', true),
          tag('span.kind', 'string', 'strange'),
        ],
        logs: [{ timestamp: 1_797_523_200_000_002, fields: [tag('event', 'string', 'sold'), tag('n', 'int64', 1)] }],
        warnings: ['odd clock'],
      },
    ],
  });
  expect(span).toMatchObject({
    traceId: 'abc'.padStart(32, '0'),
    spanId: '0000000000000002',
    parentSpanId: '0000000000000001',
    kind: 5,
    status: { code: 2, message: '' },
    startTimeUnixNano: 1_797_523_200_000_001_000n,
    endTimeUnixNano: 1_797_523_200_000_006_000n,
    resource: {
      serviceName: 'till',
      attributes: [
        ['service.name', 'till'],
        ['port', 80n],
      ],
    },
    attributes: [
      ['big', 9_007_199_254_740_993n],
      ['whole', 3],
      ['odd', Number.NaN],
      ['raw', Buffer.from([0, 1, 255])],
      ['yes', true],
      ['span.kind', 'strange'],
      ['@jaeger@warnings', ['odd clock']],
    ],
    events: [{ name: 'sold', timeUnixNano: 1_797_523_200_000_002_000n, attributes: [['n', 1n]] }],
    links: [
      { spanId: '0000000000000009', attributes: [] },
      { spanId: '0000000000000003', attributes: [['opentracing.ref_type', 'child_of']] },
    ],
  });
});
