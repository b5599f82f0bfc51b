/**
 * Traces in the JSON of Jaeger's first API as OTLP: the opposite of src/api/jaeger/v1-trace.ts. What Jaeger writes as a tag,
 * and OTLP has a field for, goes back into that field. Times of Jaeger are in us.
 */
import { storedService } from '../../api/jaeger/service-names.ts';
import { nsPerUs } from '../../common/units.ts';
import { statusCode } from '../../otlp/constants.ts';
import type { JsonObject, JsonValue } from '../../otlp/read-object.ts';
import { spanKinds, durationUnits } from '../../query/language/keywords.ts';

interface Tag {
  readonly key: string;
  readonly type?: string;
  readonly value?: unknown;
}
interface Tagged {
  readonly tags?: readonly Tag[] | null;
  /** With `--es.tags-as-fields`, Jaeger stores tags here, with `@` in place of each dot. */
  readonly tag?: Readonly<Record<string, unknown>> | null;
}
interface Process extends Tagged {
  readonly serviceName?: string;
}
interface Reference {
  readonly refType?: string;
  readonly traceID: string;
  readonly spanID: string;
}
export interface JaegerSpan extends Tagged {
  readonly traceID: string;
  readonly spanID: string;
  readonly parentSpanID?: string;
  readonly operationName?: string;
  readonly references?: readonly Reference[] | null;
  readonly startTime: string | number;
  readonly duration?: string | number;
  readonly logs?: readonly { readonly timestamp: string | number; readonly fields?: readonly Tag[] | null }[] | null;
  readonly processID?: string;
  /** In place of `processID`, where spans are stored one by one. */
  readonly process?: Process;
  readonly warnings?: readonly string[] | null;
}
export interface JaegerTrace {
  readonly spans: readonly JaegerSpan[];
  readonly processes?: Readonly<Record<string, Process>> | null;
}

/** Under these names, Jaeger and older Collectors write the scope. */
const scopeTags = {
  name: ['otel.scope.name', 'otel.library.name'],
  version: ['otel.scope.version', 'otel.library.version'],
};
/** An attribute in which a stock Jaeger stores its remarks about a span. */
const storedWarnings = '@jaeger@warnings';
/** Jaeger compares clocks each time it shows a trace. It does not store these remarks. */
const clockRemark = /clock skew adjustment|timestamps were adjusted by/;
const statusCodes = new Map<string, number>([
  ['OK', statusCode.ok],
  ['ERROR', statusCode.error],
]);

/** ResourceSpans, one for each process and scope. */
export function otlpOfJaeger({ spans, processes }: JaegerTrace): JsonObject[] {
  const groups = new Map<
    string,
    { readonly resource: JsonObject; readonly scope: JsonObject; readonly spans: JsonValue[] }
  >();
  for (const span of spans) {
    const process = span.process ?? processes?.[span.processID ?? ''] ?? {};
    const tags = new Tags(listTags(span));
    const scope = { name: tags.takeText(scopeTags.name), version: tags.takeText(scopeTags.version) };
    const key = JSON.stringify([span.processID ?? process, scope]);
    const group = groups.get(key) ?? { resource: resourceOf(process), scope, spans: new Array<JsonValue>() };
    groups.set(key, group);
    group.spans.push(otlpSpan(span, tags));
  }
  return [...groups.values()].map(({ resource, scope, spans: own }) => ({
    resource,
    scopeSpans: [{ scope, spans: own }],
  }));
}

const listTags = ({ tags, tag }: Tagged): Tag[] => [
  ...(tags ?? []),
  ...Object.entries(tag ?? {}).map(([key, value]) => ({ key: key.replaceAll('@', '.'), value })),
];

/** Jaeger puts this warning on one span of a trace that exceeds its `max_trace_size`. */
export const isMarkedTruncated = ({ warnings }: JaegerSpan): boolean =>
  warnings?.some((text) => /showing first \d+ spans only/.test(text)) === true;

function resourceOf(process: Process): JsonObject {
  const service = storedService(process.serviceName ?? '');
  const name = service === '' ? [] : [attributeOf({ key: 'service.name', value: service })];
  return { attributes: [...name, ...listTags(process).map(attributeOf)] };
}

