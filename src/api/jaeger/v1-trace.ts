/** Writes stored traces in the JSON of Jaeger's first HTTP API: a tag for whatever OTLP has a field for. */
import { statusCode } from '../../otlp/constants.ts';
import { nsPerMsNumber, nsPerUs } from '../../common/units.ts';
import {
  type Attributes,
  type AttributeValue,
  iterateSpans,
  type DecodedResource,
  readScope,
  type DecodedSpan,
} from '../../otlp/read-trace.ts';
import { formatAttributeValue } from '../../otlp/format-value.ts';
import { spanKinds } from '../../query/language/keywords.ts';
import { shownService } from './service-names.ts';
import { partingSharedIds } from './shared-span-ids.ts';
import { noSpanLimits } from '../../otlp/span-limits.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { type Scope, walkExport } from '../../otlp/walk.ts';

interface Tag {
  readonly key: string;
  readonly type: 'string' | 'bool' | 'int64' | 'float64' | 'binary';
  readonly value: string | boolean | number;
}

/** An attribute in which a stock Jaeger stores its remarks about a span. */
const storedWarnings = '@jaeger@warnings';
const statusNames = ['', 'OK', 'ERROR'] as const;

/** Jaeger writes ids of 64 bits with 16 digits. */
export const shortTraceId = (traceId: string): string => traceId.replace(/^0{16}/, '');

export interface V1TraceForm {
  /** Spans keep the ids that they share. */
  readonly isRaw: boolean;
  /** With spaces and new lines, for people. */
  readonly isPretty: boolean;
  /** Only then it is known which spans are missing. */
  readonly isOnePage: boolean;
}

/** One trace. Its spans come in any number of pages. */
export class V1Trace {
  readonly #traceId: string;
  readonly #form: V1TraceForm;
  /** The number of each process, by its JSON. */
  readonly #processes = new Map<string, string>();
  readonly #known = new Map<DecodedResource, string>();
  #hasSpans = false;
  /** By span id. */
  #doubts: ReadonlyMap<string, string> = new Map();
  /** What users should know about the trace. */
  readonly warnings: string[] = [];

  constructor(traceId: string, form: V1TraceForm) {
    this.#traceId = shortTraceId(traceId);
    this.#form = form;
  }

  /** The text before all spans. */
  get head(): string {
    return `{"traceID":"${this.#traceId}","spans":[`;
  }

  /** The text of the spans in TracesData bytes, span by span. */
  *writing(page: Uint8Array): Generator<string | void, void, void> {
    const { isRaw, isOnePage } = this.#form;
    const traces = yield* partingSharedIds(page, isRaw);
    if (!isRaw && isOnePage) this.#doubts = yield* findingWarnings(traces);
    for (const span of iterateSpans(traces)) {
      yield `${this.#hasSpans ? ',' : ''}${this.#json(this.#span(span))}`;
      this.#hasSpans = true;
    }
  }

  /** The text after all spans. */
  get tail(): string {
    const processes = [...this.#processes].map(([json, id]) => `"${id}":${json}`).join(',');
    return `],"processes":{${processes}},"warnings":${this.#json(this.warnings.length === 0 ? null : this.warnings)}}`;
  }

  #json(value: unknown): string {
    return this.#form.isPretty ? `\n${JSON.stringify(value, null, 4)}` : JSON.stringify(value);
  }

  #span(span: DecodedSpan): object {
    const { spanId, parentSpanId, attributes, startTimeUnixNano: startNs, endTimeUnixNano: endNs, events } = span;
    const stored = attributes.findLast(([key]) => key === storedWarnings)?.[1];
    const warnings = [Array.isArray(stored) ? stored : [], this.#doubts.get(spanId) ?? []].flat();
    return {
      traceID: this.#traceId,
      spanID: spanId,
      operationName: span.name,
      references: [
        ...(parentSpanId === '' ? [] : [{ refType: 'CHILD_OF', traceID: this.#traceId, spanID: parentSpanId }]),
        ...span.links.map((link) => ({
          refType: isParent(link.attributes) ? 'CHILD_OF' : 'FOLLOWS_FROM',
          traceID: shortTraceId(link.traceId),
          spanID: link.spanId,
        })),
      ],
      startTime: Number(startNs / nsPerUs),
      duration: endNs > startNs ? Number((endNs - startNs) / nsPerUs) : 0,
      tags: tagsOf(span),
      logs: events.map(({ timeUnixNano, name, attributes: fields }) => ({
        timestamp: Number(timeUnixNano / nsPerUs),
        fields: [
          ...(name === '' || fields.some(([key]) => key === 'event') ? [] : [textTag('event', name)]),
          ...fields.map(tagOf),
        ],
      })),
      processID: this.#process(span.resource),
      warnings: warnings.length === 0 ? null : warnings,
    };
  }

  #process(resource: DecodedResource): string {
    const known = this.#known.get(resource);
    if (known !== undefined) return known;
    const json = this.#json({
      serviceName: shownService(resource.serviceName),
      tags: resource.attributes.filter(([key]) => key !== 'service.name').map(tagOf),
    });
    const id = this.#processes.get(json) ?? `p${this.#processes.size + 1}`;
    this.#processes.set(json, id);
    this.#known.set(resource, id);
    return id;
  }
}

