/** Derives the sections of a run index for span fields and attributes. */
import { MiB } from '../../common/units.ts';
import { eventNameKey } from '../../otlp/constants.ts';
import {
  attributesTag,
  boolTag,
  doubleTag,
  eventNameTag,
  integerTag,
  linksTag,
  readStringAttribute,
  SpanFields,
  textTag,
} from '../../otlp/span-fields.ts';
import { ByteKeys } from '../byte-keys.ts';
import { FieldBuffer } from '../packs/field-buffer.ts';
import { mayHoldAttribute, type PackColumn } from '../packs/pack-column.ts';
import { eventLevel, spanLevel } from '../packs/pack-constants.ts';
import type { Pack } from '../packs/pack.ts';
import { buildClassColumn } from '../segments/class-column.ts';
import { runColumns, toAttributeColumn, toTagColumn } from '../segments/run-columns.ts';
import { ClassEncoder } from '../segments/stored-classes.ts';
import type { Section } from './run-format.ts';
import { type PlacedPack, type RunSlots, scatterIds } from './run-slots.ts';

// Each field costs a pass over all slots and one over its values, so these bound the time to build an index.
const maxFields = 1_024;
const maxFieldTextBytes = 8 * MiB;
const maxTotalTextBytes = 32 * MiB;
const scalarTags: ReadonlySet<number> = new Set([textTag, boolTag, integerTag, doubleTag]);
const valuesPerYield = 1_024;

type Job<Result> = Generator<void, Result, void>;

interface Field {
  readonly column: string;
  readonly sources: Map<PlacedPack, PackColumn[]>;
  /** Infinite if the field shares a column of a pack with others, and so cannot be combined with them. */
  textBytes: number;
  mayHoldMap: boolean;
}

/** Passes each section to `add`. Returns false if there were too many fields to list them all. */
export function* deriveFieldSections(slots: RunSlots, add: (section: Section) => void): Job<boolean> {
  const fields = (yield* listFields(slots)).toSorted((a, b) => a.textBytes - b.textBytes || 0);
  const encoder = new FieldEncoder(slots, add);
  yield* encoder.add(runColumns.root, new Map(slots.packs.map((pack) => [pack, []])));
  let totalBytes = 0;
  for (const { column, sources, textBytes } of fields.slice(0, maxFields)) {
    totalBytes += textBytes;
    if (textBytes <= maxFieldTextBytes && totalBytes <= maxTotalTextBytes) yield* encoder.add(column, sources);
    else for (const part of slots.parts.keys()) add({ column, part, raw: null });
  }
  if (fields.slice(maxFields).some(({ mayHoldMap }) => mayHoldMap))
    for (const part of slots.parts.keys()) add({ column: runColumns.unlistedMaps, part, raw: null });
  return fields.length <= maxFields;
}

function* listFields({ packs }: RunSlots): Job<Field[]> {
  const fields = new Map<string, Field>();
  const getField = (column: string): Field => {
    let field = fields.get(column);
    if (field === undefined)
      fields.set(column, (field = { column, sources: new Map(), textBytes: 0, mayHoldMap: false }));
    return field;
  };
  for (const tag of [attributesTag, linksTag]) getField(toTagColumn(tag)).textBytes = Infinity;
  for (const placed of packs) {
    for (const packColumn of placed.pack.columns) {
      const column = findRunColumn(packColumn);
      if (column === null) continue;
      const field = getField(column);
      field.sources.set(placed, [...(field.sources.get(placed) ?? []), packColumn]);
      field.textBytes += packColumn.textBytes;
      field.mayHoldMap ||= packColumn.key !== null && !scalarTags.has(packColumn.type);
    }
    for (const column of yield* listEmbeddedColumns(placed.pack))
      Object.assign(getField(column), { textBytes: Infinity, mayHoldMap: true });
  }
  return [...fields.values()];
}

function findRunColumn({ key, level, tag }: PackColumn): string | null {
  if (key !== null) return toAttributeColumn(key);
  if (level === eventLevel && tag === eventNameTag) return toAttributeColumn(Buffer.from(eventNameKey));
  return level === spanLevel ? toTagColumn(tag) : null;
}

/** Lists the attributes that occur outside their own columns: in links and in unusual encodings. */
function* listEmbeddedColumns(pack: Pack): Job<Set<string>> {
  const [columns, buffer, fields] = [new Set<string>(), new FieldBuffer(256), new SpanFields()];
  yield;
  for (const column of pack.columns) {
    if (column.key !== null || !mayHoldAttribute(column, null)) continue;
    for (let valueNumber = 0; valueNumber < column.valueCount; valueNumber += 1) {
      buffer.length = 0;
      column.writePartialSpan(valueNumber, buffer);
      fields.read(buffer.bytes, 0, buffer.length);
      const { length, start, end } = fields.attributes;
      for (let index = 0; index < length; index += 1)
        columns.add(
          toAttributeColumn(readStringAttribute(buffer.bytes, start[index] as number, end[index] as number).key),
        );
      if (valueNumber % valuesPerYield === valuesPerYield - 1) yield;
    }
  }
  return columns;
}

class FieldEncoder {
  readonly #parts: RunSlots['parts'];
  readonly #add: (section: Section) => void;
  readonly #encoder = new ClassEncoder();
  /** Per slot of the run: the ID of its value. Spans that lack the field have ID 0. */
  readonly #slotIds: Uint32Array;

  constructor({ parts, slotScopes }: RunSlots, add: (section: Section) => void) {
    this.#parts = parts;
    this.#add = add;
    this.#slotIds = new Uint32Array(slotScopes.length);
  }

  *add(column: string, sources: Field['sources']): Job<void> {
    const values = new ByteKeys();
    values.add(new Uint8Array(0));
    this.#slotIds.fill(0);
    for (const [placed, columns] of sources) {
      const isSelected = (packColumn: PackColumn): boolean => columns.includes(packColumn);
      const { codes, sizes, spans, offsets } = yield* buildClassColumn(
        placed.pack,
        isSelected,
        column === runColumns.root,
      );
      const ids = sizes.map((_, spanClass) => values.add(spans, offsets[spanClass], offsets[spanClass + 1]));
      scatterIds(placed, codes, ids, this.#slotIds);
      yield;
    }
    for (const [part, { start, end }] of this.#parts.entries()) {
      const ids = this.#slotIds.subarray(start, end);
      if (isAllZero(ids)) continue;
      this.#add({ column, part, raw: this.#encoder.encode(ids, values.size, (id) => values.get(id))[0] });
      yield;
    }
  }
}

function isAllZero(ids: Uint32Array): boolean {
  for (let slot = 0; slot < ids.length; slot += 1) if (ids[slot] !== 0) return false;
  return true;
}
