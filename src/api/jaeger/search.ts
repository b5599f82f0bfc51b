/** Searches as Jaeger's clients ask for them, translated into Quorate's conditions (docs/search.md). */
import { isDeepStrictEqual } from 'node:util';
import { statusCode } from '../../otlp/constants.ts';
import type { Attributes, AttributeValue, DecodedSpan } from '../../otlp/read-trace.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { formatAttributeValue, formatValueAsJson } from '../../otlp/format-value.ts';
import type { SpanCondition } from '../../query/language/query.ts';
import { spanKinds } from '../../query/language/keywords.ts';
import { decodeStoredSpan } from '../../query/traceql/span-decoder.ts';
import type { RankedSummary } from '../../query/search/search.ts';
import { computeSpanKey } from '../../query/scan/block-spans.ts';
import type { TimeRangeNs } from '../../query/time-range.ts';
import type { TraceSummary } from '../../query/filter/trace-matcher.ts';
import type { SpanSlice } from '../../query/scan/trace-spans.ts';
import type { TraceReads } from '../../service/trace-store.ts';
import { searchUnpaged, type UnpagedSearchResult } from '../query/unpaged-search.ts';
import { ofService } from './service-names.ts';

/** All of it must hold on one span. */
export interface JaegerSearch {
  /** Asked by the first HTTP API, where some tags mean less. */
  readonly isOfV1: boolean;
  /** null: any. */
  readonly service: string | null;
  readonly operation: string | null;
  /** Both ends included; null: any. */
  readonly minNs: bigint | null;
  readonly maxNs: bigint | null;
  readonly tags: readonly (readonly [key: string, value: string])[];
  readonly time: TimeRangeNs;
  /** Traces in the answer, at most. */
  readonly limit: number;
}

/** A trace as Jaeger sums it up. */
export interface JaegerSummary extends TraceSummary {
  /** Spans whose parent is not there. */
  readonly orphans: number;
}

export interface JaegerFound extends UnpagedSearchResult {
  readonly traces: readonly (RankedSummary & JaegerSummary)[];
}

export async function findTraces(
  searches: Pick<TraceReads['searches'], 'withSearchView'>,
  { time, limit, ...wanted }: JaegerSearch,
): Promise<JaegerFound> {
  const orphans = new Map<string, number>();
  const found = await searchUnpaged(
    searches,
    { traces: { kind: 'some', spans: conditionOf(wanted) }, time, limit },
    function* (traceId, spans) {
      orphans.set(traceId, yield* countingOrphans(spans));
    },
  );
  const traces = found.traces.map((trace) => ({ ...trace, orphans: orphans.get(trace.traceId) ?? 0 }));
  return { ...found, traces };
}

function* countingOrphans(spans: readonly SpanSlice[]): Generator<void, number, void> {
  const fields = new SpanFields();
  const ids = new Set<number>();
  const parents: number[] = [];
  for (const [at, { bytes, start, end }] of spans.entries()) {
    if (at % spansPerStep === 0) yield;
    fields.read(bytes, start, end);
    ids.add(computeSpanKey(bytes, fields.traceIdOffset, fields.spanIdOffset));
    if (!fields.isRoot(bytes)) parents.push(computeSpanKey(bytes, fields.traceIdOffset, fields.parentSpanIdOffset));
  }
  return parents.filter((parent) => !ids.has(parent)).length;
}

function conditionOf({
  isOfV1,
  service,
  operation,
  minNs,
  maxNs,
  tags,
}: Omit<JaegerSearch, 'time' | 'limit'>): SpanCondition {
  return {
    kind: 'and',
    of: [
      ...(service === null ? [] : [ofService(service)]),
      ...(operation === null ? [] : [{ kind: 'operation', test: { kind: 'equals', text: operation } } as const]),
      ...(minNs === null ? [] : [{ kind: 'duration', compare: '>=', ns: minNs } as const]),
      ...(maxNs === null ? [] : [{ kind: 'duration', compare: '<=', ns: maxNs } as const]),
      ...tags.map(([key, value]) => tagCondition(key, value, isOfV1)),
    ],
  };
}

