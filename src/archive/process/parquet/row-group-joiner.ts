/**
 * Concatenates Parquet files with one row group each into a single file. This is needed because `parquet-wasm` can
 * limit row groups only by row count, not by size.
 *
 *   magic | row groups | page indexes | footer | footer length u32 | magic
 */
import { type ThriftList, encodeThrift, ThriftReader, type ThriftStruct } from './thrift.ts';

/** IDs of the Thrift fields that hold file offsets, or that depend on the number of row groups (parquet.thrift). */
const footerFields = { rows: 3, rowGroups: 4 };
const groupFields = { columns: 1, rows: 3, fileOffset: 5, ordinal: 7 };
/** `offsetIndex` and `columnIndex` hold the file offsets of Parquet's two page indexes. */
const columnFields = {
  fileOffset: 2,
  chunk: 3,
  offsetIndex: 4,
  offsetIndexBytes: 5,
  columnIndex: 6,
  columnIndexBytes: 7,
};
/** The offsets of a column chunk's data page, index page and dictionary page. */
const chunkOffsetFields = [9, 10, 11];
const pageLocationsField = 1;
const pageOffsetField = 1;

const magic = Buffer.from('PAR1');
const trailerBytes = 4 + magic.length;

interface InputFile {
  /** The bytes after the row group: its page indexes and the footer. */
  readonly tail: Uint8Array;
  readonly tailOffset: number;
  readonly footerOffset: number;
  /** The amount to add to this file's offsets to get offsets in the joined file. */
  readonly offsetShift: number;
}

export class RowGroupJoiner {
  readonly #inputs: InputFile[] = [];
  #outputBytes = 0;
  /** The number of rows in the joined file. Set by `finish`. */
  rowCount = 0;

  /** Adds a file with one row group, and returns the next bytes of the joined file. */
  add(file: Buffer): Uint8Array {
    const footerOffset = file.length - trailerBytes - file.readUInt32LE(file.length - trailerBytes);
    const pageIndexOffsets = getStructs(new ThriftReader(file, footerOffset).readStruct(), footerFields.rowGroups)
      .flatMap((group) => getStructs(group, groupFields.columns))
      .flatMap((column) =>
        [columnFields.offsetIndex, columnFields.columnIndex].map((field) => getNumber(column, field)),
      )
      .filter((offset) => offset > 0);
    const tailOffset = Math.min(footerOffset, ...pageIndexOffsets);
    const start = this.#inputs.length === 0 ? 0 : magic.length;
    this.#inputs.push({
      tail: Uint8Array.from(file.subarray(tailOffset)),
      tailOffset,
      footerOffset,
      offsetShift: this.#outputBytes - start,
    });
    this.#outputBytes += tailOffset - start;
    return file.subarray(start, tailOffset);
  }

  /** Returns the final bytes of the joined file, or no bytes if no row group was added. */
  finish(): Uint8Array {
    const pageIndexes: Uint8Array[] = [];
    const append = (index: Uint8Array): number => {
      pageIndexes.push(index);
      this.#outputBytes += index.length;
      return this.#outputBytes - index.length;
    };
    const footers = this.#inputs.map(({ tail, tailOffset, footerOffset }) =>
      new ThriftReader(tail, footerOffset - tailOffset).readStruct(),
    );
    const [footer] = footers;
    if (footer === undefined) return new Uint8Array(0);
    const groups = footers.flatMap((inputFooter) => getStructs(inputFooter, footerFields.rowGroups));
    const columns = groups.flatMap((group, ordinal) => {
      const input = this.#inputs[ordinal] as InputFile;
      return getStructs(group, groupFields.columns).map((column) => ({ column, input }));
    });
    for (const [ordinal, group] of groups.entries()) {
      setNumber(group, groupFields.ordinal, ordinal);
      shiftOffset(group, groupFields.fileOffset, this.#inputs[ordinal]?.offsetShift ?? 0);
    }
    for (const { column, input } of columns) relocateColumn(column, input, append);
    for (const { column, input } of columns) relocateOffsetIndex(column, input, append);
    this.rowCount = groups.reduce((sum, group) => sum + getNumber(group, groupFields.rows), 0);
    setNumber(footer, footerFields.rows, this.rowCount);
    const rowGroupsField = footer.get(footerFields.rowGroups);
    if (rowGroupsField !== undefined)
      rowGroupsField.value = { ...(rowGroupsField.value as ThriftList), values: groups };
    const footerBytes = encodeThrift(footer);
    const footerLength = Buffer.alloc(4);
    footerLength.writeUInt32LE(footerBytes.length);
    return Buffer.concat([...pageIndexes, footerBytes, footerLength, magic]);
  }
}

/** Appends a page index to the joined file, and returns its offset. */
type AppendPageIndex = (pageIndex: Uint8Array) => number;

/** Shifts the offsets of a column chunk, and appends its column index. */
function relocateColumn(
  column: ThriftStruct,
  { tail, tailOffset, offsetShift }: InputFile,
  append: AppendPageIndex,
): void {
  shiftOffset(column, columnFields.fileOffset, offsetShift);
  const chunk = column.get(columnFields.chunk)?.value as ThriftStruct;
  for (const field of chunkOffsetFields) shiftOffset(chunk, field, offsetShift);
  const start = getNumber(column, columnFields.columnIndex) - tailOffset;
  if (start < 0) return;
  const columnIndex = tail.subarray(start, start + getNumber(column, columnFields.columnIndexBytes));
  setNumber(column, columnFields.columnIndex, append(columnIndex));
}

/** Shifts the page offsets in a column chunk's offset index, and appends that index. */
function relocateOffsetIndex(
  column: ThriftStruct,
  { tail, tailOffset, offsetShift }: InputFile,
  append: AppendPageIndex,
): void {
  const start = getNumber(column, columnFields.offsetIndex) - tailOffset;
  if (start < 0) return;
  const offsetIndex = new ThriftReader(tail, start).readStruct();
  for (const page of getStructs(offsetIndex, pageLocationsField)) shiftOffset(page, pageOffsetField, offsetShift);
  const bytes = encodeThrift(offsetIndex);
  setNumber(column, columnFields.offsetIndex, append(bytes));
  setNumber(column, columnFields.offsetIndexBytes, bytes.length);
}

const getStructs = (struct: ThriftStruct, field: number): readonly ThriftStruct[] =>
  ((struct.get(field)?.value as ThriftList | undefined)?.values ?? []) as readonly ThriftStruct[];

/** Returns 0 if the field is absent. */
const getNumber = (struct: ThriftStruct, field: number): number => Number(struct.get(field)?.value ?? 0);

function setNumber(struct: ThriftStruct, field: number, value: number): void {
  const entry = struct.get(field);
  if (entry !== undefined) entry.value = BigInt(value);
}

function shiftOffset(struct: ThriftStruct, field: number, offsetShift: number): void {
  const offset = getNumber(struct, field);
  if (offset > 0) setNumber(struct, field, offset + offsetShift);
}
