/** Reads the index of one run on a worker, and presents each of its parts as a segment. */
import type { Codec } from '../../platform/codec.ts';
import { type WaitingJob, waitFor } from '../../platform/waiting-job.ts';
import { decodeScopes } from '../blocks/frame-writer.ts';
import { getScope } from '../blocks/scope-table.ts';
import { toScopeColumn } from '../segments/columns.ts';
import { runColumns } from '../segments/run-columns.ts';
import { assertFullyRead, decompressSection } from '../segments/scan-index-format.ts';
import {
  type Column,
  ColumnUnavailableError,
  type IndexedPart,
  type ScanColumnCache,
  type SegmentIdentity,
  SegmentReader,
} from '../segments/segment.ts';
import { VarintReader } from '../varint.ts';
import { listChunks, RunDirectory, type RunLayout, sliceChunks } from './run-format.ts';

export interface RunSource {
  readonly codec: Codec;
  readonly columns: ScanColumnCache;
  /** Resolves with null if the index is gone or corrupt. */
  readonly readChunks: (chunks: readonly number[]) => Promise<readonly Uint8Array[] | null>;
  /** The columns that the scan has needed so far. They are requested together, so a part usually waits only once. */
  readonly usedColumns: Set<string>;
}

interface RunHeader extends Column {
  readonly directory: RunDirectory;
  /** Per part. */
  readonly scopes: readonly IndexedPart['scopes'][];
}

const headerKey = 'header';
const noBytes = new Uint8Array(0);

/** Its jobs throw `ColumnUnavailableError` or `CorruptionError` if the scan must read the packs instead. */
export class RunReader {
  readonly #run: SegmentIdentity;
  readonly #source: RunSource;
  readonly #chunks = new Map<number, Uint8Array>();
  /** The sections that several parts read. */
  readonly #sharedSections = new Map<string, Uint8Array>();
  #header: RunHeader | undefined;

  constructor(run: SegmentIdentity, source: RunSource) {
    this.#run = run;
    this.#source = source;
    this.#header = source.columns.get(run, headerKey) as RunHeader | undefined;
  }

  *readLayout(): WaitingJob<RunLayout> {
    return (yield* this.#readHeader()).directory.layout;
  }

  *listParts(): WaitingJob<SegmentReader[]> {
    const { directory, scopes } = yield* this.#readHeader();
    return directory.layout.parts.map(({ slotCount, starts }, number) => {
      const readSection = (column: string, part?: number): WaitingJob<Uint8Array> =>
        part === undefined
          ? this.#readOwnSection(directory, column, number)
          : this.#readSharedSection(directory, column, part);
      const hasColumn = (column: string): boolean => directory.listSections(column) !== null;
      const part = { hasColumn, number, slotCount, starts, scopes: scopes[number] ?? [], readSection };
      return new SegmentReader(this.#run, { columns: this.#source.columns, part });
    });
  }

  *#readHeader(): WaitingJob<RunHeader> {
    if (this.#header !== undefined) return this.#header;
    const { codec, columns } = this.#source;
    // The scopes are the first section.
    yield* this.#fetch([0, 1]);
    const directory = new RunDirectory(this.#chunks.get(0) as Uint8Array, codec);
    const reader = new VarintReader(yield* this.#readSection(directory, runColumns.scopes, 0));
    const storedScopes = decodeScopes(reader);
    assertFullyRead(reader);
    const { scopes, memoryBytes } = yield* toScopeColumn(storedScopes, columns);
    this.#header = {
      directory,
      scopes: directory.layout.parts.map(({ scopeNumbers }) => Array.from(scopeNumbers, (n) => getScope(scopes, n))),
      memoryBytes: directory.memoryBytes + memoryBytes,
    };
    columns.add(this.#run, headerKey, this.#header);
    return this.#header;
  }

  *#readOwnSection(directory: RunDirectory, column: string, part: number): WaitingJob<Uint8Array> {
    const { usedColumns } = this.#source;
    const listMissing = (name: string): number[] => {
      const address = directory.find(name, part);
      return typeof address === 'string' ? [] : listChunks(address).filter((chunk) => !this.#chunks.has(chunk));
    };
    usedColumns.add(column);
    if (listMissing(column).length > 0) yield* this.#fetch([...usedColumns].flatMap(listMissing));
    return yield* this.#readSection(directory, column, part);
  }

  *#readSharedSection(directory: RunDirectory, column: string, part: number): WaitingJob<Uint8Array> {
    const key = `${part} ${column}`;
    let section = this.#sharedSections.get(key);
    if (section === undefined)
      this.#sharedSections.set(key, (section = yield* this.#readSection(directory, column, part)));
    return section;
  }

  *#readSection(directory: RunDirectory, column: string, part: number): WaitingJob<Uint8Array> {
    const address = directory.find(column, part);
    if (address === 'omitted') throw new ColumnUnavailableError();
    if (address === 'empty' || address.rawBytes === 0) return noBytes;
    yield* this.#fetch(listChunks(address));
    const stored = sliceChunks(address, (chunk) => this.#chunks.get(chunk) as Uint8Array);
    return decompressSection(stored, address.rawBytes, this.#source.codec);
  }

  *#fetch(chunks: readonly number[]): WaitingJob<void> {
    const missing = [...new Set(chunks)].filter((chunk) => !this.#chunks.has(chunk));
    if (missing.length === 0) return;
    const results = yield* waitFor(this.#source.readChunks(missing));
    if (results === null) throw new ColumnUnavailableError();
    for (const [position, chunk] of missing.entries()) this.#chunks.set(chunk, results[position] as Uint8Array);
  }
}
