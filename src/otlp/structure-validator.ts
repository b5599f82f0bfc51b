/**
 * Validates an encoded message against the schema: the tag, length and wire type of every known field, at every depth,
 * without allocating. This runs on every export and is the hottest loop of the write path.
 *
 * Invariant: any protobuf parser can read a range that passed, down to the depth that was validated.
 */
import { createBugError } from '../common/errors.ts';
import { anyValue, keyValue, getWireType, type MessageSchema } from './schema.ts';
import type { SpanRejectionReason, SpanLimits } from './span-limits.ts';
import { boolTag, doubleTag, integerTag, keyTag, textTag, valueTag } from './span-tags.ts';
import { makeTag, WireError, WireReader, wireTypes } from './wire.ts';

/** The fields of a message, indexed by tag. There is room for fields 1 to 31, which covers the schema. */
export interface TagTable {
  /** For each tag, one of the `action...` constants below. */
  readonly actions: Uint8Array;
  readonly children: readonly (TagTable | null)[];
  /** Whether entering the message adds a level of AnyValue nesting. */
  readonly isAnyValue: boolean;
  readonly isKeyValue: boolean;
  /**
   * Whether the KeyValues of the message are attributes, which count toward a limit, rather than the entries of a map
   * value.
   */
  readonly hasAttributes: boolean;
}
const tagTableSize = 256;

// Separate constants instead of an object, so that V8 folds them into the loop.
const actionUnknown = 0;
const actionMessage = 1;
const actionBytes = 2;
const actionVarint = 3;
const actionWrongType = 4;

const tables = new Map<MessageSchema, TagTable>();

/** Returns the tag table of `message`, which is built on first use. */
export function getTagTable(message: MessageSchema): TagTable {
  const cached = tables.get(message);
  if (cached) return cached;
  const actions = new Uint8Array(tagTableSize);
  const children: (TagTable | null)[] = Array.from({ length: tagTableSize }, () => null);
  const table: TagTable = {
    actions,
    children,
    isAnyValue: message === anyValue,
    isKeyValue: message === keyValue,
    hasAttributes: message.fields.some(({ name }) => name === 'attributes'),
  };
  tables.set(message, table);
  for (const field of message.fields) {
    const tag = makeTag(field.number, getWireType(field));
    if (tag >= tagTableSize) throw createBugError(`the number of field ${field.name} is too large for the tag table`);
    actions.fill(actionWrongType, field.number * 8, field.number * 8 + 8);
    actions[tag] = chooseAction(field.message, tag);
    children[tag] = field.message && getTagTable(field.message);
  }
  return table;
}

function chooseAction(message: MessageSchema | null, tag: number): number {
  if (message) return actionMessage;
  switch (tag & 7) {
    case wireTypes.varint:
      return actionVarint;
    case wireTypes.bytes:
      return actionBytes;
    default:
      // Fixed-size fields are skipped like unknown fields.
      return actionUnknown;
  }
}

/** The deepest nesting of AnyValues that the stack below has room for. */
const maxSupportedDepth = 1_000;
/**
 * The stack of enclosing messages: their tables and end offsets. It has room for the levels of the schema, plus three
 * levels per AnyValue (kvlist, entry, value). All validators share it, which is safe because validation never yields.
 */
const outerTables: TagTable[] = [];
const outerEnds = new Uint32Array(8 + 3 * maxSupportedDepth);

/** Validates messages within one buffer. */
export class StructureValidator {
  /**
   * The first limit exceeded since `reset`. Validation continues past a violation, because malformed data further on
   * rejects the whole request. However, it skips values that are nested too deeply, and stops once the field budget is
   * exhausted.
   */
  violation: SpanRejectionReason | null = null;
  /** The remaining field budget. A caller that reads fields itself must deduct them. */
  remainingFields = 0;
  readonly #bytes: Uint8Array;
  readonly #limits: SpanLimits;
  /** The slow path: multi-byte varints, unknown fields and errors. */
  readonly #reader: WireReader;

  constructor(bytes: Uint8Array, limits: SpanLimits) {
    if (limits.anyValueDepthMax > maxSupportedDepth)
      throw createBugError(`anyValueDepthMax must be at most ${maxSupportedDepth}, got ${limits.anyValueDepthMax}`);
    this.#bytes = bytes;
    this.#limits = limits;
    this.#reader = new WireReader(bytes);
  }

  /** Clears `violation` and restores the field budget. Call it before each span, resource or scope. */
  reset(): void {
    this.violation = null;
    this.remainingFields = this.#limits.fieldsMax;
  }

