/**
 * Implements the operations of the reading process: reading filters, looking up traces by ID, and searching with
 * DuckDB. Spans are read only from verified bytes. `ArchiveReader` documents the operations.
 */
import { mkdtemp, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { parquetMetadataAsync } from 'hyparquet';
import { KiB, MiB, nsPerUs } from '../../common/units.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import { createMutex } from '../../platform/semaphore.ts';
import type { SpanBatch } from '../../query/tasks/span-batch.ts';
import type { Fingerprint } from '../../store/blocks/fingerprint.ts';
import type { HeldTrace } from '../../store/log/hold-list.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import type {
  CandidateResult,
  CandidateQuery,
  RowQuery,
  StoredContents,
  TimeBuckets,
  TraceLocation,
} from '../archive-reader.ts';
import { ArchiveFileError, type FileFault, listSkippedFiles } from '../../common/archive-faults.ts';
import { getContentKind, parquetPrefixes } from '../file-name.ts';
import { FilterReader } from '../filter-file.ts';
import { parseObjectKey } from '../sweep.ts';
import { createDataSubdirectory } from '../../platform/real/private-files.ts';
import { readMerkleLeaves } from './merkle-leaves.ts';
import { runDuckDbQuery, findDuckDb } from './duckdb.ts';
import { defaultProvenanceSql, findProvenanceMismatch, hasProvenanceColumns } from './parquet/provenance-columns.ts';
import { type FileBytes, openUnverified } from './parquet/file-bytes.ts';
import { buildTraceFilter, readTraceIdentities, readTraceFromFile } from './parquet/read-trace.ts';
import { copySparsely } from './parquet/sparse-copy.ts';
import { toFilterObject, type RecordedObject, toParquetObject, type VerifyingReader } from './verifying-reader.ts';

/** Size of the cache of recently read row groups. Many traces of one search are in the same row group. */
const maxCacheBytes = 48 * MiB;
/** Every cached range counts as at least this large. Otherwise, replaced small files would stay cached for hours. */
const minCacheEntryBytes = 512 * KiB;

/** Loaded on demand, because lookups need neither Arrow nor the query engine. */
const loadGroupScan = () => import('./parquet/group-scan.ts');

export interface FileReaderOptions {
  readonly verifyingReader: VerifyingReader;
  /** The path of the DuckDB executable, or null to find one automatically. */
  readonly duckdb: string | null;
  /** Holds copies of files while they are being searched. */
  readonly scratchDirectory: string;
}

/** Returns a reader that supports every operation except `findCandidates`. */
export const createLookupReader = (verifyingReader: VerifyingReader): FileReader =>
  new FileReader({ verifyingReader, duckdb: null, scratchDirectory: '' });

export class FileReader {
  readonly #options: FileReaderOptions;
  readonly #cache = new BoundedCache<string, Promise<Uint8Array>>(maxCacheBytes);
  readonly #lookupMutex = createMutex();
  /** Bounds the memory for decoded row groups. */
  readonly #scanMutex = createMutex();

  constructor(options: FileReaderOptions) {
    this.#options = options;
  }

