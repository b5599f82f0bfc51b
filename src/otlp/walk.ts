/**
 * Walks an ExportTraceServiceRequest in its wire format. The walker validates every field in the schema and locates
 * each span, without building an object per span. The result points into the request, so the node stores the exact
 * bytes that the client sent, including unknown fields.
 *
 * Invariants of the result:
 * - Every span range and ID offset lies inside the request.
 * - Every span has a 16-byte trace ID and an 8-byte span ID, and neither is all zeros.
 * - `scopes` are in request order, and each has at least one span.
 *
 * Malformed protobuf anywhere throws, so nothing of the request is stored (rule C3 in docs/protocol.md). An invalid
 * span is rejected individually. UTF-8 is not validated, because strings are treated as bytes.
 */
import { KiB, MiB } from '../common/units.ts';
import { spanIdBytes, traceIdBytes } from './constants.ts';
import { legacyScopeSpans, resourceSpans, scopeSpans } from './schema.ts';
import { limitMessages, recordLimitMessages, type SpanRejectionReason, type SpanLimits } from './span-limits.ts';
import { SpanScanner } from './span-scanner.ts';
import { SpanTableBuilder, type SpanTable } from './span-table.ts';
import { StructureValidator, getTagTable, type TagTable } from './structure-validator.ts';
import { concatBytes, makeTag, WireError, WireReader, wireTypes } from './wire.ts';
import { listServiceNames } from './span-fields.ts';

export interface WalkedExport {
  /** The number of accepted spans, which is the number of rows of `spans` in use. */
  readonly spanCount: number;
  readonly rejected: {
    readonly count: number;
    /** Describes the first rejected span, identified by its zero-based position. Null if none was rejected. */
    readonly firstMessage: string | null;
    /** The number of rejected spans for each reason. A span with several violations counts under the first one. */
    readonly countsByReason: ReadonlyMap<SpanRejectionReason, number>;
  };
  readonly scopes: readonly Scope[];
  readonly spans: SpanTable;
}

/** The instrumentation scope and resource that all spans of a ScopeSpans message share. */
export interface Scope {
  /**
   * The raw bytes, including tags, of all fields of ResourceSpans except scope_spans and its legacy form. All scopes of
   * a resource share this object.
   */
  readonly resourceBytes: Uint8Array;
  /** The raw bytes, including tags, of all fields of ScopeSpans except spans. */
  readonly scopeBytes: Uint8Array;
}

/** Relates translated log records to the client's request. */
interface RecordMapping {
  /** The position of each record in that request. */
  readonly positions: readonly number[];
  /** The walker appends the index of each record that it accepts. */
  readonly acceptedIndexes: number[];
}

/** Tombstoned traces, whose spans are no longer accepted. */
export interface DeletedTraces {
  /** Tests the trace ID in bytes[offset, offset + 16). */
  has(bytes: Uint8Array, offset: number): boolean;
}

/**
 * Walks `request` without yielding.
 *
 * @throws WireError if the request is malformed.
 */
export function walkExportSync(
  request: Uint8Array,
  limits: SpanLimits,
  deletedTraces: DeletedTraces | null = null,
): WalkedExport {
  return runToCompletion(walkExport(request, limits, deletedTraces));
}

/** Runs a generator synchronously and returns its result. */
export function runToCompletion<Result>(job: Iterator<void, Result, void>): Result {
  for (;;) {
    const step = job.next();
    if (step.done === true) return step.value;
  }
}

/**
 * Walks `request`, yielding periodically, because 64 MiB of tiny fields takes seconds. Throws WireError if it is
 * malformed. `records` is set if the spans are translated log records.
 */
export function walkExport(
  request: Uint8Array,
  limits: SpanLimits,
  deletedTraces: DeletedTraces | null = null,
  records: RecordMapping | null = null,
): Generator<void, WalkedExport, void> {
  return new ExportWalker(request, limits, deletedTraces, records).walk();
}

const noBytes = new Uint8Array(0);
const noRejections: WalkedExport['rejected']['countsByReason'] = new Map();
/** The fields that hold the next level: field 1 of the request, and field 2 of ResourceSpans and of ScopeSpans. */
const resourceSpansTag = makeTag(1, wireTypes.bytes);
const childTag = makeTag(2, wireTypes.bytes);
const legacyScopeSpansTag = makeTag(legacyScopeSpans.number, wireTypes.bytes);

/** Bytes walked between yields. The walker never yields within a span, but the limits bound the time for one. */
const yieldIntervalBytes = 64 * KiB;

/** A request may always have this many bytes of scopes and resources, even if that exceeds `sharedRatioMax`. */
const minSharedBytesLimit = MiB;

/** A view takes far more memory than a small field, and a gateway does not limit the number of fields. */
const maxUnmergedPieces = 1_024;

