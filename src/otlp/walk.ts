/**
 * Walks an ExportTraceServiceRequest in its wire format. The walk checks the structure of every field that the schema
 * knows, and finds the place of each span, without building an object per span. The result points into the request. So
 * the node stores the very bytes that the client sent, unknown fields included.
 *
 * Always holds for the result: every span range and every id offset lies inside the request; every span has a trace id
 * of 16 bytes and a span id of 8, neither all zero; `scopes` are in order of the request and each holds a span.
 *
 * Structural damage anywhere throws, and the request changes nothing (rule C3). A fault of one span rejects that span
 * alone. UTF-8 is not checked, because strings are only bytes here.
 */
import { KiB, MiB } from '../common/units.ts';
import { spanIdBytes, traceIdBytes } from './constants.ts';
import { oldScopeSpans, resourceSpans, scopeSpans } from './schema.ts';
import { limitSentences, type SpanFault, type SpanLimits } from './span-fault.ts';
import { SpanScanner } from './span-scan.ts';
import { SpanColumns, type SpanTable } from './span-table.ts';
import { StructureChecker, tagTableOf, type TagTable } from './structure.ts';
import { tagOf, WireError, WireReader, wireTypes } from './wire.ts';

export interface WalkedExport {
  /** Spans accepted: the rows of `spans` in use. */
  readonly spanCount: number;
  readonly rejected: {
    readonly count: number;
    /** One sentence that names the first rejected span by its position, from 0; null if none was rejected. */
    readonly firstReason: string | null;
    /** The number of rejected spans for each reason. Of several faults of a span, only the first one counts. */
    readonly byFault: ReadonlyMap<SpanFault, number>;
  };
  readonly scopes: readonly Scope[];
  readonly spans: SpanTable;
}

/** What all spans of a ScopeSpans message have in common: the scope and its resource. */
export interface Scope {
  /**
   * All fields of ResourceSpans except scope_spans and its old form: unchanged bytes, with their tags. All scopes of a
   * resource share this object.
   */
  readonly resourceBytes: Uint8Array;
  /** All fields of ScopeSpans except spans: unchanged bytes, with their tags. */
  readonly scopeBytes: Uint8Array;
}

/** Traces of which no span is accepted any more. */
export interface DeletedTraces {
  /** The id is the 16 bytes of `bytes` from `at` on. */
  has(bytes: Uint8Array, at: number): boolean;
}

/**
 * Walks `request`.
 *
 * @throws WireError when the request is structurally damaged.
 */
export function walkExport(
  request: Uint8Array,
  limits: SpanLimits,
  deleted: DeletedTraces | null = null,
): WalkedExport {
  return finish(walkingExport(request, limits, deleted));
}

/** Runs a job without pauses. */
export function finish<Result>(job: Iterator<void, Result, void>): Result {
  for (;;) {
    const step = job.next();
    if (step.done === true) return step.value;
  }
}

/** The same as a job that can pause (Executor.run): 64 MiB of the smallest fields take seconds. */
export function walkingExport(
  request: Uint8Array,
  limits: SpanLimits,
  deleted: DeletedTraces | null = null,
): Generator<void, WalkedExport, void> {
  return new ExportWalker(request, limits, deleted).walking();
}

const noBytes = new Uint8Array(0);
/** The fields that hold the next level: field 1 of the request, and field 2 of ResourceSpans and of ScopeSpans. */
const resourceSpansTag = tagOf(1, wireTypes.bytes);
const childTag = tagOf(2, wireTypes.bytes);
const oldScopeSpansTag = tagOf(oldScopeSpans.number, wireTypes.bytes);

/** Bytes that are walked without a pause. A single span is never split, but the limits bound its check. */
const pauseEveryBytes = 64 * KiB;

/** In any request, however small, all scopes with their resources may have this many bytes in total. */
const sharedFreeBytes = MiB;

const resourceSpansTable = tagTableOf(resourceSpans);
const scopeSpansTable = tagTableOf(scopeSpans);

