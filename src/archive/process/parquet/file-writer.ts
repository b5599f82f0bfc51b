/** Writes one archive file. The output is deterministic: the same spans in the same order produce the same bytes. */
import { createHash } from 'node:crypto';
import { openAsBlob } from 'node:fs';
import { type FileHandle, open, rename, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { MiB } from '../../../common/units.ts';
import { toDiskError, withDiskErrors } from '../../../platform/real/system-error.ts';
import { encodeArrowStream } from './arrow-table.ts';
import type { FileContentKind } from '../../file-name.ts';
import { FilterBuilder } from '../../filter-file.ts';
import { LeafBuilder } from '../../proofs/trace-leaves.ts';
import { privateFileMode } from '../../../platform/real/private-files.ts';
import { encodeParquet } from './parquet.ts';
import { needsProvenanceColumns } from './provenance-columns.ts';
import {
  splitIntoBatches,
  type SpanBatch,
  type SpanRow,
  type RowGroup,
  type RowGroupOptions,
  buildRowGroups,
} from './row-groups.ts';
import { type ScopeValues, toScopeValues, ScopeColumns } from './scope-columns.ts';
import { RecordColumns } from './record-columns.ts';
import { type EncodedGroup, RowGroupJoiner } from './row-group-joiner.ts';
import { SpanColumns } from './span-columns.ts';
import { SpanRebuilder } from './span-form.ts';
import { SpanColumnDecoder } from './span-column-decoder.ts';
import { readStoredSpans } from './stored-spans.ts';
import { ArrowStringColumn } from './string-column.ts';

/**
 * Larger row groups compress better, but make trace lookups slower and more memory-hungry. Changing these values
 * changes the files, and all nodes of a cluster must write identical ones.
 */
const defaultGroupLimits = { maxGroupSpans: 50_000, maxGroupBytes: 16 * MiB };

export interface WrittenFile {
  readonly spans: number;
  readonly bytes: number;
  /** Both hashes are in hex. */
  readonly sha256: string;
  readonly md5: string;
  /** The earliest and latest span start times. */
  readonly earliestNanos: bigint;
  readonly latestNanos: bigint;
  readonly filter: Uint8Array;
  /** The leaves of the Merkle tree, or null if the file has none. */
  readonly leaves: Uint8Array | null;
}

export interface WriteOptions extends RowGroupOptions {
  /** The file's permissions. */
  readonly mode: number;
  /** Whether to build a Merkle tree. */
  readonly proofs: boolean;
  /** Selects the schema. All rows must be of this kind. */
  readonly kind: FileContentKind;
  /** See `ArchiveSettings`. */
  readonly omitsAttributeFilter: boolean;
}

/** A row group of another file, which is written without being decoded. */
export interface CopiedGroup extends Pick<WrittenFile, 'spans' | 'earliestNanos' | 'latestNanos'> {
  readonly encoded: EncodedGroup;
  readonly bytes: Uint8Array;
  /** Its fingerprints in the filter. */
  readonly traces: Uint8Array;
}

/**
 * Writes the spans to `path`, which must not exist. If there are no spans, returns null and leaves no file.
 *
 * The schema depends on all rows (provenance-columns.ts), but `spans` can be read only once. If the first row with a
 * tenant or writer follows row groups that were written without those columns, they are read back and written again.
 */
export async function writeParquetFile(
  path: string,
  spans: AsyncIterable<SpanBatch>,
  {
    proofs = false,
    kind = 'spans',
    mode = privateFileMode,
    omitsAttributeFilter = false,
    ...options
  }: Partial<WriteOptions> = {},
): Promise<WrittenFile | null> {
  const groupLimits = { ...defaultGroupLimits, ...options };
  const groups = buildRowGroups(spans, groupLimits);
  const partialPath = `${path}.partial`;
  let nextGroup = await groups.next();
  async function* takeGroupsWhile(predicate: (group: RowGroup) => boolean): AsyncGenerator<RowGroup, void, undefined> {
    for (; nextGroup.done !== true && predicate(nextGroup.value); nextGroup = await groups.next())
      yield nextGroup.value;
  }
  const write = (source: AsyncIterable<RowGroup>, hasProvenance: boolean): Promise<WrittenFile | null> =>
    writeRowGroups(path, mode, source, new TableBuilder({ kind, hasProvenance, proofs, omitsAttributeFilter }));
  try {
    const written = await write(
      takeGroupsWhile((group) => !needsProvenanceColumns(group)),
      false,
    );
    if (nextGroup.done === true) return written;
    if (written !== null) await withDiskErrors(path, () => rename(path, partialPath));
    async function* readAllGroups(): AsyncGenerator<RowGroup, void, undefined> {
      if (written !== null)
        yield* buildRowGroups(readStoredSpans(await openAsBlob(partialPath), { has: () => false }, kind), groupLimits);
      yield* takeGroupsWhile(() => true);
    }
    return await write(readAllGroups(), true);
  } finally {
    await groups.return();
    await rm(partialPath, { force: true });
  }
}

/** Like `writeParquetFile`, but with a given schema, and without Merkle leaves. Rejects with `SchemaMismatchError`. */
export const writeMixedGroups = (
  path: string,
  groups: AsyncIterable<RowGroup | CopiedGroup>,
  { mode, ...options }: Pick<WriteOptions, 'mode' | 'kind'> & Pick<TableOptions, 'hasProvenance'>,
): Promise<WrittenFile | null> =>
  writeRowGroups(path, mode, groups, new TableBuilder({ ...options, proofs: false, omitsAttributeFilter: true }));

async function writeRowGroups(
  path: string,
  mode: number,
  groups: AsyncIterable<RowGroup | CopiedGroup>,
  tableBuilder: TableBuilder,
): Promise<WrittenFile | null> {
  const [sha256, md5] = [createHash('sha256'), createHash('md5')];
  let sizeBytes = 0;
  let file: FileHandle | null = null;
  try {
    file = await open(path, 'wx', mode);
    const append = async (chunk: Uint8Array): Promise<void> => {
      await file?.writeFile(chunk);
      for (const hash of [sha256, md5]) hash.update(chunk);
      sizeBytes += chunk.length;
    };
    const joiner = new RowGroupJoiner();
    for await (const group of groups)
      if ('encoded' in group) {
        tableBuilder.addCopiedGroup(group);
        await append(joiner.addGroup(group.encoded, group.bytes));
      } else await append(await joiner.add(await encodeParquet(tableBuilder.buildTables(group))));
    await append(joiner.finish());
    // `parquet-wasm` ignores errors when it writes a batch.
    if (joiner.rowCount !== tableBuilder.spanCount)
      throw new Error(`the Parquet library wrote ${joiner.rowCount} of ${tableBuilder.spanCount} rows`);
    await file.sync();
  } catch (error) {
    await rm(path, { force: true });
    throw error instanceof Error && 'syscall' in error ? toDiskError(error, dirname(path), 'archive directory') : error;
  } finally {
    await file?.close();
  }
  if (tableBuilder.spanCount === 0) {
    await rm(path, { force: true });
    return null;
  }
  const { earliestNanos, latestNanos, filterBuilder } = tableBuilder;
  return {
    spans: tableBuilder.spanCount,
    bytes: sizeBytes,
    sha256: sha256.digest('hex'),
    md5: md5.digest('hex'),
    earliestNanos,
    latestNanos,
    filter: filterBuilder.finish(),
    leaves: tableBuilder.leafBuilder?.finish() ?? null,
  };
}

type TableOptions = Pick<WriteOptions, 'kind' | 'proofs' | 'omitsAttributeFilter'> & {
  readonly hasProvenance: boolean;
};

/** Converts row groups into Arrow tables, and collects the file's filter, Merkle leaves and time range. */
class TableBuilder {
  spanCount = 0;
  earliestNanos = 2n ** 64n;
  latestNanos = 0n;
  readonly filterBuilder: FilterBuilder;
  readonly leafBuilder: LeafBuilder | null;
  readonly #kind: FileContentKind;
  readonly #hasProvenance: boolean;
  readonly #spans = new SpanColumns();
  readonly #scopes = new ScopeColumns();
  readonly #formColumn = new ArrowStringColumn();
  readonly #rawBytesColumn = new ArrowStringColumn();
  readonly #decoder = new SpanColumnDecoder(this.#spans);
  readonly #rebuilder = new SpanRebuilder();

  constructor({ kind, hasProvenance, proofs, omitsAttributeFilter }: TableOptions) {
    this.#kind = kind;
    this.#hasProvenance = hasProvenance;
    this.filterBuilder = new FilterBuilder({ hasAttributes: !omitsAttributeFilter });
    this.leafBuilder = proofs ? new LeafBuilder() : null;
  }

  addCopiedGroup({ spans, traces, earliestNanos, latestNanos }: CopiedGroup): void {
    this.filterBuilder.addRowGroup(spans, traces);
    this.spanCount += spans;
    for (const ns of [earliestNanos, latestNanos]) this.#extendTimeRange(ns);
  }

  *buildTables(group: RowGroup): Generator<Uint8Array, void, undefined> {
    const scopes = group.scopes.map(toScopeValues);
    for (const { resource, attributes } of scopes)
      for (const [key, value] of [...resource, ...attributes]) this.filterBuilder.addAttribute(key, value);
    for (const rows of splitIntoBatches(group)) yield this.#buildTable(rows, scopes);
    this.filterBuilder.finishRowGroup(group.rows);
    this.leafBuilder?.addGroup(group);
    this.spanCount += group.rows.length;
  }

  #buildTable(rows: readonly SpanRow[], scopes: readonly ScopeValues[]): Uint8Array {
    const spans = this.#spans;
    for (const column of [spans, this.#scopes, this.#formColumn, this.#rawBytesColumn]) column.clear();
    const forms = rows.map(({ raw, start, end }) => this.#decoder.decode(raw, start, end));
    spans.sanitizeUtf8();
    const records = this.#kind === 'records' ? new RecordColumns(rows, spans) : null;
    for (const column of [spans.attributes, spans.eventAttributes, spans.linkAttributes]) {
      const { keys, values } = column;
      if (this.filterBuilder.hasAttributes)
        for (let i = 0; i < keys.length; i += 1) this.filterBuilder.addAttribute(keys.at(i), values.at(i));
      // Rename repeated keys after adding them to the filter, which needs the original keys, and before
      // `#addFormOrRawBytes`, which then stores the span's raw bytes.
      column.makeKeysUnique();
    }
    for (const [i, row] of rows.entries()) {
      this.#scopes.add(scopes[row.scope] as ScopeValues);
      this.#addFormOrRawBytes(row, i, records === null ? (forms[i] ?? null) : null);
      this.#extendTimeRange(spans.start.valuesNs[i] as bigint);
    }
    this.#scopes.resource.makeKeysUnique();
    const columns = { spans, scopes: this.#scopes, exact: this.#rawBytesColumn };
    return encodeArrowStream(
      records === null ? { ...columns, form: this.#formColumn } : { ...columns, records },
      this.#hasProvenance,
    );
  }

  /**
   * Stores the span's form (its encoding layout) if that reproduces its bytes exactly from the columns. Otherwise
   * stores the raw bytes.
   */
  #addFormOrRawBytes({ raw, start, end }: SpanRow, rowIndex: number, form: string | null): void {
    if (form !== null && equalsRange(this.#rebuilder.tryRebuild(form, this.#spans, rowIndex), raw, start, end)) {
      this.#formColumn.addString(form);
      this.#rawBytesColumn.addEmpty();
    } else {
      this.#formColumn.addEmpty();
      this.#rawBytesColumn.addBytes(raw, start, end);
    }
  }

  #extendTimeRange(ns: bigint): void {
    if (ns < this.earliestNanos) this.earliestNanos = ns;
    if (ns > this.latestNanos) this.latestNanos = ns;
  }
}

const equalsRange = (rebuilt: Buffer | null, raw: Uint8Array, start: number, end: number): boolean =>
  rebuilt !== null && rebuilt.length === end - start && rebuilt.compare(raw, start, end) === 0;
