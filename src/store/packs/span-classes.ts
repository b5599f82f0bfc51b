/**
 * Groups the spans of a pack into classes that have equal values in some columns. A query then evaluates each class
 * once, on a partial span that has only those values, instead of evaluating every span.
 */
import { KiB } from '../../common/units.ts';
import { attributesTag, eventAttributesTag, linksTag } from '../../otlp/span-fields.ts';
import { PairTable } from '../blocks/pair-table.ts';
import { FieldBuffer } from './field-buffer.ts';
import type { PackColumn } from './pack-column.ts';
import { eventLevel, firstColumnStep, scopeLevel, spanLevel } from './pack-constants.ts';
import type { Pack } from './pack.ts';

/** The parts of a span that a computation reads, apart from its scope. */
export interface SpanProjection {
  /** The tags of fields other than IDs, times, attributes and events. */
  readonly fieldTags?: readonly number[];
  /** Attributes of the span, its events and its links. A sample wraps each event attribute in a separate event. */
  readonly attributeKeys?: readonly string[];
}

/** Whether a column can hold attributes with this key, or with any key if it is null. */
export function mayHoldAttribute(column: PackColumn, key: Uint8Array | null): boolean {
  const { level, tag } = column;
  if (column.key !== null)
    return key === null || (key.length === column.key.length && Buffer.compare(key, column.key) === 0);
  return level === spanLevel
    ? tag === attributesTag || tag === linksTag
    : level === eventLevel && tag === eventAttributesTag;
}

/** The class of the spans that are stored verbatim. They must be evaluated individually. */
export const noClass = -1;

/** A partial span. Its message is bytes[start, end), which no other sample reuses. */
export interface ClassSample {
  /** Meaningful only if the classes distinguish scopes. */
  readonly scopeNumber: number;
  readonly bytes: Buffer;
  readonly start: number;
  readonly end: number;
}

export class SpanClasses {
  /** The class of each slot. */
  readonly slotClasses: Int32Array;
  readonly #pack: Pack;
  /** Class 0 has no values. Class n + 1 is pair n: (parent class, one more value). The classes form a trie. */
  readonly #pairs = new PairTable();
  /** Per pair: the column of its value. */
  readonly #pairColumns: PackColumn[] = [];
  readonly #pairValueNumbers: number[] = [];
  readonly #samples = new FieldBuffer(4 * KiB);

  constructor(pack: Pack, { fieldTags = [], attributeKeys = [] }: SpanProjection, distinguishesScopes: boolean) {
    const { columns, shapes } = pack;
    const { shapeCount, shapeFirstStep, shapeFirstSlot, steps, stepValues } = shapes;
    const keys = attributeKeys.map((key) => Buffer.from(key));
    const isSelected = (column: PackColumn): boolean =>
      column.level === scopeLevel
        ? distinguishesScopes
        : (column.level === spanLevel && fieldTags.includes(column.tag)) ||
          keys.some((key) => mayHoldAttribute(column, key));
    // Values are numbered consecutively across the selected columns.
    let valueCount = 0;
    const firstValueNumbers = Int32Array.from(columns, (column) =>
      isSelected(column) ? (valueCount += column.valueCount) - column.valueCount : -1,
    );
    this.#pack = pack;
    this.slotClasses = new Int32Array(shapeFirstSlot[shapeCount] as number);
    for (let shape = 0; shape < shapeCount; shape += 1) {
      const [firstSlot, slotEnd] = [shapeFirstSlot[shape] as number, shapeFirstSlot[shape + 1] as number];
      // The class of all rows of the shape, until a step has different values.
      let commonClass: number | null = pack.isVerbatim(shape) ? noClass : 0;
      const stepEnd = commonClass === noClass ? 0 : (shapeFirstStep[shape + 1] as number);
      for (let step = shapeFirstStep[shape] as number; step < stepEnd; step += 1) {
        const columnIndex = (steps[step] as number) - firstColumnStep;
        if (columnIndex < 0 || (firstValueNumbers[columnIndex] as number) < 0) continue;
        const [column, firstValueNumber] = [
          columns[columnIndex] as PackColumn,
          firstValueNumbers[columnIndex] as number,
        ];
        const stepValue = stepValues[step] as number;
        if (commonClass !== null && stepValue < 0) {
          commonClass = this.#extend(commonClass, column, firstValueNumber, -1 - stepValue);
          continue;
        }
        if (commonClass !== null) this.slotClasses.fill(commonClass, firstSlot, slotEnd);
        commonClass = null;
        this.#extendSlots(this.slotClasses.subarray(firstSlot, slotEnd), column, firstValueNumber, stepValue);
      }
      if (commonClass !== null) this.slotClasses.fill(commonClass, firstSlot, slotEnd);
    }
  }

  /** An upper bound on the class numbers. Some of the classes have no spans. */
  get classCount(): number {
    return this.#pairs.size + 1;
  }

  #extendSlots(classes: Int32Array, column: PackColumn, firstValueNumber: number, stepValue: number): void {
    const numbers = stepValue < 0 ? null : column.valueNumbers;
    // Adjacent slots usually have the same class and value, so reuse the previous result.
    for (let rank = 0, lastClass = -1, lastNumber = -1, extendedClass = 0; rank < classes.length; rank += 1) {
      const number = numbers === null ? -1 - stepValue : (numbers[stepValue + rank] as number);
      if (number !== lastNumber || classes[rank] !== lastClass) {
        lastClass = classes[rank] as number;
        lastNumber = number;
        extendedClass = this.#extend(lastClass, column, firstValueNumber, number);
      }
      classes[rank] = extendedClass;
    }
  }

  #extend(spanClass: number, column: PackColumn, firstValueNumber: number, valueNumber: number): number {
    const pair = this.#pairs.add(spanClass, firstValueNumber + valueNumber);
    if (pair === this.#pairColumns.length) {
      this.#pairColumns.push(column);
      this.#pairValueNumbers.push(valueNumber);
    }
    return pair + 1;
  }

  /** Returns a partial span with the values of a class, in their original order. */
  createSample(spanClass: number): ClassSample {
    const samples = this.#samples;
    const start = samples.length;
    const parents = this.#pairs.pairs.first;
    const pairs: number[] = [];
    for (let current = spanClass; current > 0; current = parents[current - 1] as number) pairs.unshift(current - 1);
    let scopeNumber = 0;
    for (const pair of pairs) {
      const column = this.#pairColumns[pair] as PackColumn;
      column.writePartialSpan(this.#pairValueNumbers[pair] as number, samples);
      if (column.level !== scopeLevel) continue;
      // The scope is always the first step. Read its number, and remove it from the sample.
      scopeNumber = samples.view.getUint32(start, true);
      samples.length = start;
    }
    if (scopeNumber >= this.#pack.scopes.length) this.#pack.throwCorrupt('span references an unknown scope');
    return { scopeNumber, bytes: samples.bytes, start, end: samples.length };
  }
}
