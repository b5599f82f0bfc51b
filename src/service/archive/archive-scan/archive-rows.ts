/** Reads the rows of archive files that a view may see, and records the files that are faulty. */
import {
  type ArchiveReader,
  type ArchiveScanner,
  type RowQuery,
  type TimeBuckets,
  UnindexedFilesError,
} from '../../../archive/archive-reader.ts';
import { overlapsTime } from '../../../archive/file-list.ts';
import { selectFiles } from '../../../archive/file-name.ts';
import { type FileFault, listSkippedFiles } from '../../../common/archive-faults.ts';
import { nsPerMs } from '../../../common/units.ts';
import { readTenant } from '../../../otlp/provenance.ts';
import { toStoredRecordCondition } from '../../../query/filter/stored-record-condition.ts';
import { everySpan, type SpanCondition } from '../../../query/language/query.ts';
import { everyRecord } from '../../../query/language/record-condition.ts';
import type { ReadView } from '../../../query/read-view.ts';
import type { ArchivedRows } from '../../../query/scan/span-scan.ts';
import { OpenBlockCache } from '../../../query/spans/block-cache.ts';
import type { SpanSlice, SpanVisitor } from '../../../query/spans/span-slice.ts';
import { listMessageSlices, readTraceSpans } from '../../../query/spans/trace-spans.ts';
import { toPortableCondition } from '../../../query/tasks/portable-condition.ts';
import { visitSpanBatch } from '../../../query/tasks/span-batch.ts';
import { allTime, type TimeRangeNs, toRecordTimeRange } from '../../../query/time/time-range.ts';
import type { BlockScope } from '../../../store/blocks/scope-table.ts';
import type { ArchivedFile } from '../../../store/log/archive-record.ts';

export interface RowSource {
  readonly reader: Pick<ArchiveReader, 'locateTrace' | 'readTrace'>;
  readonly scanner: ArchiveScanner;
  readonly files: readonly ArchivedFile[];
}

/** Returns the files of log records whose spans can start in the time range (rule S6). */
export function selectRecordFiles(files: readonly ArchivedFile[], time: TimeRangeNs): ArchivedFile[] {
  const recordTime = toRecordTimeRange(time);
  return selectFiles(files, 'records').filter(
    (file) => BigInt(file.lastMs) * nsPerMs >= recordTime.fromNs || overlapsTime(file, recordTime),
  );
}

/** The reading process cannot evaluate every condition. */
export function toPrefilter(condition: SpanCondition): RowQuery['condition'] {
  const portable = toPortableCondition(condition);
  return portable.isExact ? portable : toPortableCondition(everySpan);
}

type RowSelection = Parameters<ArchivedRows['visit']>[0];

export class ArchiveRows implements ArchivedRows {
  /** The files that could not be read, by name. */
  readonly faults = new Map<string, FileFault>();
  readonly view: ReadView;
  readonly files: readonly ArchivedFile[];
  readonly #source: RowSource;
  readonly #blockCache: OpenBlockCache;

  constructor(view: ReadView, source: RowSource) {
    this.view = view;
    this.files = source.files;
    this.#source = source;
    this.#blockCache = new OpenBlockCache(view.codec);
  }

  /** Resolves with null if the file is faulty. */
  listBuckets(file: ArchivedFile, buckets: TimeBuckets): Promise<readonly Uint32Array[] | null> {
    return this.#skipIfFaulty(this.#source.scanner.listBuckets(file, buckets));
  }

  /** Skips deleted and hidden rows. Resolves with false if the file has no such row group, or is faulty. */
  async visitGroup(query: RowQuery, contents: 'spans' | 'records', visit: SpanVisitor): Promise<boolean> {
    const batch = await this.#skipIfFaulty(this.#source.scanner.readRows(query));
    if (batch === null) return false;
    const { allowsScope } = this.view.visibility.select(contents);
    const tombstones = this.view.getTombstones();
    await this.view.executor.run(
      visitSpanBatch(batch, (scope, bytes, fields) => {
        if (allowsScope(scope) && tombstones?.has(bytes, fields.traceIdOffset, readTenant(scope)) !== true)
          visit(scope, bytes, fields);
      }),
    );
    return true;
  }

  /** Resolves with false after a timeout. */
  async visitFiles(
    files: readonly ArchivedFile[],
    { contents, condition, time }: RowSelection,
    visit: SpanVisitor,
    isDone: () => boolean = () => false,
  ): Promise<boolean> {
    const { clock, deadlineMs } = this.view;
    const prefilter = toPrefilter(contents === 'records' ? toStoredRecordCondition(condition) : condition);
    const query = { time, condition: prefilter, joinedTraces: new Float64Array(0) };
    for (const file of files)
      for (let group = 0; !isDone(); group += 1) {
        if (clock.monotonicMs() >= deadlineMs) return false;
        if (!(await this.visitGroup({ ...query, file, group }, contents, visit))) break;
      }
    return true;
  }

  visit(selection: RowSelection, visit: SpanVisitor, isDone: () => boolean): Promise<boolean> {
    const files = selectFiles(this.files, selection.contents).filter((file) => overlapsTime(file, selection.time));
    return this.visitFiles(files, selection, visit, isDone);
  }

  visitSpanRecords(spanTime: TimeRangeNs, visit: SpanVisitor): Promise<boolean> {
    const selection = { contents: 'records', condition: everyRecord, time: allTime } as const;
    return this.visitFiles(selectRecordFiles(this.files, spanTime), selection, visit);
  }

  async readTrace(traceId: Uint8Array): Promise<SpanSlice[]> {
    const { view } = this;
    const { reader, files } = this.#source;
    const locations = (await this.#skipIfFaulty(reader.locateTrace(traceId, files))) ?? [];
    const messages = locations.length === 0 ? null : await this.#skipIfFaulty(reader.readTrace(traceId, locations));
    const { allowsScope } = view.visibility.select('both');
    const isVisible = (scope: BlockScope): boolean =>
      allowsScope(scope) && view.getTombstones()?.has(traceId, 0, readTenant(scope)) !== true;
    const archived = await view.executor.run(listMessageSlices(messages ?? [], traceId, isVisible));
    return view.executor.run(await readTraceSpans(view, traceId, this.#blockCache, Infinity, archived));
  }

  #skipIfFaulty<Result>(read: Promise<Result>): Promise<Result | null> {
    return read.catch((error: unknown) => {
      const faults = error instanceof UnindexedFilesError ? error.faults : listSkippedFiles(error);
      if (faults.length === 0) throw error;
      for (const fault of faults) this.faults.set(fault.name, fault);
      return null;
    });
  }
}
