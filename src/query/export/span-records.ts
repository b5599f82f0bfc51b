/** Reads the log records of the spans of an OTLP export. It searches by trace ID, because a record can arrive much later. */
import type { Gap } from '../../common/gaps.ts';
import { spanIdBytes, traceIdBytes } from '../../otlp/constants.ts';
import { placeholderKey } from '../../otlp/logs/placeholder.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { readTenant } from '../../otlp/provenance.ts';
import { encodeResourceSpans } from '../../otlp/regroup-spans.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { runWaitingJob, type WaitingJob, waitFor } from '../../platform/waiting-job.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import type { RemoteJoinSource } from '../join/join-source.ts';
import { LocalJoinSource } from '../join/local-source.ts';
import { createRowSink, toTraceIdSet } from '../join/trace-table.ts';
import { hasAttribute } from '../language/record-condition.ts';
import { getJoinedRecords } from '../records/joined-records.ts';
import { listRecordWindows } from '../records/record-windows.ts';
import type { SearchOptions } from '../search/search.ts';
import type { SpanVisitor } from '../spans/span-slice.ts';
import type { TraceIdSet } from '../tasks/trace-id-set.ts';
import type { TimeRangeNs } from '../time/time-range.ts';
import type { EncodedSpan, SpanList } from './span-list.ts';

/** Selects every log record. Unlike `everyRecord`, it has a form in the query language, so a gateway can send it. */
export const anyRecord = hasAttribute(placeholderKey);

/** Returns one entry of `resource_spans`. The rows of an OTLP export are its spans. */
export const encodeStoredSpan = (scope: BlockScope, span: Uint8Array): EncodedSpan => ({
  content: encodeResourceSpans(scope, [span]),
  rows: isRecordScope(scope) ? 0 : 1,
  warnings: [],
  notes: [],
});

const readConcurrency = 16;

const toJoinKey = (...[scope, bytes, { traceIdOffset, spanIdOffset }]: Parameters<SpanVisitor>): string =>
  bytes.toString('latin1', traceIdOffset, traceIdOffset + traceIdBytes) +
  bytes.toString('latin1', spanIdOffset, spanIdOffset + spanIdBytes) +
  readTenant(scope);

/** A record gets the key of its span in the list, so it counts toward the size of the page, and stays with its span. */
export class SpanRecordReader {
  readonly #view: SearchOptions;
  readonly #time: TimeRangeNs;
  readonly #list: SpanList;
  /** The earliest start of the spans with each join key. */
  readonly #startsNs = new Map<string, bigint>();
  readonly #fields = new SpanFields();

  /** Returns null if no span in the time range can have a record. */
  static open(view: SearchOptions, time: TimeRangeNs, list: SpanList): SpanRecordReader | null {
    const mayHaveRecords =
      view.remote !== undefined ||
      view.archive?.mayHaveRecords(time) === true ||
      listRecordWindows(view, time).length > 0;
    return mayHaveRecords ? new SpanRecordReader(view, time, list) : null;
  }

  private constructor(view: SearchOptions, time: TimeRangeNs, list: SpanList) {
    this.#view = view;
    this.#time = time;
    this.#list = list;
  }

  /** Must receive each span that the list has accepted. */
  readonly addSpan: SpanVisitor = (scope, bytes, fields) => {
    const key = toJoinKey(scope, bytes, fields);
    const { startNs } = fields;
    if (startNs <= (this.#startsNs.get(key) ?? startNs)) this.#startsNs.set(key, startNs);
  };

  /** Adds the records of those spans to the list, and resolves with the gaps. */
  async read(): Promise<readonly Gap[]> {
    const view = this.#view;
    const time = this.#time;
    const remote = view.remote?.join;
    const ids = Buffer.from(Array.from(this.#startsNs.keys(), (key) => key.slice(0, traceIdBytes)).join(''), 'latin1');
    const batchBytes = Math.min(ids.length, (remote?.maxTraces ?? Infinity) * traceIdBytes);
    let isComplete = true;
    for (let start = 0; start < ids.length && isComplete; start += batchBytes) {
      const among = await view.executor.run(toTraceIdSet(ids.subarray(start, start + batchBytes)));
      isComplete = await (remote === undefined
        ? this.#readLogs(among)
        : runWaitingJob(view.executor, this.#readCells(remote, among)));
    }
    const { archive } = view;
    if (ids.length > 0 && isComplete && archive !== undefined)
      isComplete = await archive.withRows(time, view, (rows) => rows.visitSpanRecords(time, this.#addRecord));
    return isComplete ? [] : [{ kind: 'not-searched', reason: 'time' }];
  }

  #createRequest(among: TraceIdSet) {
    const { deadlineMs } = this.#view;
    return { condition: anyRecord, contents: 'records', time: this.#time, among, deadlineMs } as const;
  }

  async #readLogs(among: TraceIdSet): Promise<boolean> {
    const source = new LocalJoinSource(this.#view);
    return (await source.visit(this.#createRequest(among), { addSpan: this.#addRecord })).state === 'complete';
  }

  *#readCells(source: RemoteJoinSource, among: TraceIdSet): WaitingJob<boolean> {
    const { clock, deadlineMs } = this.#view;
    const rows = new Set<number>();
    const sink = createRowSink(among, (row) => void rows.add(row));
    if ((yield* waitFor(source.find(this.#createRequest(among), sink))).state !== 'complete') return false;
    const ids = Array.from(rows, (row) => Buffer.from(among.getId(row)));
    const fields = new SpanFields();
    for (let start = 0; start < ids.length; start += readConcurrency) {
      if (clock.monotonicMs() >= deadlineMs) return false;
      const reads = ids.slice(start, start + readConcurrency).map((id) => source.readTrace(id));
      for (const trace of yield* waitFor(Promise.all(reads)))
        for (const span of yield* trace.spans)
          for (const { origin, bytes } of getJoinedRecords(span.bytes) ?? []) {
            fields.read(bytes, 0, bytes.length);
            this.#addRecord(origin.scope, Buffer.from(bytes), fields);
            yield;
          }
    }
    return true;
  }

  readonly #addRecord: SpanVisitor = (scope, bytes, fields) => {
    const startNs = this.#startsNs.get(toJoinKey(scope, bytes, fields));
    if (startNs === undefined) return;
    const keyFields = this.#fields;
    keyFields.read(bytes, fields.start, fields.end);
    keyFields.startHigh = Number(startNs >> 32n);
    keyFields.startLow = Number(BigInt.asUintN(32, startNs));
    this.#list.add(scope, bytes, keyFields, () => encodeStoredSpan(scope, bytes.subarray(fields.start, fields.end)));
  };
}
