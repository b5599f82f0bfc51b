/**
 * Visits the *orphans* of a report: the log records whose span is not stored, because it was lost or not sampled, or
 * because they name none. Each becomes a placeholder of its own, which starts at the time of the record. Adjacent time
 * ranges therefore add up, and no other record of its trace need be read.
 */
import { type Gap, mergeGaps } from '../../common/gaps.ts';
import { type JoinedRecord, type JoinedSpan, RecordJoiner } from '../../otlp/logs/record-joiner.ts';
import { isRecordScope, withoutRecordMarker } from '../../otlp/logs/stored-record.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { compileSpanCondition, type SpanMatcher } from '../filter/span-matcher.ts';
import { TraceMatcher } from '../filter/trace-matcher.ts';
import type { WholeTrace } from '../join/join-source.ts';
import { LocalJoinSource } from '../join/local-source.ts';
import type { RootValues } from '../join/root-values.ts';
import { getJoinSource, toMonotoneCondition } from '../join/trace-join.ts';
import { getPrimarySpanCondition, hasOnlyPrimaryGroup } from '../language/query-rewrites.ts';
import { combineOperands, everySpan, type SpanCondition, type TraceCondition } from '../language/query.ts';
import { toContributionCondition, toRecordCondition } from '../language/record-condition.ts';
import type { ArchivedRows } from '../scan/span-scan.ts';
import type { SearchOptions } from '../search/search.ts';
import type { SpanSlice, SpanVisitor } from '../spans/span-slice.ts';
import type { TraceIdSet } from '../tasks/trace-id-set.ts';
import { allTime, type TimeRangeNs } from '../time/time-range.ts';
import { getJoinedRecords, registerJoinedSpan } from './joined-records.ts';
import { findRemoteCandidates, type OrphanBatch, OrphanFinder } from './orphan-finder.ts';
import { withoutRelatives } from '../filter/linked-scope.ts';

export interface OrphanSelection {
  /** The query of the report, and the result of `widenQuery` if the report uses that. */
  readonly traces: TraceCondition;
  readonly scannedTraces: TraceCondition;
  readonly time: TimeRangeNs;
  /** Selects the records that have a value which the report reads. */
  readonly measuredRecords: SpanCondition | undefined;
  /** If present, it has the root of an orphan's trace during the visit. */
  readonly roots?: RootValues | undefined;
}

export interface Orphan {
  /** The placeholder, in the scope of the record as its client sent it. */
  readonly span: readonly [scope: BlockScope, bytes: Buffer, fields: SpanFields];
  readonly record: JoinedRecord;
  /** Whether a search for the query finds the record. If not, only its values count. */
  readonly isFound: boolean;
  /** Distinguishes the records that have the same IDs. */
  readonly ordinal: number;
}

const readConcurrency = 8;

/** Works on nodes, with or without the archive, and on gateways. Resolves with the gaps. */
export async function scanOrphans(
  view: SearchOptions,
  selection: OrphanSelection,
  visit: (orphan: Orphan) => void,
): Promise<readonly Gap[]> {
  const { time } = selection;
  if (
    view.remote === undefined &&
    view.archive?.mayHaveRecords(time) !== true &&
    view.windows(time, 'records').length === 0
  )
    return [];
  const records = selectOrphanRecords(selection);
  if (records === null) return [];
  const scan = new OrphanScan(view, selection, records, visit);
  return view.archive?.withRows(time, view, (rows) => scan.run(rows)) ?? scan.run(null);
}

/** Returns null if no record can matter. */
export function selectOrphanRecords({
  traces,
  measuredRecords,
}: Pick<OrphanSelection, 'traces' | 'measuredRecords'>): SpanCondition | null {
  const found = toContributionCondition(getPrimarySpanCondition(traces));
  const measured = measuredRecords && toRecordCondition(measuredRecords);
  const operands = [...(found.kind === 'or' ? found.operands : [found]), ...(measured ? [measured] : [])];
  return operands.length === 0 ? null : combineOperands('or', operands);
}

