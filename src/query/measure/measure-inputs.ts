/**
 * The inputs of measures: durations, numeric attributes, distinct values and trace IDs. Each reads its own column, so
 * that the number of classes does not multiply, and adds it to the tallies in one pass over the slots.
 */
import type { SpanFields } from '../../otlp/span-fields.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import { computeFingerprint } from '../../store/blocks/fingerprint.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { type ClassCodes, defineClassColumn } from '../../store/segments/class-column.ts';
import { durationColumn, scopeColumn } from '../../store/segments/columns.ts';
import type { Column, ColumnSpec, SegmentReader } from '../../store/segments/segment.ts';
import { createGroupValueReader, formatScopeValues } from '../aggregate/group-values.ts';
import { ClassEvaluator, type ClassFunction } from '../filter/class-evaluator.ts';
import { parseGroupKey } from '../language/group-key.ts';
import { AttributeNumberReader, type ClassNumbers } from './attribute-numbers.ts';
import { type DistinctSketch, hashText } from './distinct-sketch.ts';
import type { MeasurePlan } from './measure-plan.ts';
import type { Tally } from './measure-table.ts';
import type { NumberSummary } from './number-summary.ts';

/** `slotTallies` has the position in `tallies` for each slot, or -1 if the span is not selected. */
export type ColumnKernel = (slotTallies: Int32Array, tallies: readonly Tally[]) => void;

export interface MeasureInput {
  addSpan(tally: Tally, scope: BlockScope, bytes: Buffer, fields: SpanFields): void;
  readColumn(reader: SegmentReader): WaitingJob<ColumnKernel>;
}

export const createMeasureInputs = ({ numbers, distincts }: MeasurePlan): MeasureInput[] => [
  ...numbers.map(({ attribute }, position) => {
    const getSummary = (tally: Tally): NumberSummary => tally.numbers[position] as NumberSummary;
    return attribute === null ? createDurationInput(getSummary) : createNumberInput(attribute, getSummary);
  }),
  ...distincts.map((operand, position) => {
    const getSketch = (tally: Tally): DistinctSketch => tally.distincts[position] as DistinctSketch;
    return operand === null ? createTraceInput(getSketch) : createValueInput(operand, getSketch);
  }),
];

const createDurationInput = (getSummary: (tally: Tally) => NumberSummary): MeasureInput => ({
  addSpan: (tally, _scope, _bytes, { durationNs }) => getSummary(tally).add(durationNs),
  *readColumn(reader) {
    const { durationsNs } = yield* reader.read(durationColumn);
    return (slotTallies, tallies) => addDurations(durationsNs, slotTallies, tallies.map(getSummary));
  },
});

function addDurations(durationsNs: Float64Array, slotTallies: Int32Array, summaries: readonly NumberSummary[]): void {
  for (let slot = 0; slot < durationsNs.length; slot += 1) {
    const position = slotTallies[slot] as number;
    if (position >= 0) (summaries[position] as NumberSummary).add(durationsNs[slot] as number);
  }
}

