/**
 * Converts traces from the JSON of Jaeger's v1 API to OTLP, the inverse of src/api/jaeger/v1-span.ts. Tags that
 * correspond to an OTLP field are moved back into that field. Jaeger's times are in microseconds.
 */
import { fromJaegerServiceName } from '../../api/jaeger/service-names.ts';
import { nsPerUs } from '../../common/units.ts';
import { statusCode } from '../../otlp/constants.ts';
import type { JsonObject, JsonValue } from '../../otlp/read-object.ts';
import { spanKinds, durationUnits } from '../../query/language/keywords.ts';

interface Tag {
  readonly key: string;
  readonly type?: string;
  readonly value?: unknown;
}
interface TagHolder {
  readonly tags?: readonly Tag[] | null;
  /** With `--es.tags-as-fields`, Jaeger stores tags here, with `@` in place of each dot. */
  readonly tag?: Readonly<Record<string, unknown>> | null;
}
interface Process extends TagHolder {
  readonly serviceName?: string;
}
interface Reference {
  readonly refType?: string;
  readonly traceID: string;
  readonly spanID: string;
}
export interface JaegerSpan extends TagHolder {
  readonly traceID: string;
  readonly spanID: string;
  readonly parentSpanID?: string;
  readonly operationName?: string;
  readonly references?: readonly Reference[] | null;
  readonly startTime: string | number;
  readonly duration?: string | number;
  readonly logs?: readonly { readonly timestamp: string | number; readonly fields?: readonly Tag[] | null }[] | null;
  readonly processID?: string;
  /** Replaces `processID` in formats that store each span separately. */
  readonly process?: Process;
  readonly warnings?: readonly string[] | null;
}
export interface JaegerTrace {
  readonly spans: readonly JaegerSpan[];
  readonly processes?: Readonly<Record<string, Process>> | null;
}

/** The tags in which Jaeger and older Collectors store the instrumentation scope. */
const scopeTags = {
  name: ['otel.scope.name', 'otel.library.name'],
  version: ['otel.scope.version', 'otel.library.version'],
};
/** The attribute in which Jaeger itself stores its warnings about a span. */
const warningsAttribute = '@jaeger@warnings';
/** Jaeger generates clock skew warnings each time it serves a trace, and does not store them. */
const clockSkewWarningPattern = /clock skew adjustment|timestamps were adjusted by/;
const statusCodes = new Map<string, number>([
  ['OK', statusCode.ok],
  ['ERROR', statusCode.error],
]);

/** Returns one ResourceSpans for each combination of process and scope. */
export function convertJaegerTrace({ spans, processes }: JaegerTrace): JsonObject[] {
  const groups = new Map<string, { resource: JsonObject; scope: JsonObject; spans: JsonValue[] }>();
  for (const span of spans) {
    const process = span.process ?? processes?.[span.processID ?? ''] ?? {};
    const tags = new TagList(listTags(span));
    const scope = { name: tags.extractString(scopeTags.name), version: tags.extractString(scopeTags.version) };
    const key = JSON.stringify([span.processID ?? process, scope]);
    const group = groups.getOrInsertComputed(key, () => ({
      resource: convertProcess(process),
      scope,
      spans: new Array<JsonValue>(),
    }));
    group.spans.push(convertSpan(span, tags));
  }
  return [...groups.values()].map(({ resource, scope, spans: groupSpans }) => ({
    resource,
    scopeSpans: [{ scope, spans: groupSpans }],
  }));
}

const listTags = ({ tags, tag }: TagHolder): Tag[] => [
  ...(tags ?? []),
  ...Object.entries(tag ?? {}).map(([key, value]) => ({ key: key.replaceAll('@', '.'), value })),
];

/** Jaeger puts this warning on one span of a trace that exceeds its `max_trace_size`. */
export const isMarkedTruncated = ({ warnings }: JaegerSpan): boolean =>
  warnings?.some((text) => /showing first \d+ spans only/.test(text)) === true;

function convertProcess(process: Process): JsonObject {
  const service = fromJaegerServiceName(process.serviceName ?? '');
  const serviceAttributes = service === '' ? [] : [convertTag({ key: 'service.name', value: service })];
  return { attributes: [...serviceAttributes, ...listTags(process).map(convertTag)] };
}

