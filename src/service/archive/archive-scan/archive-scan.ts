/**
 * Scans the archive together with the log, and visits each span once (rule S12 in docs/protocol.md).
 *
 * The time range is divided by start time, which all versions of a span share. Where the archive has spans, the rows of
 * both sources pass through one `CopyFilter`, and are joined with the log records of both. Elsewhere, the log is scanned
 * as usual. An entry that expires meanwhile is thus neither missed nor counted twice, provided that its file is read.
 */
import { overlapsTime } from '../../../archive/file-list.ts';
import { selectFiles } from '../../../archive/file-name.ts';
import { badRequest } from '../../../common/errors.ts';
import { limits } from '../../../common/limits.ts';
import { nsPerUs } from '../../../common/units.ts';
import { traceIdBytes } from '../../../otlp/constants.ts';
import { RecordJoiner } from '../../../otlp/logs/record-joiner.ts';
import { isRecordScope } from '../../../otlp/logs/stored-record.ts';
import { SpanFields } from '../../../otlp/span-fields.ts';
import { formatVersionId, isFinished } from '../../../otlp/span-versions.ts';
import { compileSpanCondition, type SpanMatcher } from '../../../query/filter/span-matcher.ts';
import { toStoredRecordCondition } from '../../../query/filter/stored-record-condition.ts';
import { toTraceIdSet } from '../../../query/join/trace-table.ts';
import { reportOmittedRecords } from '../../../query/records/joined-records.ts';
import { toRecordCondition, withoutRecordTests } from '../../../query/language/record-condition.ts';
import type { ReadView } from '../../../query/read-view.ts';
import { listRecordWindows } from '../../../query/records/record-windows.ts';
import { type ScanEnd, scanSpans, SpanScan, type SpanSelection } from '../../../query/scan/span-scan.ts';
import type { SpanSink } from '../../../query/scan/span-sink.ts';
import { type SpanSlice, type SpanVisitor, visitEachSpan } from '../../../query/spans/span-slice.ts';
import { joinSpan } from '../../../query/spans/trace-spans.ts';
import type { ColumnParams } from '../../../query/tasks/column-task.ts';
import { allTime, intersectTimeRanges, type TimeRangeNs } from '../../../query/time/time-range.ts';
import { computeFingerprint } from '../../../store/blocks/fingerprint.ts';
import type { ArchivedFile } from '../../../store/log/archive-record.ts';
import { type ArchiveRows, selectRecordFiles, toPrefilter } from './archive-rows.ts';
import { CopyFilter, type RowHandler } from './copy-filter.ts';

interface RowGroup {
  readonly file: ArchivedFile;
  readonly group: number;
  readonly buckets: Uint32Array;
}

/** Spans with a wrong clock can scatter the archive over the time of the log. Each range costs two scans. */
const maxArchivedRanges = 32;
/** The share of the progress that reading the start times takes. */
const planningShare = 0.1;

/** Runs one scan. */
export class ArchiveScan {
  readonly #view: ReadView;
  readonly #rows: ArchiveRows;
  readonly #selection: SpanSelection;
  readonly #matcher: SpanMatcher;
  readonly #joiner = new RecordJoiner({ mergesExceptions: false });
  /** The fingerprints of the traces that have relevant log records. */
  readonly #joinedTraces = new Set<number>();
  readonly #joinedFields = new SpanFields();

  constructor(rows: ArchiveRows, selection: SpanSelection) {
    this.#view = rows.view;
    this.#rows = rows;
    this.#selection = selection;
    this.#matcher = compileSpanCondition(selection.condition);
  }

