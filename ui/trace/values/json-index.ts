/**
 * An index of the value positions in a JSON string. Only displayed values are decoded, so indexing a MiB takes a few
 * milliseconds, and large numbers keep all their digits. `JSON.parse` would round those numbers, and with a reviver it
 * takes seconds on a long array.
 */

/** Values are called nodes, and are numbered in document order. */
export const rootNode = 0;

/** JSON numbers and literals, plus the NaN and Infinity that Python emits. */
const literalSource = String.raw`(?:-?(?:\d+(?:\.\d+)?(?:[eE][-+]?\d+)?|Infinity)|true|false|null|NaN)`;
export const jsonLiteralPattern = new RegExp(`^${literalSource}$`);
const stickyLiteralPattern = new RegExp(String.raw`${literalSource}(?![-+.\w])`, 'y');
/** The start of a literal at the end of the input. */
const truncatedLiteralPattern = /[-+.\w]*$/y;

export class JsonIndex {
  readonly text: string;
  /** Whether the JSON ends prematurely. SDKs truncate long attribute values. */
  readonly isTruncated: boolean;
  /** The offsets of each node's source text. */
  readonly #start: readonly number[];
  readonly #end: readonly number[];
  /** The first node after each node's descendants. */
  readonly #subtreeEnd: readonly number[];
  readonly #parent: readonly number[];
  /** Offset of each node's key, or -1 if it has none. */
  readonly #key: readonly number[];

  private constructor(text: string, { start, end, subtreeEnd, parent, key, isTruncated }: NodeTable) {
    this.text = text;
    this.isTruncated = isTruncated;
    this.#start = start;
    this.#end = end;
    this.#subtreeEnd = subtreeEnd;
    this.#parent = parent;
    this.#key = key;
  }

