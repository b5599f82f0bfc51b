/**
 * JSON that people write by hand, with comments and last commas: on which line each value stands, and what to write where it is
 * wrong. `JSON.parse` names the place of some mistakes only, and quotes the file, which may have a secret.
 */

export interface JsonText {
  readonly value: unknown;
  /** The line of a value by its path, such as `tokens[0].name`, or of what it would be in. null: there is neither. */
  readonly lineOf: (path: string) => number | null;
}

/** Throws SyntaxError, with the end of a sentence: `line 2: put the value in double quotes`. */
export function readJson(given: string): JsonText {
  const text = given.replace(/^\uFEFF/, '');
  const places = new Map<string, number>();
  const value = parseStrict(text) ?? new Reader(text, places).file();
  const lineOf = (path: string): number | null => {
    if (places.size === 0) new Reader(text, places).file();
    const place = places.get(path);
    if (place !== undefined) return lineAt(text, place);
    return path === '' ? null : lineOf(path.replace(/(?:^|\.)[^.[]*$|\[\d+\]$/, ''));
  };
  return { value, lineOf };
}

/** A fast path for large generated files, such as a price list. Returns undefined unless the text is a plain JSON object. */
function parseStrict(text: string): unknown {
  try {
    return text.startsWith('{') ? JSON.parse(text) : undefined;
  } catch {
    return undefined;
  }
}

const lineAt = (text: string, place: number): number => text.slice(0, place).split(/\r\n|\r|\n/).length;

const space = /(?:\s+|(?:\/\/|#).*|\/\*[^]*?\*\/)*/y;
/** All but the quote at the end. */
const begun = /"(?:[^"\\\p{Cc}]|[\u007F-\u009F]|\\(?:["\\/bfnrt]|u[\dA-Fa-f]{4}))*/uy;
const complete = new RegExp(`${begun.source}"`, 'uy');
const word = /(?:-?(?:0|[1-9]\d*)(?:\.\d+)?(?:[Ee][-+]?\d+)?|true|false|null)(?![^\s,:[\]{}/#])/y;

class Reader {
  readonly #text: string;
  /** Where each value begins, by its path. */
  readonly #places: Map<string, number>;
  #at = 0;
  /** The end of what was read last. What is missing is missing there. */
  #end = 0;

  constructor(text: string, places: Map<string, number>) {
    this.#text = text;
    this.#places = places;
  }

  file(): unknown {
    const first = this.#next();
    if (first === '') throw this.#mistake('the file is empty');
    if (!/["{[]/.test(first)) throw this.#mistake('the file must begin with "{"');
    const value = this.#value('');
    if (this.#next() !== '') throw this.#mistake('remove what follows the last bracket');
    return value;
  }

  #value(path: string): unknown {
    const next = this.#next();
    this.#places.set(path, this.#at);
    if (next === '{') return Object.fromEntries(this.#list('}', () => this.#member(path)));
    if (next === '[') return this.#list(']', (index) => this.#value(`${path}[${index}]`));
    const token = this.#take(complete) ?? this.#take(word);
    if (token === null) throw this.#wrong('value');
    return JSON.parse(token);
  }

  #member(path: string): [string, unknown] {
    this.#next();
    const token = this.#take(complete);
    if (token === null) throw this.#wrong('name');
    const name = JSON.parse(token) as string;
    if (this.#next() !== ':') throw this.#mistake('write a colon after the name', this.#end);
    this.#step();
    return [name, this.#value(path === '' ? name : `${path}.${name}`)];
  }

  #list<Item>(close: string, item: (index: number) => Item): Item[] {
    const items: Item[] = [];
    this.#step();
    while (this.#next() !== close) {
      items.push(item(items.length));
      const next = this.#next();
      if (next === ',') this.#step();
      else if (next === '') throw this.#mistake(`the file ends too early: write "${close}" at its end`, this.#end);
      else if (next !== close) throw this.#mistake('write a comma at the end', this.#end);
    }
    this.#step();
    return items;
  }

  /** Why there is neither a value nor a name here. */
  #wrong(what: 'value' | 'name'): SyntaxError {
    const rest = this.#text.slice(this.#at, this.#at + 2);
    if (rest === '') return this.#mistake('the file ends too early', this.#end);
    if (rest.startsWith('"')) {
      this.#take(begun);
      return this.#mistake(
        this.#text[this.#at] === '\\'
          ? `write \\\\ for each backslash in the ${what}`
          : `write a double quote at the end of the ${what}`,
      );
    }
    if (/^['\u2018-\u201F\u00AB`]/.test(rest))
      return this.#mistake(`put the ${what} in straight double quotes, as in "id"`);
    if (/^[,:}\]=]/.test(rest)) return this.#mistake(`a ${what} is missing`);
    if (/^(?:[Tt]r|[Ff]a|[Nn]u)/i.test(rest)) return this.#mistake('write true, false and null in small letters');
    return this.#mistake(`put the ${what} in double quotes`);
  }

  #mistake(advice: string, at = this.#at): SyntaxError {
    return new SyntaxError(`line ${lineAt(this.#text, at)}: ${advice}`);
  }

  /** The next character that is neither a space nor in a comment; '' at the end. */
  #next(): string {
    space.lastIndex = this.#at;
    space.test(this.#text);
    this.#at = space.lastIndex;
    return this.#text[this.#at] ?? '';
  }

  #step(): void {
    this.#at += 1;
    this.#end = this.#at;
  }

  #take(token: RegExp): string | null {
    token.lastIndex = this.#at;
    const [found = null] = token.exec(this.#text) ?? [];
    if (found !== null) this.#at = this.#end = token.lastIndex;
    return found;
  }
}
