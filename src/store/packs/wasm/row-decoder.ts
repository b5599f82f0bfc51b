/**
 * Decodes the shapes and rows of a pack into arrays. `PackRows` in pack-rows.ts documents them. The arrays are
 * adjacent, so the host copies them at once.
 */
import { cursor, readVarint } from '../../blocks/wasm/bytes';
import {
  eventTimeStep, externalParentCode, firstColumnStep, firstParentDistanceCode, firstTraceDistanceCode, newTraceCode,
  parentIdStep, rowParentsStream, rowShapesStream, rowTracesStream, sameParentCode, shapesStream, spanIdStep,
  timeBitsStream, timeSizesStream,
} from '../pack-constants';
import { getStreamStart } from './streams';
import { durationShift, eventShift, fromUnit, getUnit, startShift, toUnit } from './time-units';
import { allocateZeroed, fromZigzag, getU32, increment, setU32 } from './vector';

@unmanaged
class ShapeInfo {
  units: u32;
  eventTimeCount: u32;
  /** Bit n is set if the shape has step n. */
  stepMask: u32;
  nextSlot: u32;
}

let shapeInfos: usize = 0;
/** The position of each row among the rows of its trace. */
let tracePositions: usize = 0;

export let shapeCount: u32 = 0;
export let stepCount: u32 = 0;
export let rowCount: u32 = 0;
export let eventTimeCount: u32 = 0;
let traceCount: u32 = 0;

export let outputStart: usize = 0;
export let outputEnd: usize = 0;
export let shapeFirstStep: usize = 0;
export let shapeFirstSlot: usize = 0;
export let steps: usize = 0;
export let stepValues: usize = 0;
export let startTimes: usize = 0;
export let endTimes: usize = 0;
export let eventTimes: usize = 0;
export let firstEventTime: usize = 0;
export let rowShape: usize = 0;
export let rowSlot: usize = 0;
export let rowTrace: usize = 0;
export let rowParent: usize = 0;
export let traceFirstRow: usize = 0;
export let rowsByTrace: usize = 0;

@inline
function getShapeInfo(shape: u32): ShapeInfo {
  return changetype<ShapeInfo>(shapeInfos + (<usize>shape << 4));
}

/** Returns the next `count` 32-bit words of the output. */
function takeWords(count: u32): usize {
  const address = outputEnd;
  outputEnd += <usize>count << 2;
  return address;
}

/** Decodes the shapes stream. The output has the arrays from `shapeFirstStep` to `stepValues`. */
export function decodeShapes(columnCount: u32): void {
  shapeCount = <u32>readVarint(getStreamStart(shapesStream));
  stepCount = <u32>readVarint(cursor);
  shapeInfos = allocateZeroed(<usize>shapeCount << 4);
  const codeCounts = allocateZeroed(<usize>columnCount << 2);
  outputStart = outputEnd = heap.alloc(<usize>(shapeCount + 1 + stepCount) << 3);
  shapeFirstStep = takeWords(shapeCount + 1);
  shapeFirstSlot = takeWords(shapeCount + 1);
  steps = takeWords(stepCount);
  stepValues = takeWords(stepCount);
  rowCount = 0;
  eventTimeCount = 0;
  let index: u32 = 0;
  for (let shape: u32 = 0; shape < shapeCount; shape += 1) {
    const info = getShapeInfo(shape);
    const shapeRowCount = <u32>readVarint(cursor);
    info.units = <u32>readVarint(cursor);
    info.nextSlot = rowCount;
    setU32(shapeFirstStep, shape, index);
    setU32(shapeFirstSlot, shape, rowCount);
    for (const end = index + <u32>readVarint(cursor); index < end; index += 1) {
      const step = <u32>readVarint(cursor);
      setU32(steps, index, step);
      if (step < <u32>firstColumnStep) {
        info.stepMask |= 1 << step;
        if (step === eventTimeStep) info.eventTimeCount += 1;
        continue;
      }
      const constant = <u32>readVarint(cursor);
      const codeCount = getU32(codeCounts, step - firstColumnStep);
      setU32(stepValues, index, constant === 0 ? codeCount : -constant);
      if (constant === 0) setU32(codeCounts, step - firstColumnStep, codeCount + shapeRowCount);
    }
    rowCount += shapeRowCount;
    eventTimeCount += shapeRowCount * info.eventTimeCount;
  }
  setU32(shapeFirstStep, shapeCount, index);
  setU32(shapeFirstSlot, shapeCount, rowCount);
}

/** Must follow `decodeShapes`. The output has the arrays from `startTimes` to `rowsByTrace`. */
export function decodeRows(totalTraceCount: u32): void {
  traceCount = totalTraceCount;
  outputStart = outputEnd = heap.alloc(<usize>(10 * rowCount + 2 * eventTimeCount + traceCount + 1) << 2);
  startTimes = takeWords(2 * rowCount);
  endTimes = takeWords(2 * rowCount);
  eventTimes = takeWords(2 * eventTimeCount);
  firstEventTime = takeWords(rowCount);
  rowShape = takeWords(rowCount);
  rowSlot = takeWords(rowCount);
  rowTrace = takeWords(rowCount);
  rowParent = takeWords(rowCount);
  traceFirstRow = takeWords(traceCount + 1);
  rowsByTrace = takeWords(rowCount);
  decodeRowShapes();
  decodeTraces();
  decodeParents();
  decodeTimes();
}

