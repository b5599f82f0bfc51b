/**
 * Converts stored traces to OTLP JSON, for clients that request it. Every field in the schema keeps its exact value:
 * 64-bit integers, NaN and the infinities are written as strings.
 */
import { logRecord } from '../logs/log-schema.ts';
import { readRecordedProvenance, readRedactionStamp } from '../provenance.ts';
import { type MessageSchema, resourceSpans, scopeSpans, span } from '../schema.ts';
import { cloneReader, makeMessageTag, iterateNestedMessages, readObject, type JsonObject } from '../read-object.ts';
import { WireReader } from '../wire.ts';

export interface JsonEncodeOptions {
  /**
   * Adds `quorateTenant`, `quorateWriter` and `quorateRedaction` to the resources that have them. OTLP receivers must
   * ignore unknown fields, but the clients of the Jaeger and Tempo APIs may reject them.
   */
  readonly includesProvenance?: boolean;
}

/** Converts a TracesData message to OTLP JSON. Throws WireError if it is malformed. */
export function tracesToJson(traces: Uint8Array): string {
  return [...streamTracesJson(traces)].join('');
}

const resourceSpansTag = makeMessageTag(1);
/** The list of scopes in a resource, and the list of spans or log records in a scope. */
const childTag = makeMessageTag(2);

/**
 * Like `tracesToJson`, but yields one chunk per span. A trace may have 100,000 spans, so the caller must be able to
 * pause, and should not have to hold the whole output in memory.
 */
export function* streamTracesJson(traces: Uint8Array, options: JsonEncodeOptions = {}): Generator<string, void, void> {
  const encoder = new OtlpJsonEncoder(tracesLayout, options);
  yield* encoder.encode(traces);
  yield encoder.finish();
}

/** Like `streamTracesJson`, for a LogsData message. */
export function* streamLogsJson(logs: Uint8Array, options: JsonEncodeOptions = {}): Generator<string, void, void> {
  const encoder = new OtlpJsonEncoder(logsLayout, options);
  yield* encoder.encode(logs);
  yield encoder.finish();
}

/** What differs between signals: the names of the three levels of lists, and the schema of the items. */
interface SignalLayout {
  readonly lists: readonly [resources: string, scopes: string, items: string];
  readonly item: MessageSchema;
}
const tracesLayout: SignalLayout = { lists: ['resourceSpans', 'scopeSpans', 'spans'], item: span };
const logsLayout: SignalLayout = { lists: ['resourceLogs', 'scopeLogs', 'logRecords'], item: logRecord };

/** Encodes several TracesData messages, or several LogsData messages, as one JSON document. */
export class OtlpJsonEncoder {
  readonly #builder = new JsonBuilder();
  readonly #layout: SignalLayout;
  readonly #includesProvenance: boolean;

  constructor(layout = tracesLayout, { includesProvenance = false }: JsonEncodeOptions = {}) {
    this.#includesProvenance = includesProvenance;
    this.#layout = layout;
    this.#builder.open({}, layout.lists[0]);
  }

  *encode(traces: Uint8Array): Generator<string, void, void> {
    const [builder, { lists, item }] = [this.#builder, this.#layout];
    for (const resourceReader of iterateNestedMessages(new WireReader(traces), resourceSpansTag)) {
      const resource = readObject(resourceSpans, cloneReader(resourceReader), childTag);
      builder.open(
        this.#includesProvenance ? { ...readProvenanceFields(resourceReader), ...resource } : resource,
        lists[1],
      );
      for (const scopeReader of iterateNestedMessages(resourceReader, childTag)) {
        builder.open(readObject(scopeSpans, cloneReader(scopeReader), childTag), lists[2]);
        for (const spanReader of iterateNestedMessages(scopeReader, childTag)) {
          builder.addItem(readObject(item, spanReader));
          yield builder.flush();
        }
        builder.close();
      }
      builder.close();
    }
  }

  /** Returns the final chunk. */
  finish(): string {
    this.#builder.close();
    return this.#builder.flush();
  }
}

function readProvenanceFields({ bytes, offset, end }: WireReader): JsonObject {
  const resourceBytes = bytes.subarray(offset, end);
  const { tenant, writer } = readRecordedProvenance(resourceBytes);
  const stamp = readRedactionStamp({ resourceBytes });
  return {
    ...(tenant !== undefined && { quorateTenant: tenant }),
    ...(writer !== undefined && { quorateWriter: writer }),
    ...(stamp !== '' && { quorateRedaction: stamp }),
  };
}

/** Returns the concatenated chunks. Pauses after each chunk, so that the executor can run other work. */
export function* concatChunks(chunks: Iterable<string>): Generator<void, string, void> {
  let text = '';
  for (const chunk of chunks) {
    text += chunk;
    yield;
  }
  return text;
}

/** Incrementally builds nested JSON objects whose last property is a list. An empty list is omitted. */
class JsonBuilder {
  /** Output that has not been flushed yet. */
  #text = '';
  /** For each open object, what to write before its next item: the opening of the list, or a comma. */
  readonly #openLists: { separator: string; hasItems: boolean }[] = [];

  /**
   * Opens the next item of the enclosing list: an object with the fields of `object`, followed by the list `listName`.
   */
  open(object: JsonObject, listName: string): void {
    this.#writeSeparator();
    const text = JSON.stringify(object).slice(0, -1);
    this.#text += text;
    this.#openLists.push({ separator: `${text === '{' ? '' : ','}"${listName}":[`, hasItems: false });
  }

  addItem(object: JsonObject): void {
    this.#writeSeparator();
    this.#text += JSON.stringify(object);
  }

  close(): void {
    this.#text += this.#openLists.pop()?.hasItems ? ']}' : '}';
  }

  /** Returns the output written since the previous call. */
  flush(): string {
    const text = this.#text;
    this.#text = '';
    return text;
  }

  #writeSeparator(): void {
    const list = this.#openLists.at(-1);
    if (!list) return;
    this.#text += list.separator;
    list.separator = ',';
    list.hasItems = true;
  }
}
