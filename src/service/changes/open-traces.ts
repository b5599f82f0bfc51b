/**
 * Puts the spans of a trace together, which come in several blocks: the services of a request, and often its calls, are exported one
 * after the other. Only the time of the log counts, so all nodes get the same traces.
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import { getResourceAttributes, readServiceName } from '../../otlp/span-fields.ts';
import type { StoredSpan } from '../../query/scan/block-spans.ts';
import type { Scope } from '../../store/blocks/scope-table.ts';
import { addText, isShort } from './attribute-texts.ts';
import { PackedSpans } from './packed-spans.ts';
import type { Place, WatchedSpan } from './watched-span.ts';

/** Exporters send every five seconds, as a rule. */
const waitMs = 15_000;
/** The oldest traces go first. */
const spansMax = 20_000;

interface OpenTrace {
  readonly sinceMs: number;
  /** In `PackedSpans`. */
  readonly records: number[];
  readonly places: Place[];
}

export class OpenTraces {
  /** The oldest first. */
  readonly #traces = new Map<string, OpenTrace>();
  readonly #places = new Places();
  readonly #packed = new PackedSpans();
  #spans = 0;

  add(span: StoredSpan, nowMs: number): void {
    const { traceIdOffset } = span.fields;
    const id = span.bytes.toString('latin1', traceIdOffset, traceIdOffset + traceIdBytes);
    const record = this.#packed.add(span);
    const place = this.#places.of(span.scope);
    let trace = this.#traces.get(id);
    if (trace === undefined) {
      trace = { sinceMs: nowMs, records: [], places: [] };
      this.#traces.set(id, trace);
    }
    trace.records.push(record);
    trace.places.push(place);
    this.#spans += 1;
  }

  /** To be called after each block: removes the traces that are probably complete. */
  *takeOld(nowMs: number): Generator<readonly WatchedSpan[], void, void> {
    this.#places.endBlock();
    for (const [id, trace] of this.#traces) {
      const hasRoom = this.#spans <= spansMax && !this.#packed.isFull;
      if (nowMs - trace.sinceMs < waitMs && hasRoom) return;
      this.#traces.delete(id);
      this.#spans -= trace.records.length;
      const spans = this.#read(trace);
      const [oldest] = this.#traces.values();
      this.#packed.forgetBefore(oldest?.records[0] ?? this.#packed.end);
      yield spans;
    }
  }

  #read({ records, places }: OpenTrace): WatchedSpan[] {
    const numbers = new Map<string, number>();
    const once: number[] = [];
    for (const [at, record] of records.entries()) {
      const side = this.#packed.sideAt(record);
      // It was sent twice.
      if (numbers.has(side)) continue;
      numbers.set(side, once.push(at) - 1);
    }
    return once.map((at) => this.#packed.read(records[at] as number, places[at] as Place, numbers));
  }
}

/** Calls that began in a minute are counted once the log is so much further. */
export const countedAfterMs = waitMs;

const placesMax = 4_096;

/** Interns resources by their bytes, because every block repeats them. */
class Places {
  #places = new Map<string, Place>();
  /** Of the block that is read. */
  readonly #ofScopes = new Map<Scope, Place>();

  of(scope: Scope): Place {
    const known = this.#ofScopes.get(scope);
    if (known !== undefined) return known;
    const { buffer, byteOffset, length } = scope.resourceBytes;
    const resource = Buffer.from(buffer, byteOffset, length);
    const key = resource.toString('latin1');
    let place = this.#places.get(key);
    if (place === undefined) {
      place = placeIn(resource);
      if (this.#places.size >= placesMax) this.#places = new Map();
      this.#places.set(key, place);
    }
    this.#ofScopes.set(scope, place);
    return place;
  }

  /** The next block has other scopes. */
  endBlock(): void {
    this.#ofScopes.clear();
  }
}

function placeIn(resource: Buffer): Place {
  const ranges = getResourceAttributes(resource);
  const { length, start, end } = ranges;
  const attributes = new Map<string, string>();
  for (let at = 0; at < length; at += 1) {
    const [from, to] = [start[at] as number, end[at] as number];
    if (isShort(resource, from, to)) addText(attributes, resource, from, to);
  }
  // Whatever its length.
  const service = Buffer.from(readServiceName(resource, ranges)).toString();
  attributes.delete('service.name');
  return { service, attributes };
}
