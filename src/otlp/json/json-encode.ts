/**
 * Converts stored traces to OTLP JSON text, only if a client asks for JSON. Every field that the schema knows keeps its
 * exact value: 64-bit integers become decimal strings, and NaN and the infinities become strings, too.
 */
import { resourceSpans, scopeSpans, span } from '../schema.ts';
import { makeMessageTag, iterateNestedMessages, readObject, type JsonObject } from '../read-object.ts';
import { WireReader } from '../wire.ts';

/** The OTLP JSON text of TracesData bytes. Throws WireError when they are damaged. */
export function tracesToJson(traces: Uint8Array): string {
  return [...encodingJson(traces)].join('');
}

const resourceSpansTag = makeMessageTag(1);
const childTag = makeMessageTag(2);

/**
 * The same text in pieces, one for each span. A trace may have 100,000 spans, so the work must be able to pause, and
 * the whole text need not be in memory at once.
 */
export function* encodingJson(traces: Uint8Array): Generator<string, void, void> {
  const text = new TracesText();
  yield* text.adding(traces);
  yield text.end();
}

/** The text of several TracesData messages as one. */
export class TracesText {
  readonly #text = new JsonText();

  constructor() {
    this.#text.open({}, 'resourceSpans');
  }

  *adding(traces: Uint8Array): Generator<string, void, void> {
    const text = this.#text;
    for (const resource of iterateNestedMessages(new WireReader(traces), resourceSpansTag)) {
      text.open(readObject(resourceSpans, copyOf(resource), childTag), 'scopeSpans');
      for (const scope of iterateNestedMessages(resource, childTag)) {
        text.open(readObject(scopeSpans, copyOf(scope), childTag), 'spans');
        for (const range of iterateNestedMessages(scope, childTag)) {
          text.item(readObject(span, range));
          yield text.take();
        }
        text.close();
      }
      text.close();
    }
  }

  /** The last piece. */
  end(): string {
    this.#text.close();
    return this.#text.take();
  }
}

/** Joins the pieces of a text, as a job that can pause after each piece (Executor.run). */
export function* joining(pieces: Iterable<string>): Generator<void, string, void> {
  let text = '';
  for (const piece of pieces) {
    text += piece;
    yield;
  }
  return text;
}

/** A second reader, because each message is read twice: once for its own fields, once for its children. */
function copyOf({ bytes, offset, end }: WireReader): WireReader {
  return new WireReader(bytes, offset, end);
}

/** Builds JSON text from objects that end in a list. An empty list is left out. */
class JsonText {
  /** The text that was written and not taken yet. */
  #text = '';
  /** For each open object, the text before its next item: the beginning of the list, or a comma. */
  readonly #before: { separator: string; hasItems: boolean }[] = [];

  /** Opens an object with the fields of `object` and then the list `listName`, as the next item of the list around it. */
  open(object: JsonObject, listName: string): void {
    this.#separate();
    const text = JSON.stringify(object).slice(0, -1);
    this.#text += text;
    this.#before.push({ separator: `${text === '{' ? '' : ','}"${listName}":[`, hasItems: false });
  }

  item(object: JsonObject): void {
    this.#separate();
    this.#text += JSON.stringify(object);
  }

  close(): void {
    this.#text += this.#before.pop()?.hasItems ? ']}' : '}';
  }

  /** Returns the text that was written since the last call. */
  take(): string {
    const text = this.#text;
    this.#text = '';
    return text;
  }

  #separate(): void {
    const list = this.#before.at(-1);
    if (!list) return;
    this.#text += list.separator;
    list.separator = ',';
    list.hasItems = true;
  }
}
