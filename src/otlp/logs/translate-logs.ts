/**
 * Converts an ExportLogsServiceRequest to a TracesData message of stored records (stored-record.ts), and validates the
 * result with `walkExport`, the validator for span exports. Records therefore have the same limits as spans, and
 * malformed protobuf rejects the whole request (rule C3 in docs/protocol.md). The limits that bound the cost of the
 * conversion itself are applied while reading.
 */
import type { LogPolicy } from '../../common/log-policy.ts';
import { KiB, nsPerMs } from '../../common/units.ts';
import { spanIdBytes, traceIdBytes } from '../constants.ts';
import { recordLimitMessages, type SpanLimits, type SpanRejectionReason } from '../span-limits.ts';
import * as spanTags from '../span-tags.ts';
import { type DeletedTraces, type WalkedExport, walkExport } from '../walk.ts';
import { WireWriter } from '../wire-writer.ts';
import { makeTag, WireError, WireReader, wireTypes } from '../wire.ts';
import { LogRecordFields } from './log-record-fields.ts';
import {
  bodyKey,
  missingSpanId,
  recordScopeMarker,
  severityKey,
  storedRecordTags,
  withoutRecordMarker,
} from './stored-record.ts';

/** `not-selected`: the record is valid, but `--logs` does not store records of its kind. */
export type RecordRejectionReason = SpanRejectionReason | 'not-selected';

export interface TranslateLogsOptions {
  readonly policy: Exclude<LogPolicy, 'off'>;
  readonly limits: SpanLimits;
  readonly deletedTraces: DeletedTraces | null;
  /** Stands in for the time of a record that has none. */
  readonly receivedAtMs: number;
  /** The servers whose `--logs` flag a rejection refers to. The default is `the nodes`. */
  readonly whereToSetLogsFlag?: string;
}

export interface TranslatedLogs {
  /** A TracesData message. `walked` locates its valid records. */
  readonly request: Uint8Array;
  readonly walked: WalkedExport;
  /** The records that the policy does not select. They are in neither `request` nor `walked.rejected`. */
  readonly unselected: {
    readonly count: number;
    /** How many of them have a trace ID, and would therefore be selected by the policy `all`. */
    readonly tracedCount: number;
    readonly firstMessage: string | null;
  };
}

/** Yields periodically. Throws WireError if the request is malformed. */
export const translateLogs = (logs: Uint8Array, options: TranslateLogsOptions): Generator<void, TranslatedLogs, void> =>
  new LogTranslator(logs, options).translate();

/**
 * Like `translateLogs`, but `request` is `logs` itself, and `walked` locates the original LogRecord messages and their
 * trace IDs in it. A logs export has the framing of a trace export, so it can then be split like one.
 */
export function* locateLogs(logs: Uint8Array, options: TranslateLogsOptions): Generator<void, TranslatedLogs, void> {
  const translator = new LogTranslator(logs, options);
  const { walked, unselected } = yield* translator.translate();
  const { sources, acceptedIndexes } = translator;
  for (const column of ['start', 'end', 'traceIdOffset'] as const)
    walked.spans[column].set(acceptedIndexes.map((index) => sources[column][index] as number));
  return { request: logs, walked: { ...walked, scopes: walked.scopes.map(withoutRecordMarker) }, unselected };
}

/** The limits that are applied while reading. */
type ReadLimit = 'spans-per-request' | 'span-bytes' | 'fields';

/** `resource_logs` of the request, and `scope_logs` and `log_records` of the two levels below it. */
const childTags = [1, 2, 2].map((field) => makeTag(field, wireTypes.bytes));
const scopeLevel = 2;
/** This field is dropped, because the walker would read spans from it (`legacyScopeSpans` in ../schema.ts). */
const legacyScopesField = 1000;
const yieldIntervalBytes = 64 * KiB;

const [bodyKeyBytes, severityKeyBytes] = [Buffer.from(bodyKey), Buffer.from(severityKey)];
const defaultEventNames = { exception: Buffer.from('exception'), other: Buffer.from('log') };
const [markerBytes, missingSpanIdBytes] = [Buffer.from(recordScopeMarker), Buffer.from(missingSpanId)];

class LogTranslator {
  /** For each translated record, its position among all records of the request, and its offsets there. */
  readonly sources: Record<'position' | 'start' | 'end' | 'traceIdOffset', number[]> = {
    position: [],
    start: [],
    end: [],
    traceIdOffset: [],
  };
  /** The index in `sources` of each valid record. */
  readonly acceptedIndexes: number[] = [];
  readonly #unselected = { count: 0, tracedCount: 0, firstMessage: null as string | null };
  readonly #rejections = new Map<ReadLimit, { count: number; readonly firstPosition: number }>();
  readonly #source: Buffer;
  readonly #reader: WireReader;
  readonly #writer = new WireWriter();
  readonly #fields: LogRecordFields;
  readonly #options: TranslateLogsOptions;
  readonly #receivedAtBytes = Buffer.alloc(8);
  #recordCount = 0;
  #envelopeCount = 0;
  #nextYieldOffset = yieldIntervalBytes;

