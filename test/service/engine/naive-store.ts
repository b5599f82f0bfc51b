/** The oracle of the differential test: a list of distinct spans, which it evaluates one by one. */
import type { ReadAccess } from '../../../src/otlp/services.ts';
import type { SpanCondition, TraceCondition } from '../../../src/query/language/query.ts';
import type { TimeRangeNs } from '../../../src/query/time/time-range.ts';
import {
  getSpanService,
  matchesSpanCondition,
  type NaiveResult,
  naiveSearch,
  type NaiveSpan,
} from '../../query/naive-search.ts';
import { findNaiveRelatives } from '../../query/naive-relatives.ts';

export interface StoredSpan {
  readonly span: NaiveSpan;
  readonly tenant: string;
  /** The clients that sent a copy. An anonymous one is ''. */
  readonly writers: Set<string>;
}

/** A span whose events include its log records. */
export interface JoinedSpan extends StoredSpan {
  readonly withoutRecords: NaiveSpan;
  readonly records: readonly NaiveRecord[];
  /** The writers of the copies that no other version supersedes. Empty if aggregations do not count the span. */
  readonly countedWriters: ReadonlySet<string>;
}

interface NaiveRecord {
  readonly event: NaiveEvent;
  readonly writer: string;
  /** Whatever else distinguishes the record from a retry of another one. */
  readonly id: string;
}

type NaiveEvent = NonNullable<NaiveSpan['events']>[number];

/** The `passes` function of every generated `predicate` condition tests this. */
export const hasEvenKind = ({ kind = 0 }: { readonly kind?: number }): boolean => kind % 2 === 0;

export const getStartNs = (span: NaiveSpan): bigint => BigInt(span.startTimeUnixNano ?? 0);

const isFinishedSpan = (span: NaiveSpan): boolean => BigInt(span.endTimeUnixNano ?? 0) >= getStartNs(span);

/** Keeps the version of each span that aggregations count. */
export const listCounted = (spans: readonly JoinedSpan[]): JoinedSpan[] =>
  spans.flatMap((span) => (span.countedWriters.size === 0 ? [] : { ...span, writers: new Set(span.countedWriters) }));

export class NaiveStore {
  /** Keyed by tenant and content, so a copy adds nothing. */
  readonly #spans = new Map<string, StoredSpan>();
  /** Keyed by tenant, trace ID and span ID, and then by content. */
  readonly #records = new Map<string, Map<string, NaiveRecord>>();
  /** All copies of the versions of each span, in the order of their arrival. */
  readonly #versions = new Map<string, { readonly stored: StoredSpan; readonly writer: string }[]>();
  readonly #deletedTraces = new Set<string>();

  /** Includes the deleted spans. */
  get sentSpans(): StoredSpan[] {
    return [...this.#spans.values()];
  }

  addSpan(span: NaiveSpan, tenant: string, writer: string): void {
    const attributes = span.attributes?.toSorted((a, b) => ((a.key ?? '') < (b.key ?? '') ? -1 : 1));
    const key = JSON.stringify([tenant, { ...span, attributes }]);
    const stored = this.#spans.get(key) ?? { span, tenant, writers: new Set() };
    this.#spans.set(key, stored);
    stored.writers.add(writer);
    this.#versions.getOrInsert(formatVersionId(stored), []).push({ stored, writer });
  }

  #findCountedWriters(stored: StoredSpan): Set<string> {
    const all = this.#versions.get(formatVersionId(stored)) ?? [];
    const finished = all.filter((copy) => isFinishedSpan(copy.stored.span));
    const candidates = (finished.length > 0 ? finished : all).values();
    const writers = new Set<string>();
    for (const copy of candidates) {
      if (copy.stored !== stored) break;
      writers.add(copy.writer);
    }
    return writers;
  }

  addRecord({ span: { traceId, spanId }, tenant }: StoredSpan, record: NaiveRecord): void {
    const key = [tenant, traceId, spanId].join();
    this.#records.set(
      key,
      (this.#records.get(key) ?? new Map<string, NaiveRecord>()).set(JSON.stringify(record), record),
    );
  }

  deleteTrace(traceId: string, tenant: string): void {
    this.#deletedTraces.add([tenant, traceId].join());
  }