/** OpenTracing knew several parents. Its translation to OTLP makes links of them. */
const isParent = (attributes: Attributes): boolean =>
  attributes.some(([key, value]) => key === 'opentracing.ref_type' && value === 'child_of');

const textTag = (key: string, value: string): Tag => ({ key, type: 'string', value });

function tagsOf({ attributes, scope, kind, status, traceState }: DecodedSpan): Tag[] {
  const texts = {
    'span.kind': kind === 0 ? '' : (spanKinds[kind] ?? ''),
    'otel.status_code': statusNames[status.code] ?? '',
    'otel.status_description': status.message,
    'otel.scope.name': scope.name,
    'otel.scope.version': scope.version,
    'w3c.tracestate': traceState,
  };
  return [
    ...attributes.filter(([key]) => key !== storedWarnings).map(tagOf),
    ...(status.code === statusCode.error ? [{ key: 'error', type: 'bool', value: true } as const] : []),
    ...Object.entries(texts).flatMap(([key, text]) => (text === '' ? [] : [textTag(key, text)])),
  ];
}

function tagOf([key, value]: readonly [string, AttributeValue]): Tag {
  switch (typeof value) {
    case 'boolean':
      return { key, type: 'bool', value };
    case 'number':
      return { key, type: 'float64', value: Number.isFinite(value) ? value : String(value) };
    case 'bigint': {
      const number = Number(value);
      return { key, type: 'int64', value: Number.isSafeInteger(number) ? number : String(value) };
    }
    default:
      return value instanceof Uint8Array
        ? { key, type: 'binary', value: formatAttributeValue(value) }
        : textTag(key, formatAttributeValue(value));
  }
}

interface PlacedSpan {
  readonly id: string;
  readonly parent: string;
  readonly startNs: bigint;
  /** '' if the resource does not say it. */
  readonly host: string;
}

/** The attributes that tell hosts apart. */
const hostKeys = ['host.id', 'host.ip', 'host.name'];
const spansPerStep = 256;

/** By span id, for TracesData bytes that hold a whole trace. A job that can pause. */
function* findingWarnings(trace: Uint8Array): Generator<void, ReadonlyMap<string, string>, void> {
  const { spanCount, scopes, spans } = yield* walkExport(trace, noSpanLimits);
  const hosts = scopes.map(hostOf);
  const bytes = Buffer.from(trace.buffer, trace.byteOffset, trace.length);
  const fields = new SpanFields();
  const placed = new Map<string, PlacedSpan>();
  for (let row = 0; row < spanCount; row += 1) {
    if (row % spansPerStep === 0) yield;
    fields.read(bytes, spans.start[row] as number, spans.end[row] as number);
    const { spanIdOffset, parentSpanIdOffset, parentSpanIdLength, startNs } = fields;
    const id = bytes.toString('hex', spanIdOffset, spanIdOffset + 8);
    const parent = fields.isRoot(bytes)
      ? ''
      : bytes.toString('hex', parentSpanIdOffset, parentSpanIdOffset + parentSpanIdLength);
    placed.set(id, { id, parent, startNs, host: hosts[spans.scope[row] as number] ?? '' });
  }
  const warnings = new Map<string, string>();
  for (const { id, parent, startNs, host } of placed.values()) {
    if (parent === '') continue;
    const caller = placed.get(parent);
    if (caller === undefined) warnings.set(id, `the parent of this span, ${parent}, is not in the trace`);
    else if (startNs < caller.startNs && (host === '' || host !== caller.host))
      warnings.set(
        id,
        `this span starts ${Number(caller.startNs - startNs) / nsPerMsNumber} ms before its parent: the clocks of their hosts differ`,
      );
  }
  return warnings;
}

function hostOf(scope: Scope): string {
  const attributes = new Map(readScope(scope).resource.attributes);
  return formatAttributeValue(attributes.get(hostKeys.find((key) => attributes.has(key)) ?? '') ?? null);
}