  /**
   * Returns the prefix of the filter, which lists the traces of each row group for the trace index. If the stored
   * filter is faulty, the prefix is rebuilt from the Parquet file.
   */
  async readFilterPrefix(file: ArchivedFile): Promise<Uint8Array> {
    const filter = await this.#options.verifyingReader.readAll(toFilterObject(file)).catch((error: unknown) => {
      if (!(error instanceof ArchiveFileError)) throw error;
      return buildTraceFilter(this.#openBytes(file, false));
    });
    return filter.subarray(0, new FilterReader(filter, `filter file ${file.name}`).prefixBytes);
  }

  async readFilter(file: ArchivedFile): Promise<FilterReader> {
    return new FilterReader(await this.readFilterPrefix(file), `filter file ${file.name}`);
  }

  /** Returns the IDs and tenants of the file's traces that have these fingerprints. */
  async identifyTraces(
    file: ArchivedFile,
    filter: FilterReader,
    fingerprints: ReadonlySet<Fingerprint>,
  ): Promise<readonly HeldTrace[]> {
    if (fingerprints.size === 0) return [];
    const groups = new Set<number>();
    for (const [fingerprint, group] of filter.listTraces()) if (fingerprints.has(fingerprint)) groups.add(group);
    return readTraceIdentities(this.#openBytes(file, false), groups, fingerprints);
  }

  /** Lookups run one at a time, because the decoded rows of a few row groups would exhaust memory. */
  async readTrace(traceId: Uint8Array, locations: readonly TraceLocation[]): Promise<readonly Uint8Array[]> {
    // Verify before queuing, so that other lookups do not wait for the download of a large file.
    await Promise.all(locations.map(({ file }) => this.#options.verifyingReader.ensureVerified(toParquetObject(file))));
    const messages = await this.#lookupMutex(() =>
      Promise.all(
        locations.map(({ file, groups }) =>
          readTraceFromFile(this.#openBytes(file, true), traceId, groups, getContentKind(file.name)),
        ),
      ),
    );
    return messages.filter((message) => message !== null);
  }

  async listBuckets(file: ArchivedFile, buckets: TimeBuckets): Promise<readonly Uint32Array[]> {
    return (await loadGroupScan()).listGroupBuckets(this.#openBytes(file, false), buckets);
  }

  async readRows(query: RowQuery): Promise<SpanBatch | null> {
    const { readGroupRows } = await loadGroupScan();
    await this.#options.verifyingReader.ensureVerified(toParquetObject(query.file));
    return this.#scanMutex(() => readGroupRows(this.#openBytes(query.file, false), query));
  }

  readLeaves(file: ArchivedFile): Promise<Uint8Array | null> {
    return readMerkleLeaves(this.#options.verifyingReader, file);
  }

  /** Checks the hashes of a file and its filter, and then that the file's columns are consistent. */
  async verify(file: ArchivedFile): Promise<readonly FileFault[]> {
    const { verifyingReader } = this.#options;
    const object = toParquetObject(file);
    const faults = await verifyingReader.verify(file);
    if (faults.some(({ name }) => name === object.key)) return faults;
    try {
      const mismatch = await findProvenanceMismatch(this.#openBytes(file, false));
      return mismatch === null ? faults : [verifyingReader.reportInconsistency(object, mismatch), ...faults];
    } catch (error) {
      if (!(error instanceof ArchiveFileError)) throw error;
      return [...listSkippedFiles(error), ...faults];
    }
  }

  /**
   * Describes the file as it is stored now. This is the only operation that reads unverified bytes, and it reveals
   * nothing about their spans except the count.
   */
  async inspect(file: ArchivedFile): Promise<StoredContents | null> {
    const { verifyingReader } = this.#options;
    const { key } = toParquetObject(file);
    const checksum = await verifyingReader.streamUnverified(key, () => undefined);
    if (checksum === null) return null;
    const bytes = openUnverified(verifyingReader.store, key, checksum.bytes);
    const metadata = await parquetMetadataAsync(bytes).catch(() => null);
    return { ...checksum, spans: metadata && Number(metadata.num_rows) };
  }

  async listSizes(): Promise<ReadonlyMap<string, number>> {
    const sizes = new Map<string, number>();
    for (const prefix of [...parquetPrefixes, 'filters/'])
      for await (const { key, bytes } of this.#options.verifyingReader.store.list(prefix))
        if (parseObjectKey(key) !== null) sizes.set(key, bytes);
    return sizes;
  }

  /**
   * Searches the files with DuckDB. DuckDB cannot verify files, so it reads verified copies of the required columns,
   * even if the archive is a local directory.
   */
  async findCandidates({ files, where, limit, signal }: CandidateQuery): Promise<CandidateResult> {
    const executablePath = await findDuckDb(this.#options.duckdb);
    const { scratchDirectory } = this.#options;
    await createDataSubdirectory(scratchDirectory);
    const directory = await mkdtemp(join(scratchDirectory, 'search-'));
    try {
      const copies: LocalCopy[] = [];
      const skippedFiles: FileFault[] = [];
      // A string literal in the predicate can also match a column name, which only copies an unneeded column.
      const isColumnNeeded = (name: string): boolean => ['TraceId', 'Timestamp'].includes(name) || where.includes(name);
      for (const file of files) {
        signal.throwIfAborted();
        const path = join(directory, `${file.name.replaceAll('/', ' ')}.parquet`);
        try {
          const metadata = await copySparsely(this.#openBytes(file, false), path, { isColumnNeeded, signal });
          copies.push({ path, hasProvenance: hasProvenanceColumns(metadata) });
        } catch (error) {
          if (!(error instanceof ArchiveFileError)) throw error;
          skippedFiles.push(...listSkippedFiles(error));
        }
      }
      if (copies.length === 0) return { traces: [], skipped: skippedFiles };
      const sql = `SELECT TraceId, max(epoch_us(Timestamp)) AS newest FROM (${buildScanSql(copies, where)})
        GROUP BY TraceId ORDER BY newest DESC, TraceId LIMIT ${limit}`;
      const rows = await runDuckDbQuery({ executablePath, sql, directory, signal });
      const traces = rows.map(([traceId = '', startUs = '0']) => ({
        traceId,
        latestStartNs: BigInt(startUs) * nsPerUs + nsPerUs - 1n,
      }));
      return { traces, skipped: skippedFiles };
    } finally {
      await rm(directory, { recursive: true, force: true });
    }
  }

  #openBytes(file: ArchivedFile, shouldCache: boolean): FileBytes {
    const object = toParquetObject(file);
    return {
      byteLength: file.bytes,
      slice: async (start, end = file.bytes) => {
        const bytes = await (shouldCache
          ? this.#readCached(object, start, end)
          : this.#options.verifyingReader.read(object, start, end));
        return bytes.buffer.slice(bytes.byteOffset, bytes.byteOffset + bytes.length) as ArrayBuffer;
      },
    };
  }

  #readCached(object: RecordedObject, start: number, end: number): Promise<Uint8Array> {
    const cacheKey = `${object.sha256} ${start} ${end}`;
    const cachedBytes = this.#cache.get(cacheKey);
    if (cachedBytes !== undefined) return cachedBytes;
    // Copy the range, because a view would retain the whole digest blocks that contain it.
    const bytes = this.#options.verifyingReader.read(object, start, end).then((view) => new Uint8Array(view));
    this.#cache.set(cacheKey, bytes, Math.max(end - start, minCacheEntryBytes));
    bytes.catch(() => this.#cache.delete(cacheKey));
    return bytes;
  }
}

interface LocalCopy {
  readonly path: string;
  readonly hasProvenance: boolean;
}

/** Selects the matching rows. All files of one `read_parquet` call must have the columns that the predicate uses. */
const buildScanSql = (copies: readonly LocalCopy[], where: string): string =>
  Array.from(
    Map.groupBy(copies, ({ hasProvenance }) => hasProvenance),
    ([hasProvenance, group]) => {
      const pathList = group.map(({ path }) => `'${path.replaceAll("'", "''")}'`).join(', ');
      const readFilesSql = `read_parquet([${pathList}], hive_partitioning = false)`;
      const source = hasProvenance ? readFilesSql : `(SELECT *, ${defaultProvenanceSql} FROM ${readFilesSql})`;
      return `SELECT TraceId, Timestamp FROM ${source} WHERE ${where}`;
    },
  ).join(' UNION ALL ');