function convertSpan(span: JaegerSpan, tags: TagList): JsonObject {
  const adjustmentNs = parseClockAdjustmentNs(span.warnings ?? []);
  const startNs = parseMicrosToNs(span.startTime) - adjustmentNs;
  const endNs = startNs + parseDurationNs(span.duration ?? 0);
  const traceId = span.traceID.padStart(32, '0');
  const links = (span.references ?? []).map((reference) => ({
    isChild: reference.refType !== 'FOLLOWS_FROM',
    traceId: reference.traceID.padStart(32, '0'),
    spanId: reference.spanID.padStart(16, '0'),
  }));
  const sameTraceLinks = links.filter((link) => link.traceId === traceId);
  // As in Jaeger, a span without a CHILD_OF reference becomes a child of the span that it follows.
  const parent = sameTraceLinks.find(({ isChild }) => isChild) ?? sameTraceLinks[0];
  const parentSpanId = parent?.spanId ?? (span.parentSpanID ?? '').padStart(16, '0');
  const warnings = (span.warnings ?? []).flatMap((text) =>
    clockSkewWarningPattern.test(text) ? [] : [{ stringValue: text }],
  );
  const kind = spanKinds.findIndex((name) => name === tags.getValueAsString('span.kind'));
  if (kind > 0) tags.remove('span.kind');
  return {
    traceId,
    spanId: span.spanID.padStart(16, '0'),
    traceState: tags.extractString(['w3c.tracestate']),
    parentSpanId: /^0*$/.test(parentSpanId) ? '' : parentSpanId,
    name: span.operationName ?? '',
    kind: Math.max(kind, 0),
    startTimeUnixNano: String(startNs),
    endTimeUnixNano: String(endNs < 0n ? 0n : endNs),
    status: extractStatus(tags),
    attributes: [
      ...tags.remaining.map(convertTag),
      ...(warnings.length === 0 ? [] : [{ key: warningsAttribute, value: { arrayValue: { values: warnings } } }]),
    ],
    events: (span.logs ?? []).map(({ timestamp, fields }) => {
      const fieldTags = new TagList(fields ?? []);
      const name = fieldTags.extractString(['event']);
      return {
        timeUnixNano: String(parseMicrosToNs(timestamp) - adjustmentNs),
        name,
        attributes: fieldTags.remaining.map(convertTag),
      };
    }),
    links: links
      .filter((link) => link !== parent || !link.isChild)
      .map(({ isChild, ...ids }) => ({
        ...ids,
        attributes: isChild ? [convertTag({ key: 'opentracing.ref_type', value: 'child_of' })] : [],
      })),
  };
}

/**
 * Returns the shift that Jaeger's clock skew adjustment applied to the span, from a warning such as
 * `... adjusted by -1m2.5s`.
 */
function parseClockAdjustmentNs(warnings: readonly string[]): bigint {
  const [, sign = '', duration = ''] =
    warnings.map((text) => /timestamps were adjusted by (-?)([\d.a-zµ]+)/.exec(text)).find((match) => match !== null) ??
    [];
  const parts = duration.matchAll(/([\d.]+)([a-zµ]+)/g);
  const ns = parts.reduce(
    (sum, [, count, unit = '']) => sum + Number(count) * Number(durationUnits.get(unit) ?? 0n),
    0,
  );
  return BigInt(Math.round(ns)) * (sign === '' ? 1n : -1n);
}

function extractStatus(tags: TagList): JsonObject {
  const explicitCode = statusCodes.get(tags.getValueAsString('otel.status_code').toUpperCase());
  if (explicitCode !== undefined) tags.remove('otel.status_code');
  const code = explicitCode ?? (tags.getValueAsString('error') === 'true' ? statusCode.error : statusCode.unset);
  // Jaeger derives this tag from the status.
  if (code === statusCode.error && tags.getValueAsString('error') === 'true') tags.remove('error');
  return { code, message: code === statusCode.unset ? '' : tags.extractString(['otel.status_description']) };
}

/** The tags that have not yet been moved into an OTLP field. */
class TagList {
  readonly remaining: Tag[];

  constructor(tags: readonly Tag[]) {
    this.remaining = [...tags];
  }

  /** Returns '' if the tag is absent. */
  getValueAsString(key: string): string {
    const value = this.remaining.find((tag) => tag.key === key)?.value ?? '';
    return typeof value === 'string' ? value : JSON.stringify(value);
  }

  remove(key: string): void {
    const index = this.remaining.findIndex((tag) => tag.key === key);
    if (index !== -1) this.remaining.splice(index, 1);
  }

  /** Removes the first string tag with one of these keys, and returns its value, or '' if there is none. */
  extractString(keys: readonly string[]): string {
    const match = this.remaining.find(({ key, value }) => keys.includes(key) && typeof value === 'string');
    if (match === undefined) return '';
    this.remove(match.key);
    return match.value as string;
  }
}

function parseMicrosToNs(us: string | number): bigint {
  const text = String(us);
  if (!/^\d{1,17}$/.test(text))
    throw new SyntaxError('a timestamp or duration must be an integer number of microseconds');
  return BigInt(text) * nsPerUs;
}

/** Jaeger writes the duration of a span that ends before it starts as an unsigned 64-bit integer. */
function parseDurationNs(us: string | number): bigint {
  const text = String(us);
  const signedUs = /^-?\d{1,20}$/.test(text) ? BigInt.asIntN(64, BigInt(text)) : 0n;
  return signedUs < 0n ? signedUs * nsPerUs : parseMicrosToNs(us);
}

/** A number without a declared type becomes an integer if it has no fraction. */
function convertTag({ key, type, value }: Tag): JsonObject {
  const text = typeof value === 'string' ? value : JSON.stringify(value ?? '');
  const isInteger = /^-?\d{1,19}$/.test(text) && BigInt.asIntN(64, BigInt(text)) === BigInt(text);
  const valueType = (
    type ?? (typeof value === 'number' ? (isInteger ? 'int64' : 'float64') : typeof value)
  ).toLowerCase();
  if (valueType === 'int64' && isInteger) return { key, value: { intValue: text } };
  if (['float64', 'int64'].includes(valueType) && text.trim() !== '' && (text === 'NaN' || !Number.isNaN(Number(text))))
    return { key, value: { doubleValue: text } };
  if (valueType.startsWith('bool') && ['true', 'false'].includes(text))
    return { key, value: { boolValue: text === 'true' } };
  return {
    key,
    value: valueType === 'binary' && /^[\w+/-]*={0,2}$/.test(text) ? { bytesValue: text } : { stringValue: text },
  };
}
