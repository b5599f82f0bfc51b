/**
 * Pairs each amount with the keys and conditions of its own event, link or log record. Columns do not show which values
 * share an event, so this finds the spans for which that matters, and they are measured whole. So are those that
 * override a tested value of their resource or scope. All others stay columnar.
 */
import { listMapNames } from '../../otlp/map-entries.ts';
import { eventsTag, linksTag, type SpanFields } from '../../otlp/span-fields.ts';
import { WireReader } from '../../otlp/wire.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { type ClassColumn, defineClassColumn } from '../../store/segments/class-column.ts';
import { readScopes } from '../../store/segments/columns.ts';
import type { ColumnSpec, SegmentReader } from '../../store/segments/segment.ts';
import type { KeyReader, SpanGroupValues } from '../aggregate/group-values.ts';
import { ClassEvaluator } from '../filter/class-evaluator.ts';
import { compileSegmentSelector, type SegmentSelector } from '../filter/segment-selector.ts';
import { maybe, no, type SlotVerdicts, toVerdictArray, yes } from '../filter/slot-verdicts.ts';
import { compileSpanCondition, type SpanMatcher } from '../filter/span-matcher.ts';
import { listKeyAttributes } from '../language/group-key.ts';
import type { SpanCondition } from '../language/query.ts';
import type { ColumnSelection } from '../tasks/selection.ts';
import {
  type AmountTest,
  type AttributeTest,
  compileAmountTest,
  listAttributeTests,
  listTestedAttributes,
  widenCondition,
} from './amount-conditions.ts';
import { AttributeNumberReader } from './attribute-numbers.ts';
import { MapArrayFinder } from './map-arrays.ts';
import type { MeasurePlan } from './measure-plan.ts';
import type { Amount } from './number-summary.ts';

export interface PairedAmounts {
  /** The position in the plan's `numbers`. */
  readonly position: number;
  readonly keyValues: readonly SpanGroupValues[];
  readonly amounts: readonly Amount[];
}

/** Per class: whether its partial span has an event or a link. Null if none has. An entry is evicted with its column. */
const nestingByColumn = new WeakMap<ClassColumn, Uint8Array | null>();

function findNestedClasses(classes: ClassColumn): Uint8Array | null {
  let flags = nestingByColumn.get(classes);
  if (flags !== undefined) return flags;
  flags = null;
  const { spans, offsets, classCount } = classes;
  const reader = new WireReader(spans);
  for (let spanClass = 0; spanClass < classCount; spanClass += 1)
    while (reader.offset < (offsets[spanClass + 1] as number)) {
      const tag = reader.readTag();
      if (tag === eventsTag || tag === linksTag) (flags ??= new Uint8Array(classCount))[spanClass] = 1;
      reader.skip(tag);
    }
  nestingByColumn.set(classes, flags);
  return flags;
}

const classesPerYield = 1_024;

/** Flags the classes that meet a test only through a value that they override. Returns null if none does. */
function* findOverridingClasses(
  test: AttributeTest,
  scopes: readonly BlockScope[],
  classes: ClassColumn,
): Generator<void, Uint8Array | null, void> {
  if (!scopes.some((scope) => test.mayBeOverridden(scope))) return null;
  const evaluator = new ClassEvaluator(test.isOverridden, { isCheap: true });
  let flags: Uint8Array | null = null;
  for (let spanClass = 0; spanClass < classes.classCount; spanClass += 1) {
    if (evaluator.evaluate(scopes, classes, spanClass)) (flags ??= new Uint8Array(classes.classCount))[spanClass] = 1;
    if (spanClass % classesPerYield === classesPerYield - 1) yield;
  }
  return flags;
}

/** Adds the slots of the flagged classes to `flagged`. Null stands for no flags. */
function flagSlots(flagged: Uint8Array | null, classes: ClassColumn, flags: Uint8Array | null): Uint8Array | null {
  if (flags === null) return flagged;
  const { codes } = classes;
  const slots = flagged ?? new Uint8Array(codes.length);
  for (let slot = 0; slot < codes.length; slot += 1) if (flags[codes[slot] as number] === 1) slots[slot] = 1;
  return slots;
}

export class AmountPairing {
  readonly #inputs;
  /** The inputs that may read the same map as a key or a tested attribute. */
  readonly #mapInputs;
  readonly #keys: readonly KeyReader[];
  readonly #test: AmountTest;
  readonly #attributeTests: readonly { readonly test: AttributeTest; readonly column: ColumnSpec<ClassColumn> }[];
  /** The columns of the keys and of the tested attributes. */
  readonly #pairedColumns: readonly ColumnSpec<ClassColumn>[];
  /** Null unless the scan selects more spans than the condition does (see `widenCondition`). */
  readonly #exact: { readonly matcher: SpanMatcher; readonly select: SegmentSelector } | null;

