/**
 * The time and level of every span event, including log records that were joined to their spans. Messages can be large,
 * so they are decoded only when they are displayed.
 */
import { severityKey, severityLevelKey } from '../../../src/otlp/logs/stored-record.ts';
import { isExceptionEvent } from '../../../src/otlp/span-outcome.ts';
import { eventAttributesTag, eventNameTag, eventsTag, eventTimeTag } from '../../../src/otlp/span-tags.ts';
import { WireReader } from '../../../src/otlp/wire.ts';
import { findLastField, scanFields } from '../protobuf-fields.ts';
import { field1Tag, field2Tag, type SpanColumnTable, type SpanEnvelope } from '../span-columns.ts';
import { StringTable } from '../string-table.ts';

/** In ascending order of importance. */
export const eventLevels = { info: 0, warning: 1, error: 2, exception: 3 } as const;

export interface EventColumns {
  /** The events of a span have the indexes [`firstEvent[span]`, `firstEvent[span + 1]`), in their stored order. */
  readonly firstEvent: Uint32Array;
  /** Relative to the span's start, so that a clock skew adjustment also moves the events. 0 if the time is missing. */
  readonly eventOffsetNs: Float64Array;
  readonly eventLevel: Uint8Array;
  /** The number of exceptions of each span. */
  readonly exceptionCount: Uint32Array;
}

export function buildEventColumns(columns: SpanColumnTable, originNs: bigint, startNs: Float64Array): EventColumns {
  const { envelope, start, end, eventCount } = columns.arrays;
  const totalCount = eventCount.reduce((sum, count) => sum + count, 0);
  const firstEvent = new Uint32Array(columns.count + 1);
  const exceptionCount = new Uint32Array(columns.count);
  const eventOffsetNs = new Float64Array(totalCount);
  const eventLevel = new Uint8Array(totalCount);
  const strings = new StringTable();
  for (let span = 0, event = 0; span < columns.count; span += 1) {
    const { page } = columns.envelopes[envelope[span] as number] as SpanEnvelope;
    if (eventCount[span] !== 0)
      for (const range of scanFields(new WireReader(page, start[span], end[span]), eventsTag)) {
        const timeNs = readTimeNs(new WireReader(page, ...range));
        eventOffsetNs[event] = timeNs === 0n ? 0 : Number(timeNs - originNs) - (startNs[span] as number);
        eventLevel[event] = readLevel(page, range, strings);
        if (eventLevel[event] === eventLevels.exception) exceptionCount[span] = (exceptionCount[span] as number) + 1;
        event += 1;
      }
    firstEvent[span + 1] = event;
  }
  return { firstEvent, eventOffsetNs, eventLevel, exceptionCount };
}

function readTimeNs(reader: WireReader): bigint {
  let timeNs = 0n;
  while (reader.offset < reader.end) {
    const tag = reader.readTag();
    if (tag === eventTimeTag) {
      reader.readFixed64();
      timeNs = (BigInt(reader.high) << 32n) | BigInt(reader.low);
    } else reader.skip(tag);
  }
  return timeNs;
}

type ByteRange = readonly [start: number, end: number];

function readLevel(page: Uint8Array, event: ByteRange, strings: StringTable): number {
  const findField = (range: ByteRange, tag: number): ByteRange => findLastField(new WireReader(page, ...range), tag);
  const readString = (range: ByteRange, tag: number): string =>
    strings.values[strings.intern(page, ...findField(range, tag))] as string;
  const attributes = Array.from(
    scanFields(new WireReader(page, ...event), eventAttributesTag),
    (range): [string, string] => {
      const key = readString(range, field1Tag);
      return [
        key,
        key === severityKey || key === severityLevelKey ? readString(findField(range, field2Tag), field1Tag) : '',
      ];
    },
  );
  if (isExceptionEvent({ name: readString(event, eventNameTag), attributes })) return eventLevels.exception;
  const hasSeverity = (pattern: RegExp): boolean => attributes.some(([, severity]) => pattern.test(severity));
  if (hasSeverity(/^(?:err|fatal|crit|severe)/i)) return eventLevels.error;
  return hasSeverity(/^warn/i) ? eventLevels.warning : eventLevels.info;
}
