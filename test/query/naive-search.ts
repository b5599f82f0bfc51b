/**
 * Reference implementation of search. It evaluates conditions on spans in OTLP JSON, as specified in
 * src/query/language/query.ts. It is slow, and shares no code with the search that it verifies.
 */
import { isIP } from 'node:net';
import { RE2JS } from 're2js';
import type {
  ComparisonOperator,
  Query,
  Relative,
  SpanCondition,
  StringTest,
  TraceCondition,
  ValueTest,
} from '../../src/query/language/query.ts';
import type { TimeRangeNs } from '../../src/query/time/time-range.ts';
import type { TraceSummary } from '../../src/query/filter/trace-matcher.ts';

export type NaiveRelatives = Readonly<Record<Relative, readonly string[]>>;

/** A span with its resource and scope, in OTLP JSON. Fields with default values are omitted. */
export interface NaiveSpan extends AttributeOwner {
  readonly spanId?: string;
  readonly traceId: string;
  readonly parentSpanId?: string;
  readonly kind?: number;
  readonly startTimeUnixNano?: string;
  readonly endTimeUnixNano?: string;
  readonly events?: readonly AttributeOwner[];
  readonly links?: readonly AttributeOwner[];
  readonly status?: { readonly code?: number; readonly message?: string };
  readonly resource: AttributeOwner;
  readonly scope: AttributeOwner;
  /** Only a store of whole traces sets this. */
  readonly relatives?: NaiveRelatives;
}
interface AttributeOwner {
  readonly name?: string;
  readonly version?: string;
  readonly traceState?: string;
  readonly attributes?: readonly KeyValue[];
}
interface KeyValue {
  readonly key?: string;
  readonly value?: AnyValue;
}
export interface AnyValue {
  readonly stringValue?: string;
  readonly boolValue?: boolean;
  /** A decimal string. */
  readonly intValue?: string;
  /** A string for values that JSON cannot represent, such as NaN. */
  readonly doubleValue?: number | string;
  readonly arrayValue?: { readonly values?: readonly AnyValue[] };
  readonly kvlistValue?: { readonly values?: readonly KeyValue[] };
}
interface TracesJson {
  readonly resourceSpans?: readonly {
    readonly resource?: AttributeOwner;
    readonly scopeSpans?: readonly {
      readonly scope?: AttributeOwner;
      readonly spans?: readonly Omit<NaiveSpan, 'resource' | 'scope'>[];
    }[];
  }[];
}

/** Parses TracesData in OTLP JSON, the format of a lookup response. */
export function parseNaiveSpans(json: string): NaiveSpan[] {
  const { resourceSpans = [] } = JSON.parse(json) as TracesJson;
  return resourceSpans.flatMap(({ resource = {}, scopeSpans = [] }) =>
    scopeSpans.flatMap(({ scope = {}, spans = [] }) => spans.map((span) => ({ ...span, resource, scope }))),
  );
}

export interface NaiveResult {
  readonly traceId: string;
  /** Newer traces have a higher rank. */
  readonly rank: bigint;
}

const allTime: TimeRangeNs = { fromNs: 0n, toNs: 1n << 64n };

/** Returns the matching traces in result order. Only spans that started in `timeRange` can make a trace match. */
export function naiveSearch(
  spans: readonly NaiveSpan[],
  { traces }: Pick<Query, 'traces'>,
  timeRange: TimeRangeNs = allTime,
): NaiveResult[] {
  const results = [...Map.groupBy(spans, ({ traceId }) => traceId)].flatMap(([traceId, trace]) => {
    const rank = computeRank(trace, traces, timeRange);
    return rank === null ? [] : [{ traceId, rank }];
  });
  return results.sort((a, b) => compare(b.rank, a.rank) || compare(a.traceId, b.traceId));
}

