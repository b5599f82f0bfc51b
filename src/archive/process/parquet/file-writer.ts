/** Writes one file of the archive. The same spans in the same order give the same bytes. */
import { createHash } from 'node:crypto';
import { type FileHandle, open, rm } from 'node:fs/promises';
import { dirname } from 'node:path';
import { MiB } from '../../../common/units.ts';
import { toDiskError } from '../../../platform/real/system-error.ts';
import { arrowStreamOf } from './arrow-table.ts';
import { FilterBuilder } from '../../filter-file.ts';
import { LeafBuilder } from '../../proofs/trace-leaves.ts';
import { parquetOf } from './parquet.ts';
import { batchesOf, type Piece, type Row, type RowGroup, type RowGroupOptions, rowGroupsOf } from './row-groups.ts';
import { type ReadableScope, readableScope, ScopeColumns } from './scope-columns.ts';
import { RowGroupJoiner } from './row-group-joiner.ts';
import { SpanColumns } from './span-columns.ts';
import { SpanRebuilder } from './span-form.ts';
import { SpanReader } from './span-reader.ts';
import { TextColumn } from './text-column.ts';

/**
 * More in a row group take less space, and more memory and time to find a trace. Another value gives other files, and all nodes of a
 * cluster must write the same.
 */
const usual = { groupSpans: 50_000, groupBytes: 16 * MiB };

export interface WrittenFile {
  readonly spans: number;
  readonly bytes: number;
  /** In hex. */
  readonly sha256: string;
  readonly md5: string;
  /** The first and the last start of its spans. */
  readonly earliestNanos: bigint;
  readonly latestNanos: bigint;
  readonly filter: Uint8Array;
  /** Of the hash tree; null: it has none. */
  readonly leaves: Uint8Array | null;
}

export interface WriteOptions extends RowGroupOptions {
  /** Makes a hash tree. */
  readonly proofs: boolean;
}

/** Writes the spans to `path`, which must not exist. Returns null, and leaves no file, if there are none. */
export async function writeFile(
  path: string,
  spans: AsyncIterable<Piece>,
  { proofs = false, ...options }: Partial<WriteOptions> = {},
): Promise<WrittenFile | null> {
  const tables = new TableMaker(proofs ? new LeafBuilder() : null);
  const [sha256, md5] = [createHash('sha256'), createHash('md5')];
  let bytes = 0;
  let file: FileHandle | null = null;
  try {
    file = await open(path, 'wx');
    const append = async (piece: Uint8Array): Promise<void> => {
      await file?.writeFile(piece);
      for (const hash of [sha256, md5]) hash.update(piece);
      bytes += piece.length;
    };
    const joiner = new RowGroupJoiner();
    for await (const group of rowGroupsOf(spans, { ...usual, ...options }))
      await append(joiner.add(await parquetOf(tables.make(group))));
    await append(joiner.finish());
    await file.sync();
  } catch (error) {
    await rm(path, { force: true });
    throw error instanceof Error && 'syscall' in error
      ? toDiskError(error, dirname(path), 'directory for the archive')
      : error;
  } finally {
    await file?.close();
  }
  if (tables.spans === 0) {
    await rm(path, { force: true });
    return null;
  }
  const { earliestNanos, latestNanos, filter } = tables;
  const hashes = { sha256: sha256.digest('hex'), md5: md5.digest('hex') };
  return {
    spans: tables.spans,
    bytes,
    ...hashes,
    earliestNanos,
    latestNanos,
    filter: filter.finish(),
    leaves: tables.leaves?.finish() ?? null,
  };
}

class TableMaker {
  spans = 0;
  earliestNanos = 2n ** 64n;
  latestNanos = 0n;
  readonly filter = new FilterBuilder();
  readonly leaves: LeafBuilder | null;
  readonly #spans = new SpanColumns();
  readonly #scopes = new ScopeColumns();
  readonly #form = new TextColumn();
  readonly #exact = new TextColumn();
  readonly #reader = new SpanReader(this.#spans);
  readonly #rebuilder = new SpanRebuilder();

  constructor(leaves: LeafBuilder | null) {
    this.leaves = leaves;
  }

  *make(group: RowGroup): Generator<Uint8Array, void, undefined> {
    const scopes = group.scopes.map(readableScope);
    for (const { resource, attributes } of scopes)
      for (const [key, value] of [...resource, ...attributes]) this.filter.addAttribute(key, value);
    for (const rows of batchesOf(group)) yield this.#table(rows, scopes);
    this.filter.endGroup(group.rows);
    this.leaves?.addGroup(group);
    this.spans += group.rows.length;
  }

  #table(rows: readonly Row[], scopes: readonly ReadableScope[]): Uint8Array {
    const spans = this.#spans;
    for (const column of [spans, this.#scopes, this.#form, this.#exact]) column.clear();
    const forms = rows.map(({ raw, start, end }) => this.#reader.read(raw, start, end));
    spans.makeUtf8();
    for (const column of [spans.attributes, spans.eventAttributes, spans.linkAttributes]) {
      const { keys, values } = column;
      for (let at = 0; at < keys.length; at += 1) this.filter.addAttribute(keys.at(at), values.at(at));
      // After the filter, which needs the original keys, and before `#addExact`, which then keeps the span's bytes.
      column.makeKeysUnique();
    }
    for (const [at, row] of rows.entries()) {
      this.#scopes.add(scopes[row.scope] as ReadableScope);
      this.#addExact(row, at, forms[at] ?? null);
      this.#noteStart(spans.start.times[at] as bigint);
    }
    this.#scopes.resource.makeKeysUnique();
    return arrowStreamOf({ spans, scopes: this.#scopes, form: this.#form, exact: this.#exact });
  }

  /** The form, if the columns and the form give back every byte. Otherwise the bytes. */
  #addExact({ raw, start, end }: Row, at: number, form: string | null): void {
    if (form !== null && isSame(this.#rebuilder.rebuild(form, this.#spans, at), raw, start, end)) {
      this.#form.text(form);
      this.#exact.empty();
    } else {
      this.#form.empty();
      this.#exact.copy(raw, start, end);
    }
  }

  #noteStart(ns: bigint): void {
    if (ns < this.earliestNanos) this.earliestNanos = ns;
    if (ns > this.latestNanos) this.latestNanos = ns;
  }
}

const isSame = (built: Buffer, raw: Uint8Array, start: number, end: number): boolean =>
  built.length === end - start && built.compare(raw, start, end) === 0;
