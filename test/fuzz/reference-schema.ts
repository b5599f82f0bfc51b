/**
 * The reference decoder: protobufjs types for export requests, generated at startup from the .proto source.
 *
 * The schema has three changes that make the results comparable with those of Quorate's walker (src/otlp/walk.ts):
 * - The deprecated predecessor of scope_spans is bytes, because it is decoded only if scope_spans is absent.
 * - Strings are bytes, because the walker does not validate UTF-8.
 * - AnyValue is not a oneof, because a value that a later one overrides must still be well-formed, and counts toward
 *   the depth.
 */
import protobuf from 'protobufjs';
import { referenceSchema } from '../otlp/reference-schema.ts';

const modifiedSchema = referenceSchema
  .replaceAll(/\bstring (?=\w+ = )/g, 'bytes ')
  .replace(/oneof value \{([^}]*)\}/, (_oneof, fields: string) => fields)
  .replace('message ResourceSpans {', (opening) => `${opening} repeated bytes old_scope_spans = 1000;`);
/** Shallow messages that leave their children encoded, so that the byte range of each child is known. */
const outlineSchema = `
  message RequestOutline { repeated bytes resource_spans = 1; }
  message ResourceOutline { repeated bytes scope_spans = 2; repeated bytes old_scope_spans = 1000; }
  message ScopeOutline { repeated bytes spans = 2; }
`;
const { root } = protobuf.parse(modifiedSchema + outlineSchema);
root.resolveAll();

// The default recursion limit would hide errors in deeply nested messages. Inputs are too small to overflow the stack.
protobuf.Reader.recursionLimit = 5_000;
// `toObject` has a separate limit.
protobuf.util.recursionLimit = protobuf.Reader.recursionLimit;

export function lookupReferenceType(name: string): protobuf.Type {
  return root.lookupType(name);
}

/**
 * A decoded message. `$unknowns` holds the bytes of each field that has an unknown number or an unexpected wire type.
 */
export type ReferenceMessage = protobuf.Message & { readonly $unknowns?: readonly Uint8Array[] };

/** Decodes `bytes`, preserving unknown fields. Throws if protobufjs rejects the input. */
export function decodeReference(type: protobuf.Type, bytes: Uint8Array): ReferenceMessage {
  const reader = protobuf.Reader.create(bytes);
  reader.discardUnknown = false;
  return type.decode(reader);
}

/** Returns the nesting depth of groups in an unknown field, or 0 if the field is not a group. */
export function measureGroupDepth(field: Uint8Array): number {
  const reader = protobuf.Reader.create(field);
  let depth = 0;
  let maxDepth = 0;
  do {
    const tag = reader.uint32();
    const type = tag & 7;
    if (type === 3) {
      depth += 1;
      maxDepth = Math.max(maxDepth, depth);
    } else if (type === 4) depth -= 1;
    else reader.skipType(type);
  } while (depth > 0);
  return maxDepth;
}

/** Returns whether a known field, at any depth, has the wrong wire type. */
export function hasWrongWireType(type: protobuf.Type, message: ReferenceMessage): boolean {
  for (const unknown of message.$unknowns ?? [])
    if (type.fieldsById[protobuf.Reader.create(unknown).uint32() >>> 3] !== undefined) return true;
  return someChild(type, message, hasWrongWireType);
}

/** Returns whether any unknown field contains groups nested deeper than `depth`. */
export function hasDeepGroup(type: protobuf.Type, message: ReferenceMessage, depth: number): boolean {
  for (const unknown of message.$unknowns ?? []) if (measureGroupDepth(unknown) > depth) return true;
  return someChild(type, message, (child, value) => hasDeepGroup(child, value, depth));
}

function someChild(
  type: protobuf.Type,
  message: ReferenceMessage,
  predicate: (type: protobuf.Type, message: ReferenceMessage) => boolean,
): boolean {
  const fields = message as unknown as Readonly<Record<string, unknown>>;
  for (const { name, resolvedType, repeated } of type.fieldsArray) {
    if (!(resolvedType instanceof protobuf.Type)) continue;
    const value = fields[name];
    const children = (repeated ? value : value ? [value] : []) as readonly ReferenceMessage[];
    for (const child of children) if (predicate(resolvedType, child)) return true;
  }
  return false;
}
