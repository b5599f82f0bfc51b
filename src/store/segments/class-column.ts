/**
 * Groups the spans of a segment into classes that have the same scope and equal values in some fields. A query
 * evaluates each class once, on a partial span that has only those values, with the code that evaluates whole spans.
 * A span that the pack stores verbatim represents its own class.
 */
import { KiB } from '../../common/units.ts';
import { primaryAddressKeys } from '../../otlp/address-keys.ts';
import { fallbackAddressKeys } from '../../otlp/peer-address.ts';
import { spanIdBytes } from '../../otlp/constants.ts';
import { eventsTag, kindTag, parentSpanIdTag } from '../../otlp/span-fields.ts';
import { growArray } from '../blocks/grow-array.ts';
import { PairTable } from '../blocks/pair-table.ts';
import { FieldBuffer } from '../packs/field-buffer.ts';
import { mayHoldAttribute, type PackColumn } from '../packs/pack-column.ts';
import {
  eventEndStep,
  eventLevel,
  firstColumnStep,
  scopeLevel,
  spanLevel,
  verbatimLevel,
} from '../packs/pack-constants.ts';
import type { Pack } from '../packs/pack.ts';
import { toDataView } from '../record.ts';
import { concatUnpooled } from './columns.ts';
import { listStoredKeys } from './run-columns.ts';
import type { Column, ColumnSpec } from './segment.ts';

type ClassCodes = Uint8Array | Uint16Array | Uint32Array;

export interface ClassColumn extends Column {
  readonly classCount: number;
  /** Per slot: its class. */
  readonly codes: ClassCodes;
  /** Per class: its number of spans, which is never 0. */
  readonly sizes: Uint32Array;
  /** Per class: its scope in `scopeColumn`. */
  readonly scopeNumbers: Uint32Array;
  /** The partial span of class n is spans[offsets[n], offsets[n + 1]). */
  readonly spans: Buffer;
  readonly offsets: Uint32Array;
}

/**
 * The parts of a span that a computation reads, apart from its scope. A partial span preserves the order of the values
 * of each field or attribute key, but not the order of different ones.
 */
export interface SpanProjection {
  /** The tags of fields other than IDs, times, attributes and events. */
  readonly fieldTags?: readonly number[];
  /**
   * Attributes of the span, its events and its links, and the maps that may have them as entries. A partial span keeps
   * the values of one key in their events, but may put different keys of an event into separate ones.
   */
  readonly attributeKeys?: readonly string[];
  /** Whether `SpanFields.isRoot` must hold for the partial span exactly if it holds for the spans. */
  readonly readsRoot?: boolean;
  /** Whether the calls without a primary address must keep their `fallbackAddressKeys`. */
  readonly readsFallbackAddress?: boolean;
}

export const primaryAddressProjection: SpanProjection = { fieldTags: [kindTag], attributeKeys: primaryAddressKeys };

/** What `readPeerAddress` reads. */
export const addressProjection: SpanProjection = { ...primaryAddressProjection, readsFallbackAddress: true };

export const mergeProjections = (projections: readonly SpanProjection[]): Required<SpanProjection> => ({
  fieldTags: [...new Set(projections.flatMap(({ fieldTags = [] }) => fieldTags))].toSorted((a, b) => a - b),
  attributeKeys: [...new Set(projections.flatMap(({ attributeKeys = [] }) => attributeKeys))].toSorted(),
  readsRoot: projections.some(({ readsRoot = false }) => readsRoot),
  readsFallbackAddress: projections.some(({ readsFallbackAddress = false }) => readsFallbackAddress),
});

/** Returns all attributes that a partial span may need. */
export const listProjectedKeys = ({ attributeKeys = [], readsFallbackAddress }: SpanProjection): readonly string[] =>
  readsFallbackAddress === true ? [...new Set([...attributeKeys, ...fallbackAddressKeys])] : attributeKeys;

export interface ClassColumnSpec extends ColumnSpec<ClassColumn> {
  /** Like `build`, but cheaper if few slots are needed. The codes of all others are meaningless, so it must not be cached. */
  readonly buildFor: (pack: Pack, slots: readonly number[]) => Generator<void, ClassColumn, void>;
}

export function defineClassColumn(projection: SpanProjection): ClassColumnSpec {
  const normalized = mergeProjections([projection]);
  const keys = listStoredKeys(listProjectedKeys(normalized));
  const isSelected = (column: PackColumn): boolean =>
    column.level === scopeLevel ||
    column.level === verbatimLevel ||
    (column.level === spanLevel && normalized.fieldTags.includes(column.tag)) ||
    keys.some((key) => mayHoldAttribute(column, key));
  return {
    key: `class ${JSON.stringify(normalized)}`,
    build: (pack) => buildClassColumn(pack, isSelected, normalized.readsRoot),
    buildFor: (pack, slots) => buildClassColumn(pack, isSelected, normalized.readsRoot, slots),
  };
}

