/**
 * Generates OpenTelemetry log records, and recognizes them in stored bytes independently of the product's parser. The
 * ID of a record is its event name. The name is 8 bytes, like a span ID, so the checkers can track records and spans in
 * the same way.
 */
import { bytesField, fixed64Field, messageField } from '../support/protobuf-writer.ts';
import { encodeAttribute } from '../support/shop-model.ts';
import { parseTraceKey } from '../support/trace-keys.ts';
import type { ExportRequest } from './export-request.ts';
import { countedServices } from './counted-spans.ts';
import { epochMs } from './platform/clock.ts';
import type { SimRandom } from './platform/random.ts';

const idBytes = 8;
const namePrefix = 'ev:';
/** Log records are stored as Span messages, with the event name in `name` (field 5), directly after the span ID. */
const storedNameHeader = Buffer.of(0x2a, idBytes);
const storedNamePrefix = Buffer.concat([storedNameHeader, Buffer.from(namePrefix)]);

const secondNs = 1_000_000_000n;
/** `createSmallExport` starts its spans within a second of this time. */
const spanStartNs = 1_750_000_000n * secondNs;
/**
 * Record timestamps: before the span, during it, and much later, in a minute whose span counts are verified (Q6 in
 * invariants.ts).
 */
const recordTimesNs = [spanStartNs - 30n * secondNs, spanStartNs + secondNs / 2n, BigInt(epochMs / 1_000) * secondNs];

/** Returns the ID of the record whose span ID is at `spanIdOffset`, or null if the message there is a span. */
export function readRecordId(bytes: Buffer, spanIdOffset: number): string | null {
  const offset = spanIdOffset + idBytes;
  if (!bytes.subarray(offset, offset + storedNamePrefix.length).equals(storedNamePrefix)) return null;
  return bytes.toString('hex', offset + storedNameHeader.length, offset + storedNameHeader.length + idBytes);
}

export class RecordGenerator {
  readonly #random: SimRandom;
  /** The span of each record, by record ID. */
  readonly #spanIds = new Map<string, string>();

  constructor(random: SimRandom) {
    this.#random = random;
  }

  getSpanId(recordId: string): string | undefined {
    return this.#spanIds.get(recordId);
  }

  /** Creates an export of records that belong to some of the given spans. Some are too large for a single block. */
  createExport(traceKey: string, spanIds: readonly string[]): ExportRequest {
    const random = this.#random;
    const traceId = Buffer.from(parseTraceKey(traceKey).traceId, 'hex');
    const recordIds: string[] = [];
    const records = Array.from({ length: random.below(24) === 0 ? 40 : 1 + random.below(3) }, () => {
      const name = namePrefix + String(this.#spanIds.size).padStart(idBytes - namePrefix.length, '0');
      const [recordId, spanId] = [Buffer.from(name).toString('hex'), random.pick(spanIds)];
      this.#spanIds.set(recordId, spanId);
      recordIds.push(recordId);
      return messageField(2, [
        fixed64Field(1, random.pick(recordTimesNs)),
        messageField(5, [bytesField(1, 'a message')]),
        encodeAttribute(6, 'record', recordId),
        bytesField(9, traceId),
        bytesField(10, Buffer.from(spanId, 'hex')),
        bytesField(12, name),
      ]);
    });
    const resource = messageField(1, [encodeAttribute(1, 'service.name', random.pick(countedServices))]);
    const body = messageField(1, [resource, messageField(2, records)]);
    return { trace: traceKey, body, spanIds: recordIds, contents: 'records' };
  }
}
