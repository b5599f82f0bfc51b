/**
 * The attribute names of the spans in a pack. Spans with the same shape have the same names, which are those of its
 * columns, so only links and attributes with unusual encodings are decoded.
 *
 * A *qualified name* is the level of an attribute, a space, and its key.
 */
import { readFieldValues } from '../../otlp/encoded-fields.ts';
import {
  type AttributeRanges,
  getResourceAttributes,
  getScopeAttributes,
  readStringAttribute,
} from '../../otlp/span-fields.ts';
import { attributesTag, eventAttributesTag, eventsTag, linkAttributesTag, linksTag } from '../../otlp/span-tags.ts';
import { PairTable } from '../blocks/pair-table.ts';
import type { BlockScope } from '../blocks/scope-table.ts';
import { mayHoldAttribute, type PackColumn } from '../packs/pack-column.ts';
import { eventLevel, firstColumnStep, verbatimLevel } from '../packs/pack-constants.ts';
import type { Pack } from '../packs/pack.ts';
import { buildClassColumn } from './class-column.ts';
import type { Column, ColumnSpec } from './segment.ts';

export type NameLevel = 'event' | 'instrumentation' | 'link' | 'resource' | 'span';

export const qualifyName = (level: NameLevel, key: string): string => `${level} ${key}`;

export function splitQualifiedName(name: string): { readonly level: NameLevel; readonly key: string } {
  const end = name.indexOf(' ');
  return { level: name.slice(0, end) as NameLevel, key: name.slice(end + 1) };
}

const decodeKey = (key: Uint8Array): string => Buffer.from(key.buffer, key.byteOffset, key.length).toString();

/** Returns the qualified name of a KeyValue message. */
export const readQualifiedName = (level: NameLevel, bytes: Uint8Array, start = 0, end = bytes.length): string =>
  qualifyName(level, decodeKey(readStringAttribute(bytes, start, end).key));

/** Returns the qualified names of the attributes in a whole or partial span, including those of its events and links. */
export function listSpanNames(span: Uint8Array): string[] {
  const list = (level: NameLevel, message: Uint8Array, tag: number): string[] =>
    readFieldValues(message, tag).map((attribute) => readQualifiedName(level, attribute));
  return [
    ...list('span', span, attributesTag),
    ...readFieldValues(span, eventsTag).flatMap((event) => list('event', event, eventAttributesTag)),
    ...readFieldValues(span, linksTag).flatMap((link) => list('link', link, linkAttributesTag)),
  ];
}

/** Returns the qualified names of the attributes of a resource and scope. */
export function listScopeNames({ resourceBytes, scopeBytes }: BlockScope): string[] {
  const names: string[] = [];
  const add = (level: NameLevel, bytes: Uint8Array, { length, start, end }: AttributeRanges): void => {
    for (let index = 0; index < length; index += 1)
      names.push(readQualifiedName(level, bytes, start[index], end[index]));
  };
  add('resource', resourceBytes, getResourceAttributes(resourceBytes));
  add('instrumentation', scopeBytes, getScopeAttributes(scopeBytes));
  return names;
}

/** Numbers distinct sets of qualified names. */
export class NameSets {
  readonly names: string[] = [];
  /** Per set: the positions of its names in `names`, in ascending order. */
  readonly sets: Uint32Array[] = [];
  readonly #nameNumbers = new Map<string, number>();
  readonly #setNumbers = new Map<string, number>();

  addName(name: string): number {
    return this.#nameNumbers.getOrInsertComputed(name, () => this.names.push(name) - 1);
  }

  /** Takes results of `addName`, in any order and with repetitions. */
  addSet(nameNumbers: Iterable<number>): number {
    const set = Uint32Array.from(new Set(nameNumbers)).toSorted();
    return this.#setNumbers.getOrInsertComputed(set.join(), () => this.sets.push(set) - 1);
  }
}

export interface NameColumn extends Column, Pick<NameSets, 'names' | 'sets'> {
  /** Per slot: its position in `sets`. */
  readonly codes: Uint32Array;
}

/** The approximate heap size of a string or typed array without its contents. */
const objectBytes = 100;
const workPerYield = 256;

const embedsAttributes = (column: PackColumn): boolean =>
  column.level === verbatimLevel || (column.key === null && mayHoldAttribute(column, null));

export function* buildNameColumn(pack: Pack): Generator<void, NameColumn, void> {
  const { shapeCount, shapeFirstStep, shapeFirstSlot, steps } = pack.shapes;
  const table = new NameSets();
  const columnNames = pack.columns.map(({ key, level }) =>
    key === null ? null : table.addName(qualifyName(level === eventLevel ? 'event' : 'span', decodeKey(key))),
  );
  const codes = new Uint32Array(shapeFirstSlot[shapeCount] as number);
  for (let shape = 0; shape < shapeCount; shape += 1) {
    const nameNumbers: number[] = [];
    for (let step = shapeFirstStep[shape] as number; step < (shapeFirstStep[shape + 1] as number); step += 1) {
      const column = (steps[step] as number) - firstColumnStep;
      const nameNumber = column < 0 ? null : columnNames[column];
      if (nameNumber != null) nameNumbers.push(nameNumber);
    }
    codes.fill(table.addSet(nameNumbers), shapeFirstSlot[shape], shapeFirstSlot[shape + 1]);
    if (shape % workPerYield === workPerYield - 1) yield;
  }
  if (pack.columns.some(embedsAttributes)) yield* addEmbeddedNames(pack, table, codes);
  const { names, sets } = table;
  const nameBytes = names.reduce((sum, { length }) => sum + objectBytes + length, 0);
  const setBytes = sets.reduce((sum, { byteLength }) => sum + objectBytes + byteLength, 0);
  return { names, sets, codes, memoryBytes: codes.byteLength + nameBytes + setBytes };
}

/** Extends the set of each slot by the names that occur outside the columns of their keys. */
function* addEmbeddedNames(pack: Pack, table: NameSets, codes: Uint32Array): Generator<void, void, void> {
  const classes = yield* buildClassColumn(pack, embedsAttributes, false);
  const classSets: number[] = [];
  for (let code = 0; code < classes.classCount; code += 1) {
    const names = listSpanNames(classes.spans.subarray(classes.offsets[code], classes.offsets[code + 1]));
    classSets.push(table.addSet(names.map((name) => table.addName(name))));
    if (code % workPerYield === workPerYield - 1) yield;
  }
  const pairs = new PairTable();
  const unions: number[] = [];
  for (let slot = 0; slot < codes.length; slot += 1) {
    const own = codes[slot] as number;
    const embedded = classSets[classes.codes[slot] as number] as number;
    codes[slot] = unions[pairs.add(own, embedded)] ??= table.addSet([
      ...(table.sets[own] as Uint32Array),
      ...(table.sets[embedded] as Uint32Array),
    ]);
  }
}

export const nameColumn: ColumnSpec<NameColumn> = { key: 'names', build: buildNameColumn };