/** Groups the spans by the selected columns. Unless those include the scope column, all scope numbers are 0. */
export function* buildClassColumn(
  pack: Pack,
  isSelected: (column: PackColumn) => boolean,
  readsRoot: boolean,
  slots?: readonly number[],
): Generator<void, ClassColumn, void> {
  const trie = new ClassTrie(pack, isSelected);
  yield* slots === undefined ? trie.addShapes() : trie.addSlots(slots);
  if (readsRoot) trie.splitRoots();
  return yield* trie.toColumn();
}

/** The column number of the trie nodes that stand for "has a parent". */
const parentColumn = -1;
/** Added to the column number of a value that is in the same event as the previous one. */
const sameEventFlag = 2 ** 30;
const parentField = Uint8Array.of(parentSpanIdTag, spanIdBytes, ...new Uint8Array(spanIdBytes).fill(1));
const workPerYield = 4_096;
const classesPerYield = 512;

/** The steps of each column as a linked list that ends with -1. A run index builds many class columns of one pack. */
const stepListsByPack = new WeakMap<Pack, { readonly heads: Int32Array; readonly links: Int32Array }>();

/** Returns the positions of the columns' steps in `PackShapes.steps`, in ascending order. */
function listSteps(pack: Pack, columns: readonly number[]): Int32Array {
  let lists = stepListsByPack.get(pack);
  if (lists === undefined) {
    const { steps } = pack.shapes;
    const heads = new Int32Array(firstColumnStep + pack.columns.length).fill(-1);
    const links = new Int32Array(steps.length);
    for (let step = steps.length - 1; step >= 0; step -= 1) {
      links[step] = heads[steps[step] as number] as number;
      heads[steps[step] as number] = step;
    }
    stepListsByPack.set(pack, (lists = { heads, links }));
  }
  const positions: number[] = [];
  for (const column of columns)
    for (let step = lists.heads[firstColumnStep + column] as number; step >= 0; step = lists.links[step] as number)
      positions.push(step);
  return columns.length > 1 ? new Int32Array(positions).toSorted() : new Int32Array(positions);
}

/** Node 0 has no values, and every other node adds one value to those of its parent. */
class ClassTrie {
  readonly #pack: Pack;
  /** Per slot: its node. */
  readonly #slotNodes: Int32Array;
  readonly #selectedSteps: Int32Array;
  /** Per selected column: the ID of its first value. IDs are consecutive across columns. */
  readonly #firstValueIds: Int32Array;
  /** Per value ID: the first node that added it. Most values have no other, which saves a hash lookup. */
  readonly #firstNodes: Int32Array;
  readonly #otherPairs = new PairTable();
  readonly #otherNodes: number[] = [];
  /** Per node: its parent, its column and its value number. */
  #nodes = new Int32Array(3 * 256);
  #nodeCount = 1;

  constructor(pack: Pack, isSelected: (column: PackColumn) => boolean) {
    const { shapeCount, shapeFirstSlot } = pack.shapes;
    // Value ID 0 belongs to `parentColumn`.
    let valueCount = 1;
    this.#pack = pack;
    this.#firstValueIds = new Int32Array(pack.columns.length);
    const selectedColumns: number[] = [];
    for (let number = 0; number < pack.columns.length; number += 1) {
      const column = pack.columns[number] as PackColumn;
      if (!isSelected(column)) continue;
      selectedColumns.push(number);
      this.#firstValueIds[number] = valueCount;
      valueCount += column.valueCount;
    }
    this.#selectedSteps = listSteps(pack, selectedColumns);
    this.#firstNodes = new Int32Array(valueCount);
    this.#slotNodes = new Int32Array(shapeFirstSlot[shapeCount] as number);
  }