  constructor(
    plan: MeasurePlan,
    condition: SpanCondition,
    keys: readonly KeyReader[],
    keyColumn: ColumnSpec<ClassColumn>,
  ) {
    this.#inputs = plan.numbers.flatMap(({ attributes }, position) =>
      attributes === null || attributes.length === 0
        ? []
        : {
            position,
            numbers: new AttributeNumberReader(attributes),
            column: defineClassColumn({ attributeKeys: attributes }),
          },
    );
    const pairedMaps = new Set(
      [...plan.keys.flatMap(listKeyAttributes), ...listTestedAttributes(condition)].flatMap(listMapNames),
    );
    this.#mapInputs = this.#inputs.flatMap(({ position, column }) => {
      const { operand, attributes } = plan.numbers[position] as MeasurePlan['numbers'][number];
      const names = (attributes ?? []).flatMap(listMapNames).filter((name) => pairedMaps.has(name));
      return names.length === 0 ? [] : { operand, column, arrays: new MapArrayFinder(names) };
    });
    this.#keys = keys;
    this.#test = compileAmountTest(condition);
    this.#attributeTests = listAttributeTests(condition).map((test) => ({
      test,
      column: defineClassColumn({ attributeKeys: [test.name] }),
    }));
    this.#pairedColumns = [
      keyColumn,
      ...listTestedAttributes(condition).map((name) => defineClassColumn({ attributeKeys: [name] })),
    ];
    this.#exact =
      widenCondition(condition) === condition
        ? null
        : { matcher: compileSpanCondition(condition), select: compileSegmentSelector(condition) };
  }

  /** Whether a scanned span counts. If not, only some of its amounts may. */
  isMatch(scope: BlockScope, bytes: Buffer, fields: SpanFields): boolean {
    return this.#exact?.matcher.forScope(scope).matches(bytes, fields) ?? true;
  }

  /** Lists the operands whose amounts cannot be paired in this span, because they are in an array of maps. */
  listUnpairedOperands(scope: BlockScope, bytes: Buffer, fields: SpanFields): string[] {
    return this.#mapInputs.filter(({ arrays }) => arrays.hasArray(scope, bytes, fields)).map(({ operand }) => operand);
  }

  /** Returns the amounts that meet the condition, or null if they all have the keys and the verdict of the span. */
  pair(scope: BlockScope, bytes: Buffer, fields: SpanFields): PairedAmounts[] | null {
    const isFlat = fields.spanAttributeCount === fields.attributes.length;
    if (isFlat && !this.#attributeTests.some(({ test }) => test.isOverridden(scope, bytes, fields))) return null;
    const owned = this.#inputs.flatMap(({ position, numbers }) =>
      numbers.readByOwner(scope, bytes, fields).map((entry) => ({ ...entry, position })),
    );
    if (owned.length === 0) return null;
    const passes = this.#test(scope, bytes, fields);
    const keys = this.#keys.map((key) => key.readByOwner(scope, bytes, fields));
    return owned
      .filter(({ owner, amounts }) => amounts.length > 0 && passes(owner))
      .map(({ owner, amounts, position }) => ({
        position,
        amounts,
        keyValues: keys.map((read) => read(owner?.start ?? null)),
      }));
  }

  /** Divides a selection into the spans that columns can measure, and those that must be assembled. */
  *split({
    reader,
    verdicts,
  }: ColumnSelection): WaitingJob<{ readonly columnar: SlotVerdicts; readonly whole: SlotVerdicts }> {
    const exact = this.#exact === null ? yes : yield* this.#exact.select(reader);
    const needsPairing = yield* this.#addMapArraySlots(reader, yield* this.#findPairedSlots(reader));
    if (needsPairing === null && exact === yes) return { columnar: verdicts, whole: no };
    const { slotCount } = yield* reader.read(this.#pairedColumns[0] as ColumnSpec<ClassColumn>);
    const [columnar, whole] = [toVerdictArray(verdicts, slotCount), new Uint8Array(slotCount)];
    for (let slot = 0; slot < slotCount; slot += 1) {
      if (columnar[slot] === no) continue;
      const verdict = typeof exact === 'number' ? exact : exact[slot];
      if (verdict === maybe || needsPairing?.[slot] === 1) whole[slot] = yes;
      if (verdict !== yes || whole[slot] === yes) columnar[slot] = no;
    }
    return { columnar, whole: whole.includes(yes) ? whole : no };
  }

  /** Adds the spans for which `listUnpairedOperands` has a result to the flagged ones. */
  *#addMapArraySlots(reader: SegmentReader, flagged: Uint8Array | null): WaitingJob<Uint8Array | null> {
    let slots = flagged;
    for (const { arrays, column } of this.#mapInputs) {
      const classes = yield* reader.read(column);
      slots = flagSlots(slots, classes, yield* arrays.findClasses(yield* readScopes(reader), classes));
    }
    return slots;
  }

  /** Flags the spans that have an amount, and either a key or tested attribute in an event or link, or an override. */
  *#findPairedSlots(reader: SegmentReader): WaitingJob<Uint8Array | null> {
    let isAmbiguous: Uint8Array | null = null;
    for (const column of this.#pairedColumns) {
      const classes = yield* reader.read(column);
      isAmbiguous = flagSlots(isAmbiguous, classes, findNestedClasses(classes));
    }
    for (const { test, column } of this.#attributeTests) {
      const [scopes, classes] = [yield* readScopes(reader), yield* reader.read(column)];
      isAmbiguous = flagSlots(isAmbiguous, classes, yield* findOverridingClasses(test, scopes, classes));
    }
    if (isAmbiguous === null) return null;
    const isPaired = new Uint8Array(isAmbiguous.length);
    for (const { numbers, column } of this.#inputs) {
      const classes = yield* reader.read(column);
      const { values, irregular } = yield* numbers.readClasses(yield* readScopes(reader), classes);
      const { codes } = classes;
      for (let slot = 0; slot < codes.length; slot += 1) {
        const code = codes[slot] as number;
        if (isAmbiguous[slot] === 1 && (!Number.isNaN(values[code]) || irregular.has(code))) isPaired[slot] = 1;
      }
    }
    return isPaired;
  }
}
