/** The form in which a cell sends its `MeasureTable` to a gateway. It is a wire format. */
import { Packr } from 'msgpackr';
import { createBugError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import type { SpanGroupValues } from '../values/group-values.ts';
import { sumCounts } from '../counts.ts';
import { toSingleStepGrid } from '../time/step-grid.ts';
import type { GroupTable } from '../vector/group-table.ts';
import { MeasureTable, type TableOverflow } from './measure-table.ts';
import { objectBytes, tallyBytesPerYield, type TallyState } from '../accumulators/tally.ts';

export interface EncodedMeasureTable {
  /** Each is a MessagePack list of `EncodedTally`, and small enough to decode and merge without yielding. */
  readonly chunks: readonly Uint8Array[];
  /** Like `chunks`, with `EncodedValues`. Null if the table has only sketches, and absent after an overflow. */
  readonly valueChunks?: readonly Uint8Array[] | null;
  readonly hasSteps: boolean;
  readonly hasOverflowed: boolean;
  readonly overflow: TableOverflow | null;
  /** Absent after an overflow. */
  readonly caveats?: readonly string[];
}

/** A row ID is the JSON of the spans' values for each key. */
type TallyAddress = readonly [rowId: string, step: number];
type EncodedTally = readonly [...TallyAddress, state: TallyState];
/** The concatenated values of one row, and the length of each. */
type EncodedValues = readonly [...TallyAddress, position: number, values: readonly [Uint8Array, readonly number[]]];

type Job<Result> = Generator<void, Result, void>;

const packr = new Packr({ useRecords: false });
// The encoder returns a view of a larger buffer, all of which a structured clone would copy.
const packChunk = (items: readonly (EncodedTally | EncodedValues)[]): Uint8Array => new Uint8Array(packr.pack(items));

const readAddress = (rows: GroupTable, row: number): TallyAddress => [
  JSON.stringify(rows.readKeyValues(row)),
  rows.readStep(row),
];

/** A receiver lists the groups of a row with several values, which takes much longer than its size suggests. */
function estimateCostBytes(rowId: string): number {
  if (!rowId.includes('","')) return rowId.length;
  const groupCount = (JSON.parse(rowId) as SpanGroupValues[]).reduce(
    (count, values) => count * (values?.length ?? 1),
    1,
  );
  return rowId.length + groupCount * objectBytes;
}

/**
 * Each row costs the receiver objects, so a large table is sent without its steps, or as one that has overflowed. So is
 * a ranking, or a set of values, that takes more than `maxBytes`.
 */
export function* encodeTable(table: MeasureTable, maxBytes = Infinity): Job<EncodedMeasureTable> {
  const { plan, hasSteps, isRanking } = table;
  const encodeOverflow = (overflow: TableOverflow) => ({ chunks: [], hasSteps, hasOverflowed: true, overflow });
  if (table.overflow !== null) return encodeOverflow(table.overflow);
  const { rows } = table;
  const hasManyGroups = plan.selectedGroups === null && plan.keys.length > 0 && !isRanking;
  if (hasManyGroups && rows.layout.hasSteps && rows.rowCount > limits.aggregateTalliesMax) {
    return yield* table.withKernel(function* (kernel) {
      const totals = new MeasureTable({ ...plan, grid: toSingleStepGrid(plan.grid.time) }, { kernel });
      totals.hasValues = table.hasValues;
      totals.hasSteps = false;
      yield* totals.merge(table.toPart());
      return yield* encodeTable(totals, maxBytes);
    });
  }
  if (hasManyGroups && rows.rowCount > limits.aggregateRowsMax + 1) return encodeOverflow({ cause: 'tallies' });
  const chunks = yield* encodeTallies(rows);
  if (isRanking && sumCounts(chunks.map(({ length }) => length)) > maxBytes)
    return encodeOverflow({ cause: 'tallies' });
  const valueChunks = table.hasValues ? yield* encodeValues(rows, maxBytes) : null;
  if (valueChunks === null && plan.distinctState === 'values') return encodeOverflow({ cause: 'values' });
  return { chunks, valueChunks, hasSteps, hasOverflowed: false, overflow: null, caveats: [...table.caveats] };
}

function* encodeTallies(rows: GroupTable): Job<Uint8Array[]> {
  const chunks: Uint8Array[] = [];
  const pending: EncodedTally[] = [];
  let pendingBytes = 0;
  for (let row = 0, { rowCount } = rows; row < rowCount; row += 1) {
    if (rows.kernel.op.isRowUsed(rows.address, row) === 0) continue;
    const address = readAddress(rows, row);
    const tally = rows.readTally(row);
    pending.push([...address, tally.state]);
    pendingBytes += tally.memoryBytes + estimateCostBytes(address[0]);
    if (pendingBytes < tallyBytesPerYield) continue;
    pendingBytes = 0;
    chunks.push(packChunk(pending.splice(0)));
    yield;
  }
  return [...chunks, packChunk(pending)];
}

/** Returns null if the values take more than `maxBytes`. */
function* encodeValues(rows: GroupTable, maxBytes: number): Job<Uint8Array[] | null> {
  const chunks: Uint8Array[] = [];
  let totalBytes = 0;
  for (const { position, bytes } of rows.listValueChunks()) {
    const pending: EncodedValues[] = [];
    let pendingBytes = 0;
    const valuesByRow = groupValuesByRow(Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length));
    for (const [row, values] of valuesByRow) {
      const address = readAddress(rows, row);
      pending.push([...address, position, [Buffer.concat(values), values.map(({ length }) => length)]]);
      pendingBytes += objectBytes + estimateCostBytes(address[0]);
      valuesByRow.delete(row);
      if (pendingBytes < tallyBytesPerYield && valuesByRow.size > 0) continue;
      pendingBytes = 0;
      const chunk = packChunk(pending.splice(0));
      totalBytes += chunk.length;
      if (totalBytes > maxBytes) return null;
      chunks.push(chunk);
      yield;
    }
  }
  return chunks;
}

