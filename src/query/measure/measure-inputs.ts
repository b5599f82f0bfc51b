/**
 * The inputs of measures: durations, numeric attributes, distinct values and trace IDs. Each reads its own column, so
 * that the number of classes does not multiply, and adds it to the tallies in one pass over the slots.
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import { computeFingerprint, computeFingerprintAt } from '../../store/blocks/fingerprint.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { toDataView } from '../../store/record.ts';
import { type ClassCodes, defineClassColumn } from '../../store/segments/class-column.ts';
import { durationColumn, readScopes, slotTraceColumn, traceIdColumn } from '../../store/segments/columns.ts';
import type { SegmentReader } from '../../store/segments/segment.ts';
import { createGroupValueReader, type KeyReader, type RootValueReader } from '../aggregate/group-values.ts';
import { ClassEvaluator, type ClassFunction } from '../filter/class-evaluator.ts';
import { getRootKey, type GroupKey, parseGroupKey } from '../language/group-key.ts';
import { AttributeNumberReader, type ClassNumbers } from './attribute-numbers.ts';
import { createHashDescriber } from './caveats.ts';
import { type DistinctSketch, hashText } from './distinct-sketch.ts';
import type { MeasureTable } from './measure-table.ts';
import type { NumberSummary } from './number-summary.ts';
import type { Tally } from './tally.ts';

/** `slotTallies` has the position in `tallies` for each slot, or -1 if the span is not selected. */
export type ColumnKernel = (slotTallies: Int32Array, tallies: readonly Tally[]) => void;

export interface MeasureInput {
  addSpan(tally: Tally, scope: BlockScope, bytes: Buffer, fields: SpanFields): void;
  readColumn(reader: SegmentReader): WaitingJob<ColumnKernel>;
}

/** Reads a key, and records in the table how its values are hashed. */
export interface WatchedKey {
  readonly reader: KeyReader;
  readonly read: KeyReader['read'];
  readonly formatScope: KeyReader['formatScope'];
}

export function watchKey(table: MeasureTable, key: GroupKey, readRoot: RootValueReader | undefined): WatchedKey {
  const reader = createGroupValueReader(key, readRoot);
  // The values of a root key do not come from the span's own scope.
  const describeHash = 'attribute' in key && getRootKey(key) === null ? createHashDescriber(key) : null;
  return {
    reader,
    read(scope, bytes, fields) {
      const values = reader.read(scope, bytes, fields);
      if (values !== null && describeHash !== null) table.caveats.add(describeHash(scope));
      return values;
    },
    formatScope: (scope) => `${reader.formatScope(scope)}${describeHash?.(scope) ?? ''}`,
  };
}

/** `amounts` are the inputs that read numeric attributes. */
export function createMeasureInputs(
  table: MeasureTable,
  readRoot: RootValueReader | undefined,
): { readonly amounts: MeasureInput[]; readonly others: MeasureInput[] } {
  const [amounts, others]: [MeasureInput[], MeasureInput[]] = [[], []];
  for (const [position, { attributes }] of table.plan.numbers.entries()) {
    const getSummary = (tally: Tally): NumberSummary => tally.numbers[position] as NumberSummary;
    if (attributes === null) others.push(createDurationInput(getSummary));
    else if (attributes.length > 0) amounts.push(createNumberInput(attributes, getSummary));
  }
  for (const [position, operand] of table.plan.distincts.entries())
    others.push(
      operand === null
        ? createTraceInput(table, position)
        : createValueInput(table, position, watchKey(table, parseGroupKey(operand), readRoot)),
    );
  return { amounts, others };
}

const createDurationInput = (getSummary: (tally: Tally) => NumberSummary): MeasureInput => ({
  addSpan: (tally, _scope, _bytes, { durationNs }) => getSummary(tally).add(durationNs),
  *readColumn(reader) {
    const { durationsNs } = yield* reader.read(durationColumn);
    return (slotTallies, tallies) => addDurations(durationsNs, slotTallies, tallies.map(getSummary));
  },
});

function addDurations(durationsNs: Float64Array, slotTallies: Int32Array, summaries: readonly NumberSummary[]): void {
  for (let slot = 0; slot < durationsNs.length;) {
    const start = slot;
    const position = slotTallies[slot] as number;
    while (slot < durationsNs.length && slotTallies[slot] === position) slot += 1;
    if (position >= 0) (summaries[position] as NumberSummary).addDurations(durationsNs, start, slot);
  }
}

function createNumberInput(attributes: readonly string[], getSummary: (tally: Tally) => NumberSummary): MeasureInput {
  const numberReader = new AttributeNumberReader(attributes);
  const column = defineClassColumn({ attributeKeys: attributes });
  return {
    addSpan: (tally, scope, bytes, fields) => getSummary(tally).addAll(numberReader.read(scope, bytes, fields)),
    *readColumn(reader) {
      const classes = yield* reader.read(column);
      const numbers = yield* numberReader.readClasses(yield* readScopes(reader), classes);
      return (slotTallies, tallies) => addNumbers(classes.codes, numbers, slotTallies, tallies.map(getSummary));
    },
  };
}

