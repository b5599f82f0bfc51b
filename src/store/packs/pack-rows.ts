/** Decodes the shapes and the rows of a pack into typed arrays. The work runs in wasm/row-decoder.ts. */
import { traceIdBytes } from '../../otlp/constants.ts';
import {
  rowParentsStream,
  rowShapesStream,
  rowTracesStream,
  shapesStream,
  timeBitsStream,
  timeSizesStream,
  traceIdsStream,
} from './pack-constants.ts';
import type { PackStreams } from './pack-format.ts';
import { PackWasm, type WasmArray } from './pack-wasm.ts';

export interface PackShapes {
  readonly shapeCount: number;
  /** Shape n has the steps [shapeFirstStep[n], shapeFirstStep[n + 1]). */
  readonly shapeFirstStep: Int32Array;
  /** Shape n has the slots [shapeFirstSlot[n], shapeFirstSlot[n + 1]). */
  readonly shapeFirstSlot: Int32Array;
  readonly steps: Int32Array;
  /** Per column step: the position of its run in the column's codes, or `-1 - n` if it is the constant value n. */
  readonly stepValues: Int32Array;
}

export interface PackRows {
  readonly rowCount: number;
  /** Each time is two words: the low and the high 32 bits of its nanoseconds. Both are 0 in a verbatim row. */
  readonly startTimes: Uint32Array;
  readonly endTimes: Uint32Array;
  readonly eventTimes: Uint32Array;
  /** Per row: the position of its first time in `eventTimes`. */
  readonly firstEventTime: Int32Array;
  /** Per row: its shape, its slot (its position when the rows are ordered by shape) and its trace. */
  readonly rowShape: Int32Array;
  readonly rowSlot: Int32Array;
  readonly rowTrace: Int32Array;
  /** Per row: the position of its parent among the span IDs, or -1. */
  readonly rowParent: Int32Array;
  /** Trace n has the rows in rowsByTrace[traceFirstRow[n], traceFirstRow[n + 1]), in ascending order. */
  readonly traceFirstRow: Int32Array;
  readonly rowsByTrace: Int32Array;
}

const rowStreams = [rowShapesStream, rowTracesStream, rowParentsStream, timeSizesStream, timeBitsStream];

export function decodeShapes(streams: PackStreams, columnCount: number): PackShapes {
  return decode(streams, [shapesStream], ({ wasm }, copyOutput) => {
    wasm.decodeShapes(columnCount);
    const getArray = copyOutput();
    const [shapeCount, stepCount] = [wasm.shapeCount.value, wasm.stepCount.value];
    return {
      shapeCount,
      shapeFirstStep: getArray('shapeFirstStep', shapeCount + 1),
      shapeFirstSlot: getArray('shapeFirstSlot', shapeCount + 1),
      steps: getArray('steps', stepCount),
      stepValues: getArray('stepValues', stepCount),
    };
  });
}

export function decodeRows(streams: PackStreams, columnCount: number): PackRows {
  const traceCount = streams.getLength(traceIdsStream) / traceIdBytes;
  return decode(streams, [shapesStream, ...rowStreams], ({ wasm }, copyOutput) => {
    wasm.decodeShapes(columnCount);
    wasm.decodeRows(traceCount);
    const getArray = copyOutput();
    const getTimes = (name: WasmArray, count: number): Uint32Array => {
      const { buffer, byteOffset, length } = getArray(name, 2 * count);
      return new Uint32Array(buffer, byteOffset, length);
    };
    const rowCount = wasm.rowCount.value;
    return {
      rowCount,
      startTimes: getTimes('startTimes', rowCount),
      endTimes: getTimes('endTimes', rowCount),
      eventTimes: getTimes('eventTimes', wasm.eventTimeCount.value),
      firstEventTime: getArray('firstEventTime', rowCount),
      rowShape: getArray('rowShape', rowCount),
      rowSlot: getArray('rowSlot', rowCount),
      rowTrace: getArray('rowTrace', rowCount),
      rowParent: getArray('rowParent', rowCount),
      traceFirstRow: getArray('traceFirstRow', traceCount + 1),
      rowsByTrace: getArray('rowsByTrace', rowCount),
    };
  });
}

/** Copies the decoder's output out of WebAssembly, and returns a function that locates its arrays in the copy. */
type CopyOutput = () => (name: WasmArray, length: number) => Int32Array;

function decode<Result>(
  streams: PackStreams,
  inputStreams: readonly number[],
  run: (instance: PackWasm, copyOutput: CopyOutput) => Result,
): Result {
  const instance = PackWasm.acquire();
  const { wasm } = instance;
  const copyOutput: CopyOutput = () => {
    const start = wasm.outputStart.value;
    const output = streams.allocate(wasm.outputEnd.value - start);
    output.set(instance.getBytes(start, output.length));
    return (name, length) => new Int32Array(output.buffer, output.byteOffset + wasm[name].value - start, length);
  };
  for (const stream of inputStreams) {
    const length = streams.getLength(stream);
    streams.readInto(stream, instance.getBytes(wasm.allocateStream(stream, length), length + 1));
  }
  try {
    const result = run(instance, copyOutput);
    instance.release();
    return result;
  } catch (error) {
    return streams.throwCorrupt('rows are malformed', error);
  }
}
