/**
 * What a search must find, in the simplest words: every span as OTLP JSON, every condition read as src/query/language/query.ts
 * has it. Slow, and with nothing in common with the search that it judges.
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

/** A span with what stands around it, as OTLP JSON has it: defaults are left out. */
export interface NaiveSpan extends Attributed {
  readonly spanId?: string;
  readonly traceId: string;
  readonly parentSpanId?: string;
  readonly kind?: number;
  readonly startTimeUnixNano?: string;
  readonly endTimeUnixNano?: string;
  readonly events?: readonly Attributed[];
  readonly links?: readonly Attributed[];
  readonly status?: { readonly code?: number; readonly message?: string };
  readonly resource: Attributed;
  readonly scope: Attributed;
}
interface Attributed {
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
  /** In decimal. */
  readonly intValue?: string;
  /** A string if JSON has no such number. */
  readonly doubleValue?: number | string;
  readonly arrayValue?: { readonly values?: readonly AnyValue[] };
  readonly kvlistValue?: { readonly values?: readonly KeyValue[] };
}
interface TracesJson {
  readonly resourceSpans?: readonly {
    readonly resource?: Attributed;
    readonly scopeSpans?: readonly {
      readonly scope?: Attributed;
      readonly spans?: readonly Omit<NaiveSpan, 'resource' | 'scope'>[];
    }[];
  }[];
}

/** The spans of TracesData in OTLP JSON, which is how Quorate answers lookups. */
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

const always: TimeRangeNs = { fromNs: 0n, toNs: 1n << 64n };

/** The traces that match, in order. Only spans that started in `time` make a trace match, and none may start later. */
export function naiveSearch(
  spans: readonly NaiveSpan[],
  { traces }: Pick<Query, 'traces'>,
  time: TimeRangeNs = always,
): NaiveResult[] {
  const found = [...Map.groupBy(spans, ({ traceId }) => traceId)].flatMap(([traceId, trace]) => {
    const rank = naiveRank(trace, traces, time);
    return rank === null ? [] : [{ traceId, rank }];
  });
  return found.sort((a, b) => compare(b.rank, a.rank) || compare(a.traceId, b.traceId));
}

/** The highest start time of the spans that make the trace match; null if it does not match. */
function naiveRank(trace: readonly NaiveSpan[], condition: TraceCondition, time: TimeRangeNs): bigint | null {
  const inTime = trace.filter((span) => startOf(span) >= time.fromNs && startOf(span) <= time.toNs);
  switch (condition.kind) {
    case 'some':
      return newest(inTime.filter((span) => naiveMatches(span, condition.spans)));
    // These two are about the whole trace.
    case 'none':
      return trace.some((span) => naiveMatches(span, condition.spans)) ? null : newest(inTime);
    case 'duration':
      return holds(naiveTraceDuration(trace), condition.compare, condition.ns) ? newest(inTime) : null;
    case 'and': {
      const ranks = condition.of.map((part) => naiveRank(trace, part, time));
      // No rank is higher than that of the newest span, which parts without a rank of their own have.
      return ranks.reduce((a, b) => (a === null || b === null ? null : a < b ? a : b), newest(inTime));
    }
    default: {
      const ranks = condition.of.map((part) => naiveRank(trace, part, time));
      return ranks.reduce((a, b) => (a === null ? b : b === null || a > b ? a : b), null);
    }
  }
}

/** From the first start to the last end. */
export function naiveTraceDuration(trace: readonly NaiveSpan[]): bigint {
  return trace.map(endOf).reduce((a, b) => (a > b ? a : b)) - traceStartOf(trace);
}

/** What a search answers about a trace. A search may name any of `roots`, and lists services in the order of their starts. */
export interface NaiveSummary extends Omit<TraceSummary, 'root'> {
  readonly roots: readonly TraceSummary['root'][];
}

