/** Writes the dictionary and the codes of each column, and then the shapes, which refer to them. */
import { textTag } from '../../../otlp/span-tags';
import {
  binaryStream, codesStream, columnsStream, firstColumnStep, firstValueCode, followingValueCode, formCount, hexForm,
  lengthsStream, maxOneByteValues, maxTwoByteValues, nextNewValueCode, sameValueCode, shapesStream, textForm, textsStream,
  uuidForm,
} from '../pack-constants';
import { cells, Column, columns, getRow, rowCount, Shape, shapes, Value, values } from './span-splitter';
import { getStream } from './streams';
import { allocateZeroed, getU32, increment, setU32, Vector } from './vector';

/** The values of one column step of one shape, in row order. */
@unmanaged
class Run {
  shape: u32;
  /** The position of the step among the shape's column steps. */
  position: u32;
  /** The dictionary position plus one if all rows have the same value, and 0 otherwise. */
  constant: u32;
  /** The next run of the same column. */
  next: usize;
}
const runBytes: usize = 16;

/** With fewer values, explicit codes compress better than relative ones. */
const minValuesForRelativeCodes: u32 = 33;

/** The address of the first cell of each row, ordered by shape. */
let slotCells: usize = 0;
/** The dictionary positions of the current column's varying runs. */
let numbers: Vector = changetype<Vector>(0);
let dictionarySize: u32 = 0;

/** Orders the rows by shape, and lists the runs of each column. */
export function beginColumns(): void {
  numbers = new Vector();
  const nextSlots = allocateZeroed(<usize>shapes.size << 2);
  let slotCount: u32 = 0;
  for (let id: u32 = 0; id < shapes.size; id += 1) {
    const shape = shapes.at<Shape>(id);
    shape.firstSlot = slotCount;
    setU32(nextSlots, id, slotCount);
    slotCount += shape.rowCount;
    addRuns(shape, id);
  }
  slotCells = heap.alloc(<usize>rowCount << 2);
  for (let index: u32 = 0; index < rowCount; index += 1) {
    const row = getRow(index);
    setU32(slotCells, increment(nextSlots, row.shape), <u32>cells.start + (row.firstCell << 2));
  }
}

function addRuns(shape: Shape, id: u32): void {
  const stepCount = shape.length >> 2;
  shape.firstRun = allocateZeroed(<usize>stepCount * runBytes);
  let position: u32 = 0;
  for (let index: u32 = 0; index < stepCount; index += 1) {
    const step = getU32(shape.start, index);
    if (step < <u32>firstColumnStep) continue;
    const address = shape.firstRun + <usize>position * runBytes;
    changetype<Run>(address).shape = id;
    changetype<Run>(address).position = position;
    position += 1;
    const column = columns.at<Column>(step - firstColumnStep);
    if (column.lastRun === 0) column.firstRun = address;
    else changetype<Run>(column.lastRun).next = address;
    column.lastRun = address;
  }
}

@inline
function getValueId(slot: u32, run: Run): u32 {
  return getU32(getU32(slotCells, slot), run.position);
}

function isConstant(run: Run): bool {
  const shape = shapes.at<Shape>(run.shape);
  const firstValue = getValueId(shape.firstSlot, run);
  for (let slot = shape.firstSlot + 1; slot < shape.firstSlot + shape.rowCount; slot += 1)
    if (getValueId(slot, run) !== firstValue) return false;
  return true;
}

/** Columns must be encoded in order. */
export function encodeColumn(id: u32): void {
  const column = columns.at<Column>(id);
  const isString = column.owner >> 12 === textTag;
  const lengthsStart = getStream(lengthsStream).length;
  const textsStart = getStream(textsStream).length;
  const binaryStart = getStream(binaryStream).length;
  dictionarySize = 0;
  numbers.length = 0;
  for (let run = changetype<Run>(column.firstRun); changetype<usize>(run) !== 0; run = changetype<Run>(run.next))
    if (isConstant(run)) run.constant = 1 + addToDictionary(getValueId(shapes.at<Shape>(run.shape).firstSlot, run), isString);
  const constantCount = dictionarySize;
  for (let run = changetype<Run>(column.firstRun); changetype<usize>(run) !== 0; run = changetype<Run>(run.next)) {
    if (run.constant !== 0) continue;
    const shape = shapes.at<Shape>(run.shape);
    for (let slot = shape.firstSlot; slot < shape.firstSlot + shape.rowCount; slot += 1)
      numbers.push<u32>(addToDictionary(getValueId(slot, run), isString));
  }
  const codeCount = <u32>(numbers.length >> 2);
  writeCodes(codeCount, constantCount);
  const table = getStream(columnsStream);
  table.pushVarint(column.owner);
  table.pushVarint(dictionarySize);
  table.pushVarint(constantCount);
  table.pushVarint(codeCount);
  table.pushVarint(<u32>(getStream(lengthsStream).length - lengthsStart));
  table.pushVarint(<u32>(getStream(textsStream).length - textsStart));
  table.pushVarint(<u32>(getStream(binaryStream).length - binaryStart));
  table.pushVarint(column.length);
  table.pushBytes(column.start, column.length);
}

