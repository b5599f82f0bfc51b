/**
 * Takes sensitive data out of an export before its spans go into a block (`--redact` and its like). So
 * the data reaches no disk, no index and no other node.
 *
 * It works on an export that was walked, so its structure is sound and its depth is limited. Spans without anything sensitive
 * keep their bytes. The same export always gives the same bytes, on every node with the same rules. So a repeated export
 * is still recognised as a duplicate.
 */
import { KiB } from '../../common/units.ts';
import { AttributeNames } from '../attribute-names.ts';
import { mayHoldCard, withoutCards } from './card-numbers.ts';
import { readFields, readValues } from '../encoded-fields.ts';
import { isGenAiScope } from './genai-detection.ts';
import { GenAiFilter } from './genai-filter.ts';
import { hashValue, type RedactionRules } from './redaction-rules.ts';
import { keyValue, type MessageSchema, resourceSpans, scopeSpans, span as spanSchema } from '../schema.ts';
import { SpanFields } from '../span-fields.ts';
import type { SpanTable } from '../span-table.ts';
import { isPlainKeyValue } from '../structure-validator.ts';
import type { Scope, WalkedExport } from '../walk.ts';
import { encodeBytesField, putBytes, makeTag, WireReader, wireTypes } from '../wire.ts';

export type { RedactionRules };

/** An export, and the result of walking it. */
export interface ExportWithSpans {
  readonly request: Uint8Array;
  readonly walked: WalkedExport;
}

/** What a field is replaced by: its new value, or nothing. `undefined`: it stays as it is. */
type Replacement = Uint8Array | null | undefined;

/** A part of the bytes. `path` is the name of the attribute in whose value it lies; empty: in none. */
interface Range {
  readonly start: number;
  readonly end: number;
  readonly path: Uint8Array;
}

/** What has to be known of a field to redact it, by its number. */
interface KnownField {
  readonly isText: boolean;
  readonly message: MessageSchema | null;
}

/** Bytes that are redacted in one step. */
const pauseEveryBytes = 16 * KiB;
/** Hashes that are kept, because the same few users and customers occur again and again. */
const hashesKept = 10_000;
/** Longer values are hashed anew each time. */
const hashedBytesKept = 256;
const noBytes = new Uint8Array(0);
const dot = Buffer.from('.');
/** Fields of KeyValue, ArrayValue and AnyValue. */
const keyField = 1;
const valueField = 2;
const elementField = 1;
const valueFields = { text: 1, bool: 2, integer: 3, double: 4, array: 5, bytes: 7 } as const;

export class Redactor {
  /** What was redacted since the start. Attributes of a resource or scope count once for each export. */
  readonly counts = { removed: 0, hashed: 0, cards: 0 };
  readonly #remove: AttributeNames;
  readonly #hash: AttributeNames;
  readonly #hashKey: Uint8Array;
  readonly #cards: boolean;
  /** null without `--redact-prompts`. It runs first, and the other rules apply to what it keeps. */
  readonly #genAi: GenAiFilter | null;
  /** No rule looks at more bytes of a name than these. */
  readonly #tellingBytes: number;
  readonly #hashes = new Map<string, Uint8Array>();
  readonly #known = new Map<MessageSchema, readonly (KnownField | undefined)[]>();
  readonly #fields = new SpanFields();

  constructor(rules: RedactionRules) {
    const { remove, hash, hashKey, cards, prompts } = rules;
    this.#remove = new AttributeNames(remove);
    this.#hash = new AttributeNames(hash);
    this.#hashKey = hashKey;
    this.#cards = cards;
    this.#genAi = prompts ? new GenAiFilter(rules, this.counts) : null;
    this.#tellingBytes = 1 + Math.max(this.#remove.maxNameBytes, this.#hash.maxNameBytes);
  }

