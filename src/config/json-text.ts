/**
 * Parses handwritten JSON, which may have comments and trailing commas. Tracks the line of each value, and suggests a
 * fix for each syntax error. `JSON.parse` locates only some errors, and its messages quote the file, which may contain
 * secrets.
 */

export interface JsonDocument {
  readonly value: unknown;
  /** Returns the line of the value at a path such as `tokens[0].name`, or else of its nearest ancestor, or null. */
  readonly findLine: (path: string) => number | null;
}

/** Throws SyntaxError with a message such as `line 2: put the value in double quotes`. */
export function readJson(source: string): JsonDocument {
  const text = source.replace(/^\uFEFF/, '');
  const offsets = new Map<string, number>();
  const value = tryParseStrict(text) ?? new LenientJsonParser(text, offsets).parseDocument();
  const findLine = (path: string): number | null => {
    if (offsets.size === 0) new LenientJsonParser(text, offsets).parseDocument();
    const offset = offsets.get(path);
    if (offset !== undefined) return getLineNumber(text, offset);
    return path === '' ? null : findLine(path.replace(/(?:^|\.)[^.[]*$|\[\d+\]$/, ''));
  };
  return { value, findLine };
}

/** A fast path for large generated files, such as a price list. Returns undefined unless `text` is a JSON object. */
function tryParseStrict(text: string): unknown {
  try {
    return text.startsWith('{') ? JSON.parse(text) : undefined;
  } catch {
    return undefined;
  }
}

const getLineNumber = (text: string, offset: number): number => text.slice(0, offset).split(/\r\n|\r|\n/).length;

const whitespacePattern = /(?:\s+|(?:\/\/|#).*|\/\*[^]*?\*\/)*/y;
/** Matches a string up to, but not including, its closing quote. */
const openStringPattern = /"(?:[^"\\\p{Cc}]|[\u007F-\u009F]|\\(?:["\\/bfnrt]|u[\dA-Fa-f]{4}))*/uy;
const stringPattern = new RegExp(`${openStringPattern.source}"`, 'uy');
const literalPattern = /(?:-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[Ee][-+]?\d+)?|true|false|null)(?![^\s,:[\]{}/#])/y;

class LenientJsonParser {
  readonly #text: string;
  /** The start offset of each value, by path. */
  readonly #offsets: Map<string, number>;
  #offset = 0;
  /** The end of the previous token, which is where a missing token is reported. */
  #tokenEnd = 0;

  constructor(text: string, offsets: Map<string, number>) {
    this.#text = text;
    this.#offsets = offsets;
  }

  parseDocument(): unknown {
    const first = this.#peek();
    if (first === '') throw this.#createError('the file is empty');
    if (!/["{[]/.test(first)) throw this.#createError('the file must begin with "{"');
    const value = this.#parseValue('');
    if (this.#peek() !== '') throw this.#createError('unexpected text after the closing bracket');
    return value;
  }

  #parseValue(path: string): unknown {
    const next = this.#peek();
    this.#offsets.set(path, this.#offset);
    if (next === '{') return Object.fromEntries(this.#parseList('}', () => this.#parseMember(path)));
    if (next === '[') return this.#parseList(']', (index) => this.#parseValue(`${path}[${index}]`));
    const token = this.#match(stringPattern) ?? this.#match(literalPattern);
    if (token === null) throw this.#createUnexpectedTokenError('value');
    return JSON.parse(token);
  }

  #parseMember(path: string): [string, unknown] {
    this.#peek();
    const token = this.#match(stringPattern);
    if (token === null) throw this.#createUnexpectedTokenError('key');
    const name = JSON.parse(token) as string;
    if (this.#peek() !== ':') throw this.#createError('expected a colon after the key', this.#tokenEnd);
    this.#advance();
    return [name, this.#parseValue(path === '' ? name : `${path}.${name}`)];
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
    return new SyntaxError(`line ${getLineNumber(this.#text, offset)}: ${hint}`);
  }

  /** Skips whitespace and comments, and returns the next character, or '' at the end of the input. */
  #peek(): string {
    whitespacePattern.lastIndex = this.#offset;
    whitespacePattern.test(this.#text);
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
