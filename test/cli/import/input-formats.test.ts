/** Every supported file format and encoding yields the same spans, and unreadable input is reported. */
import { Readable } from 'node:stream';
import { gzipSync, zstdCompressSync } from 'node:zlib';
import { expect, test } from 'vitest';
import { readRecords } from '../../../src/cli/import/read-records.ts';
import { splitBySignal } from '../../../src/cli/import/log-exports.ts';
import { RecordError, translateRecords } from '../../../src/cli/import/to-otlp.ts';
import { SourceError, decodeInput } from '../../../src/cli/import/decode-input.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { iterateSpans } from '../../../src/otlp/read-trace.ts';
import { listOfSpans } from '../../../src/api/zipkin/messages.ts';
import { writeObject } from '../../../src/otlp/write-object.ts';
import { encodeBytesField } from '../../../src/otlp/wire.ts';
import { limits } from '../../../src/common/limits.ts';
import { buildLogsExport } from '../../support/json-logs.ts';

const createExport = (id: string, service = 'till') => ({
  resourceSpans: [
    {
      resource: { attributes: [{ key: 'service.name', value: { stringValue: service } }] },
      scopeSpans: [
        {
          scope: { name: 'shop' },
          spans: [
            {
              traceId: id.padStart(32, '0'),
              spanId: id.padStart(16, '0'),
              name: `sell {"resource ${id}\\ ü`,
              kind: 2,
              startTimeUnixNano: '1797523200000000001',
              endTimeUnixNano: '1797523200000000002',
              attributes: [
                { key: 'count', value: { intValue: '9007199254740993' } },
                { key: 'raw', value: { bytesValue: 'AAH/' } },
              ],
              status: { code: 2, message: 'sold out' },
            },
          ],
        },
      ],
    },
  ],
});
const exports = ['a1', 'a2', 'a3'].map((id) => createExport(id));
const lines = exports.map((body) => `${JSON.stringify(body)}\n`);
const text = lines.join('');
const messages = exports.map((body) => Buffer.from(decodeJsonExport(Buffer.from(JSON.stringify(body))).request));

function frameMessages(payloads: readonly Uint8Array[]): Buffer {
  return Buffer.concat(
    payloads.flatMap((message) => {
      const length = Buffer.alloc(4);
      length.writeUInt32BE(message.length);
      return [length, message];
    }),
  );
}

const encodeZipkinProtobuf = (
  spans: readonly { readonly traceId: string; readonly id: string; readonly timestamp: number }[],
): Uint8Array =>
  writeObject(listOfSpans, {
    spans: spans.map((span) => ({ ...span, traceId: span.traceId.padStart(16, '0'), id: span.id.padStart(16, '0') })),
  });

interface ReadResult {
  readonly spans: object[];
  readonly problems: string[];
}

/** Decodes and translates a file, which is supplied in chunks of `chunkBytes`. */
async function read(file: Uint8Array | string, chunkBytes = 1_000): Promise<ReadResult> {
  const bytes = Buffer.from(file as string);
  const chunks = async function* (): AsyncGenerator<Buffer, void, undefined> {
    for (let offset = 0; offset < bytes.length; offset += chunkBytes) yield bytes.subarray(offset, offset + chunkBytes);
  };
  const result: ReadResult = { spans: [], problems: [] };
  try {
    for await (const record of readRecords(decodeInput(chunks()))) {
      if (record.problem === null) {
        try {
          const { requests, rejected, otherSignalCounts, warnings, truncatedTraceIds } = translateRecords([record]);
          result.spans.push(...requests.flatMap((request) => [...iterateSpans(request)]));
          result.problems.push(
            ...rejected.keys(),
            ...otherSignalCounts.keys(),
            ...warnings.keys(),
            ...truncatedTraceIds,
          );
        } catch (error) {
          if (!(error instanceof RecordError)) throw error;
          result.problems.push(`${record.location}: ${error.message}`);
        }
      } else result.problems.push(`${record.location}: ${record.problem}`);
    }
  } catch (error) {
    if (!(error instanceof SourceError)) throw error;
    result.problems.push(error.message);
  }
  return result;
}

/** Tempo uses the standard protobuf JSON mapping, which encodes IDs in base64. */
const tempo = JSON.stringify({
  trace: exports[0],
  batches: exports.flatMap((body) => body.resourceSpans),
}).replaceAll(
  /"(traceId|spanId)":"(\w+)"/g,
  (_, name: string, id: string) => `"${name}":"${Buffer.from(id, 'hex').toString('base64')}"`,
);

