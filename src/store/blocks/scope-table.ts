/**
 * Deduplicates the scopes of a block, each with its resource. A resource can have thousands of scopes, so its bytes are
 * compared only once instead of once per scope.
 */
import { CorruptionError } from '../storage-errors.ts';
import type { Scope } from '../../otlp/walk.ts';
import { crc32 } from '../../platform/digest.ts';

/** An instrumentation scope with its resource, both still encoded as protobuf. */
export type BlockScope = Scope;

/** The sentinel for a missing ID. */
export const noId = -1;

interface InternedResource {
  readonly checksum: number;
  /** The interned copy, shared by all equal resources. */
  readonly bytes: Uint8Array;
}

export class ScopeTable {
  /** Indexed by scope ID. Equal resources share one object. */
  readonly scopes: BlockScope[] = [];
  readonly #idsByChecksum = new Map<number, number>();
  readonly #resources = new Map<number, InternedResource>();
  readonly #lastLookup: { input: Uint8Array | null; resource: InternedResource } = {
    input: null,
    resource: { checksum: 0, bytes: new Uint8Array(0) },
  };

  /** Returns the ID of the scope with these bytes, or `noId`. */
  find({ resourceBytes, scopeBytes }: BlockScope): number {
    const { checksum, bytes } = this.#internResource(resourceBytes);
    const id = this.#idsByChecksum.get(crc32(scopeBytes, checksum));
    const candidate = id === undefined ? undefined : this.scopes[id];
    const isEqual = candidate?.resourceBytes === bytes && Buffer.compare(candidate.scopeBytes, scopeBytes) === 0;
    return id !== undefined && isEqual ? id : noId;
  }

  /** Adds a scope that `find` did not find, and returns its ID. */
  add({ resourceBytes, scopeBytes }: BlockScope): number {
    const { checksum, bytes } = this.#internResource(resourceBytes);
    const id = this.scopes.push({ resourceBytes: bytes, scopeBytes }) - 1;
    this.#idsByChecksum.set(crc32(scopeBytes, checksum), id);
    return id;
  }

  #internResource(input: Uint8Array): InternedResource {
    if (this.#lastLookup.input === input) return this.#lastLookup.resource;
    const checksum = crc32(input);
    const existing = this.#resources.get(checksum);
    const resource =
      existing !== undefined && Buffer.compare(existing.bytes, input) === 0 ? existing : { checksum, bytes: input };
    if (existing === undefined) this.#resources.set(checksum, resource);
    this.#lastLookup.input = input;
    this.#lastLookup.resource = resource;
    return resource;
  }
}

/** Returns the scope that a stored span refers to. Throws `CorruptionError` if the ID is out of range. */
export function getScope(scopes: readonly BlockScope[], id: number): BlockScope {
  const scope = scopes[id];
  if (scope === undefined) throw new CorruptionError('block', 'span references an unknown scope');
  return scope;
}
