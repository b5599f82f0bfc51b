/**
 * Parses handwritten JSON, which may have comments and trailing commas. Tracks the line of each value, and suggests a
 * fix for each syntax error. `JSON.parse` locates only some errors, and its messages quote the file, which may contain
 * secrets.
 */

interface JsonMember {
  readonly path: string;
  readonly key: string;
  readonly value: unknown;
  readonly line: number;
}

export interface JsonDocument {
  readonly value: unknown;
  /** The members that a later one with the same key and a different value has overwritten. */
  readonly shadowedMembers: readonly JsonMember[];
  /** Returns the line of the value at a path such as `tokens[0].name`, or else of its nearest ancestor, or null. */
  readonly findLine: (path: string) => number | null;
}

/** Throws SyntaxError with a message such as `line 2: put the value in double quotes`. */
export function readJson(text: string): JsonDocument {
  let document: JsonDocument | undefined;
  const parseLeniently = (): JsonDocument => (document ??= new LenientJsonParser(text).parseDocument());
  const value = tryParseStrict(text);
  if (value === undefined) return parseLeniently();
  return { value, shadowedMembers: [], findLine: (path) => parseLeniently().findLine(path) };
}

const countKeys = (json: string): number => json.match(/"\s*:/g)?.length ?? 0;

/**
 * A fast path for large generated files, such as a price list, which are reloaded on the main thread. Returns undefined
 * unless `text` is a JSON object without repeated keys.
 */
function tryParseStrict(text: string): unknown {
  if (!text.startsWith('{')) return undefined;
  try {
    const value: unknown = JSON.parse(text);
    return countKeys(JSON.stringify(value)) === countKeys(text) ? value : undefined;
  } catch {
    return undefined;
  }
}

const countLineBreaks = (text: string): number => text.match(/\r\n|\r|\n/g)?.length ?? 0;

const whitespacePattern = /(?:\s+|(?:\/\/|#).*|\/\*[^]*?\*\/)*/y;
/** Matches a string up to, but not including, its closing quote. */
const openStringPattern = /"(?:[^"\\\p{Cc}]|[\u007F-\u009F]|\\(?:["\\/bfnrt]|u[\dA-Fa-f]{4}))*/uy;
const stringPattern = new RegExp(`${openStringPattern.source}"`, 'uy');
const literalPattern = /(?:-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[Ee][-+]?\d+)?|true|false|null)(?![^\s,:[\]{}/#])/y;

class LenientJsonParser {
  readonly #text: string;
  /** The line on which each value starts, by path. */
  readonly #lines = new Map<string, number>();
  readonly #shadowedMembers: JsonMember[] = [];
  #line = 1;
  #offset = 0;
  /** The end of the previous token, which is where a missing token is reported. */
  #tokenEnd = 0;

  constructor(text: string) {
    this.#text = text;
  }

  parseDocument(): JsonDocument {
    const first = this.#peek();
    if (first === '') throw this.#createError('the file is empty');
    if (!/["{[]/.test(first)) throw this.#createError('the file must begin with "{"');
    const value = this.#parseValue('');
    if (this.#peek() !== '') throw this.#createError('unexpected text after the closing bracket');
    return { value, shadowedMembers: this.#shadowedMembers, findLine: (path) => this.#findLine(path) };
  }

  #findLine(path: string): number | null {
    const parentPath = path.replace(/(?:^|\.)[^.[]*$|\[\d+\]$/, '');
    return this.#lines.get(path) ?? (parentPath === path ? null : this.#findLine(parentPath));
  }

  #parseValue(path: string): unknown {
    const next = this.#peek();
    this.#lines.set(path, this.#line);
    if (next === '{') return this.#parseObject(path);
    if (next === '[') return this.#parseList(']', (index) => this.#parseValue(`${path}[${index}]`));
    const token = this.#match(stringPattern) ?? this.#match(literalPattern);
    if (token === null) throw this.#createUnexpectedTokenError('value');
    return JSON.parse(token);
  }

  #parseObject(path: string): object {
    const members = new Map<string, JsonMember>();
    for (const member of this.#parseList('}', () => this.#parseMember(path))) {
      const earlier = members.get(member.key);
      if (earlier !== undefined && JSON.stringify(earlier.value) !== JSON.stringify(member.value))
        this.#shadowedMembers.push(earlier);
      members.set(member.key, member);
    }
    return Object.fromEntries(members.values().map(({ key, value }) => [key, value]));
  }

  #parseMember(parentPath: string): JsonMember {
    this.#peek();
    const line = this.#line;
    const token = this.#match(stringPattern);
    if (token === null) throw this.#createUnexpectedTokenError('key');
    const key = JSON.parse(token) as string;
    if (this.#peek() !== ':') throw this.#createError('expected a colon after the key', this.#tokenEnd);
    this.#advance();
    const path = parentPath === '' ? key : `${parentPath}.${key}`;
    return { path, key, line, value: this.#parseValue(path) };
  }

  #parseList<Item>(closingBracket: string, parseItem: (index: number) => Item): Item[] {
    const items: Item[] = [];
    this.#advance();
    while (this.#peek() !== closingBracket) {
      items.push(parseItem(items.length));
      const next = this.#peek();
      if (next === ',') this.#advance();
      else if (next === '')
        throw this.#createError(`unexpected end of file: expected "${closingBracket}"`, this.#tokenEnd);
      else if (next !== closingBracket) throw this.#createError('expected a comma after the value', this.#tokenEnd);
    }
    this.#advance();
    return items;
  }

  /** Explains why the input at the cursor is not a valid value or member name. */
  #createUnexpectedTokenError(expected: 'value' | 'key'): SyntaxError {
    const rest = this.#text.slice(this.#offset, this.#offset + 2);
    if (rest === '') return this.#createError('unexpected end of file', this.#tokenEnd);
    if (rest.startsWith('"')) {
      this.#match(openStringPattern);
      return this.#createError(
        this.#text[this.#offset] === '\\'
          ? `invalid escape sequence in the ${expected}: write each backslash as \\\\`
          : `unterminated ${expected}: add the closing double quote`,
      );
    }
    if (/^['\u2018-\u201F\u00AB`]/.test(rest))
      return this.#createError(`the ${expected} must be in straight double quotes, as in "id"`);
    if (/^[,:}\]=]/.test(rest)) return this.#createError(`expected a ${expected}`);
    if (/^(?:[Tt]r|[Ff]a|[Nn]u)/i.test(rest)) return this.#createError('true, false and null must be lowercase');
    return this.#createError(`the ${expected} must be in double quotes`);
  }

  #createError(hint: string, offset = this.#offset): SyntaxError {
    return new SyntaxError(`line ${1 + countLineBreaks(this.#text.slice(0, offset))}: ${hint}`);
  }

  /** Skips whitespace and comments, and returns the next character, or '' at the end of the input. */
  #peek(): string {
    const next = this.#text[this.#offset] ?? '';
    if ('",:[]{}'.includes(next)) return next;
    whitespacePattern.lastIndex = this.#offset;
    this.#line += countLineBreaks(whitespacePattern.exec(this.#text)?.[0] ?? '');
    this.#offset = whitespacePattern.lastIndex;
    return this.#text[this.#offset] ?? '';
  }

  #advance(): void {
    this.#offset += 1;
    this.#tokenEnd = this.#offset;
  }

  #match(pattern: RegExp): string | null {
    pattern.lastIndex = this.#offset;
    const [match = null] = pattern.exec(this.#text) ?? [];
    if (match !== null) this.#offset = this.#tokenEnd = pattern.lastIndex;
    return match;
  }
}