test.each<[string, Uint8Array | string]>([
  ['JSON Lines', text],
  ['CRLF line endings with a byte order mark', `\uFEFF${text.replaceAll('\n', '\r\n')}`],
  ['JSON Lines without a final newline', text.trimEnd()],
  ['concatenated files with byte order marks', lines.map((line) => `\uFEFF${line}`).join('')],
  ['pretty-printed JSON values', exports.map((body) => JSON.stringify(body, null, 2)).join('\n')],
  ['a JSON array', JSON.stringify(exports, null, 1)],
  ['a file with leading zeros left by log rotation', `${'\0'.repeat(9_999)}${text}`],
  ['concatenated gzip members', Buffer.concat(lines.map((line) => gzipSync(line)))],
  ['concatenated zstd frames', Buffer.concat(lines.map((line) => zstdCompressSync(Buffer.from(line))))],
  ['length-prefixed messages', frameMessages(messages)],
  ['length-prefixed compressed messages', frameMessages(messages.map((message) => zstdCompressSync(message)))],
  ['length-prefixed compressed JSON', frameMessages(lines.map((line) => zstdCompressSync(Buffer.from(line))))],
  ['a single protobuf message', Buffer.concat(messages)],
  ['Tempo protobuf', encodeBytesField(1, Buffer.concat(messages))],
  [
    'Tempo JSON',
    tempo.replace('"kind":2', '"kind":"SPAN_KIND_SERVER"').replace('"code":2', '"code":"STATUS_CODE_ERROR"'),
  ],
  ['snake_case field names', text.replaceAll('resourceSpans', 'resource_spans').replaceAll('traceId', 'trace_id')],
  ['JSON from an older Tempo', tempo.replaceAll('scopeSpans', 'instrumentationLibrarySpans')],
])('reads %s', async (_, file) => {
  const expected = messages.flatMap((message) => [...iterateSpans(message)]);
  for (const chunkBytes of [7, 1_000, 1_000_000]) {
    const { spans, problems } = await read(file, chunkBytes);
    expect(problems).toEqual([]);
    expect(new Set(spans.map((span) => JSON.stringify(span, replaceBigInt)))).toEqual(
      new Set(expected.map((span) => JSON.stringify(span, replaceBigInt))),
    );
  }
});
const replaceBigInt = (_: string, value: unknown): unknown => (typeof value === 'bigint' ? String(value) : value);

const zipkin = ['a1', 'a2', 'a3'].map((id) => ({ traceId: id, id, name: 'sell', timestamp: 1_797_523_200_000_000 }));
/** A server span that shares the client's span ID, and has no timestamp of its own. */
const shared = { traceId: 'a1', id: 'a1', kind: 'SERVER', shared: true };
/** A Jaeger span as it is stored in Elasticsearch. */
const elastic = { traceID: 'a1', spanID: 'a1', startTime: 1, process: { serviceName: 'till', tags: [] }, tags: [] };

const containing = (substring: string): string => expect.stringContaining(substring) as string;
/** Returns a trace as Grafana downloads it, with one span for each set of changed fields. Null yields a null span. */
const createGrafanaJson = (...changes: readonly unknown[]): string => {
  const [span] = exports[0]?.resourceSpans[0]?.scopeSpans[0]?.spans ?? [];
  const spans = changes.map((change) => (change === null ? null : { ...span, ...(change as object) }));
  return JSON.stringify({ batches: [{ instrumentationLibrarySpans: [{ spans }] }] });
};

test('tags that Jaeger stored as Elasticsearch fields are kept', async () => {
  const toFields = (tags: Record<string, unknown>) => ({
    tag: Object.fromEntries(Object.entries(tags).map(([key, value]) => [key.replaceAll('.', '@'), value])),
  });
  const toList = (tags: Record<string, unknown>) => ({
    tags: Object.entries(tags).map(([key, value]) => ({ key, value })),
  });
  const [asFields, asList] = await Promise.all(
    [toFields, toList].map((format) => {
      const process = { serviceName: 'till', ...format({ 'host.name': 'oak' }) };
      return read(
        JSON.stringify({
          _source: { ...elastic, ...format({ error: true, 'span.kind': 'server', 'user.id': 7 }), process },
        }),
      );
    }),
  );
  expect(JSON.stringify(asFields, replaceBigInt)).toMatch(/host\.name/);
  expect(asFields).toEqual(asList);
});

