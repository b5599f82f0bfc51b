/**
 * Makes one Parquet file of files with one row group each. `parquet-wasm` would end row groups only after a number of rows, whatever their
 * size.
 *
 *   magic | row groups | indexes of their pages | footer | length of the footer u32 | magic
 */
import { type ThriftList, thriftOf, ThriftReader, type ThriftStruct } from './thrift.ts';

/** The numbers of the fields that hold a place in the file, or change with the number of row groups (parquet.thrift). */
const footerFields = { rows: 3, rowGroups: 4 };
const groupFields = { columns: 1, rows: 3, at: 5, number: 7 };
const columnFields = { at: 2, chunk: 3, offsetIndex: 4, offsetIndexBytes: 5, columnIndex: 6, columnIndexBytes: 7 };
const chunkPlaces = [9, 10, 11];
const offsetIndexPages = 1;
const pageAt = 1;

const magic = Buffer.from('PAR1');
const endBytes = 4 + magic.length;

interface Part {
  /** What follows the row group: its indexes, and the footer. */
  readonly tail: Uint8Array;
  readonly tailAt: number;
  readonly footerAt: number;
  /** How many bytes later its places are in the whole file. */
  readonly shift: number;
}

export class RowGroupJoiner {
  readonly #parts: Part[] = [];
  #bytes = 0;

  /** Returns the next bytes of the whole file. */
  add(file: Buffer): Uint8Array {
    const footerAt = file.length - endBytes - file.readUInt32LE(file.length - endBytes);
    const indexes = structsIn(new ThriftReader(file, footerAt).struct(), footerFields.rowGroups)
      .flatMap((group) => structsIn(group, groupFields.columns))
      .flatMap((column) => [columnFields.offsetIndex, columnFields.columnIndex].map((field) => numberIn(column, field)))
      .filter((at) => at > 0);
    const tailAt = Math.min(footerAt, ...indexes);
    const begin = this.#parts.length === 0 ? 0 : magic.length;
    this.#parts.push({ tail: Uint8Array.from(file.subarray(tailAt)), tailAt, footerAt, shift: this.#bytes - begin });
    this.#bytes += tailAt - begin;
    return file.subarray(begin, tailAt);
  }

  /** The last bytes of the whole file; none without a row group. */
  finish(): Uint8Array {
    const indexes: Uint8Array[] = [];
    const append = (index: Uint8Array): number => {
      indexes.push(index);
      this.#bytes += index.length;
      return this.#bytes - index.length;
    };
    const footers = this.#parts.map(({ tail, tailAt, footerAt }) => new ThriftReader(tail, footerAt - tailAt).struct());
    const [footer] = footers;
    if (footer === undefined) return new Uint8Array(0);
    const groups = footers.flatMap((one) => structsIn(one, footerFields.rowGroups));
    const columns = groups.flatMap((group, number) => {
      const part = this.#parts[number] as Part;
      return structsIn(group, groupFields.columns).map((column) => ({ column, part }));
    });
    for (const [number, group] of groups.entries()) {
      setNumber(group, groupFields.number, number);
      move(group, groupFields.at, this.#parts[number]?.shift ?? 0);
    }
    for (const { column, part } of columns) moveColumn(column, part, append);
    for (const { column, part } of columns) moveOffsetIndex(column, part, append);
    const rows = groups.reduce((sum, group) => sum + numberIn(group, groupFields.rows), 0);
    setNumber(footer, footerFields.rows, rows);
    const list = footer.get(footerFields.rowGroups);
    if (list !== undefined) list.value = { ...(list.value as ThriftList), values: groups };
    const bytes = thriftOf(footer);
    const length = Buffer.alloc(4);
    length.writeUInt32LE(bytes.length);
    return Buffer.concat([...indexes, bytes, length, magic]);
  }
}

type Append = (index: Uint8Array) => number;

/** The column, and the index of the values in its pages. */
function moveColumn(column: ThriftStruct, { tail, tailAt, shift }: Part, append: Append): void {
  move(column, columnFields.at, shift);
  const chunk = column.get(columnFields.chunk)?.value as ThriftStruct;
  for (const field of chunkPlaces) move(chunk, field, shift);
  const start = numberIn(column, columnFields.columnIndex) - tailAt;
  if (start < 0) return;
  const index = tail.subarray(start, start + numberIn(column, columnFields.columnIndexBytes));
  setNumber(column, columnFields.columnIndex, append(index));
}

/** The index that says where the pages are. */
function moveOffsetIndex(column: ThriftStruct, { tail, tailAt, shift }: Part, append: Append): void {
  const start = numberIn(column, columnFields.offsetIndex) - tailAt;
  if (start < 0) return;
  const index = new ThriftReader(tail, start).struct();
  for (const page of structsIn(index, offsetIndexPages)) move(page, pageAt, shift);
  const bytes = thriftOf(index);
  setNumber(column, columnFields.offsetIndex, append(bytes));
  setNumber(column, columnFields.offsetIndexBytes, bytes.length);
}

const structsIn = (struct: ThriftStruct, field: number): readonly ThriftStruct[] =>
  ((struct.get(field)?.value as ThriftList | undefined)?.values ?? []) as readonly ThriftStruct[];

/** 0: there is no such field. */
const numberIn = (struct: ThriftStruct, field: number): number => Number(struct.get(field)?.value ?? 0);

function setNumber(struct: ThriftStruct, field: number, value: number): void {
  const found = struct.get(field);
  if (found !== undefined) found.value = BigInt(value);
}

function move(struct: ThriftStruct, field: number, shift: number): void {
  const at = numberIn(struct, field);
  if (at > 0) setNumber(struct, field, at + shift);
}
