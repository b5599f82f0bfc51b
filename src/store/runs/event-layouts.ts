/**
 * The *event layout* of a span lists its events and links in order, and the attribute keys of each event. A run index
 * stores each key in a column of its own, so only the layout shows which values share an event. It nearly always follows
 * from the span's shape in its pack, so a part has few distinct ones.
 *
 * The layouts form a class column. Each value is a partial span with one field that OTLP does not define:
 *
 *   layout: (event | link)*      event: key*      A link is empty, and an event's name has the key `event.name`.
 */
import { KiB } from '../../common/units.ts';
import { eventNameKey } from '../../otlp/constants.ts';
import { decodeLatin1, readFields, readFieldValues } from '../../otlp/encoded-fields.ts';
import { eventAttributesTag, eventNameTag, eventsTag, keyTag, linksTag } from '../../otlp/span-fields.ts';
import { makeTag, wireTypes } from '../../otlp/wire.ts';
import { FieldBuffer } from '../packs/field-buffer.ts';
import type { PackColumn } from '../packs/pack-column.ts';
import { eventEndStep, eventLevel, eventStartStep, firstColumnStep, spanLevel } from '../packs/pack-constants.ts';
import type { Pack } from '../packs/pack.ts';
import { runColumns } from '../segments/run-columns.ts';
import type { SectionSink } from './run-format.ts';
import type { PlacedPack, RunSlots } from './run-slots.ts';
import { deriveClassSections, type PackClasses } from './section-encoder.ts';

export const eventLayoutTag = makeTag(1_000, wireTypes.bytes);
const eventNameKeyBytes = Buffer.from(eventNameKey);
const noBytes = new Uint8Array(0);
/** An upper bound on a tag and a length. */
const maxPrefixBytes = 8;

/** The keys are distinct, and in latin1. */
export type EventLayoutItem = { readonly kind: 'event'; readonly keys: readonly string[] } | { readonly kind: 'link' };

/** Takes the value of the field with `eventLayoutTag`. */
export const decodeEventLayout = (layout: Uint8Array): EventLayoutItem[] =>
  readFields(layout).map(({ tag, value }) =>
    tag === linksTag
      ? { kind: 'link' }
      : { kind: 'event', keys: [...new Set(readFieldValues(value, keyTag).map(decodeLatin1))] },
  );

export function* deriveEventLayoutSections(slots: RunSlots, add: SectionSink): Generator<void, void, void> {
  const classes = new Map<PlacedPack, PackClasses>();
  for (const placed of slots.packs) {
    classes.set(placed, new LayoutWriter(placed.pack).listLayouts());
    yield;
  }
  yield* deriveClassSections(slots, { column: runColumns.eventLayouts, classes, onlyText: noBytes }, add);
}

/** Such a column holds the attributes without a value or in an unusual encoding, whatever their keys. */
const isMixed = ({ level, tag, key }: PackColumn): boolean =>
  level === eventLevel && tag === eventAttributesTag && key === null;

class LayoutWriter {
  readonly #pack: Pack;
  readonly #layouts = new FieldBuffer(KiB);
  readonly #attribute = new FieldBuffer(KiB);

  constructor(pack: Pack) {
    this.#pack = pack;
  }

  /** Equal layouts are merged only when the section is encoded. */
  listLayouts(): PackClasses {
    const { shapeCount, shapeFirstSlot } = this.#pack.shapes;
    const codes = new Uint32Array(shapeFirstSlot[shapeCount] as number);
    const offsets = [0];
    for (let shape = 0; shape < shapeCount; shape += 1) {
      const firstSlot = shapeFirstSlot[shape] as number;
      const slotEnd = shapeFirstSlot[shape + 1] as number;
      for (let slot = firstSlot; slot < slotEnd;) {
        const end = this.#writeLayout(shape, slot - firstSlot) === 'of-shape' ? slotEnd : slot + 1;
        codes.fill(offsets.length - 1, slot, end);
        offsets.push(this.#layouts.length);
        slot = end;
      }
    }
    return { codes, spans: this.#layouts.bytes.subarray(0, this.#layouts.length), offsets: Uint32Array.from(offsets) };
  }

  /** Appends the layout of one row of a shape, unless it is empty. Returns whether the other rows have the same. */
  #writeLayout(shape: number, row: number): 'of-shape' | 'of-row' {
    const { columns, shapes } = this.#pack;
    const { steps, stepValues, shapeFirstStep } = shapes;
    const layouts = this.#layouts;
    const fieldStart = layouts.length;
    const layoutStart = this.#beginField(eventLayoutTag);
    const end = shapeFirstStep[shape + 1] as number;
    let eventStart = 0;
    let dependsOnRow = false;
    for (let position = shapeFirstStep[shape] as number; position < end; position += 1) {
      const step = steps[position] as number;
      if (step === eventStartStep) eventStart = this.#beginField(eventsTag);
      if (step === eventEndStep) layouts.endMessage(eventStart, 1);
      if (step < firstColumnStep) continue;
      const column = columns[step - firstColumnStep] as PackColumn;
      if (isMixed(column)) {
        const stepValue = stepValues[position] as number;
        dependsOnRow ||= stepValue >= 0;
        this.#writeMixedKey(column, stepValue < 0 ? -1 - stepValue : (column.valueNumbers[stepValue + row] as number));
      } else this.#writeColumn(column);
    }
    if (layouts.length === layoutStart) layouts.length = fieldStart;
    else layouts.endMessage(layoutStart, 1);
    return dependsOnRow ? 'of-row' : 'of-shape';
  }

  #writeColumn({ level, tag, key }: PackColumn): void {
    if (level === spanLevel && tag === linksTag) this.#writeField(linksTag, noBytes);
    else if (level === eventLevel && key !== null) this.#writeField(keyTag, key);
    else if (level === eventLevel && tag === eventNameTag) this.#writeField(keyTag, eventNameKeyBytes);
  }

  #writeMixedKey(column: PackColumn, valueNumber: number): void {
    const field = this.#attribute;
    field.length = 0;
    column.writeField(valueNumber, field);
    for (const attribute of readFieldValues(field.bytes.subarray(0, field.length), eventAttributesTag))
      this.#writeField(keyTag, readFieldValues(attribute, keyTag).at(-1) ?? noBytes);
  }

  /** Returns the offset of the field's content. */
  #beginField(tag: number): number {
    this.#layouts.reserve(maxPrefixBytes);
    this.#layouts.putVarint(tag);
    return this.#layouts.beginMessage(1);
  }

  #writeField(tag: number, value: Uint8Array): void {
    const layouts = this.#layouts;
    layouts.reserve(maxPrefixBytes + value.length);
    layouts.putVarint(tag);
    layouts.putVarint(value.length);
    layouts.putBytes(value, 0, value.length);
  }
}
