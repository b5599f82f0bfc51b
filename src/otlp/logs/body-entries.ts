/**
 * Finds the entries of a log record's map body. As in redaction, an entry has three names: its own key (`id`), its path
 * (`user.id`), and its path from the body (`log.body.user.id`). Arrays add nothing to a path.
 */
import { decodeLatin1, readFields, readFieldValues } from '../encoded-fields.ts';
import { mapTag } from '../map-entries.ts';
import { arrayTag, elementTag, keyTag, valueTag } from '../span-tags.ts';
import type { AttributeValue } from '../read-trace.ts';
import { bodyKey } from './stored-record.ts';

const bodyPrefix = `${bodyKey}.`;

/** `listChildren` returns the entries of the maps in a value. A null name selects all entries. */
function findEntries<Value>(
  body: Value,
  name: string | null,
  listChildren: (value: Value) => (readonly [key: string, value: Value])[],
): Value[] {
  const found: Value[] = [];
  const visit = (parent: Value, paths: readonly string[]): void => {
    for (const [key, value] of listChildren(parent)) {
      if (name === null || key === name || paths.includes(key)) found.push(value);
      const childPaths = paths.filter((path) => path[key.length] === '.' && path.startsWith(key));
      visit(
        value,
        childPaths.map((path) => path.slice(key.length + 1)),
      );
    }
  };
  visit(body, name === null ? [] : name.startsWith(bodyPrefix) ? [name, name.slice(bodyPrefix.length)] : [name]);
  return found;
}

const listEncodedEntries = (anyValue: Uint8Array): Uint8Array[] =>
  readFields(anyValue).flatMap(({ tag, value }) => {
    if (tag === arrayTag) return readFieldValues(value, elementTag).flatMap(listEncodedEntries);
    return tag === mapTag ? readFieldValues(value, elementTag) : [];
  });

/** Takes the body's KeyValue message, and returns views of those of the entries. */
export const findEncodedBodyEntries = (body: Uint8Array, name: Uint8Array | null): Uint8Array[] =>
  findEntries(body, name && decodeLatin1(name), (parent) =>
    readFieldValues(parent, valueTag)
      .flatMap(listEncodedEntries)
      .map((entry) => [decodeLatin1(readFieldValues(entry, keyTag).at(-1) ?? entry.subarray(0, 0)), entry]),
  );

function listDecodedEntries(value: AttributeValue): (readonly [string, AttributeValue])[] {
  if (Array.isArray(value)) return value.flatMap(listDecodedEntries);
  return value instanceof Map ? [...(value as ReadonlyMap<string, AttributeValue>)] : [];
}

export const findDecodedBodyEntries = (body: AttributeValue, name: string): AttributeValue[] =>
  findEntries(body, name, listDecodedEntries);