test.each(['-616', String(2n ** 64n - 616n)])(
  'a Jaeger span with the duration %s ends before it starts',
  async (micros) => {
    const { spans, problems } = await read(
      JSON.stringify({ ...elastic, startTime: 1_000, duration: 'US' }).replace('"US"', micros),
    );
    expect(problems).toEqual([]);
    expect(spans).toMatchObject([{ startTimeUnixNano: 1_000_000n, endTimeUnixNano: 384_000n }]);
  },
);

test.each<[string, Uint8Array | string, number, readonly string[]]>([
  [
    'a map in stringValue',
    createGrafanaJson({}, { attributes: [{ key: 'cart', value: { stringValue: { items: 2 } } }] }),
    2,
    [],
  ],
  ...[null, { startTimeUnixNano: 'now' }, { spanId: 7 }, { attributes: [3] }, { kind: 'odd' }].map(
    (change): [string, string, number, string[]] => [
      `a span with ${JSON.stringify(change)}`,
      createGrafanaJson({}, change),
      1,
      [containing('wrong type')],
    ],
  ),
  ...[
    ...[
      ...['n/a', '12,5', '', '1e999', true, null].map((doubleValue) => ({ doubleValue })),
      ...[
        { intValue: '' },
        { intValue: true },
        { boolValue: 2 },
        { bytesValue: 'not base64!' },
        { stringValue: 'a', intValue: 1 },
      ],
    ].map((value) => ({ attributes: [{ key: 'total', value }] })),
    ...[{ startTimeUnixNano: -1 }, { flags: 'sampled' }, { droppedEventsCount: -1 }, { parentSpanId: '<none>' }],
  ].map((change): [string, string, number, string[]] => [
    `a span with ${JSON.stringify(change)}`,
    createGrafanaJson({}, change),
    2,
    [containing('which was dropped')],
  ]),
  ['JSON that Tempo truncated', JSON.stringify({ trace: exports[0], status: 'PARTIAL' }), 1, [containing('truncated')]],
  [
    'protobuf that Tempo truncated',
    // The last two bytes set field 3, `status`, to PARTIAL.
    Buffer.concat([encodeBytesField(1, Buffer.concat(messages)), Buffer.of(0x18, 1)]),
    3,
    [containing('truncated')],
  ],
  [
    'a trace that Jaeger truncated',
    JSON.stringify({ ...elastic, warnings: ['trace has more than 1 spans, showing first 1 spans only'] }),
    1,
    ['a1'],
  ],
  [
    'a Jaeger response with traces and errors',
    JSON.stringify({ data: [{ traceID: 'a1', spans: [elastic] }], errors: [{ msg: 'trace not found' }] }),
    1,
    [containing('errors')],
  ],
  [
    'Zipkin protobuf with an invalid ID',
    encodeZipkinProtobuf([...zipkin, { traceId: 'a1', id: '0', timestamp: 1 }]),
    3,
    [containing('hex digits')],
  ],
  ['an unknown Zipkin kind', JSON.stringify([{ ...zipkin[0], kind: 'LOCAL' }]), 1, [containing('kind')]],
  ['a Zipkin timestamp of n/a', JSON.stringify([{ ...zipkin[0], timestamp: 'n/a' }]), 1, [containing('timestamp')]],
  ['a Zipkin timestamp of null', JSON.stringify([{ ...zipkin[0], timestamp: null }]), 1, [containing('timestamp')]],
  ['a negative Zipkin duration', JSON.stringify([{ ...zipkin[0], duration: -5 }]), 1, [containing('duration')]],
  ['Grafana data frames', '[{"schema":{"fields":[]},"data":{"values":[]}}]', 0, [containing('Grafana')]],
  ['an Elasticsearch response', '{"took":3,"hits":{"hits":[]}}', 0, [containing('jq')]],
  ['a ClickHouse row', '{"TraceId":"a1","SpanId":"a1"}', 0, [containing('ClickHouse')]],
  ['a Docker log', '{"log":"{}\\n","stream":"stdout"}', 0, [containing('Docker')]],
  ['a Java log', 'Jan 9 INFO: {"resource":{}}\nJan 9 INFO: {"resource":{}}\n', 0, [containing('grep')]],
  ['a Zipkin trace', JSON.stringify([zipkin[0], shared]), 2, []],
  ['a list of Zipkin traces', JSON.stringify(zipkin.map((span) => [span])), 3, []],
  ['Zipkin protobuf', encodeZipkinProtobuf(zipkin), 3, []],
  [
    'a Zipkin span with an invalid ID',
    JSON.stringify([...zipkin, { ...zipkin[0], id: 'x' }]),
    3,
    ['id must be 1 to 16 hex digits and must not be all zeros'],
  ],
  ['a Jaeger span in an Elasticsearch document', JSON.stringify({ _index: 'jaeger-span', _source: elastic }), 1, []],
  [
    'a Jaeger span with an invalid time',
    JSON.stringify({ data: [{ traceID: 'a1', spans: [elastic, { ...elastic, startTime: 'now' }] }] }),
    1,
    ['a timestamp or duration must be an integer number of microseconds'],
  ],
  ['a truncated last line', text.slice(0, -200), 2, ['line 3: the file ends in the middle of a value']],
  ['a partial first line', text.slice(200), 2, ['line 1: not a JSON trace']],
  [
    'a truncated middle line',
    `${lines[0]}${lines[1]?.slice(0, 200)}\n${lines[2]}`,
    2,
    ['line 2: the value is truncated and followed by another'],
  ],
  [
    'a truncated line without a newline',
    `${text.slice(0, 300)}${lines[2]}`,
    1,
    ['line 1: the value is truncated and followed by another'],
  ],
  [
    'a truncated message',
    frameMessages(messages).subarray(0, -9),
    2,
    ['message 3: the file ends in the middle of this message'],
  ],
  ...Object.entries({ tag: 'ff'.repeat(10), 'field length': '12ff7f', varint: `18${'ff'.repeat(10)}` }).map(
    ([part, hex]): [string, Buffer, number, string[]] => [
      `a corrupt ${part} between two resources`,
      Buffer.concat([...messages.slice(0, 1), Buffer.from(hex, 'hex'), ...messages.slice(1)]),
      1,
      [containing('is corrupt')],
    ],
  ),
  ['truncated gzip', Buffer.concat([gzipSync(text), gzipSync(text).subarray(0, -60)]), 3, ['is truncated']],
  ['an empty file', '', 0, []],
  ['only whitespace', ' \n\n', 0, []],
  [
    'an HTML page',
    '<!doctype html>\n<p>Sign in',
    0,
    ['is an HTML page, possibly a sign-in page: save the API response instead'],
  ],
  ['a ZIP archive', 'PK\u0003\u0004...', 0, ['is a ZIP archive: extract it first']],
  ['a CSV file', 'trace,ms\n1,2\n', 0, [containing('is not in a supported format')]],
  ['null', 'null', 0, ['line 1: not a JSON trace']],
  ['unrelated JSON', '{"name":"quorate"}', 0, ['line 1: unsupported trace format with the fields name']],
  [
    'an error response',
    '{"data":null,"errors":[{"code":404,"msg":"trace not found"}]}',
    0,
    ['line 1: expected spans, but found an API error response: "trace not found"'],
  ],
  ['a response without traces', '{"data":[],"total":0,"errors":null}', 0, []],
  ['metrics', '{"resourceMetrics":[{}]}', 0, ['metrics']],
  [
    "the output of Python's console exporter",
    '{"name":"x","context":{"trace_id":"0x01"},"start_time":"2025-01-09T14:21:04.800962Z"}',
    0,
    ['line 1: this is SDK console exporter output: send the spans with an OTLP exporter or through a Collector'],
  ],
])('%s: imports the readable spans, and reports any problems', async (_, file, spans, problems) => {
  for (const chunkBytes of [7, 1_000_000]) {
    const result = await read(file, chunkBytes);
    expect(result.problems).toEqual(problems);
    expect(result.spans).toHaveLength(spans);
  }
});