/** Tags that Jaeger makes of fields for which Quorate has no condition. The search reads such a span whole. */
const shownFields: Readonly<Record<string, (span: DecodedSpan) => readonly string[]>> = {
  'otel.status_description': ({ status }) => [status.message],
  'otel.scope.name': ({ scope }) => [scope.name],
  'otel.scope.version': ({ scope }) => [scope.version],
  'scope.name': ({ scope }) => [scope.name],
  'scope.version': ({ scope }) => [scope.version],
  'w3c.tracestate': ({ traceState }) => [traceState],
  event: ({ events }) => events.map(({ name }) => name),
};
const spansPerStep = 256;
export const anySpan: SpanCondition = { kind: 'and', of: [] };

function tagCondition(key: string, value: string, isOfV1: boolean): SpanCondition {
  if (key === 'error' && !isOfV1 && /^(0|f|false)$/i.test(value)) return { kind: 'not', of: hasFailed };
  const resourceKey = isOfV1 ? undefined : /^resource\.(.+)$/s.exec(key)?.[1];
  const of = [
    fieldCondition(key, value),
    attributeCondition(key, value),
    ...(resourceKey === undefined ? [] : [resourceCondition(resourceKey, value)]),
  ].filter((one) => one !== null);
  return of.length === 1 ? (of[0] as SpanCondition) : { kind: 'or', of };
}

/** Jaeger shows some fields of a span as tags; null: this tag is none of them. */
function fieldCondition(key: string, value: string): SpanCondition | null {
  if (key === 'error' && /^(1|t|true)$/i.test(value)) return hasFailed;
  if (key === 'otel.status_code' || key === 'span.status') {
    const status = ['UNSET', 'OK', 'ERROR'].indexOf(value.toUpperCase());
    return status === -1 ? null : { kind: 'status', value: status };
  }
  const textsOf = Object.hasOwn(shownFields, key) ? shownFields[key] : undefined;
  if (textsOf !== undefined) return checked(anySpan, (span) => textsOf(span).includes(value));
  if (key !== 'span.kind') return null;
  const kind = (spanKinds as readonly string[]).indexOf(value.toLowerCase());
  return kind === -1 ? null : { kind: 'span-kind', value: kind };
}

/** Also reads each span whole that meets `of`. */
export const checked = (of: SpanCondition, passes: (span: DecodedSpan) => boolean): SpanCondition => ({
  kind: 'checked',
  of,
  passes: (scope, bytes, { start, end }) => passes(decodeStoredSpan({ scope, bytes, start, end })),
});

const equals = (key: string, text: string): SpanCondition => ({
  kind: 'attribute',
  key,
  test: { kind: 'equals', text, isString: false },
});

const hasFailed: SpanCondition = {
  kind: 'or',
  of: [{ kind: 'status', value: statusCode.error }, equals('error', 'true')],
};

/**
 * Jaeger shows lists and maps as JSON, and bytes in base64. The index has no such texts. Base64 without padding could be any
 * word, and searches for words must stay quick.
 */
const isWhole = (text: string): boolean => /^(\[.*\]|\{.*\}|[\w+/]+==?)$/s.test(text);

function attributeCondition(key: string, text: string): SpanCondition {
  if (!isWhole(text)) return equals(key, text);
  const shown = checked({ kind: 'attribute', key, test: { kind: 'exists' } }, ({ resource, scope, ...span }) =>
    [resource, scope, span, ...span.events, ...span.links].some((holder) => hasTag(holder.attributes, key, text)),
  );
  return { kind: 'or', of: [equals(key, text), shown] };
}

/** `resource.KEY`: only an attribute of the resource counts. */
const resourceCondition = (key: string, text: string): SpanCondition =>
  checked(attributeCondition(key, text), ({ resource }) => hasTag(resource.attributes, key, text));

const hasTag = (attributes: Attributes, key: string, text: string): boolean =>
  attributes.some(([name, value]) => name === key && isShownAs(value, text));

function isShownAs(value: AttributeValue, text: string): boolean {
  if (typeof value === 'number') return value === Number(text);
  if (formatAttributeValue(value) === text) return true;
  const isJson = value !== null && typeof value === 'object' && !(value instanceof Uint8Array);
  if (!isJson) return false;
  if (Array.isArray(value) && value.some((one: AttributeValue) => isShownAs(one, text))) return true;
  try {
    // People write spaces, and keys in any order.
    return isDeepStrictEqual(JSON.parse(formatValueAsJson(value)), JSON.parse(text));
  } catch {
    return false;
  }
}