  /** Leaves all other slots at node 0. */
  *addSlots(slots: readonly number[]): Generator<void, void, void> {
    const isNeeded = new Uint8Array(this.#slotNodes.length);
    for (const slot of slots) isNeeded[slot] = 1;
    yield* this.addShapes((firstSlot, slotEnd) => isNeeded.subarray(firstSlot, slotEnd).includes(1));
    for (let slot = 0; slot < isNeeded.length; slot += 1) if (isNeeded[slot] === 0) this.#slotNodes[slot] = 0;
  }

  *addShapes(includes?: (firstSlot: number, slotEnd: number) => boolean): Generator<void, void, void> {
    const { shapeFirstStep, shapeFirstSlot } = this.#pack.shapes;
    const steps = this.#selectedSteps;
    for (let shape = 0, end = 0, nextYieldSlot = workPerYield; end < steps.length;) {
      const start = end;
      while ((shapeFirstStep[shape + 1] as number) <= (steps[start] as number)) shape += 1;
      end += 1;
      while (end < steps.length && (steps[end] as number) < (shapeFirstStep[shape + 1] as number)) end += 1;
      if (includes?.(shapeFirstSlot[shape] as number, shapeFirstSlot[shape + 1] as number) !== false)
        this.#addShape(shape, start, end);
      if ((shapeFirstSlot[shape + 1] as number) < nextYieldSlot) continue;
      nextYieldSlot = (shapeFirstSlot[shape + 1] as number) + workPerYield;
      yield;
    }
  }

  /** The shape has the selected steps [start, end). */
  #addShape(shape: number, start: number, end: number): void {
    const { shapeFirstSlot, steps, stepValues } = this.#pack.shapes;
    const firstSlot = shapeFirstSlot[shape] as number;
    const slotEnd = shapeFirstSlot[shape + 1] as number;
    // The node of all slots of the shape, until a step has different values. From then on it is -1.
    let commonNode = 0;
    for (let position = start; position < end; position += 1) {
      const step = this.#selectedSteps[position] as number;
      const isSameEvent = position > start && this.#isSameEvent(this.#selectedSteps[position - 1] as number, step);
      const column = (steps[step] as number) - firstColumnStep + (isSameEvent ? sameEventFlag : 0);
      const stepValue = stepValues[step] as number;
      if (commonNode >= 0 && stepValue < 0) {
        commonNode = this.#extend(commonNode, column, -1 - stepValue);
        continue;
      }
      if (commonNode >= 0) this.#slotNodes.fill(commonNode, firstSlot, slotEnd);
      commonNode = -1;
      this.#extendSlots(firstSlot, slotEnd, column, stepValue);
    }
    if (commonNode >= 0) this.#slotNodes.fill(commonNode, firstSlot, slotEnd);
  }