test.each([
  ['UTF-16', Buffer.from(`\uFEFF${text}`, 'utf16le')],
  ['UTF-16 without a byte order mark', Buffer.from(text, 'utf16le')],
  ['big-endian UTF-16', Buffer.from(text, 'utf16le').swap16()],
  ['UTF-16 that starts with an empty line', Buffer.from(`\n${text}`, 'utf16le')],
  ['Latin-1', Buffer.from(JSON.stringify([{ ...zipkin[0], name: 'café' }]), 'latin1')],
])('rejects JSON in %s, and asks for UTF-8', async (_, file) => {
  const { spans, problems } = await read(file);
  expect(spans).toEqual([]);
  expect(problems.at(-1)).toContain('save it as UTF-8');
});

test('skips only the line that was cut within a character', async () => {
  const cutLine = Buffer.from('{"resourceSpans":[{"schemaUrl":"é').subarray(0, -1);
  const { spans, problems } = await read(Buffer.concat([cutLine, Buffer.from(`\n${text}`)]));
  expect(spans).toEqual((await read(text)).spans);
  expect(problems).toEqual([containing('truncated')]);
});

test('decodes everything before the truncation in a nested gzip file', async () => {
  // The outer layer is not compressed, so the truncation falls in the middle of the inner file.
  const inner = gzipSync(Array.from({ length: 60_000 }, (_, line) => `${(line * 7_919) % 65_537} ${line}\n`).join(''));
  const outer = gzipSync(inner, { level: 0 });
  const countDecodedBytes = async (file: Buffer): Promise<number> => {
    let bytes = 0;
    const readAll = async (): Promise<void> => {
      for await (const chunk of decodeInput(Readable.from([file]))) bytes += chunk.length;
    };
    await expect(readAll()).rejects.toThrow(new SourceError('is truncated'));
    return bytes;
  };
  const truncate = (file: Buffer): Buffer => file.subarray(0, 0.6 * file.length);
  expect(await countDecodedBytes(truncate(outer))).toBeGreaterThan(0.8 * (await countDecodedBytes(truncate(inner))));
});

