/** The work of the reading process: filters, lookups by trace ID, and searches with DuckDB. All of it reads verified bytes. */
import { mkdir, mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { parquetMetadataAsync } from 'hyparquet';
import { MiB, nsPerUs } from '../../common/units.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import type {
  ArchiveReader,
  CandidateResult,
  CandidateQuery,
  StoredContents,
  TraceLocation,
} from '../archive-reader.ts';
import { ArchiveFileError, type FileFault, listSkippedFiles } from '../../common/archive-faults.ts';
import { FilterReader } from '../filter-file.ts';
import { leavesOf } from './file-leaves.ts';
import { askDuckDb, findDuckDb } from './duckdb.ts';
import { buildTraceFilter, type FileBytes, readTrace } from './parquet/read-trace.ts';
import { copySparsely } from './parquet/sparse-copy.ts';
import { filterObject, type RecordedObject, spansObject, type VerifiedFiles } from './object-store/verified-files.ts';

/** Row groups that were read last. Many traces of a search lie in the same one. */
const keptBytesMax = 48 * MiB;

export interface FileReaderOptions {
  readonly files: VerifiedFiles;
  /** The program; null: it is on the PATH. */
  readonly duckdb: string | null;
  /** A directory for copies of files while they are searched. */
  readonly scratch: string;
}

export class FileReader implements Pick<ArchiveReader, 'readTrace' | 'readLeaves' | 'findCandidates' | 'inspect'> {
  readonly #options: FileReaderOptions;
  readonly #kept = new BoundedCache<string, Promise<Uint8Array>>(keptBytesMax);
  #reading: Promise<unknown> = Promise.resolve();

  constructor(options: FileReaderOptions) {
    this.#options = options;
  }

  /**
   * The part of the filter that nodes take into their tables: which row groups may have a trace. If the stored filter has
   * a fault, this part is derived from the Parquet file.
   */
  async filter(file: ArchivedFile): Promise<Uint8Array> {
    const filter = await this.#options.files.readWhole(filterObject(file)).catch((error: unknown) => {
      if (!(error instanceof ArchiveFileError)) throw error;
      return buildTraceFilter(this.#bytesOf(file, false));
    });
    return filter.subarray(0, new FilterReader(filter, `the filter ${file.name}`).bytes);
  }

  /** One trace after the other: the rows of a few row groups would fill the memory. */
  async readTrace(traceId: Uint8Array, places: readonly TraceLocation[]): Promise<readonly Uint8Array[]> {
    // Before it is this lookup's turn, so that other lookups do not wait for the download of a large file.
    await Promise.all(places.map(({ file }) => this.#options.files.prepare(spansObject(file))));
    const found = this.#reading.then(() =>
      Promise.all(places.map(({ file, groups }) => readTrace(this.#bytesOf(file, true), traceId, groups))),
    );
    this.#reading = found.catch(() => undefined);
    return (await found).filter((message) => message !== null);
  }

  readLeaves(file: ArchivedFile): Promise<Uint8Array | null> {
    return leavesOf(this.#options.files, file);
  }

  /** The only call that reads unverified bytes. It returns nothing of their spans but the number. */
  async inspect(file: ArchivedFile): Promise<StoredContents | null> {
    const { files } = this.#options;
    const { key } = spansObject(file);
    const found = await files.download(key, () => undefined);
    if (found === null) return null;
    const slice = async (start: number, end = found.bytes): Promise<ArrayBuffer> =>
      new Uint8Array((await files.place.read(key, start, end)) ?? []).buffer;
    const metadata = await parquetMetadataAsync({ byteLength: found.bytes, slice }).catch(() => null);
    return { ...found, spans: metadata && Number(metadata.num_rows) };
  }

  /** DuckDB reads copies of the columns that the condition needs, also for a directory, because it cannot verify a file. */
  async findCandidates({ files, where, limit, signal }: CandidateQuery): Promise<CandidateResult> {
    const program = await findDuckDb(this.#options.duckdb);
    const { scratch } = this.#options;
    await mkdir(scratch, { recursive: true });
    const directory = await mkdtemp(join(scratch, 'search-'));
    try {
      const paths: string[] = [];
      const skipped: FileFault[] = [];
      const isNeeded = (column: string): boolean => isUsed(column, where);
      for (const file of files) {
        signal.throwIfAborted();
        const path = join(directory, `${file.name.replaceAll('/', ' ')}.parquet`);
        try {
          await copySparsely(this.#bytesOf(file, false), path, { isNeeded, signal });
          paths.push(path);
        } catch (error) {
          if (!(error instanceof ArchiveFileError)) throw error;
          skipped.push(...listSkippedFiles(error));
        }
      }
      if (paths.length === 0) return { traces: [], skipped };
      const list = paths.map((path) => `'${path.replaceAll("'", "''")}'`).join(', ');
      const sql = `SELECT TraceId, max(epoch_us(Timestamp)) AS newest
        FROM read_parquet([${list}], hive_partitioning = false) WHERE ${where}
        GROUP BY TraceId ORDER BY newest DESC, TraceId LIMIT ${limit}`;
      const rows = await askDuckDb({ program, sql, directory, signal });
      const traces = rows.map(([traceId = '', us = '0']) => ({
        traceId,
        newestNs: BigInt(us) * nsPerUs + nsPerUs - 1n,
      }));
      return { traces, skipped };
    } finally {
      await rm(directory, { recursive: true, force: true });
    }
  }

  #bytesOf(file: ArchivedFile, isKept: boolean): FileBytes {
    const object = spansObject(file);
    return {
      byteLength: file.bytes,
      slice: async (start, end = file.bytes) => {
        const found = await (isKept ? this.#keep(object, start, end) : this.#options.files.read(object, start, end));
        return found.buffer.slice(found.byteOffset, found.byteOffset + found.length) as ArrayBuffer;
      },
    };
  }

  #keep(object: RecordedObject, start: number, end: number): Promise<Uint8Array> {
    const name = `${object.sha256} ${start} ${end}`;
    const cached = this.#kept.get(name);
    if (cached !== undefined) return cached;
    // A copy, because a view would retain the whole blocks around a short range.
    const bytes = this.#options.files.read(object, start, end).then((view) => new Uint8Array(view));
    this.#kept.set(name, bytes, end - start);
    bytes.catch(() => this.#kept.delete(name));
    return bytes;
  }
}

/** A text in the condition can have the name of a column, too. That costs only some bytes. */
const isUsed = (column: string, where: string): boolean =>
  column === 'TraceId' || column === 'Timestamp' || where.includes(column);