  /** Takes two positions in the steps of one shape. */
  #isSameEvent(first: number, second: number): boolean {
    const { shapes, columns } = this.#pack;
    if (columns[(shapes.steps[first] as number) - firstColumnStep]?.level !== eventLevel) return false;
    for (let step = first; step < second; step += 1) if (shapes.steps[step] === eventEndStep) return false;
    return true;
  }

  #extendSlots(firstSlot: number, slotEnd: number, column: number, stepValue: number): void {
    const slotNodes = this.#slotNodes;
    const numbers = stepValue < 0 ? null : (this.#pack.columns[column & ~sameEventFlag] as PackColumn).valueNumbers;
    // Adjacent slots usually have the same node and value, so reuse the previous result.
    for (let slot = firstSlot, lastNode = -1, lastNumber = -1, child = 0; slot < slotEnd; slot += 1) {
      const number = numbers === null ? -1 - stepValue : (numbers[stepValue + slot - firstSlot] as number);
      if (number !== lastNumber || slotNodes[slot] !== lastNode) {
        lastNode = slotNodes[slot] as number;
        lastNumber = number;
        child = this.#extend(lastNode, column, number);
      }
      slotNodes[slot] = child;
    }
  }

  /** A verbatim row has no parent in the pack, and its partial span needs none. */
  splitRoots(): void {
    const { rowCount, rowSlot, rowParent } = this.#pack.rows;
    const ids = toDataView(this.#pack.spanIds);
    const slotNodes = this.#slotNodes;
    const children = new Int32Array(this.#nodeCount);
    for (let row = 0; row < rowCount; row += 1) {
      const offset = spanIdBytes * (rowParent[row] as number);
      if (offset < 0 || (ids.getInt32(offset) | ids.getInt32(offset + 4)) === 0) continue;
      const slot = rowSlot[row] as number;
      const node = slotNodes[slot] as number;
      slotNodes[slot] = children[node] ||= this.#addNode(node, parentColumn, 0);
    }
  }

  #extend(parent: number, column: number, valueNumber: number): number {
    const valueId = (this.#firstValueIds[column & ~sameEventFlag] as number) + valueNumber;
    const firstNode = this.#firstNodes[valueId] ?? this.#pack.throwCorrupt('code selects a missing value');
    if (firstNode === 0) return (this.#firstNodes[valueId] = this.#addNode(parent, column, valueNumber));
    if (this.#nodes[3 * firstNode] === parent && this.#nodes[3 * firstNode + 1] === column) return firstNode;
    return (this.#otherNodes[this.#otherPairs.add(parent, valueId | (column & sameEventFlag))] ??= this.#addNode(
      parent,
      column,
      valueNumber,
    ));
  }

  #addNode(parent: number, column: number, valueNumber: number): number {
    const node = this.#nodeCount;
    if (3 * node === this.#nodes.length) this.#nodes = growArray(this.#nodes);
    this.#nodes[3 * node] = parent;
    this.#nodes[3 * node + 1] = column;
    this.#nodes[3 * node + 2] = valueNumber;
    this.#nodeCount += 1;
    return node;
  }

  /** The classes are the nodes that have slots. */
  *toColumn(): Generator<void, ClassColumn, void> {
    const { codes, sizes, classNodes } = numberClasses(this.#slotNodes, this.#nodeCount);
    const classCount = sizes.length;
    const [scopeNumbers, offsets] = [new Uint32Array(classCount), new Uint32Array(classCount + 1)];
    const buffer = new FieldBuffer(4 * KiB);
    const path: number[] = [];
    for (let spanClass = 0; spanClass < classCount; spanClass += 1) {
      scopeNumbers[spanClass] = this.#writeSpan(classNodes[spanClass] as number, buffer, path);
      offsets[spanClass + 1] = buffer.length;
      if (spanClass % classesPerYield === classesPerYield - 1) yield;
    }
    const spans = concatUnpooled([buffer.bytes.subarray(0, buffer.length)]);
    const memoryBytes = codes.byteLength + 3 * offsets.byteLength + spans.length;
    return { classCount, codes, sizes, scopeNumbers, spans, offsets, memoryBytes };
  }

  /** Appends the values of a node in their original order, and returns its scope number. `path` is scratch space. */
  #writeSpan(lastNode: number, target: FieldBuffer, path: number[]): number {
    const nodes = this.#nodes;
    const { columns, scopes } = this.#pack;
    let depth = 0;
    for (let node = lastNode; node > 0; node = nodes[3 * node] as number, depth += 1) path[depth] = node;
    const start = target.length;
    let [scopeNumber, eventStart] = [0, 0];
    for (depth -= 1; depth >= 0; depth -= 1) {
      const node = path[depth] as number;
      const columnNumber = nodes[3 * node + 1] as number;
      if (columnNumber === parentColumn) {
        target.reserve(parentField.length);
        target.putBytes(parentField, 0, parentField.length);
        continue;
      }
      const column = columns[columnNumber & ~sameEventFlag] as PackColumn;
      if (column.level === eventLevel && columnNumber < sameEventFlag) {
        target.reserve(1);
        target.putByte(eventsTag);
        eventStart = target.beginMessage(1);
      }
      column.writeField(nodes[3 * node + 2] as number, target);
      const isEventEnd = depth === 0 || (nodes[3 * (path[depth - 1] as number) + 1] as number) < sameEventFlag;
      if (column.level === eventLevel && isEventEnd) target.endMessage(eventStart, 1);
      if (column.level !== scopeLevel) continue;
      // The scope is always the first step. Read its number, and remove it from the span.
      scopeNumber = target.view.getUint32(start, true);
      target.length = start;
    }
    return scopeNumber < scopes.length ? scopeNumber : this.#pack.throwCorrupt('span references an unknown scope');
  }
}

function numberClasses(
  slotNodes: Int32Array,
  nodeCount: number,
): Pick<ClassColumn, 'codes' | 'sizes'> & { readonly classNodes: readonly number[] } {
  const nodeSizes = new Uint32Array(nodeCount);
  // Most slots have the same node as the previous one, so count whole runs.
  for (let slot = 0, slotCount = slotNodes.length; slot < slotCount;) {
    const start = slot;
    const node = slotNodes[slot] as number;
    while (slot < slotCount && slotNodes[slot] === node) slot += 1;
    nodeSizes[node] = (nodeSizes[node] as number) + slot - start;
  }
  const nodeClasses = new Uint32Array(nodeCount);
  const classNodes: number[] = [];
  for (let node = 0; node < nodeCount; node += 1)
    if (nodeSizes[node] !== 0) nodeClasses[node] = classNodes.push(node) - 1;
  const sizes = new Uint32Array(classNodes.length);
  for (let spanClass = 0; spanClass < sizes.length; spanClass += 1)
    sizes[spanClass] = nodeSizes[classNodes[spanClass] as number] as number;
  const codes = new (sizes.length <= 2 ** 8 ? Uint8Array : sizes.length <= 2 ** 16 ? Uint16Array : Uint32Array)(
    slotNodes.length,
  );
  if (sizes.length === nodeCount) codes.set(slotNodes);
  else
    for (let slot = 0; slot < codes.length; slot += 1) codes[slot] = nodeClasses[slotNodes[slot] as number] as number;
  return { codes, sizes, classNodes };
}
