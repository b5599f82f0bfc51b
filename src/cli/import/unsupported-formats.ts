/** Recognizes JSON that users often mistake for an importable trace, and advises how to get one. */
import type { JsonObject } from '../../otlp/trace-object.ts';

const listAdvice = 'this is a list of traces without their spans: save each trace by its id';
const frameAdvice =
  'these are Grafana data frames: in Explore, download the trace with Inspector > Data > Download traces';
const logAdvice =
  'this is a log line: extract the OTLP JSON from it, or write traces with the file exporter of the Collector';

/** The fields that identify a format, and the advice for it. */
const formats: readonly (readonly [fields: readonly string[], advice: string])[] = [
  [['rootServiceName'], listAdvice],
  [['startNs'], listAdvice],
  [
    ['context', 'start_time'],
    'this is what the console exporter of an SDK prints: send the spans with its OTLP exporter, or by a Collector',
  ],
  [['schema', 'data'], frameAdvice],
  [['fields', 'meta'], frameAdvice],
  [['frames'], frameAdvice],
  [['results'], frameAdvice],
  [
    ['hits'],
    'this is an Elasticsearch response: extract its documents with `jq -c ".hits.hits[]"`, or import from Jaeger with --from URL',
  ],
  [['TraceId', 'SpanId'], 'this is a ClickHouse row: import from a Jaeger that reads this table, with --from URL'],
  [['log', 'stream'], 'this is a Docker log: extract the messages with `jq -j .log`'],
  [['message'], logAdvice],
  [['msg'], logAdvice],
];

/** Returns the advice for a known format, or null. */
const findFormatAdvice = (value: JsonObject): string | null =>
  formats.find(([fields]) => fields.every((field) => field in value))?.[1] ?? null;

export const describeUnsupported = (value: JsonObject): string =>
  findFormatAdvice(value) ?? `this is no trace of a known form: it has ${Object.keys(value).slice(0, 5).join(', ')}`;