/** Returns the latest start time of the spans that make the trace match, or null if it does not match. */
function computeRank(trace: readonly NaiveSpan[], condition: TraceCondition, timeRange: TimeRangeNs): bigint | null {
  const spansInRange = trace.filter(
    (span) => getStartNs(span) >= timeRange.fromNs && getStartNs(span) <= timeRange.toNs,
  );
  switch (condition.kind) {
    case 'some':
      return getLatestStartNs(spansInRange.filter((span) => matchesSpanCondition(span, condition.spans)));
    // The conditions `none` and `duration` apply to the whole trace, regardless of the time range.
    case 'none':
      return trace.some((span) => matchesSpanCondition(span, condition.spans)) ? null : getLatestStartNs(spansInRange);
    case 'duration':
      return evaluateComparison(getTraceDurationNs(trace), condition.operator, condition.ns)
        ? getLatestStartNs(spansInRange)
        : null;
    case 'and': {
      const ranks = condition.operands.map((operand) => computeRank(trace, operand, timeRange));
      // The start time of the newest span is an upper bound on every rank. It is also the rank of an operand without a
      // span condition.
      return ranks.reduce((a, b) => (a === null || b === null ? null : a < b ? a : b), getLatestStartNs(spansInRange));
    }
    default: {
      const ranks = condition.operands.map((operand) => computeRank(trace, operand, timeRange));
      return ranks.reduce((a, b) => (a === null ? b : b === null || a > b ? a : b), null);
    }
  }
}

/** Returns the time from the earliest span start to the latest span end. */
export function getTraceDurationNs(trace: readonly NaiveSpan[]): bigint {
  return trace.map(getEndNs).reduce((a, b) => (a > b ? a : b)) - getTraceStartNs(trace);
}

/** The expected summary of a trace. `roots` has the root spans that started first, of which a search may return any. */
export interface NaiveSummary extends Omit<TraceSummary, 'root'> {
  readonly roots: readonly TraceSummary['root'][];
}

export function computeNaiveSummary(trace: readonly NaiveSpan[]): NaiveSummary {
  const spansByStart = trace.toSorted((a, b) => compare(getStartNs(a), getStartNs(b)));
  const allRoots = spansByStart.filter(isRoot);
  const firstRoots = allRoots.filter((span) => getStartNs(span) === getStartNs(allRoots[0] as NaiveSpan));
  return {
    traceId: trace[0]?.traceId ?? '',
    startNs: getTraceStartNs(trace),
    durationNs: getTraceDurationNs(trace),
    roots:
      allRoots.length === 0
        ? [null]
        : firstRoots.map((span) => ({
            service: getSpanService(span),
            name: span.name ?? '',
            durationNs: getStartNs(span) === 0n ? 0n : getSpanDurationNs(span),
          })),
    spans: trace.length,
    errors: trace.filter(({ status }) => status?.code === 2).length,
    services: [...Map.groupBy(spansByStart, getSpanService)]
      .map(([name, spans]) => ({
        name,
        startNs: getTraceStartNs(spans),
        durationNs: getTraceDurationNs(spans),
        spans: spans.length,
        errors: spans.filter(({ status }) => status?.code === 2).length,
      }))
      .toSorted((a, b) => compare(a.startNs, b.startNs)),
  };
}

const getStartNs = (span: NaiveSpan): bigint => BigInt(span.startTimeUnixNano ?? 0);
const getEndNs = (span: NaiveSpan): bigint => getStartNs(span) + getSpanDurationNs(span);

/** A span without a start time is treated as starting at its end time, if it has one. */
const getTraceStartNs = (spans: readonly NaiveSpan[]): bigint =>
  spans
    .map((span) => getStartNs(span) || getEndNs(span))
    .filter((ns) => ns > 0n)
    .toSorted(compare)[0] ?? 0n;

function getLatestStartNs(spans: readonly NaiveSpan[]): bigint | null {
  return spans.map(getStartNs).sort(compare).at(-1) ?? null;
}

function compare<Value extends bigint | string>(a: Value, b: Value): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