function decodeRowShapes(): void {
  let address = getStreamStart(rowShapesStream);
  for (let row: u32 = 0; row < rowCount; row += 1) {
    const shape = <u32>readVarint(address);
    address = cursor;
    const info = getShapeInfo(shape);
    setU32(rowShape, row, shape);
    setU32(rowSlot, row, info.nextSlot);
    info.nextSlot += 1;
  }
}

function decodeTraces(): void {
  tracePositions = heap.alloc(<usize>rowCount << 2);
  memory.fill(traceFirstRow, 0, <usize>(traceCount + 1) << 2);
  let address = getStreamStart(rowTracesStream);
  let trace: u32 = 0;
  let nextNewTrace: u32 = 0;
  // A row that returns to an earlier trace is encoded relative to the previous such trace.
  let lastRevisited: u32 = 0;
  for (let row: u32 = 0; row < rowCount; row += 1) {
    const code = readVarint(address);
    address = cursor;
    if (code === newTraceCode) {
      trace = nextNewTrace;
      nextNewTrace += 1;
    } else if (code >= <u64>firstTraceDistanceCode) {
      lastRevisited += <u32>fromZigzag(code - firstTraceDistanceCode);
      trace = lastRevisited;
    }
    setU32(rowTrace, row, trace);
    setU32(tracePositions, row, increment(traceFirstRow, trace + 1));
  }
  for (let id: u32 = 0; id < traceCount; id += 1)
    setU32(traceFirstRow, id + 1, getU32(traceFirstRow, id + 1) + getU32(traceFirstRow, id));
  for (let row: u32 = 0; row < rowCount; row += 1)
    setU32(rowsByTrace, getU32(traceFirstRow, getU32(rowTrace, row)) + getU32(tracePositions, row), row);
}

function decodeParents(): void {
  const previousParents = heap.alloc(<usize>traceCount << 2);
  let address = getStreamStart(rowParentsStream);
  let nextExternalId = rowCount;
  for (let row: u32 = 0; row < rowCount; row += 1) {
    if ((getShapeInfo(getU32(rowShape, row)).stepMask & (1 << parentIdStep)) === 0) {
      setU32(rowParent, row, -1);
      continue;
    }
    const code = readVarint(address);
    address = cursor;
    const trace = getU32(rowTrace, row);
    if (code === externalParentCode) {
      setU32(previousParents, trace, nextExternalId);
      nextExternalId += 1;
    } else if (code !== sameParentCode) {
      const position = getU32(tracePositions, row) + <u32>fromZigzag(code - firstParentDistanceCode);
      setU32(previousParents, trace, getU32(rowsByTrace, getU32(traceFirstRow, trace) + position));
    }
    setU32(rowParent, row, getU32(previousParents, trace));
  }
}

let nextSize: usize = 0;
let timeBits: usize = 0;
let bitOffset: usize = 0;

@inline
function readTime(): i64 {
  const size = <u64>load<u8>(nextSize);
  nextSize += 1;
  if (size === 0) return 0;
  const bitCount = size - 1;
  const address = timeBits + (bitOffset >> 3);
  const shift = <u64>(bitOffset & 7);
  let bits = load<u64>(address) >> shift;
  if (shift + bitCount > 64) bits |= (<u64>load<u8>(address + 8)) << (64 - shift);
  bitOffset += <usize>bitCount;
  const leadingOne = (<u64>1) << bitCount;
  return fromZigzag(leadingOne | (bits & (leadingOne - 1)));
}

function decodeTimes(): void {
  nextSize = getStreamStart(timeSizesStream);
  timeBits = getStreamStart(timeBitsStream);
  bitOffset = 0;
  const previousStarts = allocateZeroed(<usize>traceCount << 3);
  let previousFirstStartNs: i64 = 0;
  let eventTime: u32 = 0;
  for (let row: u32 = 0; row < rowCount; row += 1) {
    const info = getShapeInfo(getU32(rowShape, row));
    setU32(firstEventTime, row, eventTime);
    let startNs: i64 = 0;
    let endNs: i64 = 0;
    // Only verbatim rows have no span ID step. Their times are not stored.
    if ((info.stepMask & (1 << spanIdStep)) !== 0) {
      const previousStart = previousStarts + (<usize>getU32(rowTrace, row) << 3);
      const isFirst = load<i64>(previousStart) === 0;
      const referenceNs = isFirst ? previousFirstStartNs : load<i64>(previousStart);
      const startUnit = getUnit(info.units, startShift);
      startNs = fromUnit(toUnit(referenceNs, startUnit) + readTime(), startUnit);
      if (isFirst) previousFirstStartNs = startNs;
      store<i64>(previousStart, startNs);
      endNs = startNs + fromUnit(readTime(), getUnit(info.units, durationShift));
      for (const end = eventTime + info.eventTimeCount; eventTime < end; eventTime += 1)
        store<i64>(eventTimes + (<usize>eventTime << 3), startNs + fromUnit(readTime(), getUnit(info.units, eventShift)));
    }
    store<i64>(startTimes + (<usize>row << 3), startNs);
    store<i64>(endTimes + (<usize>row << 3), endNs);
  }
}