  /** A job that can pause (Executor.run). */
  *redacting({ request, walked }: ExportWithSpans): Generator<void, ExportWithSpans, void> {
    const { spanCount, spans } = walked;
    const resources = new Map<Uint8Array, Uint8Array>();
    const scopes: Scope[] = [];
    const genAi = this.#genAi;
    const genAiScopes: boolean[] = [];
    let sincePause = 0;
    for (const { resourceBytes, scopeBytes } of walked.scopes) {
      // All scopes of a resource share its object.
      const resource =
        resources.get(resourceBytes) ??
        this.#redacted(resourceSpans, genAi?.filterResource(resourceBytes) ?? resourceBytes);
      resources.set(resourceBytes, resource);
      const isGenAi = genAi !== null && isGenAiScope(scopeBytes);
      genAiScopes.push(isGenAi);
      const scope = this.#redacted(scopeSpans, genAi?.filterScope(scopeBytes, isGenAi) ?? scopeBytes);
      scopes.push({ resourceBytes: resource, scopeBytes: scope });
      sincePause += resourceBytes.length + scopeBytes.length;
      if (sincePause < pauseEveryBytes) continue;
      sincePause = 0;
      yield;
    }
    const changed = new Map<number, Uint8Array>();
    let bytes = 0;
    for (let row = 0; row < spanCount; row += 1) {
      const [start, end] = [spans.start[row] as number, spans.end[row] as number];
      sincePause += end - start;
      if (sincePause >= pauseEveryBytes) {
        sincePause = 0;
        yield;
      }
      const filtered = genAi?.filterSpan(request, start, end, genAiScopes[spans.scope[row] as number] === true) ?? null;
      const redacted =
        filtered === null
          ? this.#message(spanSchema, request, { start, end, path: noBytes })
          : this.#redacted(spanSchema, filtered);
      if (redacted !== null) changed.set(row, redacted);
      bytes += redacted?.length ?? end - start;
    }
    if (changed.size === 0) return { request, walked: { ...walked, scopes } };
    return this.#joined(request, { ...walked, scopes }, { changed, bytes });
  }