function addNumbers(
  codes: ClassCodes,
  { values, irregular }: ClassNumbers,
  slotTallies: Int32Array,
  summaries: readonly NumberSummary[],
): void {
  for (let slot = 0; slot < codes.length; slot += 1) {
    const position = slotTallies[slot] as number;
    if (position < 0) continue;
    const code = codes[slot] as number;
    const value = values[code] as number;
    if (!Number.isNaN(value)) (summaries[position] as NumberSummary).add(value);
    else if (irregular.size > 0) (summaries[position] as NumberSummary).addAll(irregular.get(code) ?? []);
  }
}

const getSketch = (tally: Tally, position: number): DistinctSketch => tally.distincts[position] as DistinctSketch;

function createTraceInput(table: MeasureTable, position: number): MeasureInput {
  const hasSketches = table.plan.distinctState !== 'values';
  return {
    addSpan(tally, _scope, bytes, { traceIdOffset }) {
      getSketch(tally, position).spanCount += 1;
      if (hasSketches) getSketch(tally, position).add(computeFingerprint(bytes, traceIdOffset));
      table.addValue(tally, position, bytes, traceIdOffset, traceIdOffset + traceIdBytes);
    },
    *readColumn(reader) {
      const [{ traces }, { ids }] = [yield* reader.read(slotTraceColumn), yield* reader.read(traceIdColumn)];
      const view = toDataView(ids);
      return createDistinctKernel(position, traces, ids.length / traceIdBytes, (tally, trace) => {
        const offset = trace * traceIdBytes;
        if (hasSketches) getSketch(tally, position).add(computeFingerprintAt(view, offset));
        table.addValue(tally, position, ids, offset, offset + traceIdBytes);
        return true;
      });
    },
  };
}

/** A value in the forms that the plan needs. */
interface DistinctValue {
  readonly hash: number | null;
  readonly bytes: Uint8Array | null;
}

function createValueInput(table: MeasureTable, position: number, valueReader: WatchedKey): MeasureInput {
  const { distinctState } = table.plan;
  const readValues: ClassFunction<DistinctValue[]> = (...span) =>
    (valueReader.read(...span) ?? []).map((text) => ({
      hash: distinctState === 'values' ? null : hashText(text),
      bytes: distinctState === 'sketches' ? null : Buffer.from(text),
    }));
  const addValues = (tally: Tally, values: readonly DistinctValue[]): boolean => {
    for (const { hash, bytes } of values) {
      if (hash !== null) getSketch(tally, position).add(hash);
      if (bytes !== null) table.addValue(tally, position, bytes, 0, bytes.length);
    }
    return values.length > 0;
  };
  const evaluator = new ClassEvaluator(readValues, { getScopeKey: (scope) => valueReader.formatScope(scope) });
  const classColumn = defineClassColumn(valueReader.reader.projection);
  return {
    addSpan(tally, ...span) {
      if (addValues(tally, readValues(...span))) getSketch(tally, position).spanCount += 1;
    },
    *readColumn(reader) {
      const [scopes, classes] = [yield* readScopes(reader), yield* reader.read(classColumn)];
      // oxlint-disable-next-line unicorn/no-new-array -- `Array.from` is many times slower.
      const valuesByClass = new Array<readonly DistinctValue[] | undefined>(classes.classCount);
      return createDistinctKernel(position, classes.codes, classes.classCount, (tally, spanClass) =>
        addValues(tally, (valuesByClass[spanClass] ??= evaluator.evaluate(scopes, classes, spanClass))),
      );
    },
  };
}

/** `addCode` adds the values of a code to a tally, and returns whether there are any. */
const createDistinctKernel =
  (
    distinctPosition: number,
    codes: ArrayLike<number>,
    codeCount: number,
    addCode: (tally: Tally, code: number) => boolean,
  ): ColumnKernel =>
  (slotTallies, tallies) => {
    const sketches = tallies.map((tally) => getSketch(tally, distinctPosition));
    // Most repetitions of a code go to the same tally as the last one.
    const lastPositions = new Int32Array(codeCount).fill(-1);
    const hasValues = new Uint8Array(codeCount);
    for (let slot = 0; slot < codes.length; slot += 1) {
      const position = slotTallies[slot] as number;
      if (position < 0) continue;
      const code = codes[slot] as number;
      if (lastPositions[code] !== position) hasValues[code] = Number(addCode(tallies[position] as Tally, code));
      lastPositions[code] = position;
      (sketches[position] as DistinctSketch).spanCount += hasValues[code] as number;
    }
  };