  async run(sink: SpanSink, isDone: () => boolean): Promise<ScanEnd> {
    const { files } = this.#rows;
    const { condition, time } = this.#selection;
    const { progress, executor, clock, deadlineMs } = this.#view;
    const spanFiles = selectFiles(files, 'spans').filter((file) => overlapsTime(file, time));
    const shouldStop = (): boolean => isDone() || clock.monotonicMs() >= deadlineMs;
    progress?.expectScans(1);
    const reportProgress = progress?.beginScan();
    const recordedIds = await this.#loadRecords(selectRecordFiles(files, time), spanFiles.length > 0, shouldStop);
    const handler: RowHandler = {
      add: (scope, bytes, fields) => this.#visitIfMatching(sink.addSpan, scope, bytes, fields),
      matches: (scope, bytes, fields) => this.#visitIfMatching(null, scope, bytes, fields),
    };
    const copies = new CopyFilter(intersectTimeRanges(time, findBounds(spanFiles, time)), this.#selection, handler);
    const groups: RowGroup[] = [];
    for (const [position, file] of spanFiles.entries()) {
      if (shouldStop()) break;
      const bucketsByGroup = await this.#rows.listBuckets(file, copies.buckets);
      for (const [group, buckets] of bucketsByGroup?.entries() ?? [])
        if (buckets.length > 0) copies.expect(groups.push({ file, group, buckets }), buckets);
      reportProgress?.((planningShare * (position + 1)) / spanFiles.length);
      await executor.run(yieldOnce());
    }
    const addRow: SpanVisitor = (scope, bytes, fields) => copies.visitOnce(scope, bytes, fields);
    const ends = await this.#scanLog(
      copies.listRanges(maxArchivedRanges),
      recordedIds,
      { sink, addRow: copies.visitLogRow },
      isDone,
    );
    const query = { time, condition: toPrefilter(condition), joinedTraces: Float64Array.from(this.#joinedTraces) };
    for (const [position, { file, group, buckets }] of groups.entries()) {
      if (shouldStop()) break;
      await this.#rows.visitGroup({ ...query, file, group }, 'spans', addRow);
      await executor.run(copies.finish(position + 1, buckets));
      reportProgress?.(planningShare + ((1 - planningShare) * (position + 1)) / groups.length);
      await progress?.updatePartial();
    }
    for (const span of copies.unfinishedSpans) if (!shouldStop()) await this.#addUnlessFinished(span, handler);
    const isTimedOut = clock.monotonicMs() >= deadlineMs || ends.some(({ searchedToNs }) => searchedToNs !== null);
    return {
      searchedToNs: isTimedOut ? time.toNs : null,
      hasUnresolvedCopies: ends.some(({ hasUnresolvedCopies }) => hasUnresolvedCopies),
      maxCopies: ends.reduce((sum, { maxCopies }) => sum + maxCopies, 0),
      disputedTraceId: copies.disputedTraceId,
    };
  }

  /** The scan has only seen the versions that meet its condition. */
  async #addUnlessFinished({ scope, bytes, start, end }: SpanSlice, handler: RowHandler): Promise<void> {
    const fields = new SpanFields();
    fields.read(bytes, start, end);
    const id = formatVersionId(scope, bytes, fields);
    const spans = await this.#rows.readTrace(bytes.subarray(fields.traceIdOffset, fields.traceIdOffset + traceIdBytes));
    const finishedIds = new Set<string>();
    await this.#view.executor.run(
      visitEachSpan(spans, (otherScope, otherBytes, other) => {
        if (!isRecordScope(otherScope) && isFinished(other))
          finishedIds.add(formatVersionId(otherScope, otherBytes, other));
      }),
    );
    if (!finishedIds.has(id)) handler.add(scope, bytes, fields);
  }