class ExportWalker {
  readonly #reader: WireReader;
  readonly #checker: StructureChecker;
  readonly #scanner: SpanScanner;
  readonly #limits: SpanLimits;
  readonly #deleted: DeletedTraces | null;
  readonly #scopes: Scope[] = [];
  readonly #columns: SpanColumns;
  /** Spans met so far, accepted or not. */
  #position = 0;
  /** Resources and scopes met so far, with spans or without. */
  #envelopes = 0;
  /** Bytes of all scopes, each with its resource. */
  #sharedBytes = 0;
  #rejectedCount = 0;
  #firstReason: string | null = null;
  readonly #byFault = new Map<SpanFault, number>();
  /** The position in the request at which the next pause is due. */
  #pauseAt = pauseEveryBytes;

  constructor(request: Uint8Array, limits: SpanLimits, deleted: DeletedTraces | null) {
    this.#reader = new WireReader(request);
    this.#checker = new StructureChecker(request, limits);
    this.#scanner = new SpanScanner(request, this.#checker);
    this.#limits = limits;
    this.#deleted = deleted;
    this.#columns = new SpanColumns(request.length);
  }

  *walking(): Generator<void, WalkedExport, void> {
    const reader = this.#reader;
    while (reader.at < reader.end) {
      const tag = reader.readTag();
      if (tag === resourceSpansTag) {
        const end = this.#enter();
        yield* this.#walkResourceSpans();
        reader.end = end;
      } else if (tag >>> 3 === 1)
        throw new WireError(`field 1 has wire type ${tag & 7}, which the schema does not allow`, reader.at);
      else reader.skip(tag);
      if (this.#isPauseDue()) yield;
    }
    return {
      spanCount: this.#columns.length,
      rejected: { count: this.#rejectedCount, firstReason: this.#firstReason, byFault: this.#byFault },
      scopes: this.#scopes,
      spans: this.#columns,
    };
  }

  *#walkResourceSpans(): Generator<void, void, void> {
    const reader = this.#reader;
    const start = reader.at;
    this.#countEnvelope();
    this.#checker.begin();
    const resourceBytes = yield* this.#takeEnvelope(resourceSpansTable);
    const resourceFault = this.#checker.fault;
    const envelopesBefore = this.#envelopes;
    let scopesTag = childTag;
    reader.at = start;
    this.#pauseBy(start + pauseEveryBytes);
    while (reader.at < reader.end) {
      const tag = reader.readTag();
      if (tag === scopesTag) {
        const end = this.#enter();
        yield* this.#walkScopeSpans(resourceBytes, resourceFault);
        reader.end = end;
      } else reader.skip(tag);
      if (this.#isPauseDue()) yield;
      if (reader.at === reader.end && this.#envelopes === envelopesBefore && scopesTag === childTag) {
        // The old form of scope_spans is read only if the resource has none in the new form.
        scopesTag = oldScopeSpansTag;
        reader.at = start;
        this.#pauseBy(start + pauseEveryBytes);
      }
    }
  }

  *#walkScopeSpans(resourceBytes: Uint8Array, resourceFault: SpanFault | null): Generator<void, void, void> {
    const reader = this.#reader;
    const start = reader.at;
    this.#countEnvelope();
    this.#checker.begin();
    const scopeBytes = yield* this.#takeEnvelope(scopeSpansTable);
    const sharedFault =
      resourceFault ?? this.#checker.fault ?? this.#sharedFault(resourceBytes.length + scopeBytes.length);
    const spansBefore = this.#columns.length;
    reader.at = start;
    this.#pauseBy(start + pauseEveryBytes);
    while (this.#walkSpans(sharedFault)) yield;
    if (this.#columns.length === spansBefore) return;
    this.#scopes.push({ resourceBytes, scopeBytes });
    this.#sharedBytes += resourceBytes.length + scopeBytes.length;
  }

  /** Why a block cannot hold a resource and a scope of this size, or null. Even a single span needs both. */
  #sharedFault(bytes: number): SpanFault | null {
    const { spanBytesMax, sharedRatioMax } = this.#limits;
    if (bytes > spanBytesMax) return 'shared-bytes';
    const bytesMax = Math.max(sharedFreeBytes, sharedRatioMax * this.#reader.bytes.length);
    return this.#sharedBytes + bytes > bytesMax ? 'shared-ratio' : null;
  }

  /**
   * Walks the spans of the current scope. Returns true if a pause is due, and false after the last span. This is the
   * hot loop, so it is not a generator.
   */
  #walkSpans(sharedFault: SpanFault | null): boolean {
    const reader = this.#reader;
    while (reader.at < reader.end) {
      const tag = reader.readTag();
      if (tag === childTag) {
        const end = this.#enter();
        this.#walkSpan(sharedFault);
        reader.end = end;
      } else reader.skip(tag);
      if (this.#isPauseDue()) return true;
    }
    return false;
  }

  /**
   * Checks the fields of the current message except its children, and returns their bytes in the order of the wire.
   * After a limit is exceeded, no more bytes are kept. This is a separate pass, because these fields may come after the
   * children.
   */
  *#takeEnvelope(table: TagTable): Generator<void, Uint8Array, void> {
    const reader = this.#reader;
    const pieces: Uint8Array[] = [];
    let pieceStart = reader.at;
    let pieceEnd = reader.at;
    let bytes = 0;
    for (;;) {
      while (this.#skipChildren()) yield;
      if (reader.at === reader.end) break;
      const fieldStart = reader.at;
      const tag = reader.readTag();
      reader.skip(tag);
      if (this.#isPauseDue()) yield;
      if (tag === oldScopeSpansTag && table === resourceSpansTable) continue;
      bytes += reader.at - fieldStart;
      // A resource or scope that is too large is rejected with all its spans, so the rest is not checked or kept.
      if (bytes > this.#limits.spanBytesMax) this.#checker.fault ??= 'shared-bytes';
      if (bytes > this.#limits.spanBytesMax || this.#checker.fault === 'fields') continue;
      this.#checker.check(table, fieldStart, reader.at);
      if (fieldStart !== pieceEnd) {
        if (pieceEnd > pieceStart) pieces.push(reader.bytes.subarray(pieceStart, pieceEnd));
        pieceStart = fieldStart;
      }
      pieceEnd = reader.at;
    }
    const last = pieceEnd > pieceStart ? reader.bytes.subarray(pieceStart, pieceEnd) : noBytes;
    return pieces.length === 0 ? last : concat([...pieces, last]);
  }

  /** Skips the children that come next. Returns true if a pause is due, and false at any other field or at the end. */
  #skipChildren(): boolean {
    const reader = this.#reader;
    while (reader.at < reader.end) {
      const { at } = reader;
      if (reader.readTag() !== childTag) {
        reader.at = at;
        return false;
      }
      reader.skip(childTag);
      if (this.#isPauseDue()) return true;
    }
    return false;
  }

  #walkSpan(sharedFault: SpanFault | null): void {
    const reader = this.#reader;
    const { at: start, end } = reader;
    reader.at = end;
    const fault = this.#faultUnseen(end - start) ?? this.#faultSeen(start, end, sharedFault);
    if (fault === null) this.#columns.add(this.#scopes.length, start, end, this.#scanner);
    else this.#reject(fault, fault === sharedFault);
    this.#position += 1;
  }

  /** Why a span must be rejected before its bytes are checked; null if they must be checked. */
  #faultUnseen(bytes: number): SpanFault | null {
    if (this.#position >= this.#limits.spansPerRequestMax) return 'spans-per-request';
    return bytes > this.#limits.spanBytesMax ? 'span-bytes' : null;
  }

  /** Checks the bytes of a span, and returns why it must be rejected; null if it has no fault. */
  #faultSeen(start: number, end: number, sharedFault: SpanFault | null): SpanFault | null {
    const limits = this.#limits;
    this.#checker.begin();
    this.#scanner.scan(start, end);
    const { traceIdAt, traceIdLength, spanIdAt, spanIdLength, attributes, events, links } = this.#scanner;
    if (attributes > limits.attributesMax) return 'attributes';
    if (events > limits.eventsMax) return 'events';
    if (links > limits.linksMax) return 'links';
    // The check stops after `fieldsMax` fields. An id may come after them, so it must not be reported as missing.
    if (this.#checker.fault === 'fields') return 'fields';
    if (traceIdLength !== traceIdBytes || this.#isZero(traceIdAt, traceIdBytes)) return 'trace-id';
    if (spanIdLength !== spanIdBytes || this.#isZero(spanIdAt, spanIdBytes)) return 'span-id';
    // Whatever else is wrong, nobody should correct it.
    if (this.#deleted?.has(this.#reader.bytes, traceIdAt) === true) return 'deleted';
    if (this.#checker.fault !== null) return this.#checker.fault;
    return sharedFault;
  }

  #reject(fault: SpanFault, isShared: boolean): void {
    this.#rejectedCount += 1;
    this.#byFault.set(fault, (this.#byFault.get(fault) ?? 0) + 1);
    this.#firstReason ??= `span ${this.#position}: ${this.#sentence(fault, isShared)}`;
  }

  #sentence(fault: SpanFault, isShared: boolean): string {
    const { traceIdAt, traceIdLength, spanIdLength } = this.#scanner;
    switch (fault) {
      case 'trace-id':
        if (traceIdLength === traceIdBytes) return 'trace id must not be all zero';
        return `trace id must be ${traceIdBytes} bytes, not ${traceIdLength}`;
      case 'span-id':
        if (spanIdLength === spanIdBytes) return 'span id must not be all zero';
        return `span id must be ${spanIdBytes} bytes, not ${spanIdLength}`;
      case 'deleted': {
        const { bytes } = this.#reader;
        const traceId = Buffer.from(bytes.buffer, bytes.byteOffset + traceIdAt, traceIdBytes).toString('hex');
        return `trace ${traceId} was deleted, so its spans are not stored any more`;
      }
      default: {
        const message = limitSentences[fault](this.#limits);
        return isShared && fault !== 'shared-bytes' ? `in its resource or scope ${message}` : message;
      }
    }
  }

  /** Limits resources and scopes: a request of only empty ones would cost more time than one full of spans. */
  #countEnvelope(): void {
    this.#envelopes += 1;
    const envelopesMax = 2 * this.#limits.spansPerRequestMax;
    if (this.#envelopes > envelopesMax)
      throw new WireError(
        `the request has more than ${envelopesMax} resources and scopes, send smaller batches`,
        this.#reader.at,
      );
  }

  /** The walk goes back to read the same bytes again. That must not put off a pause: many small resources would never pause. */
  #pauseBy(at: number): void {
    this.#pauseAt = Math.min(this.#pauseAt, at);
  }

  /** True if a pause is due: then the caller must yield. */
  #isPauseDue(): boolean {
    if (this.#reader.at < this.#pauseAt) return false;
    this.#pauseAt = this.#reader.at + pauseEveryBytes;
    return true;
  }

  #isZero(at: number, length: number): boolean {
    const bytes = this.#reader.bytes;
    for (let index = at; index < at + length; index += 1) if (bytes[index] !== 0) return false;
    return true;
  }

  /** Enters the length-delimited value at the cursor. Returns the old `end`, which the caller restores afterwards. */
  #enter(): number {
    const reader = this.#reader;
    const length = reader.readLength();
    const outerEnd = reader.end;
    reader.end = reader.at + length;
    return outerEnd;
  }
}

function concat(pieces: readonly Uint8Array[]): Uint8Array {
  const joined = new Uint8Array(pieces.reduce((sum, piece) => sum + piece.length, 0));
  let at = 0;
  for (const piece of pieces) {
    joined.set(piece, at);
    at += piece.length;
  }
  return joined;
}
