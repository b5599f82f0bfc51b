/**
 * The scopes of one block, each once, with its resource. One resource may have thousands of scopes, so its bytes are
 * compared once, and not again for each scope.
 */
import { CorruptionError } from '../storage-errors.ts';
import { crc32 } from '../../platform/digest.ts';

/** What the walk of an export calls so: all fields of ResourceSpans but its scopes, and of ScopeSpans but its spans. */
export interface Scope {
  /** The same object for all scopes of a resource, as the walk gives it. */
  readonly resourceBytes: Uint8Array;
  readonly scopeBytes: Uint8Array;
}

/** No number. */
export const none = -1;

interface Resource {
  readonly checksum: number;
  /** One object for all resources with these bytes. */
  readonly bytes: Uint8Array;
}

export class ScopeTable {
  /** By number. Equal resources are one object. */
  readonly scopes: Scope[] = [];
  /** The number of one scope by the checksum of its bytes. */
  readonly #numbers = new Map<number, number>();
  readonly #resources = new Map<number, Resource>();
  readonly #last: { given: Uint8Array | null; resource: Resource } = {
    given: null,
    resource: { checksum: 0, bytes: new Uint8Array(0) },
  };

  /** The number of the scope with these bytes, or `none`. */
  find({ resourceBytes, scopeBytes }: Scope): number {
    const { checksum, bytes } = this.#resourceOf(resourceBytes);
    const number = this.#numbers.get(crc32(scopeBytes, checksum));
    const candidate = number === undefined ? undefined : this.scopes[number];
    const isEqual = candidate?.resourceBytes === bytes && Buffer.compare(candidate.scopeBytes, scopeBytes) === 0;
    return number !== undefined && isEqual ? number : none;
  }

  /** Adds a scope that `find` did not find, and returns its number. */
  add({ resourceBytes, scopeBytes }: Scope): number {
    const { checksum, bytes } = this.#resourceOf(resourceBytes);
    const number = this.scopes.push({ resourceBytes: bytes, scopeBytes }) - 1;
    this.#numbers.set(crc32(scopeBytes, checksum), number);
    return number;
  }

  #resourceOf(given: Uint8Array): Resource {
    if (this.#last.given === given) return this.#last.resource;
    const checksum = crc32(given);
    const known = this.#resources.get(checksum);
    const resource =
      known !== undefined && Buffer.compare(known.bytes, given) === 0 ? known : { checksum, bytes: given };
    if (known === undefined) this.#resources.set(checksum, resource);
    this.#last.given = given;
    this.#last.resource = resource;
    return resource;
  }
}

/** The scope that a stored span names. Throws `DamagedError` if its block has none of that number. */
export function scopeAt(scopes: readonly Scope[], number: number): Scope {
  const scope = scopes[number];
  if (scope === undefined) throw new CorruptionError('a block', 'a span has no part');
  return scope;
}