export function matchesSpanCondition(span: NaiveSpan, condition: SpanCondition): boolean {
  switch (condition.kind) {
    case 'and':
      return condition.operands.every((operand) => matchesSpanCondition(span, operand));
    case 'or':
      return condition.operands.some((operand) => matchesSpanCondition(span, operand));
    case 'not':
      return !matchesSpanCondition(span, condition.operands);
    case 'service':
      return matchesString(getSpanService(span), condition.test);
    case 'operation':
      return matchesString(span.name ?? '', condition.test);
    case 'version':
      return matchesString(getSpanVersion(span), condition.test);
    case 'tenant':
      return matchesString('default', condition.test);
    case 'redaction':
      return condition.includesUnstamped === true;
    case 'tenant-set':
      return condition.tenants.has('default');
    case 'writer':
      return matchesString('', condition.test);
    case 'to':
      return matchesString(getCalledAddress(span), condition.test);
    case 'span-kind':
      return (span.kind ?? 0) === condition.value;
    case 'status':
      return (span.status?.code ?? 0) === condition.value;
    case 'trace-id':
      return span.traceId === condition.id;
    case 'span-id':
      return (condition.field === 'span_id' ? span.spanId : span.parentSpanId) === condition.id;
    case 'status-message':
      return matchesString(span.status?.message ?? '', condition.test);
    case 'text':
      return listSpanStrings(span).some((text) => listEscapedForms(condition.text).some((form) => text.includes(form)));
    case 'relative':
      return span.relatives?.[condition.relative].some((service) => matchesString(service, condition.test)) === true;
    case 'root':
      return isRoot(span);
    case 'duration':
      return evaluateComparison(getSpanDurationNs(span), condition.operator, condition.ns);
    case 'peer':
    case 'predicate':
      throw new Error(`the reference search does not support ${condition.kind} conditions`);
    default:
      return listSpanAttributes(span).some(
        ({ key = '', value = {} }) =>
          (condition.key === null || key === condition.key) && matchesValue(value, condition.test),
      );
  }
}

const isRoot = ({ parentSpanId = '' }: NaiveSpan): boolean => /^0*$/.test(parentSpanId);

export function getSpanService({ resource }: NaiveSpan): string {
  return resource.attributes?.findLast(({ key }) => key === 'service.name')?.value?.stringValue ?? '';
}

export function getSpanVersion({ resource }: NaiveSpan): string {
  return resource.attributes?.findLast(({ key }) => key === 'service.version')?.value?.stringValue ?? '';
}

/** Returns the address that a span calls: the first candidate attribute that is set, in order of priority. */
export function getCalledAddress({ kind = 0, attributes = [] }: NaiveSpan): string {
  const findString = (targetKey: string, isUsable = (text: string): boolean => text !== ''): string =>
    attributes.findLast(({ key, value }) => key === targetKey && isUsable(value?.stringValue ?? ''))?.value
      ?.stringValue ?? '';
  if (kind === 5) return findString('messaging.destination.name') || findString('messaging.destination');
  if (kind !== 3 && kind !== 4) return '';
  const candidates = [
    ...['server.service.name', 'service.peer.name', 'peer.service'].map((key) => findString(key)),
    findString('server.address', (text) => text !== '' && isIP(text) === 0),
    ...['messaging.destination.name', 'rpc.service', 'net.peer.name', 'http.host', 'server.address'].map((key) =>
      findString(key),
    ),
    findString('messaging.destination'),
    ...['url.full', 'http.url'].map((key) => URL.parse(findString(key))?.hostname ?? ''),
    findString('network.peer.address'),
  ];
  return candidates.find((text) => text !== '') ?? '';
}

/** Returns 0 if the span ends before it starts. */
export function getSpanDurationNs(span: NaiveSpan): bigint {
  const duration = BigInt(span.endTimeUnixNano ?? 0) - getStartNs(span);
  return duration > 0n ? duration : 0n;
}

/** Returns all searchable attributes, including those of events, links, the scope and the resource. */
export function listSpanAttributes(span: NaiveSpan): KeyValue[] {
  const owners = [span, ...(span.events ?? []), ...(span.links ?? []), span.scope, span.resource];
  return owners.flatMap(({ attributes = [] }) => attributes);
}

