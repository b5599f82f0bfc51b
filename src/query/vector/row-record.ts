/** Converts between the record of a row (see wasm/table.ts) and a `Tally`, whose state is a wire format. */
import { addDecimals, type Decimal, formatDecimal, parseDecimalText } from '../../common/decimal.ts';
import type { NumberState, NumberSummary } from '../accumulators/number-summary.ts';
import type { QuantileState } from '../accumulators/quantile-sketch.ts';
import type { Tally } from '../accumulators/tally.ts';
import type { Kernel } from './kernel.ts';
import type { Address, Table } from './operators.ts';
import { bucketsPerPage, fractionDigits, hasFloatFlag, hasFractionFlag } from './vector-constants.ts';

interface TableHandle {
  readonly kernel: Kernel;
  readonly address: Table;
  readonly layout: { readonly numbers: readonly { readonly hasDistribution: boolean }[] };
}

// The offsets of the fields of each structure, and its size, in bytes.
const rowLayout = { spans: 0, errors: 8, size: 16 };
const amountLayout = { count: 0, spanCount: 8, min: 16, max: 24, sumLow: 32, sumHigh: 40, details: 44, size: 48 };
const samplesLayout = { values: 0, count: 4 };
const detailsLayout = { fraction: 8, floatSum: 16, compensation: 24, flags: 32, firstPage: 36 };
const pageLayout = { number: 0, next: 4, size: 8 };
const distinctLayout = { spanCount: 0, valueCount: 8, sketch: 12, size: 16 };

const fractionUnit = 10n ** BigInt(fractionDigits);

const readDoubles = (kernel: Kernel, address: Address, count: number): number[] =>
  Array.from(kernel.doubles.subarray(address >> 3, (address >> 3) + count));

const readSamples = (kernel: Kernel, samples: Address): number[] =>
  readDoubles(kernel, kernel.getWord(samples + samplesLayout.values), kernel.getWord(samples + samplesLayout.count));

/** Adds a row to an empty tally. */
export function readRecord({ kernel, address }: TableHandle, row: number, tally: Tally, hasValueCounts: boolean): void {
  let field = kernel.op.getRecord(address, row);
  tally.spans = kernel.getDouble(field + rowLayout.spans);
  tally.errors = kernel.getDouble(field + rowLayout.errors);
  field += rowLayout.size;
  for (const summary of tally.numbers) {
    if (kernel.getDouble(field + amountLayout.count) > 0) readAmount(kernel, field, summary);
    field += amountLayout.size;
  }
  for (const distinct of tally.distincts) {
    const sketch = kernel.getWord(field + distinctLayout.sketch);
    distinct.merge([
      sketch === 0 ? [] : readSamples(kernel, sketch),
      kernel.getDouble(field + distinctLayout.spanCount),
    ]);
    if (hasValueCounts) distinct.exactCount = kernel.getWord(field + distinctLayout.valueCount);
    field += distinctLayout.size;
  }
}

function readAmount(kernel: Kernel, amount: Address, summary: NumberSummary): void {
  const { bytes } = kernel;
  const details = kernel.getWord(amount + amountLayout.details);
  const flags = details === 0 ? 0 : kernel.getWord(details + detailsLayout.flags);
  let whole =
    (BigInt(kernel.getWord(amount + amountLayout.sumHigh)) << 64n) +
    bytes.readBigUInt64LE(amount + amountLayout.sumLow);
  let fraction = details === 0 ? 0n : bytes.readBigUInt64LE(details + detailsLayout.fraction);
  // An inexact sum adds the two parts as doubles, so they must not cancel.
  if (whole < 0n && fraction > 0n) {
    whole += 1n;
    fraction -= fractionUnit;
  }
  const hasDecimals = (flags & (hasFractionFlag | hasFloatFlag)) !== 0;
  summary.merge([
    kernel.getDouble(amount + amountLayout.spanCount),
    kernel.getDouble(amount + amountLayout.count),
    Number.isSafeInteger(Number(whole)) ? Number(whole) : String(whole),
    hasDecimals ? [] : null,
    kernel.getDouble(amount + amountLayout.min),
    kernel.getDouble(amount + amountLayout.max),
    summary.distribution === null || details === 0 ? null : readDistribution(kernel, details),
    hasDecimals ? formatDecimal(trimZeros({ units: fraction, scale: fractionDigits })) : null,
  ]);
  if ((flags & hasFloatFlag) !== 0)
    summary.merge([0, 0, 0, readDoubles(kernel, details + detailsLayout.floatSum, 2), Infinity, -Infinity, null]);
}

function trimZeros(decimal: Decimal): Decimal {
  let { units, scale } = decimal;
  for (; scale > 0 && units % 10n === 0n; scale -= 1) units /= 10n;
  return { units, scale };
}

function readDistribution(kernel: Kernel, details: Address): QuantileState {
  const pages: [number, number[]][] = [];
  for (
    let page = kernel.getWord(details + detailsLayout.firstPage);
    page !== 0;
    page = kernel.getWord(page + pageLayout.next)
  )
    pages.push([kernel.getWord(page + pageLayout.number), readDoubles(kernel, page + pageLayout.size, bucketsPerPage)]);
  return [readSamples(kernel, details), pages];
}

/** Returns false, and adds nothing, if the state has more digits than a record holds. It allocates scratch memory. */
export function tryAddNumberState(table: TableHandle, row: number, position: number, state: NumberState): boolean {
  const [spanCount, count, integerSum, floatSum, min, max, distribution, decimalSum, hasRoundedValues] = state;
  if (count === 0) return true;
  const decimal = typeof decimalSum === 'string' ? parseDecimalText(decimalSum) : null;
  const [float = 0, compensation = 0, scaledSum = 0] = decimal === null ? (floatSum ?? []) : [];
  if (typeof min === 'string' || typeof max === 'string' || hasRoundedValues === true) return false;
  if (scaledSum !== 0 || (decimal?.scale ?? 0) > fractionDigits) return false;
  let whole = BigInt(integerSum);
  let fraction = 0n;
  if (decimal !== null) {
    const { units } = addDecimals(decimal, { units: whole * fractionUnit, scale: fractionDigits });
    fraction = ((units % fractionUnit) + fractionUnit) % fractionUnit;
    whole = (units - fraction) / fractionUnit;
  }
  if (BigInt.asIntN(64, whole) !== whole) return false;
  const { kernel, address, layout } = table;
  const flags = floatSum === null ? 0 : decimal === null ? hasFloatFlag : hasFractionFlag;
  kernel.op.addSummary(address, position, row, spanCount, count, min, max, whole, fraction, float, compensation, flags);
  if (distribution === null || layout.numbers[position]?.hasDistribution !== true) return true;
  const [values, pages] = distribution;
  kernel.op.addSamples(address, position, row, kernel.putDoubles(values), values.length);
  for (const [page, counts] of pages) kernel.op.addBuckets(address, position, row, page, kernel.putDoubles(counts));
  return true;
}
