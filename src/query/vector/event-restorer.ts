/**
 * Puts the attributes of a partial span back into their events. A run index supplies each key separately, as one
 * *fragment* for each event that has the key. The nth fragment of a key belongs to the nth event that has the key in the
 * span's event layout (see store/runs/event-layouts.ts).
 */
import { eventNameKey } from '../../otlp/constants.ts';
import { decodeLatin1, readFieldValues } from '../../otlp/encoded-fields.ts';
import { eventAttributesTag, eventNameTag, eventsTag, keyTag, linksTag } from '../../otlp/span-fields.ts';
import { WireReader } from '../../otlp/wire.ts';
import { BoundedCache } from '../../platform/bounded-cache.ts';
import { FieldBuffer } from '../../store/packs/field-buffer.ts';
import { decodeEventLayout, type EventLayoutItem, eventLayoutTag } from '../../store/runs/event-layouts.ts';
import { listStoredKeys } from '../../store/segments/run-columns.ts';
import { ColumnUnavailableError } from './part.ts';

/** A field of a message is at [start, end), and its value at [valueStart, end). */
interface FieldRange {
  readonly tag: number;
  readonly start: number;
  readonly valueStart: number;
  readonly end: number;
}

/** The fields of one event that have one key. */
type Fragment = FieldRange[];

const maxDecodedLayouts = 256;

function listFieldRanges(bytes: Uint8Array, start: number, end: number): FieldRange[] {
  const ranges: FieldRange[] = [];
  for (const reader = new WireReader(bytes, start, end); reader.offset < end;) {
    const fieldStart = reader.offset;
    const tag = reader.readTag();
    const valueStart = reader.locateValue(tag);
    ranges.push({ tag, start: fieldStart, valueStart, end: reader.offset });
  }
  return ranges;
}

/** Returns the key of an event's field in latin1, or null if it is neither an attribute nor the name. */
function readEventKey(bytes: Uint8Array, { tag, valueStart, end }: FieldRange): string | null {
  if (tag !== eventAttributesTag) return tag === eventNameTag ? eventNameKey : null;
  const key = readFieldValues(bytes.subarray(valueStart, end), keyTag).at(-1);
  return key === undefined ? '' : decodeLatin1(key);
}

export class EventRestorer {
  /** In latin1. A column that several keys share can supply further ones, which are dropped. */
  readonly #keys: ReadonlySet<string>;
  readonly #layouts = new BoundedCache<string, readonly EventLayoutItem[]>(maxDecodedLayouts);
  readonly #buffer = new FieldBuffer(256);

  constructor(attributeKeys: readonly string[]) {
    this.#keys = new Set(listStoredKeys(attributeKeys).map(decodeLatin1));
  }

  /**
   * Takes a partial span that includes its event layout. The result is valid until the next call. Throws
   * `ColumnUnavailableError` if the layout is missing, or does not fit the fragments.
   */
  restore(bytes: Buffer): Uint8Array {
    const fields = listFieldRanges(bytes, 0, bytes.length);
    const events = fields.filter(({ tag }) => tag === eventsTag);
    const links = fields.filter(({ tag }) => tag === linksTag);
    if (events.length === 0 || events.length + links.length === 1) return bytes;
    const fragmentsByKey = this.#groupFragments(bytes, events);
    const buffer = this.#buffer;
    const copy = ({ start, end }: FieldRange): void => {
      buffer.reserve(end - start);
      buffer.putBytes(bytes, start, end - start);
    };
    buffer.length = 0;
    for (const field of fields)
      if (field.tag !== eventsTag && field.tag !== linksTag && field.tag !== eventLayoutTag) copy(field);
    for (const item of this.#readLayout(bytes, fields)) {
      if (item.kind === 'link') {
        for (const link of links.splice(0, 1)) copy(link);
        continue;
      }
      const eventFields = item.keys.flatMap((key) => fragmentsByKey.get(key)?.shift() ?? []);
      if (eventFields.length === 0) continue;
      buffer.reserve(1);
      buffer.putByte(eventsTag);
      const start = buffer.beginMessage(1);
      for (const field of eventFields) copy(field);
      buffer.endMessage(start, 1);
    }
    if (links.length > 0 || fragmentsByKey.values().some(({ length }) => length > 0))
      throw new ColumnUnavailableError();
    return buffer.bytes.subarray(0, buffer.length);
  }

  #groupFragments(bytes: Buffer, events: readonly FieldRange[]): Map<string, Fragment[]> {
    const fragmentsByKey = new Map<string, Fragment[]>();
    for (const event of events)
      for (const field of listFieldRanges(bytes, event.valueStart, event.end)) {
        const key = readEventKey(bytes, field);
        if (key === null || !this.#keys.has(key)) continue;
        const fragments = fragmentsByKey.getOrInsertComputed(key, () => []);
        const last = fragments.at(-1);
        if (last !== undefined && (last[0] as FieldRange).start > event.start) last.push(field);
        else fragments.push([field]);
      }
    return fragmentsByKey;
  }

  #readLayout(bytes: Buffer, fields: readonly FieldRange[]): readonly EventLayoutItem[] {
    const field = fields.find(({ tag }) => tag === eventLayoutTag);
    if (field === undefined) return [];
    const { valueStart, end } = field;
    return this.#layouts.getOrCreate(bytes.toString('latin1', valueStart, end), () =>
      decodeEventLayout(bytes.subarray(valueStart, end)),
    );
  }
}
