/** Interns UTF-8 strings, so that a name that occurs a thousand times is decoded once. The empty string has ID 0. */
export class StringTable {
  readonly values: string[] = [];
  readonly #idsByHash = new Map<number, number[]>();
  readonly #bytes: Uint8Array[] = [];
  readonly #decoder = new TextDecoder('utf-8', { ignoreBOM: true });

  constructor() {
    this.intern(new Uint8Array(0), 0, 0);
  }

  /** Returns the ID of the string in bytes[start, end). The bytes must not be modified afterward. */
  intern(bytes: Uint8Array, start: number, end: number): number {
    // FNV-1a.
    let hash = 0x811c9dc5;
    for (let index = start; index < end; index += 1) hash = Math.imul(hash ^ (bytes[index] as number), 0x01000193);
    const bucket = this.#idsByHash.get(hash) ?? [];
    for (const id of bucket) if (bytesEqual(this.#bytes[id] as Uint8Array, bytes, start, end)) return id;
    const utf8Bytes = bytes.subarray(start, end);
    const id = this.values.push(this.#decoder.decode(utf8Bytes)) - 1;
    this.#bytes.push(utf8Bytes);
    this.#idsByHash.set(hash, [...bucket, id]);
    return id;
  }
}

/** Whether `expected` equals bytes[start, end). */
export function bytesEqual(expected: Uint8Array, bytes: Uint8Array, start: number, end: number): boolean {
  if (expected.length !== end - start) return false;
  for (let index = 0; index < expected.length; index += 1) if (expected[index] !== bytes[start + index]) return false;
  return true;
}
