/**
 * Splits spans into rows, shapes and column values. A span is split only if writing its fields again gives the same
 * bytes: tags, and the lengths of IDs and events, must be in their shortest form, and each ID, the start time and the
 * end time must occur at most once. Any other span becomes one value of the verbatim column.
 */
import {
  attributesTag, endTimeTag, eventAttributesTag, eventsTag, eventTimeTag, keyTag, nameTag, parentSpanIdTag, spanIdTag,
  startTimeTag, textTag, traceIdTag, valueTag,
} from '../../../otlp/span-tags';
import { cursor, readVarint, skipValue } from '../../blocks/wasm/bytes';
import {
  endTimeStep, eventEndStep, eventLevel, eventStartStep, eventTimeStep, fieldLayout, firstColumnStep, keyFirstLayout,
  parentIdStep, scopeLevel, spanIdStep, spanLevel, startTimeStep, traceIdStep, valueFirstLayout, verbatimLevel,
} from '../pack-constants';
import { Interned, Interner } from './interner';
import { setU32, Vector } from './vector';

/** A distinct field. Its owner is its level. */
@unmanaged
export class Value extends Interned {
  column: u32;
  /** The part of the field that the dictionary stores. */
  contentStart: usize;
  contentEnd: usize;
  /** The value's position in its dictionary plus one, or 0 if it has none yet. */
  number: u32;
}

/** The interned bytes are the attribute key, and the owner is the descriptor (see `toDescriptor`). */
@unmanaged
export class Column extends Interned {
  /** The list of the column's runs. See column-encoder.ts. */
  firstRun: usize;
  lastRun: usize;
}

/** The interned bytes are the steps, as u32. The owner identifies the span name. */
@unmanaged
export class Shape extends Interned {
  rowCount: u32;
  /** The position of the shape's first row when the rows are ordered by shape. */
  firstSlot: u32;
  /** See time-units.ts. */
  units: u32;
  firstRun: usize;
}

@unmanaged
export class Row {
  startNs: u64;
  endNs: u64;
  shape: u32;
  trace: u32;
  /** 0 in a verbatim row. */
  spanIdAddress: usize;
  /** 0 in a verbatim row, and in a row without a parent. */
  parentIdAddress: usize;
  /** The row's position in `cells`, and its range in `eventTimes`. */
  firstCell: u32;
  firstEventTime: u32;
  eventTimeEnd: u32;
}
const rowBytes: usize = 48;

/** A span with more steps is stored verbatim, which bounds the size of a shape. */
const maxSteps: u32 = 4_096;
/** Once a pack has this many shapes, spans with different names share them. */
const maxNamedShapes: u32 = 2_048;

export let values: Interner = changetype<Interner>(0);
export let columns: Interner = changetype<Interner>(0);
export let shapes: Interner = changetype<Interner>(0);
export let traces: Interner = changetype<Interner>(0);
/** Per row and column step: the ID of the value. */
export let cells: Vector = changetype<Vector>(0);
export let eventTimes: Vector = changetype<Vector>(0);
let rows: Vector = changetype<Vector>(0);
export let rowCount: u32 = 0;
/** The earliest start and latest end of the current block's rows that are not verbatim. */
export let minStartNs: u64 = 0;
export let maxEndNs: u64 = 0;
/** Maps the current block's scope IDs to the scope numbers of the pack. */
let scopeNumbers: usize = 0;

// The state of the span that is being split.
const steps: usize = memory.data(4 * (4_096 + 4), 16);
let stepCount: u32 = 0;
/** The value ID of the span's name plus one, or 0 if it has none. */
let name: u32 = 0;
let traceIdAddress: usize = 0;
const zeroTraceId: usize = memory.data(16, 16);

@inline
export function getRow(row: u32): Row {
  return changetype<Row>(rows.start + <usize>row * rowBytes);
}

export function resetSplitter(): void {
  values = new Interner();
  columns = new Interner();
  shapes = new Interner();
  traces = new Interner();
  cells = new Vector();
  eventTimes = new Vector();
  rows = new Vector();
  rowCount = 0;
}

/** Starts a block. `numbers` is the address of a u32 for each of its scopes, and must stay valid. */
export function beginBlock(numbers: usize): void {
  scopeNumbers = numbers;
  minStartNs = u64.MAX_VALUE;
  maxEndNs = 0;
}

