/** Copies a block's rollups and series out of WebAssembly memory (see wasm/rollup-rows.ts). */
import { growArray } from './grow-array.ts';
import type { NameTable } from './name-table.ts';
import type { SummaryRollupColumns } from './rollup-columns.ts';
import { toDurationStep } from './series-columns.ts';
import { labelBits } from './series-labels.ts';
import type { WasmSummarizer } from './wasm-summarizer.ts';
import {
  fineBucketBits,
  labelsPerDeployment,
  maxNameBytes,
  nameEntryBytes,
  overflowAddress,
  rowEntryBytes,
} from './summary-constants.ts';

/** The series in the WebAssembly table. Series 0 is the catch-all. */
export interface WasmSeries {
  readonly deployment: Uint32Array;
  /** The string ID of the operation. */
  readonly operation: Uint32Array;
  /** The ID of the called address plus one, 0 if there is none, or `overflowAddress`. */
  readonly address: Uint32Array;
  readonly bits: Uint8Array;
}

export interface SummaryNameTables {
  /** Maps each service ID to its ID in `strings`. */
  readonly serviceStringIds: Uint32Array;
  /** Service versions, each labeled with its service ID. */
  readonly deployments: NameTable;
  readonly strings: NameTable;
}

const twoPow32 = 2 ** 32;

/** Must be called after `closeRows`. Adds the strings that the columns refer to into `names.strings`. */
export function readWasmRollups(
  instance: WasmSummarizer,
  wasmSeries: WasmSeries,
  names: SummaryNameTables,
): SummaryRollupColumns {
  const { wasm, view } = instance;
  const [rowsAddress, rowCount, codeCount] = [wasm.rows.value, wasm.rowsSize.value, wasm.codesSize.value];
  const overflowSeries = new OverflowSeries(wasmSeries.deployment.length);
  const series = new Uint32Array(rowCount);
  const minute = new Uint32Array(rowCount);
  const longestUs = new Float64Array(rowCount);
  // The offsets are those of the fields of `Row` in wasm/rollup-rows.ts. Overflow series have negative IDs there.
  for (let row = 0; row < rowCount; row += 1) {
    const offset = rowsAddress + row * rowEntryBytes;
    const id = view.getInt32(offset + 16, true);
    series[row] = id < 0 ? overflowSeries.getId(-1 - id) : id;
    minute[row] = view.getInt32(offset + 20, true);
    longestUs[row] = view.getFloat64(offset + 8, true);
  }
  // Aggregate the per-series columns that searches use.
  const [longest, frames] = [new Uint8Array(overflowSeries.endId), new Uint8Array(overflowSeries.endId)];
  for (let row = 0; row < rowCount; row += 1) {
    const offset = rowsAddress + row * rowEntryBytes;
    const id = series[row] as number;
    const longestNs = view.getUint32(offset + 4, true) * twoPow32 + view.getUint32(offset, true);
    longest[id] = Math.max(longest[id] as number, toDurationStep(longestNs));
    frames[id] = (frames[id] as number) | view.getInt32(offset + 24, true);
  }
  // Each code identifies a non-empty histogram bucket: its row, followed by `fineBucketBits` bits of bucket number.
  const codes = new Uint32Array(view.buffer, wasm.codes.value, codeCount);
  const [bucketsEnd, bucket] = [new Uint32Array(rowCount), new Uint16Array(codeCount)];
  for (let offset = 0; offset < codeCount; offset += 1) {
    const code = codes[offset] as number;
    bucketsEnd[code >>> fineBucketBits] = offset + 1;
    bucket[offset] = code & ((1 << fineBucketBits) - 1);
  }
  const counts = new Uint32Array(view.buffer, wasm.codeCounts.value, codeCount);
  return {
    ...buildSeriesColumns(instance, wasmSeries, overflowSeries, names),
    longest,
    frames,
    series,
    minute,
    longestUs,
    bucketsEnd,
    bucket,
    counts,
  };
}

/**
 * Assigns an ID to each overflow series: one per combination of service and label bits. The IDs follow those of all
 * regular series.
 */
class OverflowSeries {
  readonly #firstId: number;
  /** Keyed by label: service ID * `labelsPerDeployment` + `labelBits`. */
  readonly #idsByLabel = new Map<number, number>();

  constructor(firstId: number) {
    this.#firstId = firstId;
  }

  getId(label: number): number {
    const id = this.#idsByLabel.get(label) ?? this.endId;
    this.#idsByLabel.set(label, id);
    return id;
  }

  get endId(): number {
    return this.#firstId + this.#idsByLabel.size;
  }

  [Symbol.iterator](): Iterator<[label: number, seriesId: number]> {
    return this.#idsByLabel.entries();
  }
}

type SeriesNames = Pick<
  SummaryRollupColumns,
  'deploymentService' | 'deploymentVersion' | 'deployment' | 'operation' | 'address' | 'bits'
>;

function buildSeriesColumns(
  instance: WasmSummarizer,
  wasmSeries: WasmSeries,
  overflowSeries: OverflowSeries,
  { serviceStringIds, deployments, strings }: SummaryNameTables,
): SeriesNames {
  const { view, wasm } = instance;
  const emptyStringId = strings.add(view, 0, 0);
  const deployment = growArray(wasmSeries.deployment, overflowSeries.endId);
  const operation = growArray(wasmSeries.operation, overflowSeries.endId);
  const bits = growArray(wasmSeries.bits, overflowSeries.endId);
  for (const [label, series] of overflowSeries) {
    deployment[series] = deployments.add(view, 0, 0, Math.floor(label / labelsPerDeployment));
    operation[series] = emptyStringId;
    bits[series] = (label % labelsPerDeployment) | (1 << labelBits.truncated) | (1 << labelBits.overflow);
  }
  const address = new Uint32Array(overflowSeries.endId).fill(emptyStringId);
  const [firstEntry, firstString] = [wasm.addressNames.value, wasm.addressTexts.value];
  for (const [series, id] of wasmSeries.address.entries()) {
    if (id === overflowAddress) bits[series] = (bits[series] as number) | (1 << labelBits.overflow);
    else if (id > 0) {
      const stringStart = firstString + (id - 1) * maxNameBytes;
      const length = view.getInt32(firstEntry + (id - 1) * nameEntryBytes + 16, true);
      address[series] = strings.add(view, stringStart, stringStart + length);
    }
  }
  const deploymentIds = Uint32Array.from({ length: deployments.size }, (_, id) => id);
  return {
    deploymentService: deploymentIds.map((id) => serviceStringIds[deployments.getLabel(id)] as number),
    deploymentVersion: deploymentIds.map((id) => strings.addFrom(deployments, id)),
    deployment,
    operation,
    address,
    bits,
  };
}