test.each([
  ['zstd followed by plain text', [zstdCompressSync(text), Buffer.from(text)], true],
  ['zstd with a zero-filled gap', [zstdCompressSync(text), Buffer.alloc(9_000), zstdCompressSync(text)], true],
  ['gzip with a zero-filled gap', [gzipSync(text), Buffer.alloc(9_000), gzipSync(text)], true],
  ['zstd with zero padding', [zstdCompressSync(text), Buffer.alloc(9_000)], false],
  ['gzip with zero padding', [gzipSync(text), Buffer.alloc(9_000)], false],
])('reports any data that remains after decompressing %s', async (_, parts, hasRemainingData) => {
  for (const chunks of [parts, [Buffer.concat(parts)]]) {
    const decoded: Buffer[] = [];
    const decode = async (): Promise<void> => {
      for await (const chunk of decodeInput(Readable.from(chunks))) decoded.push(chunk);
    };
    const result = await decode().catch((error: unknown) => error);
    expect(result).toEqual(hasRemainingData ? expect.any(SourceError) : undefined);
    expect(Buffer.concat(decoded).toString()).toBe(text);
  }
});

test('log records are not mistaken for spans', () => {
  const record = { trace: 'pay', span: 'charge', timeNs: 1n, eventName: 'paid', body: 'receipt' };
  const json = Buffer.from(JSON.stringify(buildLogsExport([record])));
  const protobuf = Buffer.from(decodeJsonExport(json, limits, 'logs').request);
  for (const [format, bytes] of [
    ['json', json],
    ['protobuf', protobuf],
  ] as const) {
    const { requests, rejected, otherSignalCounts } = translateRecords([
      { format, bytes, location: '', problem: null },
    ]);
    const { traces, logs } = splitBySignal(requests);
    expect([traces.length, logs.length, rejected.size, otherSignalCounts.size]).toEqual([0, 1, 0, 0]);
  }
});

test('a corrupt framed message does not affect the others', async () => {
  const { spans, problems } = await read(frameMessages(messages.with(1, Buffer.of(0x0a, 0x7f))));
  expect([spans.length, problems]).toEqual([2, [containing('message 2')]]);
});

test.each([
  ['Elasticsearch', JSON.stringify({ _source: elastic })],
  ['Zipkin', JSON.stringify(zipkin.slice(0, 1))],
])('imports or reports every line that follows a truncated %s line', async (_, line) => {
  for (let length = 2; length < line.length - 1; length += 1) {
    const truncatedLine = line.slice(0, length);
    const { spans, problems } = await read([line, truncatedLine, line, line, 'junk'].join('\n'), 7);
    // After these characters, the next line is indistinguishable from a nested value.
    const isAmbiguous = /[:,[]$/.test(truncatedLine);
    expect([spans.length, problems], truncatedLine).toEqual([
      isAmbiguous ? 2 : 3,
      [expect.stringMatching(isAmbiguous ? /^line 2: .* through line 3/ : /^line 2: /), containing('line 5')],
    ]);
  }
});

test('accepts JSON that spans several lines without indentation', async () => {
  const unindentedText = JSON.stringify(exports, null, 1).replaceAll(/\n +/g, `${' '.repeat(20)}\r\n`);
  expect(await read(unindentedText, 7)).toEqual(await read(text));
});
