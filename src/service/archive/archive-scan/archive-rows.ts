/** Reads the rows of archive files that a view may see, and records the files that are faulty. */
import {
  type ArchiveReader,
  type ArchiveScanner,
  type RowQuery,
  type TimeBuckets,
  UnindexedFilesError,
} from '../../../archive/archive-reader.ts';
import { type FileFault, listSkippedFiles } from '../../../common/archive-faults.ts';
import { readTenant } from '../../../otlp/provenance.ts';
import type { ReadView } from '../../../query/read-view.ts';
import { OpenBlockCache } from '../../../query/spans/block-cache.ts';
import type { SpanSlice, SpanVisitor } from '../../../query/spans/span-slice.ts';
import { listMessageSlices, readTraceSpans } from '../../../query/spans/trace-spans.ts';
import { visitSpanBatch } from '../../../query/tasks/span-batch.ts';
import type { BlockScope } from '../../../store/blocks/scope-table.ts';
import type { ArchivedFile } from '../../../store/log/archive-record.ts';

export interface RowSource {
  readonly reader: Pick<ArchiveReader, 'locateTrace' | 'readTrace'>;
  readonly scanner: ArchiveScanner;
  readonly files: readonly ArchivedFile[];
}

export class ArchiveRows {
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

  /** Reads a whole trace from the archive and the log. */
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
