/**
 * Reference implementation of search. It evaluates conditions on spans in OTLP JSON, as specified in
 * src/query/language/query.ts. It is slow, and shares no code with the search that it verifies.
 */
import { isIP } from 'node:net';
import { RE2JS } from 're2js';
import type {
  ComparisonOperator,
  Query,
  SpanCondition,
  StringTest,
  TraceCondition,
  ValueTest,
} from '../../src/query/language/query.ts';
import type { TimeRangeNs } from '../../src/query/time-range.ts';
import type { TraceSummary } from '../../src/query/filter/trace-matcher.ts';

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
export function naiveSpans(json: string): NaiveSpan[] {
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

/** Returns the matching traces in result order. Only spans that started in `time` can make a trace match. */
export function naiveSearch(
  spans: readonly NaiveSpan[],
  { traces }: Pick<Query, 'traces'>,
  time: TimeRangeNs = allTime,
): NaiveResult[] {
  const results = [...Map.groupBy(spans, ({ traceId }) => traceId)].flatMap(([traceId, trace]) => {
    const rank = naiveRank(trace, traces, time);
    return rank === null ? [] : [{ traceId, rank }];
  });
  return results.sort((a, b) => compare(b.rank, a.rank) || compare(a.traceId, b.traceId));
}

/** Returns the latest start time of the spans that make the trace match, or null if it does not match. */
function naiveRank(trace: readonly NaiveSpan[], condition: TraceCondition, time: TimeRangeNs): bigint | null {
  const spansInRange = trace.filter((span) => getStartNs(span) >= time.fromNs && getStartNs(span) <= time.toNs);
  switch (condition.kind) {
    case 'some':
      return getLatestStartNs(spansInRange.filter((span) => naiveMatches(span, condition.spans)));
    // The conditions `none` and `duration` apply to the whole trace, regardless of the time range.
    case 'none':
      return trace.some((span) => naiveMatches(span, condition.spans)) ? null : getLatestStartNs(spansInRange);
    case 'duration':
      return evaluateComparison(naiveTraceDuration(trace), condition.compare, condition.ns)
        ? getLatestStartNs(spansInRange)
        : null;
    case 'and': {
      const ranks = condition.of.map((operand) => naiveRank(trace, operand, time));
      // The newest span is an upper bound on every rank, and is the rank of operands without a span condition.
      return ranks.reduce((a, b) => (a === null || b === null ? null : a < b ? a : b), getLatestStartNs(spansInRange));
    }
    default: {
      const ranks = condition.of.map((operand) => naiveRank(trace, operand, time));
      return ranks.reduce((a, b) => (a === null ? b : b === null || a > b ? a : b), null);
    }
  }
}

/** The time from the earliest start to the latest end. */
export function naiveTraceDuration(trace: readonly NaiveSpan[]): bigint {
  return trace.map(getEndNs).reduce((a, b) => (a > b ? a : b)) - getTraceStartNs(trace);
}

/** The expected summary of a trace. A search may return any of `roots`, and orders services by start time. */
export interface NaiveSummary extends Omit<TraceSummary, 'root'> {
  readonly roots: readonly TraceSummary['root'][];
}

export function naiveSummary(trace: readonly NaiveSpan[]): NaiveSummary {
  const byStart = trace.toSorted((a, b) => compare(getStartNs(a), getStartNs(b)));
  const allRoots = byStart.filter(isRoot);
  const firstRoots = allRoots.filter((span) => getStartNs(span) === getStartNs(allRoots[0] as NaiveSpan));
  return {
    traceId: trace[0]?.traceId ?? '',
    startNs: getTraceStartNs(trace),
    durationNs: naiveTraceDuration(trace),
    roots:
      allRoots.length === 0
        ? [null]
        : firstRoots.map((span) => ({
            service: naiveService(span),
            name: span.name ?? '',
            durationNs: getStartNs(span) === 0n ? 0n : naiveDuration(span),
          })),
    spans: trace.length,
    errors: trace.filter(({ status }) => status?.code === 2).length,
    services: [...Map.groupBy(byStart, naiveService)]
      .map(([name, spans]) => ({
        name,
        startNs: getTraceStartNs(spans),
        durationNs: naiveTraceDuration(spans),
        spans: spans.length,
        errors: spans.filter(({ status }) => status?.code === 2).length,
      }))
      .toSorted((a, b) => compare(a.startNs, b.startNs)),
  };
}

const getStartNs = (span: NaiveSpan): bigint => BigInt(span.startTimeUnixNano ?? 0);
const getEndNs = (span: NaiveSpan): bigint => getStartNs(span) + naiveDuration(span);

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

export function naiveMatches(span: NaiveSpan, condition: SpanCondition): boolean {
  switch (condition.kind) {
    case 'and':
      return condition.of.every((operand) => naiveMatches(span, operand));
    case 'or':
      return condition.of.some((operand) => naiveMatches(span, operand));
    case 'not':
      return !naiveMatches(span, condition.of);
    case 'service':
      return matchesString(naiveService(span), condition.test);
    case 'operation':
      return matchesString(span.name ?? '', condition.test);
    case 'version':
      return matchesString(naiveVersion(span), condition.test);
    case 'to':
      return matchesString(naiveAddress(span), condition.test);
    case 'span-kind':
      return (span.kind ?? 0) === condition.value;
    case 'status':
      return (span.status?.code ?? 0) === condition.value;
    case 'trace-id':
      return span.traceId === condition.id;
    case 'text':
      return naiveStrings(span).some((text) => listEscapedForms(condition.text).some((form) => text.includes(form)));
    case 'root':
      return isRoot(span);
    case 'duration':
      return evaluateComparison(naiveDuration(span), condition.compare, condition.ns);
    case 'checked':
      throw new Error('this condition belongs to another language');
    default:
      return naiveAttributes(span).some(
        ({ key = '', value = {} }) =>
          (condition.key === null || key === condition.key) && matchesValue(value, condition.test),
      );
  }
}

const isRoot = ({ parentSpanId = '' }: NaiveSpan): boolean => /^0*$/.test(parentSpanId);

export function naiveService({ resource }: NaiveSpan): string {
  return resource.attributes?.findLast(({ key }) => key === 'service.name')?.value?.stringValue ?? '';
}

export function naiveVersion({ resource }: NaiveSpan): string {
  return resource.attributes?.findLast(({ key }) => key === 'service.version')?.value?.stringValue ?? '';
}

/** Returns the address that a span calls: the first candidate attribute that is set, in order of priority. */
export function naiveAddress({ kind = 0, attributes = [] }: NaiveSpan): string {
  const findString = (targetKey: string, isUsable = (text: string): boolean => text !== ''): string =>
    attributes.findLast(({ key, value }) => key === targetKey && isUsable(value?.stringValue ?? ''))?.value
      ?.stringValue ?? '';
  if (kind === 5) return findString('messaging.destination.name');
  if (kind !== 3 && kind !== 4) return '';
  const candidates = [
    ...['server.service.name', 'service.peer.name', 'peer.service'].map((key) => findString(key)),
    findString('server.address', (text) => text !== '' && isIP(text) === 0),
    ...['messaging.destination.name', 'rpc.service', 'net.peer.name', 'http.host', 'server.address'].map((key) =>
      findString(key),
    ),
  ];
  return candidates.find((text) => text !== '') ?? '';
}

/** Returns 0 if the span ends before it starts. */
export function naiveDuration(span: NaiveSpan): bigint {
  const duration = BigInt(span.endTimeUnixNano ?? 0) - getStartNs(span);
  return duration > 0n ? duration : 0n;
}

/** Returns all searchable attributes, including those of events, links, the scope and the resource. */
export function naiveAttributes(span: NaiveSpan): KeyValue[] {
  const owners = [span, ...(span.events ?? []), ...(span.links ?? []), span.scope, span.resource];
  return owners.flatMap(({ attributes = [] }) => attributes);
}

/** Returns all strings that a full-text search covers, including attribute keys and nested values. */
export function naiveStrings(span: NaiveSpan): string[] {
  const { name = '', traceState = '', status, events = [], scope } = span;
  return [
    ...[name, traceState, status?.message ?? '', scope.name ?? '', scope.version ?? ''],
    ...events.map((event) => event.name ?? ''),
    ...(span.links ?? []).map((link) => link.traceState ?? ''),
    ...naiveAttributes(span).flatMap(collectStrings),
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
      if (intValue !== undefined) return evaluateComparison(BigInt(intValue), test.compare, test.value);
      const number = doubleValue === undefined ? parseDecimal(stringValue ?? '') : Number(doubleValue);
      return evaluateComparison(number, test.compare, test.value);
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