  /**
   * Validates the fields in bytes[start, end) against `table`.
   *
   * This is a single loop with an explicit stack and all state in locals. Nearly all fields have a one-byte tag and a
   * one-byte length, and are handled without a function call.
   *
   * @throws WireError if the data is malformed.
   */
  validate(table: TagTable, start: number, end: number): void {
    const bytes = this.#bytes;
    const { anyValueDepthMax, attributesMax, keyBytesMax, valueBytesMax } = this.#limits;
    let currentTable = table;
    let actions = table.actions;
    let currentEnd = end;
    let offset = start;
    let level = 0;
    let anyValueDepth = 0;
    // Each call validates one field of a message, so these attributes belong to a single event, link, resource or
    // scope.
    let attributeCount = 0;
    let { remainingFields } = this;
    for (;;) {
      while (offset === currentEnd) {
        if (level === 0) {
          this.remainingFields = remainingFields;
          return;
        }
        if (currentTable.isAnyValue) anyValueDepth -= 1;
        level -= 1;
        currentEnd = outerEnds[level] as number;
        currentTable = outerTables[level] as TagTable;
        actions = currentTable.actions;
      }
      remainingFields -= 1;
      if (remainingFields < 0) {
        this.violation = 'fields';
        this.remainingFields = 0;
        return;
      }
      const tag = bytes[offset] as number;
      const action = tag < 0x80 ? actions[tag] : actionUnknown;
      let length = offset + 1 < currentEnd ? (bytes[offset + 1] as number) : 0x80;
      if (length < 0x80 && action === actionBytes && length <= currentEnd - offset - 2) {
        offset += 2 + length;
        continue;
      }
      if (length < 0x80 && action === actionVarint) {
        offset += 2;
        continue;
      }
      let childTable: TagTable | null = null;
      if (length < 0x80 && action === actionMessage && length <= currentEnd - offset - 2) {
        offset += 2;
        childTable = currentTable.children[tag] as TagTable;
      } else {
        const reader = this.#reader;
        const fieldStart = offset;
        reader.offset = offset;
        reader.end = currentEnd;
        reader.skippedGroupDepth = 0;
        reader.skippedGroupFields = 0;
        childTable = readField(reader, currentTable);
        offset = reader.offset;
        length = reader.end - offset;
        remainingFields -= reader.skippedGroupFields;
        if (anyValueDepth + reader.skippedGroupDepth > anyValueDepthMax) this.violation ??= 'depth';
        if (childTable === null) {
          if (currentTable.isKeyValue && readKeyLength(reader, fieldStart) > keyBytesMax)
            this.violation ??= 'key-bytes';
          continue;
        }
      }
      if (childTable.isKeyValue && currentTable.hasAttributes) {
        attributeCount += 1;
        if (attributeCount > attributesMax) this.violation ??= 'attributes';
      }
      if (
        childTable.isKeyValue &&
        anyValueDepth < anyValueDepthMax &&
        isPlainKeyValue(bytes, offset, offset + length)
      ) {
        offset += length;
        continue;
      }
      if (childTable.isAnyValue && anyValueDepth === anyValueDepthMax) {
        // The span is rejected anyway, and descending further would let the client control memory use.
        this.violation ??= 'depth';
        offset += length;
        continue;
      }
      if (childTable.isAnyValue) {
        if (length > valueBytesMax) this.violation ??= 'value-bytes';
        anyValueDepth += 1;
      }
      outerTables[level] = currentTable;
      outerEnds[level] = currentEnd;
      level += 1;
      currentTable = childTable;
      actions = childTable.actions;
      currentEnd = offset + length;
    }
  }
}

/**
 * Slow path for the field at the cursor. If it holds a known message, narrows the reader to that message and returns
 * its table. Otherwise skips the field and returns null.
 */
function readField(reader: WireReader, table: TagTable): TagTable | null {
  const start = reader.offset;
  const tag = reader.readTag();
  switch (tag < tagTableSize ? table.actions[tag] : actionUnknown) {
    case actionMessage:
      reader.end = reader.readLength() + reader.offset;
      return table.children[tag] ?? null;
    case actionWrongType:
      throw new WireError(`field ${tag >>> 3} has unexpected wire type ${tag & 7}`, start);
    default:
      reader.skip(tag);
      return null;
  }
}

/** Returns the key length if the KeyValue field at `start` is the key, and 0 otherwise. The field must be complete. */
function readKeyLength(reader: WireReader, start: number): number {
  reader.offset = start;
  return reader.readTag() === keyTag ? reader.readLength() : 0;
}

/**
 * Whether bytes[start, end) is a KeyValue in the form that every SDK writes: a key followed by one string, number or
 * bool, with keys and strings shorter than 128 bytes. On false, the caller falls back to the general loop. Attributes
 * make up more than half of a typical span, and this fast path halves the validation time.
 */
export function isPlainKeyValue(bytes: Uint8Array, start: number, end: number): boolean {
  // The shortest form is: key tag, length 0, value tag, length 2, a tag and one byte.
  if (end - start < 6 || bytes[start] !== keyTag) return false;
  const keyLength = bytes[start + 1] as number;
  const valueOffset = start + 2 + keyLength;
  if (keyLength >= 0x80 || valueOffset + 4 > end || bytes[valueOffset] !== valueTag) return false;
  const valueLength = bytes[valueOffset + 1] as number;
  if (valueLength >= 0x80 || valueOffset + 2 + valueLength !== end) return false;
  const firstByte = bytes[valueOffset + 3] as number;
  switch (bytes[valueOffset + 2]) {
    case textTag:
      return firstByte < 0x80 && valueOffset + 4 + firstByte === end;
    case integerTag:
    case boolTag:
      return valueOffset + 4 === end
        ? firstByte < 0x80
        : valueOffset + 5 === end && firstByte >= 0x80 && (bytes[valueOffset + 4] as number) < 0x80;
    case doubleTag:
      return valueOffset + 11 === end;
    default:
      return false;
  }
}