  constructor(logs: Uint8Array, options: TranslateLogsOptions) {
    this.#source = Buffer.from(logs.buffer, logs.byteOffset, logs.length);
    this.#reader = new WireReader(logs);
    this.#fields = new LogRecordFields(this.#source);
    this.#options = options;
    this.#receivedAtBytes.writeBigUInt64LE(BigInt(Math.round(options.receivedAtMs)) * nsPerMs);
  }

  *translate(): Generator<void, TranslatedLogs, void> {
    yield* this.#translateMessage(0);
    const { limits, deletedTraces } = this.#options;
    const request = this.#writer.finish();
    const records = { positions: this.sources.position, acceptedIndexes: this.acceptedIndexes };
    const walked = yield* walkExport(request, limits, deletedTraces, records);
    const rejected = { ...walked.rejected, countsByReason: new Map(walked.rejected.countsByReason) };
    for (const [reason, { count, firstPosition }] of this.#rejections) {
      rejected.count += count;
      rejected.countsByReason.set(reason, (rejected.countsByReason.get(reason) ?? 0) + count);
      rejected.firstMessage ??= `log record ${firstPosition}: ${recordLimitMessages[reason](limits)}`;
    }
    return { request, walked: { ...walked, rejected }, unselected: this.#unselected };
  }

  /** Translates the message in the reader's range. Level 0 is the request, and level 2 a ScopeLogs. */
  *#translateMessage(level: number): Generator<void, void, void> {
    const [reader, writer] = [this.#reader, this.#writer];
    const childTag = childTags[level] as number;
    if (level === scopeLevel) writer.putRaw(markerBytes, 0, markerBytes.length);
    while (reader.offset < reader.end) {
      const fieldStart = reader.offset;
      const tag = reader.readTag();
      if (tag === childTag) {
        const length = reader.readLength();
        const outerEnd = reader.end;
        reader.end = reader.offset + length;
        if (level === scopeLevel) this.#translateRecord(childTag);
        else {
          this.#countEnvelope();
          const contentStart = writer.open(childTag);
          yield* this.#translateMessage(level + 1);
          writer.close(contentStart);
        }
        reader.offset = reader.end;
        reader.end = outerEnd;
      } else {
        if (tag >>> 3 === childTag >>> 3)
          throw new WireError(`field ${tag >>> 3} has unexpected wire type ${tag & 7}`, fieldStart);
        reader.skip(tag);
        if (level > 0 && tag >>> 3 !== legacyScopesField) writer.putRaw(this.#source, fieldStart, reader.offset);
      }
      if (reader.offset < this.#nextYieldOffset) continue;
      this.#nextYieldOffset = reader.offset + yieldIntervalBytes;
      yield;
    }
  }

  /** Counts a resource or scope. `walkExport` has the same limit, but runs only after the whole translation. */
  #countEnvelope(): void {
    const maxEnvelopes = 2 * this.#options.limits.spansPerRequestMax;
    this.#envelopeCount += 1;
    if (this.#envelopeCount > maxEnvelopes)
      throw new WireError(
        `the request has more than ${maxEnvelopes} resources and scopes: send smaller batches`,
        this.#reader.offset,
      );
  }

  #translateRecord(tag: number): void {
    const { offset: start, end } = this.#reader;
    const { spanBytesMax, spansPerRequestMax, fieldsMax } = this.#options.limits;
    const position = this.#recordCount;
    this.#recordCount += 1;
    if (position >= spansPerRequestMax) return this.#reject('spans-per-request', position);
    if (end - start > spanBytesMax) return this.#reject('span-bytes', position);
    if (!this.#fields.read(start, end, fieldsMax)) return this.#reject('fields', position);
    const reason = this.#explainUnselected();
    if (reason !== null) {
      this.#unselected.count += 1;
      if (this.#fields.traceId.length === traceIdBytes && !this.#fields.traceId.isUnset)
        this.#unselected.tracedCount += 1;
      this.#unselected.firstMessage ??= `log record ${position} ${reason}`;
      return;
    }
    this.sources.position.push(position);
    this.sources.start.push(start);
    this.sources.end.push(end);
    this.sources.traceIdOffset.push(this.#fields.traceId.start);
    const contentStart = this.#writer.open(tag);
    this.#writeRecord();
    this.#writer.close(contentStart);
  }

  #reject(reason: ReadLimit, position: number): void {
    const rejection = this.#rejections.get(reason);
    if (rejection === undefined) this.#rejections.set(reason, { count: 1, firstPosition: position });
    else rejection.count += 1;
  }

  /** Returns null if the policy selects the current record. */
  #explainUnselected(): string | null {
    const { traceId, spanId, eventName, eventNameAttribute, isException } = this.#fields;
    if (traceId.isUnset)
      return 'has no trace ID: Quorate stores only the records of a trace, regardless of --logs, so send other logs to a log backend';
    if (this.#options.policy === 'all') return null;
    const hint = `start ${this.#options.whereToSetLogsFlag ?? 'the nodes'} with --logs all to store every record that has a trace ID`;
    if (spanId.isUnset) return `has no span ID, or an invalid one: ${hint}`;
    const isEvent = eventName.length > 0 || eventNameAttribute.length > 0;
    return isEvent || isException ? null : `is neither an exception nor an event: ${hint}`;
  }

  #writeRecord(): void {
    const [writer, source, fields] = [this.#writer, this.#source, this.#fields];
    const { traceId, spanId, eventName, time, observedTime, severityNumber, flags, unknownFields, repeatNumber } =
      fields;
    writer.putBytes(spanTags.traceIdTag, source, traceId.start, traceId.end);
    if (spanId.isUnset) writer.putBytes(spanTags.spanIdTag, missingSpanIdBytes, 0, spanIdBytes);
    else writer.putBytes(spanTags.spanIdTag, source, spanId.start, spanId.end);
    if (eventName.length > 0) writer.putBytes(spanTags.nameTag, source, eventName.start, eventName.end);
    if (!severityNumber.isUnset) writer.putScalar(spanTags.kindTag, source, severityNumber.start, severityNumber.end);
    const startTime = time.isUnset ? observedTime : time;
    if (startTime.isUnset)
      writer.putScalar(spanTags.startTimeTag, this.#receivedAtBytes, 0, this.#receivedAtBytes.length);
    else writer.putScalar(spanTags.startTimeTag, source, startTime.start, startTime.end);
    if (!observedTime.isUnset) writer.putScalar(spanTags.endTimeTag, source, observedTime.start, observedTime.end);
    const eventStart = writer.open(spanTags.eventsTag);
    this.#writeEvent();
    writer.close(eventStart);
    if (!flags.isUnset) writer.putScalar(storedRecordTags.flags, source, flags.start, flags.end);
    if (unknownFields.length > 0) this.#writeConcatenated(storedRecordTags.unknownFields, unknownFields);
    if (!repeatNumber.isUnset)
      writer.putScalar(storedRecordTags.repeatNumber, source, repeatNumber.start, repeatNumber.end);
  }

  #writeEvent(): void {
    const [writer, source, fields] = [this.#writer, this.#source, this.#fields];
    const { time, eventName, eventNameAttribute, attributes, severityText, body, droppedAttributesCount } = fields;
    if (!time.isUnset) writer.putScalar(spanTags.eventTimeTag, source, time.start, time.end);
    const name = eventName.length > 0 ? eventName : eventNameAttribute;
    const defaultName = fields.isException ? defaultEventNames.exception : defaultEventNames.other;
    if (name.length > 0) writer.putBytes(storedRecordTags.eventName, source, name.start, name.end);
    else writer.putBytes(storedRecordTags.eventName, defaultName, 0, defaultName.length);
    for (let index = 0; index < attributes.length; index += 2)
      writer.putBytes(
        spanTags.eventAttributesTag,
        source,
        attributes[index] as number,
        attributes[index + 1] as number,
      );
    // If the client used one of these keys, write the attribute even without a value, so that the last attribute with
    // that key is never the client's.
    if (severityText.length > 0 || fields.hasSeverityAttribute) {
      const attributeStart = this.#openAttribute(severityKeyBytes);
      if (severityText.length > 0) {
        const valueStart = writer.open(spanTags.valueTag);
        writer.putBytes(spanTags.textTag, source, severityText.start, severityText.end);
        writer.close(valueStart);
      }
      writer.close(attributeStart);
    }
    if (body.length > 0 || fields.hasBodyAttribute) {
      const attributeStart = this.#openAttribute(bodyKeyBytes);
      if (body.length > 0) this.#writeConcatenated(spanTags.valueTag, body);
      writer.close(attributeStart);
    }
    if (!droppedAttributesCount.isUnset) {
      const { start, end } = droppedAttributesCount;
      writer.putScalar(storedRecordTags.eventDroppedAttributesCount, source, start, end);
    }
  }

  #openAttribute(key: Buffer): number {
    const contentStart = this.#writer.open(spanTags.eventAttributesTag);
    this.#writer.putBytes(spanTags.keyTag, key, 0, key.length);
    return contentStart;
  }

  /** Writes one field whose value is the concatenation of the ranges, which are pairs of start and end. */
  #writeConcatenated(tag: number, ranges: readonly number[]): void {
    const contentStart = this.#writer.open(tag);
    for (let index = 0; index < ranges.length; index += 2)
      this.#writer.putRaw(this.#source, ranges[index] as number, ranges[index + 1] as number);
    this.#writer.close(contentStart);
  }
}