  /** Returns null unless the text is a JSON object or array, possibly truncated. */
  static parse(text: string): JsonIndex | null {
    const table = /^\s*[[{]/.test(text) ? tokenize(text) : null;
    return table === null ? null : new JsonIndex(text, table);
  }

  /** Returns `{`, `[`, `"`, or the first character of a number or literal. */
  getFirstChar(node: number): string {
    return this.text.charAt(this.#start[node] as number);
  }

  /** Whether the node is a non-empty object or array. */
  hasChildren(node: number): boolean {
    return (this.#subtreeEnd[node] as number) > node + 1;
  }

  /** Returns the node's source text, up to `maxLength` characters. */
  getSource(node: number, maxLength = Infinity): string {
    const start = this.#start[node] as number;
    return this.text.slice(start, Math.min(this.#end[node] as number, start + maxLength));
  }

  /** Like `getSource`, but preceded by the node's key if it has one. */
  getEntrySource(node: number, maxLength: number): string {
    return this.text.slice(this.#getEntryStart(node), this.#start[node]) + this.getSource(node, maxLength);
  }

  /** Returns the decoded value of a string, or the source text of any other node. */
  getText(node: number, maxLength = Infinity): string {
    const end = this.#end[node] as number;
    return this.getFirstChar(node) === '"'
      ? this.#decodeString(this.#start[node] as number, Math.min(end, (this.#start[node] as number) + maxLength + 2))
      : this.getSource(node, maxLength);
  }

  /** Returns null unless the node is a member of an object. */
  getKey(node: number): string | null {
    const keyOffset = this.#key[node] as number;
    return keyOffset === -1 ? null : this.#decodeString(keyOffset, findStringEnd(this.text, keyOffset));
  }

  /** Returns -1 for the root. */
  getParent(node: number): number {
    return this.#parent[node] as number;
  }

  getChildren(node: number): number[] {
    const children: number[] = [];
    const end = this.#subtreeEnd[node] as number;
    for (let child = node + 1; child < end; child = this.#subtreeEnd[child] as number) children.push(child);
    return children;
  }

  /** Returns the first leaves of the node's subtree, at any depth. */
  getLeaves(node: number, maxCount: number): number[] {
    const leaves: number[] = [];
    const end = this.#subtreeEnd[node] as number;
    for (let leaf = node; leaf < end && leaves.length < maxCount; leaf += 1)
      if (!this.hasChildren(leaf)) leaves.push(leaf);
    return leaves;
  }

  /** Yields the nodes whose key or scalar value matches the pattern. */
  *findMatches(pattern: RegExp): Generator<number, void, void> {
    const globalPattern = new RegExp(pattern, 'gi');
    let node = rootNode;
    let lastMatchedNode = -1;
    for (const { index, 0: match } of this.text.matchAll(globalPattern)) {
      while (node + 1 < this.#start.length && this.#getEntryStart(node + 1) <= index) node += 1;
      const start = this.#start[node] as number;
      const end = this.hasChildren(node) ? start : (this.#end[node] as number);
      // Reject a match that extends into the JSON punctuation between tokens.
      const isWithinToken = index + match.length <= (index < start ? start : end);
      if (node === lastMatchedNode || !isWithinToken) continue;
      lastMatchedNode = node;
      yield node;
    }
  }

  #getEntryStart(node: number): number {
    const key = this.#key[node] as number;
    return key === -1 ? (this.#start[node] as number) : key;
  }

  /**
   * Decodes the string whose opening quote is at `startOffset`. The string is truncated if `endOffset` precedes its
   * end.
   */
  #decodeString(startOffset: number, endOffset: number): string {
    // Drop an escape sequence that was cut off by truncation.
    const content = this.text
      .slice(startOffset + 1, endOffset - 1)
      .replace(/(?<!\\)((?:\\\\)*)\\(?:u[\da-fA-F]{0,3})?$/, '$1');
    if (!content.includes('\\')) return content;
    try {
      return JSON.parse(`"${content.replaceAll(/[\0-\x1f]/g, escapeCharacter)}"`) as string;
    } catch {
      return content;
    }
  }
}

const escapeCharacter = (character: string): string => JSON.stringify(character).slice(1, -1);

interface NodeTable {
  readonly start: number[];
  readonly end: number[];
  readonly subtreeEnd: number[];
  readonly parent: number[];
  readonly key: number[];
  isTruncated: boolean;
}

function tokenize(text: string): NodeTable | null {
  const table: NodeTable = { start: [], end: [], subtreeEnd: [], parent: [], key: [], isTruncated: true };
  const { start, end, subtreeEnd, parent, key } = table;
  let container = -1;
  let isObject = false;
  /** Offset of the next value's key, or -1 if it has none or the key has not been read yet. */
  let nextKeyOffset = -1;
  /**
   * The expected token, other than a closing bracket: the first entry of a container, a later entry or value, or a
   * comma.
   */
  let expectedToken: 'first' | 'entry' | 'comma' = 'entry';
  const closeContainer = (offset: number): void => {
    end[container] = offset;
    subtreeEnd[container] = start.length;
    container = parent[container] as number;
    isObject = container !== -1 && text[start[container] as number] === '{';
  };
  for (let offset = skipWhitespace(text, 0); offset < text.length; offset = skipWhitespace(text, offset)) {
    const character = text[offset];
    if (expectedToken !== 'entry' && character === (isObject ? '}' : ']')) {
      offset += 1;
      closeContainer(offset);
      expectedToken = 'comma';
      if (container !== -1) continue;
      table.isTruncated = false;
      return skipWhitespace(text, offset) === text.length ? table : null;
    }
    if (expectedToken === 'comma') {
      if (character !== ',') return null;
      expectedToken = 'entry';
      offset += 1;
    } else if (isObject && nextKeyOffset === -1) {
      if (character !== '"') return null;
      const colonOffset = skipWhitespace(text, findStringEnd(text, offset));
      if (colonOffset >= text.length) break;
      if (text[colonOffset] !== ':') return null;
      nextKeyOffset = offset;
      expectedToken = 'entry';
      offset = colonOffset + 1;
    } else {
      const node = start.push(offset) - 1;
      parent.push(container);
      key.push(nextKeyOffset);
      nextKeyOffset = -1;
      if (character === '{' || character === '[') {
        container = node;
        isObject = character === '{';
        expectedToken = 'first';
        offset += 1;
      } else {
        const tokenEnd =
          character === '"' ? findStringEnd(text, offset) : findMatchEnd(stickyLiteralPattern, text, offset);
        if (tokenEnd === offset) {
          if (findMatchEnd(truncatedLiteralPattern, text, offset) === offset) return null;
          // Discard a truncated literal.
          for (const column of [start, parent, key]) column.pop();
          break;
        }
        offset = tokenEnd;
        expectedToken = 'comma';
      }
      end.push(offset);
      subtreeEnd.push(node + 1);
    }
  }
  // A lone opening bracket does not count as truncated JSON.
  if (start.length < 2) return null;
  while (container !== -1) closeContainer(text.length);
  return table;
}

function skipWhitespace(text: string, startOffset: number): number {
  let offset = startOffset;
  while (text.charCodeAt(offset) <= 0x20) offset += 1;
  return offset;
}

/** Returns the end of the sticky pattern's match at `startOffset`, or `startOffset` if the pattern does not match. */
function findMatchEnd(pattern: RegExp, text: string, startOffset: number): number {
  pattern.lastIndex = startOffset;
  return pattern.test(text) ? pattern.lastIndex : startOffset;
}

/** Returns the offset after the closing quote. A truncated string is treated as if a quote followed the text. */
function findStringEnd(text: string, startOffset: number): number {
  for (
    let quoteOffset = text.indexOf('"', startOffset + 1);
    quoteOffset !== -1;
    quoteOffset = text.indexOf('"', quoteOffset + 1)
  ) {
    let backslashStart = quoteOffset;
    while (text[backslashStart - 1] === '\\') backslashStart -= 1;
    if ((quoteOffset - backslashStart) % 2 === 0) return quoteOffset + 1;
  }
  return text.length + 1;
}
