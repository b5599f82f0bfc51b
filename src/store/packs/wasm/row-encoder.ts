/** Writes the shape, trace, IDs and times of each row. row-decoder.ts is the inverse. */
import {
  externalParentCode, firstParentDistanceCode, firstTraceDistanceCode, newTraceCode, rowParentsStream, rowShapesStream,
  rowTracesStream, sameParentCode, sameTraceCode, spanIdsStream, timeBitsStream, timeSizesStream, traceIdsStream,
} from '../pack-constants';
import { Interned, Interner } from './interner';
import { eventTimes, getRow, Row, rowCount, Shape, shapes, traces } from './span-splitter';
import { getStream } from './streams';
import { coarsestUnits, durationShift, eventShift, getUnit, refineUnit, startShift, toUnit } from './time-units';
import { allocateZeroed, getU32, increment, setU32, toZigzag } from './vector';

/** A span ID, interned per trace. */
@unmanaged
class SpanId extends Interned {
  /** The one-based number of the span's row within its trace, or 0 if no row has this ID. */
  positionPlusOne: u32;
}

/** Writes the shape and the trace of each row. */
export function encodeTraces(): void {
  const traceIds = getStream(traceIdsStream);
  const rowTraces = getStream(rowTracesStream);
  let traceCount: u32 = 0;
  let previousTrace = u32.MAX_VALUE;
  // A row that returns to an earlier trace is encoded relative to the previous such trace.
  let lastRevisited: u32 = 0;
  for (let index: u32 = 0; index < rowCount; index += 1) {
    const row = getRow(index);
    const trace = row.trace;
    getStream(rowShapesStream).pushVarint(row.shape);
    if (trace === previousTrace) rowTraces.pushVarint(sameTraceCode);
    else if (trace === traceCount) {
      rowTraces.pushVarint(newTraceCode);
      traceIds.push<v128>(v128.load(traces.at<Interned>(trace).start));
      traceCount += 1;
    } else {
      rowTraces.pushVarint(firstTraceDistanceCode + <u32>toZigzag(<i64>trace - <i64>lastRevisited));
      lastRevisited = trace;
    }
    previousTrace = trace;
  }
}

export function encodeSpanIds(): void {
  const spanIds = getStream(spanIdsStream);
  const rowParents = getStream(rowParentsStream);
  const knownIds = new Interner();
  const traceSizes = allocateZeroed(<usize>traces.size << 2);
  const positions = heap.alloc(<usize>rowCount << 2);
  for (let index: u32 = 0; index < rowCount; index += 1) {
    const row = getRow(index);
    const position = increment(traceSizes, row.trace);
    setU32(positions, index, position);
    spanIds.push<u64>(row.spanIdAddress === 0 ? 0 : load<u64>(row.spanIdAddress));
    if (row.spanIdAddress !== 0) knownIds.at<SpanId>(knownIds.add(row.trace, row.spanIdAddress, row.spanIdAddress + 8)).positionPlusOne = position + 1;
  }
  const previousParents = allocateZeroed(<usize>traces.size << 2);
  for (let index: u32 = 0; index < rowCount; index += 1) {
    const row = getRow(index);
    if (row.parentIdAddress === 0) continue;
    const parent = knownIds.add(row.trace, row.parentIdAddress, row.parentIdAddress + 8);
    const positionPlusOne = knownIds.at<SpanId>(parent).positionPlusOne;
    if (getU32(previousParents, row.trace) === parent + 1) rowParents.pushVarint(sameParentCode);
    else if (positionPlusOne === 0) {
      rowParents.pushVarint(externalParentCode);
      spanIds.push<u64>(load<u64>(row.parentIdAddress));
    } else rowParents.pushVarint(firstParentDistanceCode + <u32>toZigzag(<i64>positionPlusOne - 1 - <i64>getU32(positions, index)));
    setU32(previousParents, row.trace, parent + 1);
  }
}

@inline
function getEventOffsetNs(row: Row, eventIndex: u32): i64 {
  return load<i64>(eventTimes.start + (<usize>eventIndex << 3)) - <i64>row.startNs;
}

function chooseUnits(): void {
  for (let shape: u32 = 0; shape < shapes.size; shape += 1) shapes.at<Shape>(shape).units = coarsestUnits;
  for (let index: u32 = 0; index < rowCount; index += 1) {
    const row = getRow(index);
    const shape = shapes.at<Shape>(row.shape);
    let units = refineUnit(refineUnit(shape.units, startShift, row.startNs), durationShift, row.endNs - row.startNs);
    for (let eventIndex = row.firstEventTime; eventIndex < row.eventTimeEnd; eventIndex += 1)
      units = refineUnit(units, eventShift, getEventOffsetNs(row, eventIndex));
    shape.units = units;
  }
}

/** The bits that do not fill a word of the stream yet. */
let pendingBits: u64 = 0;
let pendingBitCount: u64 = 0;

/** Writes the bit length of a difference, and its bits below the leading one (Elias gamma coding). */
@inline
function writeTimeDelta(difference: i64): void {
  const value = toZigzag(difference);
  const bitLength = 64 - clz(value);
  getStream(timeSizesStream).push<u8>(<u8>bitLength);
  if (bitLength <= 1) return;
  const bitCount = bitLength - 1;
  const bits = value & ((<u64>1 << bitCount) - 1);
  pendingBits |= bits << pendingBitCount;
  pendingBitCount += bitCount;
  if (pendingBitCount < 64) return;
  getStream(timeBitsStream).push<u64>(pendingBits);
  pendingBitCount -= 64;
  pendingBits = bits >> (bitCount - pendingBitCount);
}

/** A start time is relative to the previous row of its trace, or else to the first row of the previous trace. */
export function encodeTimes(): void {
  chooseUnits();
  pendingBits = 0;
  pendingBitCount = 0;
  const previousStarts = allocateZeroed(<usize>traces.size << 3);
  let previousFirstStartNs: i64 = 0;
  for (let index: u32 = 0; index < rowCount; index += 1) {
    const row = getRow(index);
    if (row.spanIdAddress === 0) continue;
    const units = shapes.at<Shape>(row.shape).units;
    const previousStart = previousStarts + (<usize>row.trace << 3);
    let referenceNs = load<i64>(previousStart);
    if (referenceNs === 0) {
      referenceNs = previousFirstStartNs;
      previousFirstStartNs = row.startNs;
    }
    store<i64>(previousStart, row.startNs);
    const startUnit = getUnit(units, startShift);
    writeTimeDelta(toUnit(row.startNs, startUnit) - toUnit(referenceNs, startUnit));
    writeTimeDelta(toUnit(row.endNs - row.startNs, getUnit(units, durationShift)));
    for (let eventIndex = row.firstEventTime; eventIndex < row.eventTimeEnd; eventIndex += 1)
      writeTimeDelta(toUnit(getEventOffsetNs(row, eventIndex), getUnit(units, eventShift)));
  }
  getStream(timeBitsStream).push<u64>(pendingBits);
}
