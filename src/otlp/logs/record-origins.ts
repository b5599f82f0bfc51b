/**
 * Interns the resources and scopes of log records. A large resource can have thousands of scopes and records, so its
 * bytes are read once, and never copied. The web UI shares this file, so it must not use Node.js APIs.
 */
import { readTenant, readWriter, withoutWriter } from '../provenance.ts';
import type { Scope } from '../walk.ts';

interface InternedBytes {
  readonly bytes: Uint8Array;
  readonly hash: number;
}

export interface RecordOrigin {
  /** Equal scopes share this object, and equal resources share its `resourceBytes`. */
  readonly scope: Scope;
  readonly tenant: string;
  readonly writer: string | null;
  /** The parts that identify a record (rule C4 in docs/protocol.md). */
  readonly identity: readonly [resource: InternedBytes, scope: InternedBytes];
}

export function compareByteArrays(a: Uint8Array, b: Uint8Array): number {
  const length = a === b ? 0 : Math.min(a.length, b.length);
  for (let offset = 0; offset < length; offset += 1)
    if (a[offset] !== b[offset]) return (a[offset] as number) - (b[offset] as number);
  return a.length - b.length;
}

const compareInterned = (a: InternedBytes, b: InternedBytes): number =>
  a.hash - b.hash || compareByteArrays(a.bytes, b.bytes);

/** A total order on identities that does not depend on the order of interning. */
export const compareOrigins = ({ identity: a }: RecordOrigin, { identity: b }: RecordOrigin): number =>
  compareInterned(a[0], b[0]) || compareInterned(a[1], b[1]);

export class RecordOrigins {
  /** The total size of the distinct resources and scopes. */
  bytes = 0;
  readonly #bucketsByHash = new Map<number, InternedBytes[]>();
  readonly #internedByInput = new WeakMap<Uint8Array, InternedBytes>();
  readonly #resources = new Map<
    InternedBytes,
    { identity: InternedBytes; origins: Map<InternedBytes, RecordOrigin> }
  >();

  /** The bytes of `input` may be retained, and must not change. */
  intern(input: Scope): RecordOrigin {
    const [resource, scope] = [this.#internBytes(input.resourceBytes), this.#internBytes(input.scopeBytes)];
    let entry = this.#resources.get(resource);
    if (entry === undefined) {
      entry = { identity: this.#internBytes(withoutWriter(resource.bytes)), origins: new Map() };
      this.#resources.set(resource, entry);
      this.bytes += resource.bytes.length;
    }
    let origin = entry.origins.get(scope);
    if (origin === undefined) {
      origin = {
        scope: { resourceBytes: resource.bytes, scopeBytes: scope.bytes },
        tenant: readTenant(input),
        writer: readWriter(input),
        identity: [entry.identity, scope],
      };
      entry.origins.set(scope, origin);
      this.bytes += scope.bytes.length;
    }
    return origin;
  }

  #internBytes(bytes: Uint8Array): InternedBytes {
    let interned = this.#internedByInput.get(bytes);
    if (interned !== undefined) return interned;
    // FNV-1a. A string key would be a copy, and V8 hashes a long string by its length alone.
    let hash = 0x81_1c_9d_c5;
    for (let offset = 0; offset < bytes.length; offset += 1)
      hash = Math.imul(hash ^ (bytes[offset] as number), 0x01_00_01_93);
    const bucket = this.#bucketsByHash.get(hash) ?? [];
    interned = bucket.find((candidate) => compareByteArrays(candidate.bytes, bytes) === 0);
    if (interned === undefined) this.#bucketsByHash.set(hash, [...bucket, (interned = { bytes, hash })]);
    this.#internedByInput.set(bytes, interned);
    return interned;
  }
}