/** Returns all strings that a full-text search covers, including attribute keys and nested values. */
export function listSpanStrings(span: NaiveSpan): string[] {
  const { name = '', traceState = '', status, events = [], scope } = span;
  return [
    ...[name, traceState, status?.message ?? '', scope.name ?? '', scope.version ?? ''],
    ...events.map((event) => event.name ?? ''),
    ...(span.links ?? []).map((link) => link.traceState ?? ''),
    ...listSpanAttributes(span).flatMap(collectStrings),
  ];
}

function collectStrings({ key = '', value = {} }: KeyValue): string[] {
  const elements = (value.arrayValue?.values ?? []).map((element) => ({ value: element }));
  return [key, value.stringValue ?? '', ...[...elements, ...(value.kvlistValue?.values ?? [])].flatMap(collectStrings)];
}

/**
 * Returns the text verbatim, JSON-escaped and doubly JSON-escaped, with and without escapes for non-ASCII characters.
 */
function listEscapedForms(text: string): string[] {
  const escapeJson = (input: string): string => JSON.stringify(input).slice(1, -1);
  const escapeNonAscii = (input: string): string =>
    Array.from({ length: input.length }, (_, index) => {
      const code = input.charCodeAt(index);
      return code < 128 ? input.charAt(index) : `\\u${(code + 0x1_0000).toString(16).slice(1)}`;
    }).join('');
  return [
    text,
    escapeJson(text),
    escapeNonAscii(escapeJson(text)),
    escapeJson(escapeJson(text)),
    escapeJson(escapeNonAscii(escapeJson(text))),
    escapeNonAscii(escapeJson(escapeJson(text))),
  ];
}

function matchesString(text: string, test: StringTest): boolean {
  switch (test.kind) {
    case 'equals':
      return text === test.text;
    case 'prefix':
      return text.startsWith(test.text);
    default:
      return RE2JS.compile(test.pattern).matcher(text).find();
  }
}

function matchesValue(value: AnyValue, test: ValueTest): boolean {
  if (test.kind === 'exists') return true;
  if (value.arrayValue) return (value.arrayValue.values ?? []).some((element) => matchesValue(element, test));
  if (value.kvlistValue)
    return (value.kvlistValue.values ?? []).some(({ value: entryValue = {} }) => matchesValue(entryValue, test));
  const { stringValue, boolValue, intValue, doubleValue } = value;
  switch (test.kind) {
    case 'equals': {
      if (stringValue !== undefined) return stringValue === test.text;
      if (test.isString) return false;
      if (doubleValue !== undefined) return Number(doubleValue) === parseDecimal(test.text);
      return (intValue ?? String(boolValue)) === test.text && (intValue ?? boolValue) !== undefined;
    }
    case 'compare': {
      if (intValue !== undefined) return evaluateComparison(BigInt(intValue), test.operator, test.value);
      const number = doubleValue === undefined ? parseDecimal(stringValue ?? '') : Number(doubleValue);
      if (stringValue !== undefined && Number.isFinite(number) && /^-?[1-9]\d*$/.test(stringValue))
        return evaluateComparison(BigInt(stringValue), test.operator, test.value);
      return evaluateComparison(number, test.operator, test.value);
    }
    default:
      if (intValue !== undefined && test.kind === 'prefix' && /^-?\d+$/.test(test.text))
        return intValue.startsWith(test.text);
      return stringValue !== undefined && matchesString(stringValue, test);
  }
}

/** Returns NaN, which equals nothing, if the text is not a decimal number. */
function parseDecimal(text: string): number {
  return /^[-+.\d][-+.\de]*$/i.test(text) ? Number(text) : Number.NaN;
}

function evaluateComparison(left: number | bigint, comparison: ComparisonOperator, right: number | bigint): boolean {
  const results = { '<': left < right, '<=': left <= right, '>': left > right, '>=': left >= right };
  return comparison === '=' ? results['<='] && results['>='] : results[comparison];
}
