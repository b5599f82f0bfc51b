/** Traces in each form in which programs write them, and in which people save them, give the same spans. */
import { Readable } from 'node:stream';
import { gzipSync, zstdCompressSync } from 'node:zlib';
import { expect, test } from 'vitest';
import { readRecords } from '../../../src/cli/import/read-records.ts';
import { RecordError, translateRecords } from '../../../src/cli/import/to-otlp.ts';
import { SourceError, decodeInput } from '../../../src/cli/import/decode-input.ts';
import { decodeJsonExport } from '../../../src/otlp/json/json-decode.ts';
import { iterateSpans } from '../../../src/otlp/read-trace.ts';
import { listOfSpans } from '../../../src/api/zipkin/messages.ts';
import { writeObject } from '../../../src/otlp/write-object.ts';
import { encodeBytesField } from '../../../src/otlp/wire.ts';

const exportOf = (id: string, service = 'till') => ({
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
const exports = ['a1', 'a2', 'a3'].map((id) => exportOf(id));
const lines = exports.map((one) => `${JSON.stringify(one)}\n`);
const text = lines.join('');
const messages = exports.map((one) => Buffer.from(decodeJsonExport(Buffer.from(JSON.stringify(one))).request));

function framed(all: readonly Uint8Array[]): Buffer {
  return Buffer.concat(
    all.flatMap((message) => {
      const length = Buffer.alloc(4);
      length.writeUInt32BE(message.length);
      return [length, message];
    }),
  );
}

const zipkinProtobuf = (
  spans: readonly { readonly traceId: string; readonly id: string; readonly timestamp: number }[],
): Uint8Array =>
  writeObject(listOfSpans, {
    spans: spans.map((span) => ({ ...span, traceId: span.traceId.padStart(16, '0'), id: span.id.padStart(16, '0') })),
  });

interface Found {
  readonly spans: object[];
  readonly faults: string[];
}

/** Reads in chunks of `chunkBytes`. */
async function read(file: Uint8Array | string, chunkBytes = 1_000): Promise<Found> {
  const bytes = Buffer.from(file as string);
  const chunks = async function* (): AsyncGenerator<Buffer, void, undefined> {
    for (let at = 0; at < bytes.length; at += chunkBytes) yield bytes.subarray(at, at + chunkBytes);
  };
  const found: Found = { spans: [], faults: [] };
  try {
    for await (const piece of readRecords(decodeInput(chunks()))) {
      if (piece.problem === null) {
        try {
          const { requests, rejected, otherSignalCounts, warnings, truncated } = translateRecords([piece]);
          found.spans.push(...requests.flatMap((request) => [...iterateSpans(request)]));
          found.faults.push(...rejected.keys(), ...otherSignalCounts.keys(), ...warnings.keys(), ...truncated);
        } catch (error) {
          if (!(error instanceof RecordError)) throw error;
          found.faults.push(`${piece.location}: ${error.message}`);
        }
      } else found.faults.push(`${piece.location}: ${piece.problem}`);
    }
  } catch (error) {
    if (!(error instanceof SourceError)) throw error;
    found.faults.push(error.message);
  }
  return found;
}

const utf16be = Buffer.from(text, 'utf16le').swap16();
/** As libraries for protobuf write JSON: Tempo uses one. */
const tempo = JSON.stringify({
  trace: exports[0],
  batches: exports.flatMap((one) => one.resourceSpans),
}).replaceAll(
  /"(traceId|spanId)":"(\w+)"/g,
  (_, name: string, id: string) => `"${name}":"${Buffer.from(id, 'hex').toString('base64')}"`,
);

test.each<[string, Uint8Array | string]>([
  ['lines', text],
  ['lines of Windows, with a byte order mark', `\uFEFF${text.replaceAll('\n', '\r\n')}`],
  ['no last line end', text.trimEnd()],
  ['UTF-16 with a mark', Buffer.from(`\uFEFF${text}`, 'utf16le')],
  ['UTF-16 without a mark', Buffer.from(text, 'utf16le')],
  ['UTF-16 with the high byte first', utf16be],
  ['many lines for each value', exports.map((one) => JSON.stringify(one, null, 2)).join('\n')],
  ['a list', JSON.stringify(exports, null, 1)],
  ['zeros in front, as log rotation leaves them', `${'\0'.repeat(9_999)}${text}`],
  ['gzip, joined', Buffer.concat(lines.map((line) => gzipSync(line)))],
  ['zstd, joined', Buffer.concat(lines.map((line) => zstdCompressSync(Buffer.from(line))))],
  ['messages with lengths', framed(messages)],
  ['packed messages with lengths', framed(messages.map((one) => zstdCompressSync(one)))],
  ['packed JSON with lengths', framed(lines.map((one) => zstdCompressSync(Buffer.from(one))))],
  ['one message', Buffer.concat(messages)],
  ['the protobuf of Tempo', encodeBytesField(1, Buffer.concat(messages))],
  [
    'the JSON of Tempo',
    tempo.replace('"kind":2', '"kind":"SPAN_KIND_SERVER"').replace('"code":2', '"code":"STATUS_CODE_ERROR"'),
  ],
  ['names with underscores', text.replaceAll('resourceSpans', 'resource_spans').replaceAll('traceId', 'trace_id')],
  ['the JSON of an older Tempo', tempo.replaceAll('scopeSpans', 'instrumentationLibrarySpans')],
])('%s', async (_, file) => {
  const expected = messages.flatMap((one) => [...iterateSpans(one)]);
  for (const chunkBytes of [7, 1_000, 1_000_000]) {
    const { spans, faults } = await read(file, chunkBytes);
    expect(faults).toEqual([]);
    expect(new Set(spans.map((span) => JSON.stringify(span, plain)))).toEqual(
      new Set(expected.map((span) => JSON.stringify(span, plain))),
    );
  }
});
const plain = (_: string, value: unknown): unknown => (typeof value === 'bigint' ? String(value) : value);

const zipkin = ['a1', 'a2', 'a3'].map((id) => ({ traceId: id, id, name: 'sell', timestamp: 1_797_523_200_000_000 }));
/** The server shares the span of the client, and has no time of its own. */
const shared = { traceId: 'a1', id: 'a1', kind: 'SERVER', shared: true };
const elastic = { traceID: 'a1', spanID: 'a1', startTime: 1, process: { serviceName: 'till', tags: [] }, tags: [] };

const mentions = (words: string): string => expect.stringContaining(words) as string;
const grafana = (...changes: readonly unknown[]): string => {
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
  expect(JSON.stringify(asFields, plain)).toMatch(/host\.name/);
  expect(asFields).toEqual(asList);
});

test.each(['-616', String(2n ** 64n - 616n)])(
  'a Jaeger span with the duration %s ends before it starts',
  async (us) => {
    const { spans, faults } = await read(
      JSON.stringify({ ...elastic, startTime: 1_000, duration: 'US' }).replace('"US"', us),
    );
    expect(faults).toEqual([]);
    expect(spans).toMatchObject([{ startTimeUnixNano: 1_000_000n, endTimeUnixNano: 384_000n }]);
  },
);

test.each<[string, Uint8Array | string, number, readonly string[]]>([
  ['a map in stringValue', grafana({}, { attributes: [{ key: 'cart', value: { stringValue: { items: 2 } } }] }), 2, []],
  ...[null, { startTimeUnixNano: 'now' }, { spanId: 7 }, { attributes: [3] }, { kind: 'odd' }].map(
    (change): [string, string, number, string[]] => [
      `a span with ${JSON.stringify(change)}`,
      grafana({}, change),
      1,
      [mentions('wrong type')],
    ],
  ),
  ['JSON that Tempo truncated', JSON.stringify({ trace: exports[0], status: 'PARTIAL' }), 1, [mentions('truncated')]],
  [
    'protobuf that Tempo truncated',
    Buffer.concat([encodeBytesField(1, Buffer.concat(messages)), Buffer.of(0x18, 1)]),
    3,
    [mentions('truncated')],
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
    [mentions('errors')],
  ],
  [
    'Zipkin protobuf with an invalid ID',
    zipkinProtobuf([...zipkin, { traceId: 'a1', id: '0', timestamp: 1 }]),
    3,
    [mentions('hex digits')],
  ],
  ['an unknown Zipkin kind', JSON.stringify([{ ...zipkin[0], kind: 'LOCAL' }]), 1, [mentions('kind')]],
  ['a Zipkin timestamp of n/a', JSON.stringify([{ ...zipkin[0], timestamp: 'n/a' }]), 1, [mentions('timestamp')]],
  ['a Zipkin timestamp of null', JSON.stringify([{ ...zipkin[0], timestamp: null }]), 1, [mentions('timestamp')]],
  ['a negative Zipkin duration', JSON.stringify([{ ...zipkin[0], duration: -5 }]), 1, [mentions('duration')]],
  ['Grafana data frames', '[{"schema":{"fields":[]},"data":{"values":[]}}]', 0, [mentions('Grafana')]],
  ['an Elasticsearch response', '{"took":3,"hits":{"hits":[]}}', 0, [mentions('jq')]],
  ['a ClickHouse row', '{"TraceId":"a1","SpanId":"a1"}', 0, [mentions('ClickHouse')]],
  ['a Docker log', '{"log":"{}\\n","stream":"stdout"}', 0, [mentions('Docker')]],
  ['a Java log', 'Jan 9 INFO: {"resource":{}}\nJan 9 INFO: {"resource":{}}\n', 0, [mentions('grep')]],
  ['a trace of Zipkin', JSON.stringify([zipkin[0], shared]), 2, []],
  ['traces of Zipkin', JSON.stringify(zipkin.map((span) => [span])), 3, []],
  ['spans of Zipkin in protobuf', zipkinProtobuf(zipkin), 3, []],
  [
    'a span of Zipkin with a wrong id',
    JSON.stringify([...zipkin, { ...zipkin[0], id: 'x' }]),
    3,
    ['id must have up to 16 hex digits, and not all zeros'],
  ],
  ['a span of Jaeger as Elasticsearch has it', JSON.stringify({ _index: 'jaeger-span', _source: elastic }), 1, []],
  [
    'a span of Jaeger without a time',
    JSON.stringify({ data: [{ traceID: 'a1', spans: [elastic, { ...elastic, startTime: 'now' }] }] }),
    1,
    ['a time must be a whole number of microseconds'],
  ],
  ['a cut last line', text.slice(0, -200), 2, ['line 3: the file ends in the middle of a value']],
  ['a cut first line', text.slice(200), 2, ['line 1: this is no trace in JSON']],
  [
    'a cut line within',
    `${lines[0]}${lines[1]?.slice(0, 200)}\n${lines[2]}`,
    2,
    ['line 2: the value breaks off, and another one begins'],
  ],
  [
    'the same without a line end',
    `${text.slice(0, 300)}${lines[2]}`,
    1,
    ['line 1: the value breaks off, and another one begins'],
  ],
  ['a cut message', framed(messages).subarray(0, -9), 2, ['message 3: the file ends in the middle of it']],
  ['cut gzip', Buffer.concat([gzipSync(text), gzipSync(text).subarray(0, -60)]), 3, ['breaks off: its end is missing']],
  ['nothing', '', 0, []],
  ['spaces', ' \n\n', 0, []],
  [
    'a page',
    '<!doctype html>\n<p>Sign in',
    0,
    ['is a web page, perhaps one for the login: save the answer of the API'],
  ],
  ['a ZIP archive', 'PK\u0003\u0004...', 0, ['is a ZIP archive: unpack it first']],
  ['a table', 'trace,ms\n1,2\n', 0, ['has no traces in a known form: neither JSON nor protobuf']],
  ['null', 'null', 0, ['line 1: this is no trace in JSON']],
  ['other JSON', '{"name":"quorate"}', 0, ['line 1: this is no trace of a known form: it has name']],
  [
    'an error',
    '{"data":null,"errors":[{"code":404,"msg":"trace not found"}]}',
    0,
    ['line 1: this is an error message: "trace not found"'],
  ],
  ['an answer without traces', '{"data":[],"total":0,"errors":null}', 0, []],
  ['metrics', '{"resourceMetrics":[{}]}', 0, ['metrics']],
  [
    'the console exporter of Python',
    '{"name":"x","context":{"trace_id":"0x01"},"start_time":"2025-01-09T14:21:04.800962Z"}',
    0,
    [
      'line 1: this is what the console exporter of an SDK prints: send the spans with its OTLP exporter, or by a Collector',
    ],
  ],
])('%s: what can be read counts, and the rest is named', async (_, file, spans, faults) => {
  for (const chunkBytes of [7, 1_000_000]) {
    const found = await read(file, chunkBytes);
    expect(found.faults).toEqual(faults);
    expect(found.spans).toHaveLength(spans);
  }
});

test('of a packed file in another that breaks off, everything before the break comes out', async () => {
  // It hardly shrinks, so the break lies in the middle of it.
  const inner = gzipSync(Array.from({ length: 60_000 }, (_, line) => `${(line * 7_919) % 65_537} ${line}\n`).join(''));
  const outer = gzipSync(inner, { level: 0 });
  const bytesIn = async (file: Buffer): Promise<number> => {
    let bytes = 0;
    const reading = async (): Promise<void> => {
      for await (const chunk of decodeInput(Readable.from([file]))) bytes += chunk.length;
    };
    await expect(reading()).rejects.toThrow(new SourceError('breaks off: its end is missing'));
    return bytes;
  };
  const cut = (file: Buffer): Buffer => file.subarray(0, 0.6 * file.length);
  expect(await bytesIn(cut(outer))).toBeGreaterThan(0.8 * (await bytesIn(cut(inner))));
});