/** Adds the spans of the frame in [start, end), whose bytes must stay valid. Returns their number. */
export function addFrame(start: usize, end: usize): u32 {
  const firstRow = rowCount;
  for (let record = start; record < end; ) {
    const scopeNumberAddress = scopeNumbers + (<usize>readVarint(record) << 2);
    const length = <usize>readVarint(cursor);
    record = cursor + length;
    addSpan(cursor, record, scopeNumberAddress);
  }
  return rowCount - firstRow;
}

function addSpan(start: usize, end: usize, scopeNumberAddress: usize): void {
  const row = changetype<Row>(rows.extend(rowBytes));
  rowCount += 1;
  row.firstCell = <u32>(cells.length >> 2);
  row.firstEventTime = <u32>(eventTimes.length >> 3);
  beginRow(row, scopeNumberAddress);
  if (splitSpan(row, start, end)) {
    minStartNs = min(minStartNs, row.startNs);
    maxEndNs = max(maxEndNs, row.endNs);
  } else {
    beginRow(row, scopeNumberAddress);
    addValue(verbatimLevel, start, end);
    traceIdAddress = findTraceId(start, end);
  }
  row.eventTimeEnd = <u32>(eventTimes.length >> 3);
  row.trace = traces.add(0, traceIdAddress, traceIdAddress + 16);
  const shapeCount = shapes.size;
  const stepBytes = <usize>stepCount << 2;
  row.shape = shapes.add(shapeCount < maxNamedShapes ? name : 0, steps, steps + stepBytes);
  const shape = shapes.at<Shape>(row.shape);
  if (row.shape === shapeCount) {
    shape.start = heap.alloc(stepBytes);
    memory.copy(shape.start, steps, stepBytes);
  }
  shape.rowCount += 1;
}

function beginRow(row: Row, scopeNumberAddress: usize): void {
  cells.length = <usize>row.firstCell << 2;
  eventTimes.length = <usize>row.firstEventTime << 3;
  row.startNs = 0;
  row.endNs = 0;
  row.spanIdAddress = 0;
  row.parentIdAddress = 0;
  stepCount = 0;
  name = 0;
  addValue(scopeLevel, scopeNumberAddress, scopeNumberAddress + 4);
}

@inline
function addStep(step: u32): void {
  setU32(steps, stepCount, step);
  stepCount += 1;
}

/** Whether the varint in [start, end) has no padding, and is at most four bytes long. */
@inline
function isShortest(start: usize, end: usize): bool {
  return end - start === 1 || (end - start <= 4 && load<u8>(end - 1) !== 0);
}

/** Returns false if the span must be stored verbatim. */
function splitSpan(row: Row, start: usize, end: usize): bool {
  let seenSteps: u32 = 0;
  let field = start;
  while (field < end) {
    const tag = <u32>readVarint(field);
    const value = cursor;
    if (!isShortest(field, value) || stepCount >= maxSteps) return false;
    const fieldStart = field;
    field = (tag & 7) === 2 && load<u8>(value) < 0x80 ? value + 1 + load<u8>(value) : skipValue(tag, value);
    if (field > end) return false;
    if (tag === attributesTag) {
      addValue(spanLevel, fieldStart, field);
      continue;
    }
    let step: u32;
    if (tag === traceIdTag) {
      if (field - value !== 17) return false;
      step = traceIdStep;
      traceIdAddress = value + 1;
    } else if (tag === spanIdTag) {
      if (field - value !== 9 || load<u8>(value) !== 8) return false;
      step = spanIdStep;
      row.spanIdAddress = value + 1;
    } else if (tag === parentSpanIdTag) {
      step = parentIdStep;
      if (field - value === 9 && load<u8>(value) === 8) row.parentIdAddress = value + 1;
      else if (field - value !== 1) return false;
    } else if (tag === startTimeTag) {
      step = startTimeStep;
      row.startNs = load<u64>(value);
    } else if (tag === endTimeTag) {
      step = endTimeStep;
      row.endNs = load<u64>(value);
    } else {
      if (tag === eventsTag) {
        readVarint(value);
        if (!isShortest(value, cursor) || !splitEvent(cursor, field)) return false;
      } else {
        const id = addValue(spanLevel, fieldStart, field);
        if (tag === nameTag) name = id + 1;
      }
      continue;
    }
    if ((seenSteps & (1 << step)) !== 0) return false;
    seenSteps |= 1 << step;
    // Some SDKs write an empty parent ID in root spans.
    if (step === parentIdStep && row.parentIdAddress === 0) addValue(spanLevel, fieldStart, field);
    else addStep(step);
  }
  return (seenSteps & (1 << traceIdStep)) !== 0 && row.spanIdAddress !== 0 && load<u8>(traceIdAddress - 1) === 16;
}

