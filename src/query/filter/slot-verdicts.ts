/** Three-valued logic (Kleene's) on all spans of a segment at once. */
import type { PackColumn } from '../../store/packs/pack-column.ts';
import { firstColumnStep } from '../../store/packs/pack-constants.ts';
import type { Pack } from '../../store/packs/pack.ts';
import { type ClassColumn, expandRepeats } from '../../store/segments/stored-classes.ts';

// In this order, `and` is the minimum and `or` is the maximum.
export const no = 0;
export const maybe = 1;
export const yes = 2;

/**
 * One verdict per slot (a span's position when the pack's spans are grouped by shape), or a single verdict that applies
 * to all slots. Operations may overwrite their operands.
 */
export type SlotVerdicts = Uint8Array | number;

export function combineVerdicts(left: SlotVerdicts, right: SlotVerdicts, operator: 'and' | 'or'): SlotVerdicts {
  const isAnd = operator === 'and';
  if (typeof left === 'number')
    return typeof right === 'number'
      ? (isAnd ? Math.min : Math.max)(left, right)
      : combineVerdicts(right, left, operator);
  if (right === (isAnd ? yes : no)) return left;
  if (right === (isAnd ? no : yes)) return right;
  for (let slot = 0; slot < left.length; slot += 1) {
    const verdict = typeof right === 'number' ? right : (right[slot] as number);
    if (isAnd ? verdict < (left[slot] as number) : verdict > (left[slot] as number)) left[slot] = verdict;
  }
  return left;
}

export function negateVerdicts(verdicts: SlotVerdicts): SlotVerdicts {
  if (typeof verdicts === 'number') return yes - verdicts;
  for (let slot = 0; slot < verdicts.length; slot += 1) verdicts[slot] = yes - (verdicts[slot] as number);
  return verdicts;
}

/**
 * Returns `yes` for each span that has a value whose verdict is `yes`, and `no` for the others. `valueVerdicts` has a
 * verdict per value of each column, or null for a column whose values are all `no`.
 */
export function expandValueVerdicts(pack: Pack, valueVerdicts: readonly (Uint8Array | null)[]): SlotVerdicts {
  if (valueVerdicts.every((verdicts) => verdicts === null)) return no;
  const { shapeCount, shapeFirstStep, shapeFirstSlot, steps, stepValues } = pack.shapes;
  const slotVerdicts = new Uint8Array(shapeFirstSlot[shapeCount] as number);
  for (let shape = 0; shape < shapeCount; shape += 1) {
    const [firstSlot, slotEnd] = [shapeFirstSlot[shape] as number, shapeFirstSlot[shape + 1] as number];
    for (let step = shapeFirstStep[shape] as number; step < (shapeFirstStep[shape + 1] as number); step += 1) {
      const columnIndex = (steps[step] as number) - firstColumnStep;
      const verdicts = columnIndex < 0 ? null : (valueVerdicts[columnIndex] ?? null);
      if (verdicts === null) continue;
      const value = stepValues[step] as number;
      // A negative step value encodes one value number for the whole shape. Otherwise it is an offset into
      // `valueNumbers`.
      if (value < 0) {
        if (verdicts[-1 - value] === yes) slotVerdicts.fill(yes, firstSlot, slotEnd);
        continue;
      }
      const { valueNumbers: numbers } = pack.columns[columnIndex] as PackColumn;
      for (let slot = firstSlot; slot < slotEnd; slot += 1)
        if (verdicts[numbers[value + slot - firstSlot] as number] === yes) slotVerdicts[slot] = yes;
    }
  }
  return slotVerdicts;
}

/** Gives each span the verdict of its class, which is `yes` or `no`. */
export function expandClassVerdicts(classes: ClassColumn, classVerdicts: Uint8Array): SlotVerdicts {
  if (!classVerdicts.includes(yes)) return no;
  if (!classVerdicts.includes(no)) return yes;
  if (classes.repeats !== null) return expandRepeats(classes.repeats, new Uint8Array(classes.slotCount), classVerdicts);
  const { codes } = classes;
  const verdicts = new Uint8Array(codes.length);
  for (let slot = 0; slot < verdicts.length; slot += 1) verdicts[slot] = classVerdicts[codes[slot] as number] as number;
  return verdicts;
}

/** Returns a new array with one verdict per slot. */
export const toVerdictArray = (verdicts: SlotVerdicts, slotCount: number): Uint8Array =>
  typeof verdicts === 'number' ? new Uint8Array(slotCount).fill(verdicts) : verdicts.slice();