export function naiveSummary(trace: readonly NaiveSpan[]): NaiveSummary {
  const byStart = trace.toSorted((a, b) => compare(startOf(a), startOf(b)));
  const allRoots = byStart.filter(isRoot);
  const firstRoots = allRoots.filter((span) => startOf(span) === startOf(allRoots[0] as NaiveSpan));
  return {
    traceId: trace[0]?.traceId ?? '',
    startNs: traceStartOf(trace),
    durationNs: naiveTraceDuration(trace),
    roots:
      allRoots.length === 0
        ? [null]
        : firstRoots.map((span) => ({
            service: naiveService(span),
            name: span.name ?? '',
            durationNs: startOf(span) === 0n ? 0n : naiveDuration(span),
          })),
    spans: trace.length,
    errors: trace.filter(({ status }) => status?.code === 2).length,
    services: [...Map.groupBy(byStart, naiveService)]
      .map(([name, spans]) => ({
        name,
        startNs: traceStartOf(spans),
        durationNs: naiveTraceDuration(spans),
        spans: spans.length,
        errors: spans.filter(({ status }) => status?.code === 2).length,
      }))
      .toSorted((a, b) => compare(a.startNs, b.startNs)),
  };
}

const startOf = (span: NaiveSpan): bigint => BigInt(span.startTimeUnixNano ?? 0);
const endOf = (span: NaiveSpan): bigint => startOf(span) + naiveDuration(span);

/** A span without a start time counts at its end, if it has one. */
const traceStartOf = (spans: readonly NaiveSpan[]): bigint =>
  spans
    .map((span) => startOf(span) || endOf(span))
    .filter((ns) => ns > 0n)
    .toSorted(compare)[0] ?? 0n;

function newest(spans: readonly NaiveSpan[]): bigint | null {
  return spans.map(startOf).sort(compare).at(-1) ?? null;
}

function compare<Value extends bigint | string>(a: Value, b: Value): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

