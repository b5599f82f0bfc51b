/**
 * Concatenates encoded row groups into a Parquet file. This is needed because `parquet-wasm` can
 * limit row groups only by row count, not by size.
 *
 *   magic | row groups | page indexes | footer | footer length u32 | magic
 */
import type { FileBytes } from './file-bytes.ts';
import { type ThriftList, encodeThrift, ThriftReader, type ThriftStruct } from './thrift.ts';

/** IDs of the Thrift fields that hold file offsets, or that depend on the number of row groups (parquet.thrift). */
const footerFields = { schema: 2, rows: 3, rowGroups: 4 };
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

/** A row group in the bytes [start, end) of its file. */
export interface EncodedGroup {
  readonly start: number;
  readonly end: number;
  readonly group: ThriftStruct;
  readonly footer: ThriftStruct;
  /** The bytes after the file's row groups: their page indexes and the footer. */
  readonly tail: Uint8Array;
  readonly tailOffset: number;
}

interface InputFile extends EncodedGroup {
  /** The amount to add to this file's offsets to get offsets in the joined file. */
  readonly offsetShift: number;
}

export class SchemaMismatchError extends Error {}

/** Reads only the page indexes and the footer. */
export async function listEncodedGroups(file: FileBytes): Promise<EncodedGroup[]> {
  const trailerOffset = file.byteLength - trailerBytes;
  const footerOffset = trailerOffset - Buffer.from(await file.slice(trailerOffset)).readUInt32LE(0);
  const footer = new ThriftReader(new Uint8Array(await file.slice(footerOffset)), 0).readStruct();
  const groups = getStructs(footer, footerFields.rowGroups);
  const findFirstOffset = (structs: readonly ThriftStruct[], fields: readonly number[]): number =>
    structs
      .flatMap((struct) => fields.map((field) => getNumber(struct, field)))
      .reduce((first, offset) => (offset > 0 ? Math.min(first, offset) : first), footerOffset);
  const columns = groups.map((group) => getStructs(group, groupFields.columns));
  const tailOffset = findFirstOffset(columns.flat(), [columnFields.offsetIndex, columnFields.columnIndex]);
  const tail = new Uint8Array(await file.slice(tailOffset));
  const starts = columns.map((groupColumns) => findFirstOffset(groupColumns.map(getChunk), chunkOffsetFields));
  return groups.map((group, position) => {
    const [start = tailOffset, end = tailOffset] = starts.slice(position, position + 2);
    return { start, end, group, footer, tail, tailOffset };
  });
}

const encodeSchema = ({ footer }: EncodedGroup): Buffer =>
  Buffer.from(encodeThrift(new Map([...footer].filter(([field]) => field === footerFields.schema))));

export class RowGroupJoiner {
  readonly #inputs: InputFile[] = [];
  #outputBytes = 0;
  /** The number of rows in the joined file. Set by `finish`. */
  rowCount = 0;

  /** Adds a file with one row group, and returns the next bytes of the joined file. */
  async add(file: Buffer): Promise<Uint8Array> {
    const slice = async (start: number, end?: number) => Uint8Array.from(file.subarray(start, end)).buffer;
    const [group] = await listEncodedGroups({ byteLength: file.length, slice });
    return group === undefined ? new Uint8Array(0) : this.addGroup(group, file.subarray(group.start, group.end));
  }

  /** Returns the next bytes of the joined file. Throws `SchemaMismatchError`. */
  addGroup(group: EncodedGroup, bytes: Uint8Array): Uint8Array {
    const [first] = this.#inputs;
    if (first !== undefined && !encodeSchema(first).equals(encodeSchema(group)))
      throw new SchemaMismatchError('the row groups have different schemas');
    const output = first === undefined ? Buffer.concat([magic, bytes]) : bytes;
    this.#outputBytes += output.length;
    // `finish` changes the offsets in the metadata.
    const footer = new Map(Array.from(group.footer, ([field, entry]) => [field, { ...entry }]));
    this.#inputs.push({
      ...group,
      footer,
      group: structuredClone(group.group),
      offsetShift: this.#outputBytes - group.end,
    });
    return output;
  }

  /** Returns the final bytes of the joined file, or no bytes if no row group was added. */
  finish(): Uint8Array {
    const pageIndexes: Uint8Array[] = [];
    const append = (index: Uint8Array): number => {
      pageIndexes.push(index);
      this.#outputBytes += index.length;
      return this.#outputBytes - index.length;
    };
    const footer = this.#inputs[0]?.footer;
    if (footer === undefined) return new Uint8Array(0);
    const groups = this.#inputs.map(({ group }) => group);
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
  for (const field of chunkOffsetFields) shiftOffset(getChunk(column), field, offsetShift);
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

const getChunk = (column: ThriftStruct): ThriftStruct => column.get(columnFields.chunk)?.value as ThriftStruct;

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
