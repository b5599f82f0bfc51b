/** A resource has dozens of attributes, and a query reads one or two. Removing the others makes it cheap to decode. */
import { decodeLatin1 } from '../../otlp/encoded-fields.ts';
import { withoutProvenance } from '../../otlp/provenance.ts';
import {
  type AttributeRanges,
  getResourceAttributes,
  getScopeAttributes,
  peekKeyLength,
  readStringAttribute,
} from '../../otlp/span-fields.ts';
import { envelopeTag, resourceAttributesTag } from '../../otlp/span-tags.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { ByteWriter, measureVarint } from '../../store/varint.ts';
import { hasBytesAt } from '../filter/string-predicates.ts';

export interface ReducedScope {
  /** Its resource has only its provenance, and the attributes with the keys. */
  readonly scope: BlockScope;
  /** Equal for the resources and scopes that have the same attributes with the keys. */
  readonly signature: string;
}

/** Returns the KeyValue messages that have one of the keys. */
export function selectAttributes(
  bytes: Uint8Array,
  ranges: Omit<AttributeRanges, 'add'>,
  keys: readonly Buffer[],
): Uint8Array[] {
  const attributes: Uint8Array[] = [];
  for (let index = 0; index < ranges.length; index += 1) {
    const start = ranges.start[index] as number;
    const end = ranges.end[index] as number;
    const keyLength = peekKeyLength(bytes, start, end);
    for (const key of keys) {
      const hasKey =
        keyLength < 0
          ? key.equals(readStringAttribute(bytes, start, end).key)
          : keyLength === key.length && hasBytesAt(key, bytes, start + 2);
      if (hasKey) attributes.push(bytes.subarray(start, end));
    }
  }
  return attributes;
}

export class ScopeReducer {
  readonly #keys: readonly Buffer[];

  constructor(keys: readonly string[]) {
    this.#keys = Array.from(new Set(keys), (key) => Buffer.from(key));
  }

  /** Returns the KeyValue messages with the keys. */
  selectResourceAttributes(resourceBytes: Uint8Array): Uint8Array[] {
    return selectAttributes(resourceBytes, getResourceAttributes(resourceBytes), this.#keys);
  }

  reduce({ resourceBytes, scopeBytes }: BlockScope): ReducedScope {
    const attributes = this.selectResourceAttributes(resourceBytes);
    const scopeAttributes = selectAttributes(scopeBytes, getScopeAttributes(scopeBytes), this.#keys);
    const writer = new ByteWriter();
    // The provenance, which has the tenant, precedes all other fields.
    writer.writeBytes(resourceBytes.subarray(0, resourceBytes.length - withoutProvenance(resourceBytes).length));
    writer.writeByte(envelopeTag);
    writer.writeVarint(attributes.reduce((sum, { length }) => sum + 1 + measureVarint(length) + length, 0));
    for (const attribute of attributes) {
      writer.writeByte(resourceAttributesTag);
      writer.writeVarint(attribute.length);
      writer.writeBytes(attribute);
    }
    return {
      scope: { resourceBytes: writer.bytes.slice(), scopeBytes },
      signature: JSON.stringify([attributes.map(decodeLatin1), scopeAttributes.map(decodeLatin1)]),
    };
  }
}