/** Keeps the tests that the index decides for a record as it does for a span. */
function keepOriginTests(condition: SpanCondition): SpanCondition {
  if (condition.kind === 'and' || condition.kind === 'or') {
    const operands = condition.operands.map(keepOriginTests);
    const tests = operands.filter((operand) => operand !== everySpan);
    const isOpen = tests.length === 0 || (condition.kind === 'or' && tests.length < operands.length);
    return isOpen ? everySpan : combineOperands(condition.kind, tests);
  }
  const { kind } = condition.kind === 'not' ? condition.operands : condition;
  return ['service', 'version', 'tenant', 'trace-id'].includes(kind) ? condition : everySpan;
}

/** A placeholder has no parent and lasts no time, but that says nothing about the missing span. */
function failUnknownTests(condition: SpanCondition): SpanCondition {
  if (condition.kind === 'and' || condition.kind === 'or')
    return { ...condition, operands: condition.operands.map(failUnknownTests) };
  if (condition.kind === 'not') return { ...condition, operands: failUnknownTests(condition.operands) };
  return ['root', 'duration', 'relative'].includes(condition.kind) ? { kind: 'or', operands: [] } : condition;
}

/** Returns what the trace of an orphan must meet besides the primary condition, or null if that is all. */
function omitPrimaryGroup(traces: TraceCondition): TraceCondition | null {
  if (hasOnlyPrimaryGroup(traces)) return null;
  if (traces.kind !== 'and') return traces;
  const primary = getPrimarySpanCondition(traces);
  return { kind: 'and', operands: traces.operands.filter((group) => group.kind !== 'some' || group.spans !== primary) };
}

class OrphanScan {
  readonly #view: SearchOptions;
  readonly #selection: OrphanSelection;
  readonly #visit: (orphan: Orphan) => void;
  /** Selects a superset of the orphans among the stored records. */
  readonly #records: SpanCondition;
  readonly #otherGroups: TraceCondition | null;
  readonly #matchers: Readonly<Record<'relevant' | 'scanned' | 'found', SpanMatcher>>;
  readonly #sentScopes = new WeakMap<BlockScope, BlockScope>();
  readonly #fields = new SpanFields();
  #gaps: readonly Gap[] = [];

