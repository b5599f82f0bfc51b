/**
 * Splits streamed JSON into records, so that a file of many gigabytes needs little memory. A record is an element of a
 * list in which Jaeger, Tempo, Zipkin or the Collector puts traces. A value without such a list is a single record.
 * The envelope is the text of the outermost value, excluding its records.
 *
 * A value may span any number of lines. After a truncated line, the splitter resynchronizes at the next OTLP export, or
 * at the next line that cannot continue the value.
 */
import { MiB } from '../../common/units.ts';
export interface JsonRecord {
  readonly text: Buffer;
  /** The line on which the record starts, counted from 1. */
  readonly line: number;
  /** Why the record is unusable, or null if it is usable. */
  readonly problem: string | null;
}

/** The keys of lists of traces, and of the objects that wrap such lists. */
const listKeys = new Set(['data', 'batches', 'resourceSpans', 'resource_spans', 'traces']);
const wrapperKeys = new Set(['trace', 'result', 'data']);
const maxEnvelopeDepth = 8;
/** Keeps a record within the maximum length of a JavaScript string. */
export const maxRecordBytes = 256 * MiB;

const exportPrefix = Buffer.from('{"resourceSpans"');
/** Matches where a new value may follow a truncated one: before a line that starts with a bracket, or at an export. */
const boundaryPattern = /\n(?=[[{])|\{"resourceSpans"/g;
const [quote, backslash, newline, space] = [0x22, 0x5c, 0x0a, 0x20];
const [openBrace, closeBrace, openBracket, closeBracket] = [0x7b, 0x7d, 0x5b, 0x5d];
/**
 * The bytes allowed between values: whitespace, commas, the record separator of JSON text sequences, the NUL bytes of a
 * file that was truncated while it was being written, and those of the byte order mark.
 */
const separators = [0, 0x09, 0x0a, 0x0d, 0x1e, 0x20, 0x2c, 0xef, 0xbb, 0xbf];
const separatorTable = Uint8Array.from({ length: 256 }, (_, byte) => Number(separators.includes(byte)));
/** Longer than any key in `listKeys` or `wrapperKeys`. */
const maxKeyBytes = 64;
/** How the envelope of a response reports that traces or spans are missing from it. */
const incompleteMarkers = [
  [/"status"\s*:\s*"PARTIAL"/, 'Tempo truncated this trace, so part of it is missing'],
  [/"errors"\s*:\s*\[\s*\{/, 'this response also lists errors, so traces are missing'],
] as const;
export const [[, tempoTruncationMessage]] = incompleteMarkers;

export class JsonSplitter {
  #records: JsonRecord[] = [];
  /** The tail of the previous chunk, held back because an export prefix may straddle two chunks. */
  #carryOver: Buffer = Buffer.alloc(0);
  #lineNumber = 1;
  /** The stack of trace lists and wrapper objects that enclose the cursor. */
  #containers: ('list' | 'object')[] = [];
  /** The number of open brackets within a record, or within another value that is not a container. */
  #depth = 0;
  #isInRecord = false;
  #isInString = false;
  #isEscaped = false;
  /** Set after invalid JSON, until the end of the line. */
  #isSkippingLine = false;
  /** The text of the current record so far. */
  #recordBuffer = new RecordBuffer();
  #envelopeBuffer = new RecordBuffer();
  #hasRecords = false;
  /** The last string outside any record, which is the key of the next value. */
  #lastKey = '';
  #keyChunks: Buffer[] = [];
  /** The last character that is not whitespace. */
  #lastNonSpaceCharacter = '';

  /** Returns the records that end in `chunk`. */
  add(chunk: Uint8Array): readonly JsonRecord[] {
    const bytes = Buffer.concat([this.#carryOver, chunk]);
    const end = Math.max(0, bytes.length - exportPrefix.length);
    this.#carryOver = bytes.subarray(end);
    return this.#consume(bytes, end);
  }

  /** Returns the remaining records at the end of the input. */
  end(): readonly JsonRecord[] {
    const records = [...this.#consume(this.#carryOver, this.#carryOver.length)];
    if (this.#isInsideValue) records.push(this.#discardOpenValue('the file ends in the middle of a value'));
    return records;
  }

  /** Scans `bytes[0, end)`, and returns the completed records. */
  #consume(bytes: Buffer, end: number): readonly JsonRecord[] {
    let offset = 0;
    for (const { 0: boundary, index } of bytes.toString('latin1').matchAll(boundaryPattern)) {
      const isNewLine = boundary === '\n';
      const valueOffset = isNewLine ? index + 1 : index;
      if (valueOffset > end) break;
      if (valueOffset === offset) continue;
      this.#scan(bytes.subarray(offset, valueOffset));
      offset = valueOffset;
      this.#isSkippingLine = false;
      if (this.#isInsideValue)
        this.#resynchronize(isNewLine, exportPrefix.equals(bytes.subarray(offset, offset + exportPrefix.length)));
    }
    this.#scan(bytes.subarray(offset, end));
    const records = this.#records;
    this.#records = [];
    return records;
  }

  /** Discards the open value if the value that starts at the cursor cannot be a part of it. */
  #resynchronize(isNewLine: boolean, isExport: boolean): void {
    // An export may also be nested as a member's value, as in Tempo's responses.
    const canBeNested = (isExport ? /:/ : /[:,[]/).test(this.#lastNonSpaceCharacter);
    const isInObject = this.#depth > 0 || (!isExport && this.#containers.at(-1) === 'object');
    if (!this.#isInString && (!isInObject || canBeNested)) return;
    // `#scan` does not count a line break within a string.
    if (this.#isInString && isNewLine) this.#lineNumber += 1;
    const { line } = this.#isInRecord ? this.#recordBuffer : this.#envelopeBuffer;
    const lastLine = this.#lineNumber - Number(isNewLine);
    const extent = lastLine > line ? ` (skipped through line ${lastLine})` : '';
    this.#records.push(this.#discardOpenValue(`the value is truncated and followed by another${extent}`));
  }

  get #isInsideValue(): boolean {
    return this.#containers.length > 0 || this.#depth > 0 || this.#isInString;
  }

  /** Discards the incomplete value, and returns a record that reports the problem. */
  #discardOpenValue(problem: string): JsonRecord {
    const { line } = this.#isInRecord ? this.#recordBuffer : this.#envelopeBuffer;
    this.#containers = [];
    this.#depth = 0;
    this.#isInRecord = false;
    this.#isInString = false;
    this.#isEscaped = false;
    this.#recordBuffer = new RecordBuffer();
    this.#envelopeBuffer = new RecordBuffer();
    this.#hasRecords = false;
    return { text: Buffer.alloc(0), line, problem };
  }

  #scan(bytes: Buffer): void {
    if (bytes.length === 0) return;
    const lastByte = bytes.findLast((byte) => byte > space);
    if (lastByte !== undefined) this.#lastNonSpaceCharacter = String.fromCharCode(lastByte);
    /** Bytes before this offset have already been buffered or skipped. */
    let startOffset = 0;
    for (let offset = 0; offset < bytes.length; offset += 1) {
      if (this.#isInString) {
        const end = this.#findStringEnd(bytes, offset);
        if (this.#depth === 0)
          this.#keyChunks.push(Buffer.from(bytes.subarray(offset, Math.min(end, offset + maxKeyBytes))));
        if (end === bytes.length) break;
        if (this.#depth === 0) this.#lastKey = Buffer.concat(this.#keyChunks).toString();
        this.#isInString = false;
        offset = end;
        continue;
      }
      const byte = bytes[offset] as number;
      if (byte === newline) {
        this.#lineNumber += 1;
        this.#isSkippingLine = false;
      } else if (this.#isSkippingLine) {
        const lineEnd = bytes.indexOf(newline, offset);
        offset = (lineEnd === -1 ? bytes.length : lineEnd) - 1;
      } else if (separatorTable[byte] === 1) {
        while (offset + 1 < bytes.length && bytes[offset + 1] === byte) offset += 1;
      } else if (byte === quote && this.#isInsideValue) {
        this.#isInString = true;
        this.#keyChunks = [];
      } else if (byte === openBrace || byte === openBracket) {
        if (this.#depth > 0) this.#depth += 1;
        else startOffset = this.#handleOpeningBracket(bytes, offset, startOffset);
      } else if (byte === closeBrace || byte === closeBracket) {
        if (this.#depth > 1) this.#depth -= 1;
        else startOffset = this.#handleClosingBracket(bytes, offset, startOffset);
      } else if (this.#containers.length === 0) {
        this.#isSkippingLine = true;
        this.#records.push({ text: Buffer.alloc(0), line: this.#lineNumber, problem: 'not a JSON trace' });
      }
    }
    if (this.#isInRecord) this.#recordBuffer.add(bytes.subarray(startOffset));
    else if (this.#containers.at(-1) === 'object') this.#envelopeBuffer.add(bytes.subarray(startOffset));
  }

  /**
   * Returns the offset of the closing quote of the string that continues at `offset`, or `bytes.length` if there is
   * none.
   */
  #findStringEnd(bytes: Buffer, offset: number): number {
    let startOffset = offset;
    if (this.#isEscaped) {
      this.#isEscaped = false;
      startOffset += 1;
    }
    for (;;) {
      const quoteOffset = bytes.indexOf(quote, startOffset);
      const end = quoteOffset === -1 ? bytes.length : quoteOffset;
      let backslashCount = 0;
      while (end - backslashCount > startOffset && bytes[end - backslashCount - 1] === backslash) backslashCount += 1;
      if (quoteOffset === -1) this.#isEscaped = backslashCount % 2 === 1;
      if (quoteOffset === -1 || backslashCount % 2 === 0) return end;
      startOffset = end + 1;
    }
  }

  /** Like `#handleClosingBracket`, returns the new `startOffset`: the first byte not yet buffered or skipped. */
  #handleOpeningBracket(bytes: Buffer, offset: number, startOffset: number): number {
    const isList = bytes[offset] === openBracket;
    const parent = this.#containers.at(-1);
    if (parent === undefined) {
      this.#envelopeBuffer = new RecordBuffer(this.#lineNumber);
      this.#hasRecords = false;
    }
    const isContainer =
      parent === undefined || (parent === 'list' ? isList : (isList ? listKeys : wrapperKeys).has(this.#lastKey));
    if (isContainer && this.#containers.length < maxEnvelopeDepth) {
      this.#containers.push(isList ? 'list' : 'object');
      if (!isList) return parent === 'object' ? startOffset : offset;
      if (parent !== 'list')
        this.#envelopeBuffer.add(bytes.subarray(parent === 'object' ? startOffset : offset, offset + 1));
      return offset + 1;
    }
    this.#depth = 1;
    if (parent !== 'list') return startOffset;
    this.#isInRecord = true;
    this.#hasRecords = true;
    this.#recordBuffer = new RecordBuffer(this.#lineNumber);
    return offset;
  }

  #handleClosingBracket(bytes: Buffer, offset: number, startOffset: number): number {
    if (this.#depth === 1) {
      this.#depth = 0;
      if (!this.#isInRecord) return startOffset;
      this.#isInRecord = false;
      this.#recordBuffer.add(bytes.subarray(startOffset, offset + 1));
      this.#records.push(this.#recordBuffer.record);
      return offset + 1;
    }
    const closedContainer = this.#containers.pop();
    if (closedContainer === undefined) return startOffset;
    const parent = this.#containers.at(-1);
    if (closedContainer === 'object' && parent !== undefined) return startOffset;
    if (parent !== 'list')
      this.#envelopeBuffer.add(bytes.subarray(closedContainer === 'list' ? offset : startOffset, offset + 1));
    if (parent !== undefined) return offset + 1;
    const envelope = this.#envelopeBuffer.record;
    const problem = this.#hasRecords ? findIncompleteMarker(envelope.text) : null;
    if (!this.#hasRecords) this.#records.push(envelope);
    else if (problem !== null) this.#records.push({ text: Buffer.alloc(0), line: envelope.line, problem });
    this.#envelopeBuffer = new RecordBuffer();
    return offset + 1;
  }
}

function findIncompleteMarker(envelope: Buffer): string | null {
  const text = envelope.toString('latin1');
  return incompleteMarkers.find(([marker]) => marker.test(text))?.[1] ?? null;
}

class RecordBuffer {
  readonly line: number;
  #parts: Buffer[] = [];
  #bytes = 0;

  constructor(line = 0) {
    this.line = line;
  }

  add(part: Buffer): void {
    this.#bytes += part.length;
    if (this.#bytes > maxRecordBytes) this.#parts = [];
    else if (part.length > 0) this.#parts.push(part);
  }

  get record(): JsonRecord {
    const isTooLarge = this.#bytes > maxRecordBytes;
    return {
      text: Buffer.concat(this.#parts),
      line: this.line,
      problem: isTooLarge ? `a value exceeds ${maxRecordBytes / 1024 ** 2} MiB` : null,
    };
  }
}