const resourceTagTable = getTagTable(resourceSpans);
const scopeTagTable = getTagTable(scopeSpans);

class ExportWalker {
  readonly #reader: WireReader;
  readonly #validator: StructureValidator;
  readonly #scanner: SpanScanner;
  readonly #limits: SpanLimits;
  readonly #deletedTraces: DeletedTraces | null;
  readonly #records: RecordMapping | null;
  readonly #scopes: Scope[] = [];
  readonly #spanTable: SpanTableBuilder;
  /** The number of spans seen so far, accepted or not. */
  #spanIndex = 0;
  /** The number of envelopes (ResourceSpans and ScopeSpans messages) seen so far, including empty ones. */
  #envelopeCount = 0;
  /** The total size of the data that spans share: all scopes, each counted with its resource. */
  #sharedBytes = 0;
  #rejectedCount = 0;
  #firstRejectionMessage: string | null = null;
  #countsByReason: Map<SpanRejectionReason, number> | null = null;
  /** The offset in the request at which to yield next. */
  #nextYieldOffset = yieldIntervalBytes;

  constructor(
    request: Uint8Array,
    limits: SpanLimits,
    deletedTraces: DeletedTraces | null,
    records: RecordMapping | null,
  ) {
    this.#reader = new WireReader(request);
    this.#validator = new StructureValidator(request, limits);
    this.#scanner = new SpanScanner(request, this.#validator);
    this.#limits = limits;
    this.#deletedTraces = deletedTraces;
    this.#records = records;
    this.#spanTable = new SpanTableBuilder(request.length);
  }

  *walk(): Generator<void, WalkedExport, void> {
    const reader = this.#reader;
    while (reader.offset < reader.end) {
      const tag = reader.readTag();
      if (tag === resourceSpansTag) {
        const outerEnd = this.#enterMessage();
        yield* this.#walkResourceSpans();
        reader.end = outerEnd;
      } else if (tag >>> 3 === 1) throw new WireError(`field 1 has unexpected wire type ${tag & 7}`, reader.offset);
      else reader.skip(tag);
      if (this.#shouldYield()) yield;
    }
    return {
      spanCount: this.#spanTable.length,
      rejected: {
        count: this.#rejectedCount,
        firstMessage: this.#firstRejectionMessage,
        countsByReason: this.#countsByReason ?? noRejections,
      },
      scopes: this.#scopes,
      spans: this.#spanTable,
    };
  }

  *#walkResourceSpans(): Generator<void, void, void> {
    const reader = this.#reader;
    const start = reader.offset;
    this.#countEnvelope();
    this.#validator.reset();
    const resourceBytes = yield* this.#readEnvelopeFields(resourceTagTable);
    const resourceViolation = this.#validator.violation ?? this.#checkService(resourceBytes);
    const envelopeCountBefore = this.#envelopeCount;
    let scopesTag = childTag;
    reader.offset = start;
    this.#yieldNoLaterThan(start + yieldIntervalBytes);
    while (reader.offset < reader.end) {
      const tag = reader.readTag();
      if (tag === scopesTag) {
        const outerEnd = this.#enterMessage();
        yield* this.#walkScopeSpans(resourceBytes, resourceViolation);
        reader.end = outerEnd;
      } else reader.skip(tag);
      if (this.#shouldYield()) yield;
      if (reader.offset === reader.end && this.#envelopeCount === envelopeCountBefore && scopesTag === childTag) {
        // Fall back to the legacy field only if the resource has no scope_spans.
        scopesTag = legacyScopeSpansTag;
        reader.offset = start;
        this.#yieldNoLaterThan(start + yieldIntervalBytes);
      }
    }
  }

  /** Checks every `service.name` of a resource, because other tools may not use the last occurrence as Quorate does. */
  #checkService(resourceBytes: Uint8Array): SpanRejectionReason | null {
    const { writableServices } = this.#limits;
    if (writableServices === undefined) return null;
    const names = listServiceNames(resourceBytes);
    return (names.length === 0 ? [''] : names).every((name) => writableServices.has(name)) ? null : 'forbidden-service';
  }