/** Reads a stream of values (see vector/wasm/distinct.ts). */
function groupValuesByRow(stream: Buffer): Map<number, Buffer[]> {
  const valuesByRow = new Map<number, Buffer[]>();
  for (let offset = 0; offset < stream.length;) {
    const value = stream.subarray(offset + 4, offset + 4 + stream.readInt32LE(offset));
    const rowCount = stream.readInt32LE(offset + 4 + value.length);
    offset += 8 + value.length;
    for (const end = offset + 4 * rowCount; offset < end; offset += 4) {
      const row = stream.readInt32LE(offset);
      if (valuesByRow.get(row)?.push(value) === undefined) valuesByRow.set(row, [value]);
    }
  }
  return valuesByRow;
}

/** The cell's table must have the same plan, apart from its grid, whose first step is `firstStep` of this one. */
export function* mergeEncodedTable(table: MeasureTable, encoded: EncodedMeasureTable, firstStep = 0): Job<void> {
  const { chunks, valueChunks = null, hasSteps, overflow, caveats = [] } = encoded;
  const openRows = (rowId: string, step: number): readonly number[] =>
    table.openRows(JSON.parse(rowId) as SpanGroupValues[], firstStep + step);
  table.hasSteps &&= hasSteps;
  for (const caveat of caveats) table.caveats.add(caveat);
  table.overflow ??= overflow;
  if (valueChunks === null) table.discardValues();
  for (const chunk of chunks) {
    if (table.hasOverflowed) return;
    for (const [rowId, step, state] of packr.unpack(chunk) as EncodedTally[]) {
      table.spanCount += state[0];
      for (const row of openRows(rowId, step)) table.rows.addState(row, state);
    }
    yield;
  }
  for (const chunk of valueChunks ?? []) {
    if (table.hasOverflowed || !table.hasValues) break;
    for (const [rowId, step, position, [bytes, lengths]] of packr.unpack(chunk) as EncodedValues[]) {
      let offset = 0;
      const values = lengths.map((length) => bytes.subarray(offset, (offset += length)));
      if (offset !== bytes.length) throw createBugError('the distinct values of a tally have the wrong length');
      table.addValues(openRows(rowId, step), position, values, 0);
    }
    yield;
  }
  table.settle();
}