function otlpSpan(span: JaegerSpan, tags: Tags): JsonObject {
  const movedNs = clockMoveOf(span.warnings ?? []);
  const startNs = nsOf(span.startTime) - movedNs;
  const endNs = startNs + parseDurationNs(span.duration ?? 0);
  const traceId = span.traceID.padStart(32, '0');
  const links = (span.references ?? []).map((one) => ({
    isChild: one.refType !== 'FOLLOWS_FROM',
    traceId: one.traceID.padStart(32, '0'),
    spanId: one.spanID.padStart(16, '0'),
  }));
  const inTrace = links.filter((link) => link.traceId === traceId);
  // As Jaeger does, a span without another parent belongs to the one that it follows.
  const parent = inTrace.find(({ isChild }) => isChild) ?? inTrace[0];
  const parentSpanId = parent?.spanId ?? (span.parentSpanID ?? '').padStart(16, '0');
  const warnings = (span.warnings ?? []).filter((text) => !clockRemark.test(text));
  const kind = spanKinds.findIndex((name) => name === tags.text('span.kind'));
  if (kind > 0) tags.take('span.kind');
  return {
    traceId,
    spanId: span.spanID.padStart(16, '0'),
    traceState: tags.takeText(['w3c.tracestate']),
    parentSpanId: /^0*$/.test(parentSpanId) ? '' : parentSpanId,
    name: span.operationName ?? '',
    kind: Math.max(kind, 0),
    startTimeUnixNano: String(startNs),
    endTimeUnixNano: String(endNs < 0n ? 0n : endNs),
    status: statusOf(tags),
    attributes: [
      ...tags.left.map(attributeOf),
      ...(warnings.length === 0
        ? []
        : [
            { key: storedWarnings, value: { arrayValue: { values: warnings.map((text) => ({ stringValue: text })) } } },
          ]),
    ],
    events: (span.logs ?? []).map(({ timestamp, fields }) => {
      const all = new Tags(fields ?? []);
      const name = all.takeText(['event']);
      return { timeUnixNano: String(nsOf(timestamp) - movedNs), name, attributes: all.left.map(attributeOf) };
    }),
    links: links
      .filter((link) => link !== parent || !link.isChild)
      .map(({ isChild, ...ids }) => ({
        ...ids,
        attributes: isChild ? [attributeOf({ key: 'opentracing.ref_type', value: 'child_of' })] : [],
      })),
  };
}

/** By how much Jaeger has moved the span, because it took two clocks for different: `... adjusted by -1m2.5s`. */
function clockMoveOf(warnings: readonly string[]): bigint {
  const [, sign = '', length = ''] =
    warnings.map((text) => /timestamps were adjusted by (-?)([\d.a-zµ]+)/.exec(text)).find((found) => found !== null) ??
    [];
  const parts = length.matchAll(/([\d.]+)([a-zµ]+)/g);
  const ns = parts.reduce(
    (sum, [, count, unit = '']) => sum + Number(count) * Number(durationUnits.get(unit) ?? 0n),
    0,
  );
  return BigInt(Math.round(ns)) * (sign === '' ? 1n : -1n);
}

function statusOf(tags: Tags): JsonObject {
  const named = statusCodes.get(tags.text('otel.status_code').toUpperCase());
  if (named !== undefined) tags.take('otel.status_code');
  const code = named ?? (tags.text('error') === 'true' ? 2 : 0);
  // Of a failed span, Jaeger writes this tag by itself.
  if (code === statusCode.error && tags.text('error') === 'true') tags.take('error');
  return { code, message: code === 0 ? '' : tags.takeText(['otel.status_description']) };
}

/** The tags of a span that are not in a field yet. */
class Tags {
  readonly left: Tag[];

  constructor(tags: readonly Tag[]) {
    this.left = [...tags];
  }

  /** '' if there is none. */
  text(key: string): string {
    const value = this.left.find((tag) => tag.key === key)?.value ?? '';
    return typeof value === 'string' ? value : JSON.stringify(value);
  }

  take(key: string): void {
    const at = this.left.findIndex((tag) => tag.key === key);
    if (at !== -1) this.left.splice(at, 1);
  }

  /** The text of the first of these tags. */
  takeText(keys: readonly string[]): string {
    const found = this.left.find(({ key, value }) => keys.includes(key) && typeof value === 'string');
    if (found === undefined) return '';
    this.take(found.key);
    return found.value as string;
  }
}

function nsOf(us: string | number): bigint {
  const text = String(us);
  if (!/^\d{1,17}$/.test(text)) throw new SyntaxError('a time must be a whole number of microseconds');
  return BigInt(text) * nsPerUs;
}

/** Jaeger writes the duration of a span that ends before it starts as an unsigned 64-bit integer. */
function parseDurationNs(us: string | number): bigint {
  const text = String(us);
  const signed = /^-?\d{1,20}$/.test(text) ? BigInt.asIntN(64, BigInt(text)) : 0n;
  return signed < 0n ? signed * nsPerUs : nsOf(us);
}

/** A number without a type is an integer if it is whole. */
function attributeOf({ key, type, value }: Tag): JsonObject {
  const text = typeof value === 'string' ? value : JSON.stringify(value ?? '');
  const isWhole = /^-?\d{1,19}$/.test(text);
  const kind = (type ?? (typeof value === 'number' ? (isWhole ? 'int64' : 'float64') : typeof value)).toLowerCase();
  if (kind === 'int64' && isWhole) return { key, value: { intValue: text } };
  if (['float64', 'int64'].includes(kind) && text !== '' && (text === 'NaN' || !Number.isNaN(Number(text))))
    return { key, value: { doubleValue: text } };
  if (kind.startsWith('bool') && ['true', 'false'].includes(text))
    return { key, value: { boolValue: text === 'true' } };
  return { key, value: kind === 'binary' ? { bytesValue: text } : { stringValue: text } };
}
