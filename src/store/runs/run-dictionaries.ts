/**
 * The *dictionaries* of a run index, from which tag names and tag values are listed without visiting any part. A
 * dictionary is one section for the whole run. It has distinct *items*, and for each a bit set of the parts that have it:
 *
 *   item count | item lengths | items | bit sets
 *
 * The items of a field are the values of its sections, which are partial spans. Those of the attribute names are
 * qualified names (see segments/name-column.ts), including those of resources and scopes. Only the latter dictionary always exists.
 *
 * Spans that are selected one by one need the *name sets* of their part instead, which are stored as classes (see
 * segments/stored-classes.ts) after a list of the part's names. The value of a class has positions in that list.
 */
import { KiB } from '../../common/units.ts';
import { decodeLatin1 } from '../../otlp/encoded-fields.ts';
import { nameTag } from '../../otlp/span-tags.ts';
import { getScope } from '../blocks/scope-table.ts';
import { ByteKeys } from '../byte-keys.ts';
import { buildNameColumn, listScopeNames, NameSets } from '../segments/name-column.ts';
import { findColumnKey, runColumns, toDictionaryColumn, toTagColumn } from '../segments/run-columns.ts';
import { ClassEncoder } from '../segments/stored-classes.ts';
import { ByteWriter, VarintReader } from '../varint.ts';
import { assertFullyRead, type Section } from './run-format.ts';
import { type RunSlots, scatterIds } from './run-slots.ts';

type Job<Result> = Generator<void, Result, void>;

/**
 * A field has no dictionary if its items would be larger than both limits. With so many values, a few parts fill a list
 * of suggestions anyway.
 */
const maxItemBytesPerSpan = 1 / 2;
const minItemBudgetBytes = 16 * KiB;

const isListedColumn = (column: string): boolean => findColumnKey(column) !== null || column === toTagColumn(nameTag);

const getBitSetBytes = (partCount: number): number => Math.ceil(partCount / 8);

export function createBitSet(parts: Iterable<number>, partCount: number): Uint8Array {
  const bits = new Uint8Array(getBitSetBytes(partCount));
  for (const part of parts) bits[part >> 3] = (bits[part >> 3] as number) | (1 << (part & 7));
  return bits;
}

class DictionaryWriter {
  itemBytes = 0;
  readonly #items = new ByteKeys();
  readonly #partsByItem: number[][] = [];

  add(item: Uint8Array, part: number): void {
    const number = this.#items.add(item);
    if (number === this.#partsByItem.length) this.itemBytes += item.length;
    (this.#partsByItem[number] ??= []).push(part);
  }

  encode(partCount: number): Uint8Array {
    const items = this.#partsByItem.map((_, number) => this.#items.get(number));
    const writer = new ByteWriter();
    writer.writeVarint(items.length);
    for (const { length } of items) writer.writeVarint(length);
    for (const item of items) writer.writeBytes(item);
    for (const parts of this.#partsByItem) writer.writeBytes(createBitSet(parts, partCount));
    return writer.bytes;
  }
}

export class Dictionary {
  readonly #lengths: Uint32Array;
  readonly #items: string;
  readonly #bitSets: Uint8Array;

  /** Throws `CorruptionError`. It retains the bytes. */
  constructor(raw: Uint8Array, partCount: number) {
    const reader = new VarintReader(raw);
    this.#lengths = reader.readUint32Array(reader.readVarint());
    this.#items = decodeLatin1(reader.readBytes(this.#lengths.reduce((sum, length) => sum + length, 0)));
    this.#bitSets = reader.readBytes(this.#lengths.length * getBitSetBytes(partCount));
    assertFullyRead(reader);
  }

  /** Returns the items that occur in any part of a bit set, in latin1. */
  listItems(parts: Uint8Array): string[] {
    const items: string[] = [];
    for (let item = 0, start = 0; item < this.#lengths.length; item += 1) {
      const end = start + (this.#lengths[item] as number);
      let common = 0;
      for (let byte = 0; byte < parts.length && common === 0; byte += 1)
        common = (parts[byte] as number) & (this.#bitSets[item * parts.length + byte] as number);
      if (common !== 0) items.push(this.#items.slice(start, end));
      start = end;
    }
    return items;
  }
}

/** Derives the dictionaries and the name sets of a run. */
export class DictionaryBuilder {
  readonly #slots: RunSlots;
  readonly #maxItemBytes: number;
  readonly #writers = new Map<string, DictionaryWriter>();
  readonly #unlistedColumns = new Set<string>();

  constructor(slots: RunSlots) {
    this.#slots = slots;
    this.#maxItemBytes = Math.max(minItemBudgetBytes, maxItemBytesPerSpan * slots.slotScopes.length);
  }

  /** Must receive every section of the run's fields. */
  addFieldSection({ column, part, raw }: Section): void {
    if (!isListedColumn(column) || this.#unlistedColumns.has(column)) return;
    const writer = this.#writers.getOrInsertComputed(column, () => new DictionaryWriter());
    const reader = new VarintReader(raw);
    for (const length of reader.readUint32Array(reader.readVarint())) {
      writer.add(reader.readBytes(length), part);
      if (writer.itemBytes > this.#maxItemBytes) return this.#unlist(column);
    }
  }

  #unlist(column: string): void {
    this.#unlistedColumns.add(column);
    this.#writers.delete(column);
  }

  *finish(add: (section: Section) => void): Job<void> {
    const { parts, scopes, slotScopes } = this.#slots;
    const table = new NameSets();
    const slotSets = yield* this.#numberNameSets(table);
    const names = new DictionaryWriter();
    const encoder = new ClassEncoder();
    for (const [part, { start, end }] of parts.entries()) {
      const partNames = new NameSets();
      const [classes] = encoder.encode(slotSets.subarray(start, end), table.sets.length, (set) => {
        const value = new ByteWriter();
        for (const name of table.sets[set] ?? []) value.writeVarint(partNames.addName(table.names[name] as string));
        return value.bytes;
      });
      const writer = new ByteWriter();
      writer.writeStrings(partNames.names);
      writer.writeBytes(classes);
      add({ column: runColumns.nameSets, part, raw: writer.bytes });
      const scopeNames = new Set<string>();
      for (let slot = start; slot < end; slot += 1) {
        // The slots of a scope are adjacent.
        if (slot > start && slotScopes[slot] === slotScopes[slot - 1]) continue;
        for (const name of listScopeNames(getScope(scopes, slotScopes[slot] as number))) scopeNames.add(name);
      }
      for (const name of [...partNames.names, ...scopeNames]) names.add(Buffer.from(name), part);
      yield;
    }
    for (const [column, writer] of [[runColumns.nameSets, names] as const, ...this.#writers]) {
      add({ column: toDictionaryColumn(column), part: 0, raw: writer.encode(parts.length) });
      yield;
    }
  }

  /** Returns the set of each slot. */
  *#numberNameSets(table: NameSets): Job<Uint32Array> {
    const slotSets = new Uint32Array(this.#slots.slotScopes.length).fill(table.addSet([]));
    for (const placed of this.#slots.packs) {
      const { names, sets, codes } = yield* buildNameColumn(placed.pack);
      const nameNumbers = names.map((name) => table.addName(name));
      const setNumbers = Uint32Array.from(sets, (set) => table.addSet(set.map((name) => nameNumbers[name] as number)));
      scatterIds(placed, codes, setNumbers, slotSets);
      yield;
    }
    return slotSets;
  }
}
