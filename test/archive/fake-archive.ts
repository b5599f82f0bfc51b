/**
 * A fake archive whose files are ranges of a log. Instead of running SQL, a search returns every trace that has a span
 * in the query's time range.
 */
import type {
  ArchiveReader,
  CandidateResult,
  CandidateQuery,
  ReadableArchive,
  TraceLocation,
} from '../../src/archive/archive-reader.ts';
import type { RemovedFile } from '../../src/archive/coverage.ts';
import { ArchiveFileError, type FileFault } from '../../src/common/archive-faults.ts';
import { toParquetKey } from '../../src/archive/file-name.ts';
import { tracesToJson } from '../../src/otlp/json/json-encode.ts';
import { asIndex } from '../../src/raft/types.ts';
import type { ArchivedFile } from '../../src/store/log/archive-record.ts';
import { parseNaiveSpans, type NaiveSpan } from '../query/naive-search.ts';

export interface FileRange {
  readonly first: number;
  readonly last: number;
  /** The timestamps of the first and last entry. */
  readonly firstMs: number;
  readonly lastMs: number;
  /** Encoded `TracesData` messages. */
  readonly messages: readonly Uint8Array[];
}

const getStartNs = (span: NaiveSpan): bigint => BigInt(span.startTimeUnixNano ?? 0);

export class FakeArchive implements ArchiveReader, ReadableArchive {
  readonly archivedFiles: readonly ArchivedFile[];
  readonly reader = this;
  /** The file names of each read or search request, separated by spaces. */
  readonly requests: string[] = [];
  isDown = false;
  /** The names of files that fail verification. */
  readonly corruptFileNames = new Set<string>();
  readonly #ranges: ReadonlyMap<string, FileRange & { readonly spans: readonly NaiveSpan[] }>;

  constructor(ranges: readonly FileRange[]) {
    const decodedRanges = ranges.map((range) => ({
      ...range,
      spans: range.messages.flatMap((message) => parseNaiveSpans(tracesToJson(message))),
    }));
    const nonEmptyRanges = decodedRanges.filter(({ spans }) => spans.length > 0);
    this.#ranges = new Map(nonEmptyRanges.map((range) => [String(range.first), range]));
    this.archivedFiles = nonEmptyRanges.map(({ first, last, firstMs, lastMs, spans, messages }) => {
      const startTimesNs = spans.map(getStartNs).toSorted((a, b) => (a < b ? -1 : a > b ? 1 : 0));
      return {
        ...{ name: String(first), first: asIndex(first), last: asIndex(last), firstMs, lastMs, spans: spans.length },
        earliestNanos: String(startTimesNs[0]),
        latestNanos: String(startTimesNs.at(-1)),
        bytes: messages.reduce((sum, { length }) => sum + length, 0),
        ...{ filterBytes: 0, sha256: '', filterSha256: '', cleanTo: asIndex(0) },
      };
    });
  }

  readonly files = async (): Promise<readonly ArchivedFile[]> => this.archivedFiles;
  currentFiles = (): Promise<readonly ArchivedFile[]> => this.files();

  readonly getCompleteFromMs = (): number => 0;
  readonly removedFiles = new Map<string, RemovedFile>();
  readonly getRemovedFiles = (): ReadonlyMap<string, RemovedFile> => this.removedFiles;
  readonly getUnadoptableFiles = (): never[] => [];
  readonly listPendingFiles = async (): Promise<never[]> => [];
  readonly getLostFiles = (): readonly ArchivedFile[] => [];

  readonly readLeaves = async (): Promise<null> => null;

  readonly inspect = async (): Promise<null> => null;

  readonly verify = async (file: ArchivedFile): Promise<readonly FileFault[]> => this.#getFaults(file);

  readonly listSizes = async (): Promise<ReadonlyMap<string, number>> => new Map();

  watch(): void {}

  #getFaults({ name }: ArchivedFile): readonly FileFault[] {
    return this.corruptFileNames.has(name) ? [{ name: toParquetKey(name), problem: 'corrupt', reason: '' }] : [];
  }

  /** Each file has one row group. */
  async locateTrace(traceId: Uint8Array, files: readonly ArchivedFile[]): Promise<readonly TraceLocation[]> {
    const id = Buffer.from(traceId).toString('hex');
    const locations = files.filter(({ name }) => this.#ranges.get(name)?.spans.some((span) => span.traceId === id));
    return locations.map((file) => ({ file, groups: [0] }));
  }

  async readTrace(_traceId: Uint8Array, locations: readonly TraceLocation[]): Promise<readonly Uint8Array[]> {
    this.#recordRequest(locations.map(({ file }) => file));
    const faults = locations.flatMap(({ file }) => this.#getFaults(file));
    if (faults.length > 0) throw new ArchiveFileError(faults.slice(0, 1));
    return locations.flatMap(({ file }) => this.#ranges.get(file.name)?.messages ?? []);
  }

  async findCandidates({ files, where, limit }: CandidateQuery): Promise<CandidateResult> {
    this.#recordRequest(files);
    const [fromMicros = 0n, toMicros = 0n] = [...where.matchAll(/TIMESTAMPTZ '([^']+)'/g)].map(([, text = '']) =>
      parseMicros(text),
    );
    const newestStartByTrace = new Map<string, bigint>();
    for (const { name } of files.filter((file) => !this.corruptFileNames.has(file.name)))
      for (const span of this.#ranges.get(name)?.spans ?? []) {
        const startMicros = getStartNs(span) / 1_000n;
        if (
          startMicros >= fromMicros &&
          startMicros <= toMicros &&
          startMicros > (newestStartByTrace.get(span.traceId) ?? -1n)
        )
          newestStartByTrace.set(span.traceId, startMicros);
      }
    const traces = [...newestStartByTrace].map(([traceId, startMicros]) => ({
      traceId,
      latestStartNs: startMicros * 1_000n + 999n,
    }));
    return {
      traces: traces.toSorted((a, b) => (a.latestStartNs > b.latestStartNs ? -1 : 1)).slice(0, limit),
      skipped: files.flatMap((file) => this.#getFaults(file)),
    };
  }

  async close(): Promise<void> {}

  #recordRequest(files: readonly ArchivedFile[]): void {
    if (this.isDown) throw new Error('the bucket cannot be reached');
    this.requests.push(files.map(({ name }) => name).join(' '));
  }
}

/** Parses a timestamp such as `2026-12-17T14:00:00.123456+00` into microseconds since the epoch. */
const parseMicros = (text: string): bigint =>
  BigInt(Date.parse(`${text.slice(0, 23)}Z`)) * 1_000n + BigInt(text.slice(23, 26));