function splitEvent(start: usize, end: usize): bool {
  addStep(eventStartStep);
  let field = start;
  while (field < end) {
    const tag = <u32>readVarint(field);
    const value = cursor;
    if (!isShortest(field, value) || stepCount >= maxSteps) return false;
    const fieldStart = field;
    field = skipValue(tag, value);
    if (field > end) return false;
    if (tag === eventTimeTag) {
      addStep(eventTimeStep);
      eventTimes.push<u64>(load<u64>(value));
    } else addValue(eventLevel, fieldStart, field);
  }
  addStep(eventEndStep);
  return true;
}

/** Returns the address of the last trace ID in a span with any encoding. */
function findTraceId(start: usize, end: usize): usize {
  let address = zeroTraceId;
  for (let field = start; field < end; ) {
    const tag = <u32>readVarint(field);
    const value = cursor;
    field = skipValue(tag, value);
    if (tag === traceIdTag && readVarint(value) === 16) address = cursor;
  }
  return address;
}

/** Adds a column step for the field in [start, end), and returns the ID of its value. */
@inline
function addValue(level: u32, start: usize, end: usize): u32 {
  const valueCount = values.size;
  const id = values.add(level, start, end);
  const value = values.at<Value>(id);
  if (id === valueCount) assignColumn(value, level, start, end);
  addStep(firstColumnStep + value.column);
  cells.push<u32>(id);
  return id;
}

/** `tag` is the first byte of the field. `type` is the tag inside an attribute's AnyValue. */
@inline
function toDescriptor(level: u32, layout: u32, tag: u32, type: u32): u32 {
  return level | (layout << 2) | (tag << 4) | (type << 12);
}

function assignColumn(value: Value, level: u32, start: usize, end: usize): void {
  const tag: u32 = level === spanLevel || level === eventLevel ? load<u8>(start) : 0;
  const isAttribute = tag === (level === spanLevel ? attributesTag : eventAttributesTag);
  if (isAttribute && assignAttributeColumn(value, level, start, end)) return;
  value.column = columns.add(toDescriptor(level, fieldLayout, tag, 0), start, start);
  value.contentStart = start;
  value.contentEnd = end;
}

/** The content of the field that `enterField` read last. */
let contentStart: usize = 0;
let contentEnd: usize = 0;

/** Reads a length-delimited field with a one-byte tag. Returns false unless it is canonical and ends by `limit`. */
function enterField(field: usize, limit: usize): bool {
  if (field + 2 > limit) return false;
  const length = <usize>readVarint(field + 1);
  contentStart = cursor;
  contentEnd = cursor + length;
  return isShortest(field + 1, cursor) && contentEnd <= limit;
}

/** Returns false unless the attribute consists of exactly one key and one non-empty value. */
function assignAttributeColumn(value: Value, level: u32, start: usize, end: usize): bool {
  if (!enterField(start, end)) return false;
  const first = contentStart;
  if (!enterField(first, end)) return false;
  const isKeyFirst = <u32>load<u8>(first) === keyTag;
  if (!isKeyFirst && <u32>load<u8>(first) !== valueTag) return false;
  const firstStart = contentStart;
  const second = contentEnd;
  if (!enterField(second, end) || contentEnd !== end) return false;
  if (<u32>load<u8>(second) !== (isKeyFirst ? valueTag : keyTag)) return false;
  const keyStart = isKeyFirst ? firstStart : contentStart;
  const keyEnd = isKeyFirst ? second : end;
  const anyValue = isKeyFirst ? contentStart : firstStart;
  const anyValueEnd = isKeyFirst ? end : second;
  if (anyValue === anyValueEnd) return false;
  const type: u32 = load<u8>(anyValue);
  if (type === textTag && (!enterField(anyValue, anyValueEnd) || contentEnd !== anyValueEnd)) return false;
  value.contentStart = type === textTag ? contentStart : anyValue + 1;
  value.contentEnd = anyValueEnd;
  const layout = isKeyFirst ? keyFirstLayout : valueFirstLayout;
  value.column = columns.add(toDescriptor(level, layout, load<u8>(start), type), keyStart, keyEnd);
  return true;
}
