/** A set of attribute names that is matched against encoded bytes without decoding them. A trailing `*` matches any suffix. */
export class AttributeNames {
  /** By the first byte, which tells most other names apart. */
  readonly #byFirst: (readonly { readonly name: Buffer; readonly isPrefix: boolean }[] | undefined)[] = Array.from({
    length: 256,
  });
  readonly isEmpty: boolean;
  /** Bytes of the longest name. */
  readonly longest: number;

  constructor(names: readonly string[]) {
    this.isEmpty = names.length === 0;
    this.longest = Math.max(0, ...names.map((name) => Buffer.byteLength(name)));
    for (const given of names) {
      const isPrefix = given.endsWith('*');
      const name = Buffer.from(isPrefix ? given.slice(0, -1) : given);
      const first = name[0] ?? 0;
      this.#byFirst[first] = [...(this.#byFirst[first] ?? []), { name, isPrefix }];
    }
  }

  /** Whether the name in bytes[at, at + length) is one of them. */
  has(bytes: Uint8Array, at = 0, length = bytes.length): boolean {
    const near = this.#byFirst[length === 0 ? 0 : (bytes[at] as number)];
    if (near === undefined) return false;
    for (const { name, isPrefix } of near)
      if (isPrefix ? length >= name.length : length === name.length) {
        let same = 1;
        while (same < name.length && bytes[at + same] === name[same]) same += 1;
        if (same >= name.length) return true;
      }
    return false;
  }
}
