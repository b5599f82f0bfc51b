/**
 * Cuts JSON text into pieces while it is read, so that a file of many GB takes little memory. A piece is an element of the
 * lists in which Jaeger, Tempo, Zipkin and the Collector put traces. A value without such a list is one piece.
 *
 * A value can take one line or many. A line that was cut costs only itself: the beginning of another export ends it.
 */
import { MiB } from '../../common/units.ts';
export interface JsonPiece {
  readonly text: Buffer;
  /** Where it begins, from 1. */
  readonly line: number;
  /** Why there is no text. */
  readonly fault: string | null;
}

/** Names of lists of traces, and of objects around them. */
const listNames = new Set(['data', 'batches', 'resourceSpans', 'resource_spans', 'traces']);
const objectNames = new Set(['trace', 'result', 'data']);
const nestingMax = 8;
/** JavaScript has no longer texts. */
export const pieceBytesMax = 256 * MiB;

const lookBackBytes = 8;
const exportBegins = Buffer.from('{"resourceSpans"');
const [quote, backslash, newline] = [0x22, 0x5c, 0x0a];
const [openBrace, closeBrace, openBracket, closeBracket] = [0x7b, 0x7d, 0x5b, 0x5d];
/** What may stand between values: spaces, commas, the mark of JSON text sequences, and zeros of a file that was cut while it grew. */
const between = [0, 0x09, 0x0a, 0x0d, 0x1e, 0x20, 0x2c];
const isBetween = Uint8Array.from({ length: 256 }, (_, byte) => Number(between.includes(byte)));
/** Longer than the name of any list. */
const nameBytesMax = 64;
/** How the envelope of a response reports that traces or spans are missing from it. */
const incompleteMarkers = [
  [/"status"\s*:\s*"PARTIAL"/, 'Tempo truncated this trace, so part of it is missing'],
  [/"errors"\s*:\s*\[\s*\{/, 'this response also lists errors, so traces are missing'],
] as const;
export const [[, truncatedByTempo]] = incompleteMarkers;

export class JsonSplitter {
  #found: JsonPiece[] = [];
  /** The end of the last chunk: another export may begin there. */
  #carried: Buffer = Buffer.alloc(0);
  #line = 1;
  /** The lists of traces around the cursor, and the objects around them. */
  #around: ('list' | 'object')[] = [];
  /** Brackets that are open inside a piece, or inside another value. */
  #nested = 0;
  #isInPiece = false;
  #isInString = false;
  #isEscaped = false;
  /** The rest of this line is no JSON. */
  #isStrange = false;
  /** The text of the piece so far. */
  #piece = new Text();
  /** The text of the outermost value, without pieces. */
  #rest = new Text();
  #hasPieces = false;
  /** The last string outside all pieces. It is the name of what comes next. */
  #name = '';
  #nameParts: Buffer[] = [];
  /** The last character that is no space. */
  #last = '';

  /** The pieces that end in `chunk`. */
  add(chunk: Uint8Array): readonly JsonPiece[] {
    const bytes = Buffer.concat([this.#carried, chunk]);
    const end = Math.max(0, bytes.length - exportBegins.length);
    this.#carried = bytes.subarray(end);
    return this.#take(bytes, end);
  }

  /** The last pieces. */
  end(): readonly JsonPiece[] {
    const found = [...this.#take(this.#carried, this.#carried.length)];
    if (this.#isOpen) found.push(this.#cut('the file ends in the middle of a value'));
    return found;
  }

  /** Looks at bytes[0, end). */
  #take(bytes: Buffer, end: number): readonly JsonPiece[] {
    for (let at = 0; at < end;) {
      const next = bytes.indexOf(exportBegins, at + 1);
      const until = next === -1 || next > end ? end : next;
      const scanned = bytes.subarray(at, until);
      this.#scan(scanned);
      this.#last = /\S(?=\s*$)/.exec(scanned.toString('latin1', scanned.length - lookBackBytes))?.[0] ?? this.#last;
      at = until;
      if (until === next) this.#isStrange = false;
      // An export can also be the value of a name, as in the answers of Tempo.
      if (until === next && (this.#isInString || (this.#nested > 0 && this.#last !== ':')))
        this.#found.push(this.#cut('the value breaks off, and another one begins'));
    }
    const found = this.#found;
    this.#found = [];
    return found;
  }

  get #isOpen(): boolean {
    return this.#around.length > 0 || this.#nested > 0 || this.#isInString;
  }

  /** Drops the value that is open. */
  #cut(fault: string): JsonPiece {
    const { line } = this.#isInPiece ? this.#piece : this.#rest;
    this.#around = [];
    this.#nested = 0;
    this.#isInPiece = false;
    this.#isInString = false;
    this.#isEscaped = false;
    this.#piece = new Text();
    this.#rest = new Text();
    this.#hasPieces = false;
    return { text: Buffer.alloc(0), line, fault };
  }

  #scan(bytes: Buffer): void {
    /** Bytes before it are in a text already, or in none. */
    let from = 0;
    for (let at = 0; at < bytes.length; at += 1) {
      if (this.#isInString) {
        const end = this.#stringEnd(bytes, at);
        if (this.#nested === 0) this.#nameParts.push(Buffer.from(bytes.subarray(at, Math.min(end, at + nameBytesMax))));
        if (end === bytes.length) break;
        if (this.#nested === 0) this.#name = Buffer.concat(this.#nameParts).toString();
        this.#isInString = false;
        at = end;
        continue;
      }
      const byte = bytes[at] as number;
      if (byte === newline) {
        this.#line += 1;
        this.#isStrange = false;
      } else if (this.#isStrange) {
        const lineEnd = bytes.indexOf(newline, at);
        at = (lineEnd === -1 ? bytes.length : lineEnd) - 1;
      } else if (isBetween[byte] === 1) {
        while (at + 1 < bytes.length && bytes[at + 1] === byte) at += 1;
      } else if (byte === quote && this.#isOpen) {
        this.#isInString = true;
        this.#nameParts = [];
      } else if (byte === openBrace || byte === openBracket) {
        if (this.#nested > 0) this.#nested += 1;
        else from = this.#open(bytes, at, from);
      } else if (byte === closeBrace || byte === closeBracket) {
        if (this.#nested > 1) this.#nested -= 1;
        else from = this.#close(bytes, at, from);
      } else if (this.#around.length === 0) {
        this.#isStrange = true;
        this.#found.push({ text: Buffer.alloc(0), line: this.#line, fault: 'this is no trace in JSON' });
      }
    }
    if (this.#isInPiece) this.#piece.add(bytes.subarray(from));
    else if (this.#around.at(-1) === 'object') this.#rest.add(bytes.subarray(from));
  }

  /** Where the string ends that goes on at `at`: the place of its quote, or the end of the bytes. */
  #stringEnd(bytes: Buffer, at: number): number {
    let from = at;
    if (this.#isEscaped) {
      this.#isEscaped = false;
      from += 1;
    }
    for (;;) {
      const found = bytes.indexOf(quote, from);
      const end = found === -1 ? bytes.length : found;
      let slashes = 0;
      while (end - slashes > from && bytes[end - slashes - 1] === backslash) slashes += 1;
      if (found === -1) this.#isEscaped = slashes % 2 === 1;
      if (found === -1 || slashes % 2 === 0) return end;
      from = end + 1;
    }
  }

  #open(bytes: Buffer, at: number, from: number): number {
    const isList = bytes[at] === openBracket;
    const outer = this.#around.at(-1);
    if (outer === undefined) {
      this.#rest = new Text(this.#line);
      this.#hasPieces = false;
    }
    const isAround =
      outer === undefined || (outer === 'list' ? isList : (isList ? listNames : objectNames).has(this.#name));
    if (isAround && this.#around.length < nestingMax) {
      this.#around.push(isList ? 'list' : 'object');
      if (!isList) return outer === 'object' ? from : at;
      if (outer !== 'list') this.#rest.add(bytes.subarray(outer === 'object' ? from : at, at + 1));
      return at + 1;
    }
    this.#nested = 1;
    if (outer !== 'list') return from;
    this.#isInPiece = true;
    this.#hasPieces = true;
    this.#piece = new Text(this.#line);
    return at;
  }

  #close(bytes: Buffer, at: number, from: number): number {
    if (this.#nested === 1) {
      this.#nested = 0;
      if (!this.#isInPiece) return from;
      this.#isInPiece = false;
      this.#piece.add(bytes.subarray(from, at + 1));
      this.#found.push(this.#piece.piece);
      return at + 1;
    }
    const closed = this.#around.pop();
    if (closed === undefined) return from;
    const outer = this.#around.at(-1);
    if (closed === 'object' && outer !== undefined) return from;
    if (outer !== 'list') this.#rest.add(bytes.subarray(closed === 'list' ? at : from, at + 1));
    if (outer !== undefined) return at + 1;
    const envelope = this.#rest.piece;
    const fault = this.#hasPieces ? findIncompleteMarker(envelope.text) : null;
    if (!this.#hasPieces) this.#found.push(envelope);
    else if (fault !== null) this.#found.push({ text: Buffer.alloc(0), line: envelope.line, fault });
    this.#rest = new Text();
    return at + 1;
  }
}

function findIncompleteMarker(envelope: Buffer): string | null {
  const text = envelope.toString('latin1');
  return incompleteMarkers.find(([marker]) => marker.test(text))?.[1] ?? null;
}

class Text {
  readonly line: number;
  #parts: Buffer[] = [];
  #bytes = 0;

  constructor(line = 0) {
    this.line = line;
  }

  add(part: Buffer): void {
    this.#bytes += part.length;
    if (this.#bytes > pieceBytesMax) this.#parts = [];
    else if (part.length > 0) this.#parts.push(part);
  }

  get piece(): JsonPiece {
    const isTooLarge = this.#bytes > pieceBytesMax;
    return {
      text: Buffer.concat(this.#parts),
      line: this.line,
      fault: isTooLarge ? `one value has more than ${pieceBytesMax / 1024 ** 2} MiB` : null,
    };
  }
}
