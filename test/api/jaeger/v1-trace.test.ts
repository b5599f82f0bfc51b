/** The v1 JSON is written directly from protobuf bytes. These tests compare it with the spans that the decoder returns. */
import { expect, test } from 'vitest';
import { toJaegerServiceName } from '../../../src/api/jaeger/service-names.ts';
import { shortenTraceId } from '../../../src/api/jaeger/trace-id.ts';
import { V1TraceEncoder, type V1TraceOptions } from '../../../src/api/jaeger/v1-trace.ts';
import { limits } from '../../../src/common/limits.ts';
import { formatAttributeValue } from '../../../src/otlp/format-value.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { type Attributes, type DecodedSpan, decodeTrace } from '../../../src/otlp/read-trace.ts';
import { encodeResourceSpans } from '../../../src/otlp/regroup-spans.ts';
import { type Scope, walkExportSync } from '../../../src/otlp/walk.ts';
import { spanKinds } from '../../../src/query/language/keywords.ts';
import { UnusualExports } from '../../store/packs/unusual-exports.ts';
import { SeededRandom, testSeed } from '../../support/seeded-random.ts';

const traceId = 'ab'.repeat(16);

interface V1Tag {
  readonly key: string;
  readonly value: unknown;
}
interface V1Trace {
  readonly spans: readonly {
    readonly spanID: string;
    readonly operationName: string;
    readonly references: readonly { readonly refType: string; readonly spanID: string }[];
    readonly processID: string;
    readonly tags: readonly V1Tag[];
    readonly warnings: unknown;
  }[];
  readonly processes: Readonly<Record<string, unknown>>;
}

function encode(page: Uint8Array, options: Partial<V1TraceOptions> = {}): string {
  const encoder = new V1TraceEncoder(traceId, { isRaw: false, isPretty: false, isSinglePage: true, ...options });
  return [encoder.prefix, ...encoder.encodePage(page), encoder.suffix].join('');
}

const parse = (json: string): V1Trace => JSON.parse(json) as V1Trace;
const toId = (id: string): string => id.padStart(16, '0');
const toAttribute = (key: string, value: object): object => ({ key, value });

/** Returns a page with one resource for each list of spans. */
function createPage(...resources: { readonly host?: string; readonly spans: readonly object[] }[]): Uint8Array {
  const resourceSpans = resources.map(({ host, spans }) => ({
    resource: { attributes: host === undefined ? [] : [toAttribute('host.name', { stringValue: host })] },
    scopeSpans: [{ spans: spans.map((span) => ({ traceId, ...span })) }],
  }));
  return decodeJsonExport(Buffer.from(JSON.stringify({ resourceSpans })), limits).request;
}

/** Returns the spans of an export that ingest accepts. */
function toStoredPage(request: Uint8Array): Uint8Array {
  const { spanCount, scopes, spans } = walkExportSync(request, limits);
  return Buffer.concat(
    Array.from({ length: spanCount }, (_, row) =>
      encodeResourceSpans(scopes[spans.scope[row] as number] as Scope, [
        request.subarray(spans.start[row], spans.end[row]),
      ]),
    ),
  );
}

const toTags = (attributes: Attributes): object[] =>
  attributes.map(([key, value]) => {
    const text = formatAttributeValue(value);
    if (typeof value === 'boolean') return { key, type: 'bool', value };
    if (typeof value === 'number') return { key, type: 'float64', value: Number.isFinite(value) ? value || 0 : text };
    if (typeof value === 'bigint')
      return { key, type: 'int64', value: Number.isSafeInteger(Number(value)) ? Number(value) : text };
    return { key, type: value instanceof Uint8Array ? 'binary' : 'string', value: text };
  });

function toExpectedSpan(span: DecodedSpan): object {
  const { resource, scope, status, startTimeUnixNano: startNs, endTimeUnixNano: endNs } = span;
  const fields = {
    error: status.code === 2 ? true : '',
    'span.kind': span.kind === 0 ? '' : (spanKinds[span.kind] ?? ''),
    'otel.status_code': ['', 'OK', 'ERROR'][status.code] ?? '',
    'otel.status_description': status.message,
    'otel.scope.name': scope.name,
    'otel.scope.version': scope.version,
    'w3c.tracestate': span.traceState,
  };
  return {
    traceID: traceId,
    spanID: span.spanId,
    operationName: span.name,
    references: [
      ...(span.parentSpanId === '' ? [] : [{ refType: 'CHILD_OF', traceID: traceId, spanID: span.parentSpanId }]),
      ...span.links.map((link) => ({
        refType: 'FOLLOWS_FROM',
        traceID: shortenTraceId(link.traceId),
        spanID: link.spanId,
      })),
    ],
    startTime: Number(startNs / 1_000n),
    duration: endNs > startNs ? Number((endNs - startNs) / 1_000n) : 0,
    tags: toTags([...span.attributes, ...Object.entries(fields).filter(([, value]) => value !== '')]),
    logs: span.events.map(({ timeUnixNano, name, attributes }) => ({
      timestamp: Number(timeUnixNano / 1_000n),
      fields: toTags(name === '' ? attributes : [['event', name], ...attributes]),
    })),
    process: {
      serviceName: toJaegerServiceName(resource.serviceName),
      tags: toTags(resource.attributes.filter(([key]) => key !== 'service.name')),
    },
    warnings: null,
  };
}

