/**
 * A set of attribute names that is matched against encoded bytes without decoding them. A trailing `*` matches any
 * suffix.
 */
export class AttributeNames {
  /** Indexed by the first byte, which rules out most other names. */
  readonly #byFirstByte: (readonly { readonly name: Buffer; readonly isPrefix: boolean }[] | undefined)[] = Array.from({
    length: 256,
  });
  readonly isEmpty: boolean;
  readonly maxNameBytes: number;

  constructor(names: readonly string[]) {
    this.isEmpty = names.length === 0;
    this.maxNameBytes = Math.max(0, ...names.map((name) => Buffer.byteLength(name)));
    for (const pattern of names) {
      const isPrefix = pattern.endsWith('*');
      const name = Buffer.from(isPrefix ? pattern.slice(0, -1) : pattern);
      const firstByte = name[0] ?? 0;
      this.#byFirstByte[firstByte] = [...(this.#byFirstByte[firstByte] ?? []), { name, isPrefix }];
    }
  }

  /** Whether the name in bytes[offset, offset + length) is in the set. */
  has(bytes: Uint8Array, offset = 0, length = bytes.length): boolean {
    const candidates = this.#byFirstByte[length === 0 ? 0 : (bytes[offset] as number)];
    if (candidates === undefined) return false;
    for (const { name, isPrefix } of candidates)
      if (isPrefix ? length >= name.length : length === name.length) {
        let matchedBytes = 1;
        while (matchedBytes < name.length && bytes[offset + matchedBytes] === name[matchedBytes]) matchedBytes += 1;
        if (matchedBytes >= name.length) return true;
      }
    return false;
  }
}