  constructor(
    view: SearchOptions,
    selection: OrphanSelection,
    records: SpanCondition,
    visit: (orphan: Orphan) => void,
  ) {
    const scanned = getPrimarySpanCondition(selection.scannedTraces);
    const origin = keepOriginTests(scanned);
    this.#view = view;
    this.#selection = selection;
    this.#visit = visit;
    this.#records = origin === everySpan ? records : { kind: 'and', operands: [origin, records] };
    this.#otherGroups = omitPrimaryGroup(selection.traces);
    this.#matchers = {
      relevant: compileSpanCondition(records),
      scanned: compileSpanCondition(failUnknownTests(scanned)),
      found: compileSpanCondition(getPrimarySpanCondition(selection.traces)),
    };
  }

  async run(archive: ArchivedRows | null): Promise<readonly Gap[]> {
    const view = this.#view;
    const { time, roots } = this.#selection;
    const condition = this.#records;
    const spans = keepOriginTests(getPrimarySpanCondition(this.#selection.scannedTraces));
    const remote = view.remote?.join;
    const batches =
      remote === undefined
        ? new OrphanFinder(view, archive, { records: condition, spans }).list(time)
        : findRemoteCandidates(view, remote, { condition, time });
    const needsTraces = remote !== undefined || archive !== null || roots !== undefined || this.#otherGroups !== null;
    for await (const batch of batches) {
      const isComplete =
        batch !== 'timeout' && (await (needsTraces ? this.#readTraces(batch, archive) : this.#readRecords(batch)));
      if (!isComplete) return mergeGaps(this.#gaps, [{ kind: 'not-searched', reason: 'time' }]);
    }
    return this.#gaps;
  }

  /** The finder has already searched the whole log for the spans. Resolves with false after a timeout. */
  async #readRecords({ traceIds, time, isOrphan }: OrphanBatch): Promise<boolean> {
    const { executor, deadlineMs } = this.#view;
    const joiner = new RecordJoiner({ mergesExceptions: false });
    const addSpan: SpanVisitor = (scope, bytes, fields) => {
      if (isOrphan(scope, bytes, fields)) joiner.add(scope, Buffer.from(bytes.subarray(fields.start, fields.end)));
    };
    const request = {
      condition: this.#records,
      contents: 'records',
      time,
      recordTime: time,
      among: traceIds,
      deadlineMs,
    } as const;
    const { state } = await new LocalJoinSource(this.#view).visit(request, { addSpan });
    for (const { records } of joiner.createPlaceholders()) await executor.run(this.#visitRecords(records, time));
    return state === 'complete';
  }

  async #readTraces({ traceIds, time }: OrphanBatch, archive: ArchivedRows | null): Promise<boolean> {
    const { clock, executor, deadlineMs } = this.#view;
    const source = getJoinSource(this.#view);
    const read = async (traceId: Uint8Array): Promise<TraceContents> => {
      if (archive !== null) return { spans: await archive.readTrace(traceId), gaps: [] };
      const { spans, gaps } = await source.readTrace(traceId);
      return { spans: await executor.run(spans), gaps };
    };
    const ids = listIds(traceIds);
    for (let start = 0; start < ids.length; start += readConcurrency) {
      if (clock.monotonicMs() >= deadlineMs) return false;
      for (const trace of await Promise.all(ids.slice(start, start + readConcurrency).map(read)))
        await executor.run(this.#visitTrace(trace, time));
    }
    return true;
  }

  *#visitTrace({ spans, gaps }: TraceContents, time: TimeRangeNs): Generator<void, void, void> {
    const placeholders = spans.filter(({ scope }) => isRecordScope(scope));
    if (placeholders.length === 0) return;
    if (this.#otherGroups !== null) {
      const condition = gaps.length === 0 ? this.#otherGroups : toMonotoneCondition(this.#otherGroups);
      const matcher = new TraceMatcher(condition, allTime);
      yield* matcher.evaluate(spans, this.#view.onOmittedRecords);
      if (matcher.rank === null) return void (this.#gaps = mergeGaps(this.#gaps, gaps));
    }
    if ((yield* this.#selection.roots?.useTrace(spans) ?? []) === false) this.#gaps = mergeGaps(this.#gaps, gaps);
    for (const { bytes } of placeholders) yield* this.#visitRecords(getJoinedRecords(bytes) ?? [], time);
  }

  *#visitRecords(records: readonly JoinedRecord[], { fromNs, toNs }: TimeRangeNs): Generator<void, void, void> {
    const { relevant, scanned, found } = this.#matchers;
    const fields = this.#fields;
    for (const [ordinal, record] of records.entries()) {
      if (record.timeNs < fromNs || record.timeNs > toNs) continue;
      const { scope } = record.origin;
      const bytes = registerJoinedSpan(toPlaceholder(record));
      const sentScope = this.#sentScopes.getOrInsertComputed(scope, () => withoutRelatives(withoutRecordMarker(scope)));
      fields.read(bytes, 0, bytes.length);
      const isFound = found.forScope(scope).matches(bytes, fields);
      // Only a record scope requires the content of the record to meet a part of the condition.
      if (
        relevant.forScope(scope).matches(bytes, fields) &&
        (isFound || scanned.forScope(sentScope).matches(bytes, fields))
      )
        this.#visit({ span: [sentScope, bytes, fields], record, isFound, ordinal });
      yield;
    }
  }
}

interface TraceContents extends Pick<WholeTrace, 'gaps'> {
  readonly spans: readonly SpanSlice[];
}

const listIds = (set: TraceIdSet): Uint8Array[] =>
  Array.from({ length: set.size }, (_, row) => Buffer.from(set.getId(row)));

function toPlaceholder({ origin, bytes }: JoinedRecord): JoinedSpan {
  const joiner = new RecordJoiner({ mergesExceptions: false });
  joiner.add(origin.scope, bytes);
  return joiner.createPlaceholders().next().value as JoinedSpan;
}