  /** Puts all spans, changed or not, into one buffer. */
  #joined(
    request: Uint8Array,
    walked: WalkedExport,
    { changed, bytes }: { readonly changed: ReadonlyMap<number, Uint8Array>; readonly bytes: number },
  ): ExportWithSpans {
    const { spanCount, spans } = walked;
    const joined = new Uint8Array(bytes);
    const columns = (): Uint32Array => new Uint32Array(spanCount);
    const moved: SpanTable = {
      ...spans,
      start: columns(),
      end: columns(),
      traceIdOffset: columns(),
      spanIdOffset: columns(),
    };
    let at = 0;
    for (let row = 0; row < spanCount; row += 1) {
      const start = spans.start[row] as number;
      const redacted = changed.get(row);
      const end = putBytes(joined, at, redacted ?? request.subarray(start, spans.end[row]));
      moved.start[row] = at;
      moved.end[row] = end;
      if (redacted === undefined) {
        moved.traceIdOffset[row] = (spans.traceIdOffset[row] as number) - start + at;
        moved.spanIdOffset[row] = (spans.spanIdOffset[row] as number) - start + at;
      } else {
        this.#fields.read(joined, at, end);
        moved.traceIdOffset[row] = this.#fields.traceIdOffset;
        moved.spanIdOffset[row] = this.#fields.spanIdOffset;
      }
      at = end;
    }
    return { request: joined, walked: { ...walked, spans: moved } };
  }

  #redacted(schema: MessageSchema, bytes: Uint8Array): Uint8Array {
    return this.#message(schema, bytes, { start: 0, end: bytes.length, path: noBytes }) ?? bytes;
  }

  /** The message in this range, redacted; null if it can stay as it is. */
  #message(schema: MessageSchema, bytes: Uint8Array, { start, end, path }: Range): Uint8Array | null {
    const hasCards = this.#cards && mayHoldCard(bytes, start, end);
    if (!hasCards && this.#remove.isEmpty && this.#hash.isEmpty) return null;
    const known = this.#knownOf(schema);
    const reader = new WireReader(bytes, start, end);
    const pieces: Uint8Array[] = [];
    let keptFrom = start;
    while (reader.offset < end) {
      const fieldAt = reader.offset;
      const tag = reader.readTag();
      const field = known[tag >>> 3];
      let replacement: Replacement;
      if (field === undefined) {
        // Nobody knows what is in it. So it only stays if it cannot hold a card number.
        reader.skip(tag);
        if (hasCards && mayHoldCard(bytes, fieldAt, reader.offset)) replacement = null;
      } else if ((tag & 7) === wireTypes.bytes) {
        const length = reader.readLength();
        const range = { start: reader.offset, end: reader.offset + length, path };
        reader.advance(length);
        if (field.message === keyValue) replacement = this.#attribute(bytes, range, hasCards);
        else if (field.message !== null) replacement = this.#message(field.message, bytes, range) ?? undefined;
        else if (field.isText && hasCards) replacement = this.#text(bytes.subarray(range.start, range.end));
      } else reader.skip(tag);
      if (replacement === undefined) continue;
      pieces.push(bytes.subarray(keptFrom, fieldAt));
      if (replacement !== null) pieces.push(encodeBytesField(tag >>> 3, replacement));
      keptFrom = reader.offset;
    }
    return keptFrom === start ? null : Buffer.concat([...pieces, bytes.subarray(keptFrom, end)]);
  }

  #text(text: Uint8Array): Uint8Array | undefined {
    const masked = withoutCards(text);
    this.counts.cards += masked?.cards ?? 0;
    return masked?.text;
  }

  /** `path` names the attribute in whose value this one is. */
  #attribute(bytes: Uint8Array, { start, end, path }: Range, hasCards: boolean): Replacement {
    const isPlain = isPlainKeyValue(bytes, start, end);
    // Most attributes are named by no rule, and this is the only look at them.
    if (isPlain && !hasCards && path.length === 0 && !this.#isNamed(bytes, start + 2, bytes[start + 1] as number))
      return undefined;
    const key = lastOf(bytes.subarray(start, end), keyField);
    const names = path.length === 0 ? [key] : [key, Buffer.concat([path, dot, key])];
    if (names.some((name) => this.#remove.has(name, 0, name.length))) {
      this.counts.removed += 1;
      return null;
    }
    if (names.some((name) => this.#hash.has(name, 0, name.length))) {
      this.counts.hashed += 1;
      const hashed = this.#hashed(lastOf(bytes.subarray(start, end), valueField));
      return Buffer.concat([
        encodeBytesField(keyField, (hasCards ? this.#text(key) : undefined) ?? key),
        encodeBytesField(valueField, hashed),
      ]);
    }
    if (isPlain && !hasCards) return undefined;
    // 100,000 attributes can lie in a map whose own name has 30 KB, and each of them adds the name of the map to its own.
    const inside = (names.at(-1) ?? key).subarray(0, this.#tellingBytes);
    return this.#message(keyValue, bytes, { start, end, path: inside }) ?? undefined;
  }

  #isNamed(bytes: Uint8Array, at: number, length: number): boolean {
    return this.#remove.has(bytes, at, length) || this.#hash.has(bytes, at, length);
  }

  /** The same AnyValue with a hash in place of its value. An array keeps its elements, each hashed; a map becomes one hash. */
  #hashed(value: Uint8Array): Uint8Array {
    let hashed: Uint8Array = noBytes;
    // Of several values, the last one counts.
    for (const { tag, value: bytes } of readFields(value)) {
      const field = tag >>> 3;
      if (field === valueFields.array) {
        const elements = readValues(bytes, makeTag(elementField, wireTypes.bytes));
        hashed = encodeBytesField(
          field,
          Buffer.concat(elements.map((element) => encodeBytesField(elementField, this.#hashed(element)))),
        );
      } else if (field <= valueFields.bytes)
        hashed = encodeBytesField(valueFields.text, this.#hashOf(textOf(field, bytes)));
    }
    return hashed;
  }

  #hashOf(text: Uint8Array): Uint8Array {
    const name = Buffer.from(text).toString('latin1');
    const known = this.#hashes.get(name);
    if (known !== undefined) return known;
    const hash = Buffer.from(hashValue(this.#hashKey, text));
    if (text.length > hashedBytesKept) return hash;
    if (this.#hashes.size >= hashesKept) this.#hashes.clear();
    this.#hashes.set(name, hash);
    return hash;
  }

  #knownOf(schema: MessageSchema): readonly (KnownField | undefined)[] {
    const made = this.#known.get(schema);
    if (made !== undefined) return made;
    const known: (KnownField | undefined)[] = [];
    for (const { number, type, message } of schema.fields)
      known[number] = { isText: type === 'string' || type === 'bytes', message };
    this.#known.set(schema, known);
    return known;
  }
}

/** The value of a field. If it occurs several times, the last one counts. */
const lastOf = (message: Uint8Array, field: number): Uint8Array =>
  readValues(message, makeTag(field, wireTypes.bytes)).at(-1) ?? noBytes;

/** A value as text, so that 42 has the same hash as "42". A map is taken as it was encoded. */
function textOf(field: number, bytes: Uint8Array): Uint8Array {
  const reader = new WireReader(bytes);
  switch (field) {
    case valueFields.bool:
      return Buffer.from(String(reader.readUint32() !== 0));
    case valueFields.integer:
      reader.readVarint64();
      return Buffer.from(String((BigInt(reader.high | 0) << 32n) + BigInt(reader.low)));
    case valueFields.double:
      return Buffer.from(String(Buffer.from(bytes).readDoubleLE()));
    default:
      return bytes;
  }
}