test('spans with unusual encodings have the values that the decoder returns, with and without indentation', () => {
  const exports = new UnusualExports(new SeededRandom(testSeed), 1_800_000_000_000);
  for (let round = 0; round < 15; round += 1) {
    const page = toStoredPage(exports.next(20));
    const trace = parse(encode(page, { isRaw: true }));
    const spans = trace.spans.map(({ processID, ...span }) => ({ ...span, process: trace.processes[processID] }));
    expect(spans).toEqual(decodeTrace(page).map(toExpectedSpan));
    expect(parse(encode(page, { isRaw: true, isPretty: true }))).toEqual(trace);
  }
});

test('escapes the characters that JSON reserves, in keys and values', () => {
  const texts = ['"', '\\', '\n', '\u007f', 'é', '😀', '[]~ !#', 'k'.repeat(200)];
  const attributes = texts.map((text) => toAttribute(text, { stringValue: text }));
  const [span] = parse(encode(createPage({ spans: [{ spanId: toId('1'), name: 'a"b', attributes }] }))).spans;
  expect(span?.operationName).toBe('a"b');
  expect(span?.tags).toEqual(texts.map((text) => ({ key: text, type: 'string', value: text })));
});

test('a server span that shares the ID of its client span gets a new ID, and adopts the children', () => {
  const page = createPage({
    spans: [
      { spanId: toId('a'), kind: 3 },
      { spanId: toId('a'), kind: 2 },
      { spanId: toId('1'), parentSpanId: toId('a') },
    ],
  });
  const listIds = (json: string): unknown => parse(json).spans.map((span) => [span.spanID, span.references[0]?.spanID]);
  expect(listIds(encode(page))).toEqual([
    [toId('a'), undefined],
    [toId('2'), toId('a')],
    [toId('1'), toId('2')],
  ]);
  expect(parse(encode(page, { isRaw: true })).spans.map(({ spanID }) => spanID)).toEqual(['a', 'a', '1'].map(toId));
});

test('warns of missing parents, of clock skew between hosts, and of placeholders', () => {
  const createChild = (id: string, parent: string): object => ({
    spanId: toId(id),
    parentSpanId: toId(parent),
    startTimeUnixNano: '1000000',
  });
  const placeholder = { spanId: toId('5'), attributes: [toAttribute('quorate.placeholder', { boolValue: true })] };
  const page = createPage(
    { host: 'a', spans: [{ spanId: toId('1'), startTimeUnixNano: '3000000' }, createChild('2', '1')] },
    { host: 'b', spans: [createChild('3', '1'), createChild('4', '5'), placeholder, createChild('6', '0')] },
  );
  const listWarnings = (json: string): unknown => parse(json).spans.map(({ warnings }) => warnings);
  const placeholderWarnings = [expect.stringContaining('placeholder')];
  expect(listWarnings(encode(page))).toEqual([
    null,
    null,
    [expect.stringContaining('2 ms before its parent')],
    [expect.stringContaining(`${toId('5')} is not in the trace`)],
    placeholderWarnings,
    null,
  ]);
  expect(listWarnings(encode(page, { isSinglePage: false }))).toEqual([
    null,
    null,
    null,
    null,
    placeholderWarnings,
    null,
  ]);
});

test('stored warnings are not tags, and an integer among them does not fail the response', () => {
  const values = [{ stringValue: 'late' }, { intValue: '7' }];
  const attributes = [toAttribute('@jaeger@warnings', { arrayValue: { values } })];
  const [span] = parse(encode(createPage({ spans: [{ spanId: toId('1'), attributes }] }))).spans;
  expect(span).toMatchObject({ tags: [], warnings: ['late', '7'] });
});

test('a link to a further OpenTracing parent is a CHILD_OF reference', () => {
  const links = ['child_of', 'follows_from'].map((type) => ({
    traceId,
    spanId: toId('2'),
    attributes: [toAttribute('opentracing.ref_type', { stringValue: type })],
  }));
  const [span] = parse(encode(createPage({ spans: [{ spanId: toId('1'), links }] }))).spans;
  expect(span?.references.map(({ refType }) => refType)).toEqual(['CHILD_OF', 'FOLLOWS_FROM']);
});

test('a large page yields before its first span, and then one span at a time', () => {
  const spans = Array.from({ length: 2_000 }, (_, number) => ({ spanId: toId((number + 1).toString(16)) }));
  const encoder = new V1TraceEncoder(traceId, { isRaw: false, isPretty: false, isSinglePage: true });
  const pieces = [...encoder.encodePage(createPage({ spans }))];
  expect(pieces[0]).toBeUndefined();
  expect(pieces.filter((piece) => piece !== undefined)).toHaveLength(spans.length);
});