  /** Fills the joiner. Resolves with the concatenated IDs of the traces that have relevant records in the archive. */
  async #loadRecords(
    files: readonly ArchivedFile[],
    hasSpanFiles: boolean,
    shouldStop: () => boolean,
  ): Promise<Buffer> {
    const { condition, visitedRecords = condition, time } = this.#selection;
    const operands = [...new Set([condition, visitedRecords])];
    const records = toRecordCondition({ kind: 'or', operands }, { includesNegated: true });
    if (records === null) return Buffer.alloc(0);
    const addRecord: SpanVisitor = (scope, bytes, { start, end, traceIdOffset }) => {
      this.#joiner.add(scope, Buffer.from(bytes.subarray(start, end)));
      this.#joinedTraces.add(computeFingerprint(bytes, traceIdOffset));
      if (this.#joiner.bytes > limits.archiveScanRecordBytesMax)
        throw badRequest(
          'too many log records have the attributes of this query to join them with archived spans: query the files with SQL',
          { limit: 'archiveScanRecordBytesMax' },
        );
    };
    const ids = new Set<string>();
    const matcher = compileSpanCondition(toStoredRecordCondition(records));
    const addArchivedRecord: SpanVisitor = (scope, bytes, fields) => {
      if (!matcher.forScope(scope).matches(bytes, fields)) return;
      addRecord(scope, bytes, fields);
      ids.add(bytes.toString('latin1', fields.traceIdOffset, fields.traceIdOffset + traceIdBytes));
    };
    await this.#rows.visitFiles(
      files,
      { contents: 'records', condition: records, time: allTime },
      addArchivedRecord,
      shouldStop,
    );
    const scan = new SpanScan(this.#view, records, allTime, { contents: 'records' });
    for (const window of hasSpanFiles || ids.size > 0 ? listRecordWindows(this.#view, time) : [])
      if (!shouldStop()) await scan.visit(await scan.findCandidates(window), addRecord);
    return Buffer.from([...ids].join(''), 'latin1');
  }

  /** Outside the archived ranges, only the traces that have archived log records are read as rows. */
  async #scanLog(
    archivedRanges: readonly TimeRangeNs[],
    recordedIds: Buffer,
    { sink, addRow }: { readonly sink: SpanSink; readonly addRow: SpanVisitor },
    isDone: () => boolean,
  ): Promise<ScanEnd[]> {
    const [{ condition, time }, { executor, progress }] = [this.#selection, this.#view];
    const traceIds = recordedIds.length === 0 ? null : await executor.run(toTraceIdSet(recordedIds));
    const rows = {
      condition: this.#joiner.isEmpty ? condition : withoutRecordTests(condition),
      contents: 'spans',
      keepsVersions: this.#selection.keepsVersions,
    } as const;
    const otherRanges = [...archivedRanges, null].map((range, position) => ({
      fromNs: (archivedRanges[position - 1]?.toNs ?? time.fromNs - 1n) + 1n,
      toNs: (range?.fromNs ?? time.toNs + 1n) - 1n,
    }));
    const scans = [
      ...archivedRanges.map((range) => ({ selection: { ...rows, time: range }, visit: addRow })),
      ...otherRanges.flatMap((range) => [
        {
          selection: {
            ...this.#selection,
            time: range,
            ...(traceIds && { traces: { mode: 'except', traceIds } as const }),
          },
          visit: narrowSink(sink, range),
        },
        ...(traceIds
          ? [{ selection: { ...rows, time: range, traces: { mode: 'only', traceIds } as const }, visit: addRow }]
          : []),
      ]),
    ].filter(
      ({ selection }) => selection.time.fromNs <= selection.time.toNs && this.#view.windows(selection.time).length > 0,
    );
    progress?.expectScans(scans.length - 1);
    const ends: ScanEnd[] = [];
    for (const { selection, visit } of scans)
      ends.push(await scanSpans({ ...selection, isDistinct: true }, this.#view, visit, isDone));
    return ends;
  }

  #visitIfMatching(visit: SpanVisitor | null, ...[scope, bytes, fields]: Parameters<SpanVisitor>): boolean {
    const joined = this.#joiner.isEmpty ? null : joinSpan(this.#joiner, scope, bytes, fields);
    if (joined !== null) {
      reportOmittedRecords([joined], this.#view.onOmittedRecords);
      this.#joinedFields.read(joined.bytes, joined.start, joined.end);
    }
    const span =
      joined === null ? ([scope, bytes, fields] as const) : ([joined.scope, joined.bytes, this.#joinedFields] as const);
    const isMatch = this.#matcher.forScope(span[0]).matches(span[1], span[2]);
    if (isMatch) visit?.(...span);
    return isMatch;
  }
}

/** Columns are selected by the time range of the sink's grid, and not by that of the scan. */
const narrowSink = (sink: SpanSink, time: TimeRangeNs): SpanSink => ({
  addSpan: sink.addSpan,
  get columns() {
    const { columns } = sink;
    if (columns === undefined) return undefined;
    const params = columns.params as ColumnParams;
    return {
      ...columns,
      params: { ...params, grid: { ...params.grid, time: intersectTimeRanges(params.grid.time, time) } },
    };
  },
});

/** Lets a long query end its slice, or be canceled. */
function* yieldOnce(): Generator<void, void, void> {
  yield;
}

/** The bounds include the versions in the log, which can start up to a microsecond apart. */
const findBounds = (files: readonly ArchivedFile[], time: TimeRangeNs): TimeRangeNs =>
  files.length === 0
    ? time
    : {
        fromNs: files.map(({ earliestNanos }) => BigInt(earliestNanos)).reduce((a, b) => (a < b ? a : b)) - nsPerUs,
        toNs: files.map(({ latestNanos }) => BigInt(latestNanos)).reduce((a, b) => (a > b ? a : b)) + nsPerUs,
      };