  *#walkScopeSpans(
    resourceBytes: Uint8Array,
    resourceViolation: SpanRejectionReason | null,
  ): Generator<void, void, void> {
    const reader = this.#reader;
    const start = reader.offset;
    this.#countEnvelope();
    this.#validator.reset();
    const scopeBytes = yield* this.#readEnvelopeFields(scopeTagTable);
    const sharedViolation =
      resourceViolation ?? this.#validator.violation ?? this.#checkSharedSize(resourceBytes.length + scopeBytes.length);
    const spanCountBefore = this.#spanTable.length;
    reader.offset = start;
    this.#yieldNoLaterThan(start + yieldIntervalBytes);
    while (this.#walkSpans(sharedViolation)) yield;
    if (this.#spanTable.length === spanCountBefore) return;
    this.#scopes.push({ resourceBytes, scopeBytes });
    this.#sharedBytes += resourceBytes.length + scopeBytes.length;
  }

  /**
   * Returns the limit that a resource and scope of this combined size would exceed, or null. A block stores both even
   * for a single span.
   */
  #checkSharedSize(combinedBytes: number): SpanRejectionReason | null {
    const { spanBytesMax, sharedRatioMax } = this.#limits;
    if (combinedBytes > spanBytesMax) return 'shared-bytes';
    const maxBytes = Math.max(minSharedBytesLimit, sharedRatioMax * this.#reader.bytes.length);
    return this.#sharedBytes + combinedBytes > maxBytes ? 'shared-ratio' : null;
  }

  /**
   * Walks the spans of the current scope. Returns true if the caller should yield and call again, and false after the
   * last span. This is the hot loop, so it is not a generator.
   */
  #walkSpans(sharedViolation: SpanRejectionReason | null): boolean {
    const reader = this.#reader;
    while (reader.offset < reader.end) {
      const tag = reader.readTag();
      if (tag === childTag) {
        const outerEnd = this.#enterMessage();
        this.#walkSpan(sharedViolation);
        reader.end = outerEnd;
      } else reader.skip(tag);
      if (this.#shouldYield()) return true;
    }
    return false;
  }

  /**
   * Validates the fields of the current message other than its children, and returns their bytes in wire order. Stops
   * collecting once a limit is exceeded. This is a separate pass, because these fields may follow the children.
   */
  *#readEnvelopeFields(table: TagTable): Generator<void, Uint8Array, void> {
    const reader = this.#reader;
    const pieces: Uint8Array[] = [];
    let mergedPieceCount = 0;
    let pieceStart = reader.offset;
    let pieceEnd = reader.offset;
    let envelopeBytes = 0;
    for (;;) {
      while (this.#skipChildren()) yield;
      if (reader.offset === reader.end) break;
      const fieldStart = reader.offset;
      const tag = reader.readTag();
      reader.skip(tag);
      if (this.#shouldYield()) yield;
      if (tag === legacyScopeSpansTag && table === resourceTagTable) continue;
      envelopeBytes += reader.offset - fieldStart;
      // An oversized resource or scope is rejected with all its spans, so the rest is neither validated nor kept.
      if (envelopeBytes > this.#limits.spanBytesMax) this.#validator.violation ??= 'shared-bytes';
      if (envelopeBytes > this.#limits.spanBytesMax || this.#validator.violation === 'fields') continue;
      this.#validator.validate(table, fieldStart, reader.offset);
      if (fieldStart !== pieceEnd) {
        if (pieceEnd > pieceStart) pieces.push(reader.bytes.subarray(pieceStart, pieceEnd));
        if (pieces.length - mergedPieceCount === maxUnmergedPieces)
          mergedPieceCount = pieces.push(concatBytes(pieces.splice(mergedPieceCount)));
        pieceStart = fieldStart;
      }
      pieceEnd = reader.offset;
    }
    const lastPiece = pieceEnd > pieceStart ? reader.bytes.subarray(pieceStart, pieceEnd) : noBytes;
    return pieces.length === 0 ? lastPiece : concatBytes([...pieces, lastPiece]);
  }

  /**
   * Skips consecutive children. Returns true if the caller should yield, and false at any other field or at the end.
   */
  #skipChildren(): boolean {
    const reader = this.#reader;
    while (reader.offset < reader.end) {
      const { offset } = reader;
      if (reader.readTag() !== childTag) {
        reader.offset = offset;
        return false;
      }
      reader.skip(childTag);
      if (this.#shouldYield()) return true;
    }
    return false;
  }

  #walkSpan(sharedViolation: SpanRejectionReason | null): void {
    const reader = this.#reader;
    const { offset: start, end } = reader;
    reader.offset = end;
    const reason = this.#checkBeforeScan(end - start) ?? this.#scanAndCheckSpan(start, end, sharedViolation);
    if (reason === null) {
      this.#spanTable.add(this.#scopes.length, start, end, this.#scanner);
      this.#records?.acceptedIndexes.push(this.#spanIndex);
    } else this.#reject(reason, reason === sharedViolation);
    this.#spanIndex += 1;
  }

  /** Checks the limits that do not require reading the span. Returns the rejection reason, or null. */
  #checkBeforeScan(spanBytes: number): SpanRejectionReason | null {
    if (this.#spanIndex >= this.#limits.spansPerRequestMax) return 'spans-per-request';
    return spanBytes > this.#limits.spanBytesMax ? 'span-bytes' : null;
  }

  /** Validates the bytes of a span. Returns the rejection reason, or null. */
  #scanAndCheckSpan(
    start: number,
    end: number,
    sharedViolation: SpanRejectionReason | null,
  ): SpanRejectionReason | null {
    const limits = this.#limits;
    this.#validator.reset();
    this.#scanner.scan(start, end);
    const { traceIdOffset, traceIdLength, spanIdOffset, spanIdLength, attributeCount, eventCount, linkCount } =
      this.#scanner;
    if (attributeCount > limits.attributesMax) return 'attributes';
    if (eventCount > limits.eventsMax) return 'events';
    if (linkCount > limits.linksMax) return 'links';
    // Validation stops after `fieldsMax` fields. An ID may come later, so it must not be reported as missing.
    if (this.#validator.violation === 'fields') return 'fields';
    if (traceIdLength !== traceIdBytes || this.#isZero(traceIdOffset, traceIdBytes)) return 'trace-id';
    if (spanIdLength !== spanIdBytes || this.#isZero(spanIdOffset, spanIdBytes)) return 'span-id';
    // A deleted trace takes precedence over the remaining violations, because fixing them would not get the span
    // accepted.
    if (this.#deletedTraces?.has(this.#reader.bytes, traceIdOffset) === true) return 'deleted';
    if (this.#validator.violation !== null) return this.#validator.violation;
    return sharedViolation;
  }

  #reject(reason: SpanRejectionReason, isShared: boolean): void {
    this.#rejectedCount += 1;
    this.#countsByReason ??= new Map();
    this.#countsByReason.set(reason, (this.#countsByReason.get(reason) ?? 0) + 1);
    if (this.#firstRejectionMessage !== null) return;
    const position = this.#records?.positions[this.#spanIndex];
    const subject = position === undefined ? `span ${this.#spanIndex}` : `log record ${position}`;
    this.#firstRejectionMessage = `${subject}: ${this.#formatRejection(reason, isShared)}`;
  }

  #formatRejection(reason: SpanRejectionReason, isShared: boolean): string {
    const { traceIdOffset, traceIdLength, spanIdLength } = this.#scanner;
    const isRecord = this.#records !== null;
    switch (reason) {
      case 'trace-id':
        if (traceIdLength === traceIdBytes) return 'trace ID must not be all zeros';
        return `trace ID must be ${traceIdBytes} bytes, got ${traceIdLength}`;
      case 'span-id':
        if (spanIdLength === spanIdBytes) return 'span ID must not be all zeros';
        return `span ID must be ${spanIdBytes} bytes, got ${spanIdLength}`;
      case 'deleted': {
        const { bytes } = this.#reader;
        const traceId = Buffer.from(bytes.buffer, bytes.byteOffset + traceIdOffset, traceIdBytes).toString('hex');
        return `trace ${traceId} was deleted, so its ${isRecord ? 'log records' : 'spans'} are no longer accepted`;
      }
      default: {
        const message = (isRecord ? recordLimitMessages : limitMessages)[reason](this.#limits);
        return isShared && reason !== 'shared-bytes' && reason !== 'forbidden-service'
          ? `in its resource or scope, ${message}`
          : message;
      }
    }
  }

  /**
   * Limits the number of resources and scopes: a request of empty ones would otherwise take longer than one full of
   * spans.
   */
  #countEnvelope(): void {
    this.#envelopeCount += 1;
    const maxEnvelopes = 2 * this.#limits.spansPerRequestMax;
    if (this.#envelopeCount > maxEnvelopes)
      throw new WireError(
        `the request has more than ${maxEnvelopes} resources and scopes: send smaller batches`,
        this.#reader.offset,
      );
  }

  /**
   * Called after rewinding the reader, which must not postpone the next yield. Otherwise a request of many small
   * resources would never yield.
   */
  #yieldNoLaterThan(offset: number): void {
    this.#nextYieldOffset = Math.min(this.#nextYieldOffset, offset);
  }

  /** If this returns true, the caller must yield, because the offset for the next yield has already been advanced. */
  #shouldYield(): boolean {
    if (this.#reader.offset < this.#nextYieldOffset) return false;
    this.#nextYieldOffset = this.#reader.offset + yieldIntervalBytes;
    return true;
  }

  #isZero(offset: number, length: number): boolean {
    const bytes = this.#reader.bytes;
    for (let index = offset; index < offset + length; index += 1) if (bytes[index] !== 0) return false;
    return true;
  }

  /**
   * Narrows the reader to the length-delimited value at the cursor. Returns the previous `end`, which the caller must
   * restore.
   */
  #enterMessage(): number {
    const reader = this.#reader;
    const length = reader.readLength();
    const outerEnd = reader.end;
    reader.end = reader.offset + length;
    return outerEnd;
  }
}