export function naiveMatches(span: NaiveSpan, condition: SpanCondition): boolean {
  switch (condition.kind) {
    case 'and':
      return condition.of.every((part) => naiveMatches(span, part));
    case 'or':
      return condition.of.some((part) => naiveMatches(span, part));
    case 'not':
      return !naiveMatches(span, condition.of);
    case 'service':
      return textPasses(naiveService(span), condition.test);
    case 'operation':
      return textPasses(span.name ?? '', condition.test);
    case 'version':
      return textPasses(naiveVersion(span), condition.test);
    case 'to':
      return textPasses(naiveAddress(span), condition.test);
    case 'span-kind':
      return (span.kind ?? 0) === condition.value;
    case 'status':
      return (span.status?.code ?? 0) === condition.value;
    case 'trace-id':
      return span.traceId === condition.id;
    case 'text':
      return naiveTexts(span).some((text) => writtenForms(condition.text).some((form) => text.includes(form)));
    case 'root':
      return isRoot(span);
    case 'duration':
      return holds(naiveDuration(span), condition.compare, condition.ns);
    case 'checked':
      throw new Error('this condition belongs to another language');
    default:
      return naiveAttributes(span).some(
        ({ key = '', value = {} }) =>
          (condition.key === null || key === condition.key) && valuePasses(value, condition.test),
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

/** The first of the nine that is there. */
export function naiveAddress({ kind = 0, attributes = [] }: NaiveSpan): string {
  const textOf = (wanted: string, counts = (text: string): boolean => text !== ''): string =>
    attributes.findLast(({ key, value }) => key === wanted && counts(value?.stringValue ?? ''))?.value?.stringValue ??
    '';
  if (kind === 5) return textOf('messaging.destination.name');
  if (kind !== 3 && kind !== 4) return '';
  const named = [
    ...['server.service.name', 'service.peer.name', 'peer.service'].map((key) => textOf(key)),
    textOf('server.address', (text) => text !== '' && isIP(text) === 0),
    ...['messaging.destination.name', 'rpc.service', 'net.peer.name', 'http.host', 'server.address'].map((key) =>
      textOf(key),
    ),
  ];
  return named.find((text) => text !== '') ?? '';
}

/** A span that ends before it starts has no duration. */
export function naiveDuration(span: NaiveSpan): bigint {
  const duration = BigInt(span.endTimeUnixNano ?? 0) - startOf(span);
  return duration > 0n ? duration : 0n;
}

/** All attributes that a search looks at. */
export function naiveAttributes(span: NaiveSpan): KeyValue[] {
  const holders = [span, ...(span.events ?? []), ...(span.links ?? []), span.scope, span.resource];
  return holders.flatMap(({ attributes = [] }) => attributes);
}

/** All texts and names in a span, in what stands around it, and in its values. */
export function naiveTexts(span: NaiveSpan): string[] {
  const { name = '', traceState = '', status, events = [], scope } = span;
  return [
    ...[name, traceState, status?.message ?? '', scope.name ?? '', scope.version ?? ''],
    ...events.map((event) => event.name ?? ''),
    ...(span.links ?? []).map((link) => link.traceState ?? ''),
    ...naiveAttributes(span).flatMap(textsOf),
  ];
}

function textsOf({ key = '', value = {} }: KeyValue): string[] {
  const elements = (value.arrayValue?.values ?? []).map((element) => ({ value: element }));
  return [key, value.stringValue ?? '', ...[...elements, ...(value.kvlistValue?.values ?? [])].flatMap(textsOf)];
}

/** As it is, in JSON, and in JSON inside JSON, each also with escapes for what is not ASCII. */
function writtenForms(text: string): string[] {
  const json = (one: string): string => JSON.stringify(one).slice(1, -1);
  const ascii = (one: string): string =>
    Array.from({ length: one.length }, (_, at) => {
      const code = one.charCodeAt(at);
      return code < 128 ? one.charAt(at) : `\\u${(code + 0x1_0000).toString(16).slice(1)}`;
    }).join('');
  return [text, json(text), ascii(json(text)), json(json(text)), json(ascii(json(text))), ascii(json(json(text)))];
}

function textPasses(text: string, test: StringTest): boolean {
  switch (test.kind) {
    case 'equals':
      return text === test.text;
    case 'prefix':
      return text.startsWith(test.text);
    default:
      return RE2JS.compile(test.pattern).matcher(text).find();
  }
}

function valuePasses(value: AnyValue, test: ValueTest): boolean {
  if (test.kind === 'exists') return true;
  if (value.arrayValue) return (value.arrayValue.values ?? []).some((element) => valuePasses(element, test));
  if (value.kvlistValue) return (value.kvlistValue.values ?? []).some(({ value: one = {} }) => valuePasses(one, test));
  const { stringValue, boolValue, intValue, doubleValue } = value;
  switch (test.kind) {
    case 'equals': {
      if (stringValue !== undefined) return stringValue === test.text;
      if (test.isString) return false;
      if (doubleValue !== undefined) return Number(doubleValue) === numberIn(test.text);
      return (intValue ?? String(boolValue)) === test.text && (intValue ?? boolValue) !== undefined;
    }
    case 'compare': {
      if (intValue !== undefined) return holds(BigInt(intValue), test.compare, test.value);
      const number = doubleValue === undefined ? numberIn(stringValue ?? '') : Number(doubleValue);
      return holds(number, test.compare, test.value);
    }
    default:
      if (intValue !== undefined && test.kind === 'prefix' && /^-?\d+$/.test(test.text))
        return intValue.startsWith(test.text);
      return stringValue !== undefined && textPasses(stringValue, test);
  }
}

/** NaN, which equals nothing, if the text is no decimal number. */
function numberIn(text: string): number {
  return /^[-+.\d][-+.\de]*$/i.test(text) ? Number(text) : Number.NaN;
}

function holds(left: number | bigint, comparison: ComparisonOperator, right: number | bigint): boolean {
  const results = { '<': left < right, '<=': left <= right, '>': left > right, '>=': left >= right };
  return comparison === '=' ? results['<='] && results['>='] : results[comparison];
}