  listVisible({ services, tenants = new Set(['default']) }: ReadAccess): JoinedSpan[] {
    const visible = this.sentSpans
      .filter(({ span, tenant }) => tenants.has(tenant) && !this.#deletedTraces.has([tenant, span.traceId].join()))
      .filter(({ span }) => services?.has(getSpanService(span)) ?? true)
      .map((stored) => {
        const { span, tenant, writers } = stored;
        const records = [...(this.#records.get([tenant, span.traceId, span.spanId].join())?.values() ?? [])];
        return {
          span: { ...span, events: [...(span.events ?? []), ...records.map(({ event }) => event)] },
          records,
          withoutRecords: span,
          tenant,
          writers,
          countedWriters: this.#findCountedWriters(stored),
        };
      });
    return addRelatives(visible);
  }
}

function addRelatives(spans: readonly JoinedSpan[]): JoinedSpan[] {
  const toTraceKey = ({ span, tenant }: StoredSpan): string => [tenant, span.traceId].join();
  const traces = Map.groupBy(listCounted(spans), toTraceKey);
  return spans.map((stored) => {
    const trace = (traces.get(toTraceKey(stored)) ?? []).map(({ span }) => span);
    const counted = trace.find(({ spanId }) => spanId === stored.span.spanId) ?? stored.span;
    return { ...stored, span: { ...stored.span, relatives: findNaiveRelatives(counted, trace) } };
  });
}

const formatVersionId = ({ span, tenant }: StoredSpan): string =>
  [tenant, span.traceId, span.spanId, getSpanService(span), span.kind ?? 0, getStartNs(span) / 1_000n].join();

/** A span that several clients sent matches if any of its copies does. A test of the writer splits it by writer. */
export function matchesStoredSpan(stored: JoinedSpan, condition: SpanCondition): boolean {
  const { span, withoutRecords, records, writers } = stored;
  if (!JSON.stringify(condition, ['kind', 'operands']).includes('"writer"'))
    return matchesPart(stored, { writer: '', content: span }, condition);
  return [...writers].some((spanWriter) =>
    [...new Set([spanWriter, ...records.map(({ writer }) => writer)])].some((writer) => {
      const base: NaiveSpan =
        writer === spanWriter ? withoutRecords : { traceId: span.traceId, resource: {}, scope: {} };
      const events = records.filter((record) => record.writer === writer).map(({ event }) => event);
      const part = { writer, content: { ...base, events: [...(base.events ?? []), ...events] } };
      const matches = (operand: SpanCondition): boolean => matchesPart(stored, part, operand);
      return matches(condition) && (writer === spanWriter || listContentTests(condition).some(matches));
    }),
  );
}

function listContentTests(condition: SpanCondition, isNegated = false): SpanCondition[] {
  if (condition.kind === 'and' || condition.kind === 'or')
    return condition.operands.flatMap((operand) => listContentTests(operand, isNegated));
  if (condition.kind === 'not') return listContentTests(condition.operands, !isNegated);
  return !isNegated && ['attribute', 'text', 'writer'].includes(condition.kind) ? [condition] : [];
}

/** Adds the kinds of conditions that the reference search lacks. `part` is what one writer sent. */
function matchesPart(
  stored: StoredSpan,
  part: { readonly writer: string; readonly content: NaiveSpan },
  condition: SpanCondition,
  isNegated = false,
): boolean {
  const [{ span, tenant }, { writer, content }] = [stored, part];
  const matches = (operand: SpanCondition): boolean => matchesPart(stored, part, operand, isNegated);
  switch (condition.kind) {
    case 'and':
      return condition.operands.every(matches);
    case 'or':
      return condition.operands.some(matches);
    case 'not':
      return !matchesPart(stored, part, condition.operands, !isNegated);
    case 'attribute':
    case 'text':
      return matchesSpanCondition(isNegated ? span : content, condition);
    case 'predicate':
      return matches(condition.operands) && hasEvenKind(span);
    case 'redaction':
      return condition.includesUnstamped === true;
    case 'tenant-set':
      return condition.tenants.has(tenant);
    case 'tenant':
    case 'writer': {
      const name = condition.kind === 'tenant' ? tenant : writer;
      return matchesSpanCondition({ ...span, name }, { kind: 'operation', test: condition.test });
    }
    default:
      return matchesSpanCondition(span, condition);
  }
}

/** Evaluates each span condition here, and passes its outcome to the reference search as an attribute. */
export function searchStoredSpans(
  spans: readonly JoinedSpan[],
  query: TraceCondition,
  time: TimeRangeNs,
): NaiveResult[] {
  const conditions: SpanCondition[] = [];
  const rewrite = (condition: TraceCondition): TraceCondition => {
    if ('operands' in condition) return { ...condition, operands: condition.operands.map(rewrite) };
    if (condition.kind === 'duration') return condition;
    const key = String(conditions.push(condition.spans) - 1);
    return { ...condition, spans: { kind: 'attribute', key, test: { kind: 'exists' } } };
  };
  const traces = rewrite(query);
  const labeledSpans = spans.map((stored) => ({
    ...stored.span,
    attributes: conditions.flatMap((condition, key) => (matchesStoredSpan(stored, condition) ? { key: `${key}` } : [])),
  }));
  return naiveSearch(labeledSpans, { traces }, time);
}
