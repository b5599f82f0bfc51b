/**
 * Bugs that are planted in the decoders one at a time. The fuzzer must find each within `inputs` inputs, with a finding
 * that matches `caughtBy`. In findings, "the walker" is Quorate's protobuf parser (src/otlp/walk.ts), and "the product"
 * is its JSON decoder.
 */
import type { Plant } from '../support/plant.ts';
import type { TargetName } from './target.ts';

export interface PlantedDecoderBug extends Plant {
  readonly name: string;
  readonly target: TargetName;
  readonly inputs: number;
  readonly caughtBy: RegExp;
}

const wire = 'src/otlp/wire.ts';
const structure = 'src/otlp/structure-validator.ts';
const spanScan = 'src/otlp/span-scanner.ts';

export const plantedDecoderBugs: readonly PlantedDecoderBug[] = [
  {
    name: 'a length may extend one byte past the end of its message',
    target: 'wire',
    file: wire,
    find: 'if (length > this.end - this.offset)',
    replace: 'if (length > this.end - this.offset + 1)',
    inputs: 20_000,
    caughtBy: /accepted only by the walker|mismatch|threw/,
  },
  {
    name: 'a start time is skipped as if it had seven bytes',
    target: 'wire',
    file: spanScan,
    find: 'this.startTimeHigh = view.getUint32(offset + 5, true);\n        offset += 9;',
    replace: 'this.startTimeHigh = view.getUint32(offset + 5, true);\n        offset += 8;',
    inputs: 2_000,
    caughtBy: /rejected only by the walker|mismatch/,
  },
  {
    name: 'an end time keeps the high 32 bits from the previous span',
    target: 'wire',
    file: spanScan,
    find: 'this.endTimeHigh = 0;\n    this.endTimeLow = 0;\n    while',
    replace: 'this.endTimeLow = 0;\n    while',
    inputs: 20_000,
    caughtBy: /end time mismatch/,
  },
  {
    name: 'a plain string value may end before its attribute',
    target: 'wire',
    file: structure,
    find: 'return firstByte < 0x80 && valueOffset + 4 + firstByte === end;',
    replace: 'return firstByte < 0x80 && valueOffset + 4 + firstByte <= end;',
    inputs: 50_000,
    caughtBy: /accepted only by the walker/,
  },
  {
    name: 'a plain value may be longer than its declared length',
    target: 'wire',
    file: structure,
    find: 'valueLength >= 0x80 || valueOffset + 2 + valueLength !== end',
    replace: 'valueLength >= 0x80',
    inputs: 50_000,
    caughtBy: /accepted only by the walker/,
  },
  {
    name: 'the second of two trace IDs is ignored',
    target: 'wire',
    file: spanScan,
    find: 'else if (tag === traceIdTag && isShort) {',
    replace:
      'else if (tag === traceIdTag && isShort && this.traceIdLength > 0) offset = valueOffset + length;\n      else if (tag === traceIdTag && isShort) {',
    inputs: 20_000,
    caughtBy: /trace ID mismatch|wrong rejection reason|valid span rejected|invalid span accepted/,
  },
  {
    name: 'a group may be closed by the end tag of another group',
    target: 'wire',
    file: wire,
    find: 'innerTag - 1 === openGroups.at(-1)',
    replace: '(innerTag & 7) === wireTypes.groupEnd',
    inputs: 50_000,
    caughtBy: /accepted only by the walker/,
  },
  {
    name: 'AnyValue may be nested one level too deep',
    target: 'wire',
    file: structure,
    find: 'if (childTable.isAnyValue && anyValueDepth === anyValueDepthMax) {',
    replace: 'if (childTable.isAnyValue && anyValueDepth === anyValueDepthMax + 1) {',
    inputs: 50_000,
    caughtBy: /invalid span accepted/,
  },
  {
    name: 'the attribute limit of an event is one too low',
    target: 'wire',
    file: structure,
    find: 'if (attributeCount > attributesMax)',
    replace: 'if (attributeCount >= attributesMax)',
    inputs: 50_000,
    caughtBy: /valid span rejected|wrong rejection reason/,
  },
  {
    name: 'the schema declares events as strings',
    target: 'wire',
    file: 'src/otlp/schema.ts',
    find: "repeatedMessageField(11, 'events', event)",
    replace: "scalarField(11, 'events', 'string')",
    inputs: 50_000,
    caughtBy: /accepted only by the walker|invalid span accepted/,
  },
  {
    name: 'a 64-bit JSON integer is rounded to a double',
    target: 'json',
    file: 'src/otlp/read-object.ts',
    find: 'String((BigInt(high) << 32n) + BigInt(low))',
    replace: 'String(high * 2 ** 32 + low)',
    inputs: 20_000,
    caughtBy: /round trip|rejected/,
  },
  {
    name: 'negative zero is encoded as zero',
    target: 'json',
    file: 'src/otlp/read-object.ts',
    find: "if (Object.is(value, -0)) return '-0';",
    replace: '',
    inputs: 20_000,
    caughtBy: /round trip/,
  },
  {
    name: 'an object with no preceding fields starts with a comma',
    target: 'json',
    file: 'src/otlp/json/json-encode.ts',
    find: "text === '{' ? '' : ','",
    replace: "','",
    inputs: 2_000,
    caughtBy: /is rejected/,
  },
  {
    name: 'the fields after a duplicate key get wrong offsets',
    target: 'json',
    file: 'src/otlp/json/field-segments.ts',
    find: 'this.#starts[index] = this.#getStart(index + 1) - size;',
    replace: 'this.#starts[index] = this.#getStart(index + 2) - size;',
    inputs: 80_000,
    caughtBy: /threw RangeError|two decoders/,
  },
  {
    name: 'a later null does not clear a field',
    target: 'json',
    file: 'src/otlp/json/json-decode.ts',
    find: 'segments.remove(mark, field.number);',
    replace: 'if (reader.peek() !== ascii.n) segments.remove(mark, field.number);',
    inputs: 20_000,
    caughtBy: /two decoders/,
  },
  {
    name: 'the smallest 64-bit integer is rejected',
    target: 'json',
    file: 'src/otlp/json/json-decode.ts',
    find: 'if (high < twoPow31 || (isNegative && high === twoPow31 && low === 0)) {',
    replace: 'if (high < twoPow31) {',
    inputs: 50_000,
    caughtBy: /rejected only by the product|two decoders/,
  },
  {
    name: 'the order of keys affects the encoded bytes',
    target: 'json',
    file: 'src/otlp/json/json-decode.ts',
    find: 'if (!isOrdered) segments.sort(mark);',
    replace: '',
    inputs: 5_000,
    caughtBy: /two decoders|mismatch/,
  },
  {
    name: 'exact duplicates are not removed from a trace',
    target: 'merge',
    file: 'src/otlp/trace-merge.ts',
    find: 'return distinctRows.length === 1 ? distinctRows : yield* deduplicateIgnoringAttributeOrder(collection, distinctRows);',
    replace: 'return [...rows];',
    inputs: 5_000,
    caughtBy: /mismatch/,
  },
  {
    name: 'spans with the same start time and ID stay in arrival order',
    target: 'merge',
    file: 'src/otlp/trace-merge.ts',
    find: 'Buffer.compare(getHash(a), getHash(b)) || compareWriters(',
    replace: 'compareWriters(',
    inputs: 20_000,
    caughtBy: /mismatch/,
  },
  {
    name: 'a number in a header may be negative or fractional',
    target: 'frames',
    file: 'src/store/shape.ts',
    find: 'if (!Number.isSafeInteger(value) || (value as number) < 0)',
    replace: "if (typeof value !== 'number')",
    inputs: 50_000,
    caughtBy: /threw|mismatch/,
  },
];