/** Returns the position of a value in the dictionary, appending it if it is new. */
@inline
function addToDictionary(valueId: u32, isString: bool): u32 {
  const value = values.at<Value>(valueId);
  if (value.number === 0) {
    writeValue(value.contentStart, value.contentEnd, isString);
    dictionarySize += 1;
    value.number = dictionarySize;
  }
  return value.number - 1;
}

function writeValue(start: usize, end: usize, isString: bool): void {
  const form = isString ? findForm(start, end) : textForm;
  getStream(lengthsStream).pushVarint(formCount * <u32>(end - start) + form);
  if (form === textForm) {
    getStream(textsStream).pushBytes(start, end - start);
    return;
  }
  for (let address = start; address < end; address += 2) {
    if (load<u8>(address) === dash) address += 1;
    getStream(binaryStream).push<u8>(<u8>((toNibble(load<u8>(address)) << 4) | toNibble(load<u8>(address + 1))));
  }
}

const dash: u8 = 0x2d;
/** Bit n is set if a UUID has a dash at position n. */
const uuidDashes: u64 = (1 << 8) | (1 << 13) | (1 << 18) | (1 << 23);

@inline
function toNibble(digit: u32): u32 {
  return (digit & 15) + 9 * (digit >> 6);
}

function findForm(start: usize, end: usize): u32 {
  const length = end - start;
  if (length < 8 || (length & 1) === 1) return textForm;
  const isUuid = length === 36 && load<u8>(start + 8) === dash;
  for (let offset: usize = 0; offset < length; offset += 1) {
    const byte: u32 = load<u8>(start + offset);
    const isValid = isUuid && ((uuidDashes >> offset) & 1) === 1 ? byte === dash : byte - 0x30 < 10 || byte - 0x61 < 6;
    if (!isValid) return textForm;
  }
  return isUuid ? uuidForm : hexForm;
}

/** Writes the codes as byte planes: all low bytes, and then all bytes of each higher position. */
function writeCodes(count: u32, constantCount: u32): void {
  const width: u32 = dictionarySize <= <u32>maxOneByteValues ? 1 : dictionarySize <= <u32>maxTwoByteValues ? 2 : 3;
  const planes = getStream(codesStream).extend(count * width);
  const isRelative = dictionarySize >= minValuesForRelativeCodes;
  let nextNew = constantCount;
  let previous: u32 = 0;
  for (let index: u32 = 0; index < count; index += 1) {
    const number = getU32(numbers.start, index);
    let code = firstValueCode + number;
    if (number === nextNew) {
      code = nextNewValueCode;
      nextNew += 1;
    } else if (isRelative && number === previous) code = sameValueCode;
    else if (isRelative && number === previous + 1) code = followingValueCode;
    for (let plane: u32 = 0; plane < width; plane += 1) store<u8>(planes + plane * count + index, code >> (8 * plane));
    previous = number;
  }
}

/** Must follow `encodeTimes` and the last `encodeColumn`. */
export function encodeShapes(): void {
  const stream = getStream(shapesStream);
  let totalStepCount: u32 = 0;
  for (let id: u32 = 0; id < shapes.size; id += 1) totalStepCount += shapes.at<Shape>(id).length >> 2;
  stream.pushVarint(shapes.size);
  stream.pushVarint(totalStepCount);
  for (let id: u32 = 0; id < shapes.size; id += 1) {
    const shape = shapes.at<Shape>(id);
    stream.pushVarint(shape.rowCount);
    stream.pushVarint(shape.units);
    stream.pushVarint(shape.length >> 2);
    let run = shape.firstRun;
    for (let index: u32 = 0; index < shape.length >> 2; index += 1) {
      const step = getU32(shape.start, index);
      stream.pushVarint(step);
      if (step < <u32>firstColumnStep) continue;
      stream.pushVarint(changetype<Run>(run).constant);
      run += runBytes;
    }
  }
}

export function getColumnCount(): u32 {
  return columns.size;
}