function createNumberInput(attribute: string, getSummary: (tally: Tally) => NumberSummary): MeasureInput {
  const numberReader = new AttributeNumberReader(attribute);
  const column = defineClassColumn({ attributeKeys: [attribute] });
  return {
    addSpan: (tally, scope, bytes, fields) => getSummary(tally).addAll(numberReader.read(scope, bytes, fields)),
    *readColumn(reader) {
      const classes = yield* reader.read(column);
      const numbers = yield* numberReader.readClasses((yield* reader.read(scopeColumn)).scopes, classes);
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

interface SlotTraceColumn extends Column {
  /** Per slot: the position of its trace in `fingerprints`. */
  readonly traces: Uint32Array;
  readonly fingerprints: Float64Array;
}

const slotTraceColumn: ColumnSpec<SlotTraceColumn> = {
  key: 'slot trace',
  *build({ rows: { rowCount, rowSlot, rowTrace }, fingerprints }) {
    yield;
    const traces = new Uint32Array(rowCount);
    for (let row = 0; row < rowCount; row += 1) traces[rowSlot[row] as number] = rowTrace[row] as number;
    return { traces, fingerprints, memoryBytes: traces.byteLength + fingerprints.byteLength };
  },
};

const createTraceInput = (getSketch: (tally: Tally) => DistinctSketch): MeasureInput => ({
  addSpan: (tally, _scope, bytes, { traceIdOffset }) =>
    addSpanHashes(getSketch(tally), [computeFingerprint(bytes, traceIdOffset)]),
  *readColumn(reader) {
    const column = yield* reader.read(slotTraceColumn);
    return (slotTallies, tallies) => addTraces(column, slotTallies, tallies.map(getSketch));
  },
});

function addTraces(
  { traces, fingerprints }: SlotTraceColumn,
  slotTallies: Int32Array,
  sketches: readonly DistinctSketch[],
): void {
  // Most spans of a trace go to the same tally as the last one.
  const lastPositions = new Int32Array(fingerprints.length).fill(-1);
  for (let slot = 0; slot < traces.length; slot += 1) {
    const position = slotTallies[slot] as number;
    if (position < 0) continue;
    const trace = traces[slot] as number;
    const sketch = sketches[position] as DistinctSketch;
    sketch.spanCount += 1;
    if (lastPositions[trace] !== position) sketch.add(fingerprints[trace] as number);
    lastPositions[trace] = position;
  }
}

function createValueInput(operand: string, getSketch: (tally: Tally) => DistinctSketch): MeasureInput {
  const valueReader = createGroupValueReader(parseGroupKey(operand));
  const readHashes: ClassFunction<number[]> = (...span) => valueReader.read(...span)?.map(hashText) ?? [];
  const evaluator = new ClassEvaluator(readHashes, { getScopeKey: (scope) => formatScopeValues([valueReader], scope) });
  const classColumn = defineClassColumn(valueReader.projection);
  return {
    addSpan: (tally, ...span) => addSpanHashes(getSketch(tally), readHashes(...span)),
    *readColumn(reader) {
      const [{ scopes }, classes] = [yield* reader.read(scopeColumn), yield* reader.read(classColumn)];
      const column: HashColumn = {
        codes: classes.codes,
        codeCount: classes.classCount,
        getHashes: (spanClass) => evaluator.evaluate(scopes, classes, spanClass),
      };
      return (slotTallies, tallies) => addHashes(column, slotTallies, tallies.map(getSketch));
    },
  };
}

function addSpanHashes(sketch: DistinctSketch, hashes: readonly number[]): void {
  if (hashes.length > 0) sketch.spanCount += 1;
  for (let i = 0; i < hashes.length; i += 1) sketch.add(hashes[i] as number);
}

interface HashColumn {
  readonly codes: ClassCodes;
  readonly codeCount: number;
  readonly getHashes: (code: number) => readonly number[];
}

function addHashes(
  { codes, codeCount, getHashes }: HashColumn,
  slotTallies: Int32Array,
  sketches: readonly DistinctSketch[],
): void {
  // oxlint-disable-next-line unicorn/no-new-array -- `Array.from` is many times slower.
  const hashesByCode = new Array<readonly number[] | undefined>(codeCount);
  // Most repetitions of a value go to the same tally as the last one.
  const lastPositions = new Int32Array(codeCount).fill(-1);
  for (let slot = 0; slot < codes.length; slot += 1) {
    const position = slotTallies[slot] as number;
    if (position < 0) continue;
    const code = codes[slot] as number;
    const hashes = (hashesByCode[code] ??= getHashes(code));
    const sketch = sketches[position] as DistinctSketch;
    if (lastPositions[code] !== position) addSpanHashes(sketch, hashes);
    else if (hashes.length > 0) sketch.spanCount += 1;
    lastPositions[code] = position;
  }
}
