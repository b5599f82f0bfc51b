/**
 * Generates log records, and recognizes them in stored bytes independently of the product's parser. The ID of a record
 * is its event name, which is as long as a span ID, so the checkers track records as they track spans.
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
/** A stored record is a Span message in which the event name (field 5) directly follows the span ID. */
const storedNameHeader = Buffer.of(0x2a, idBytes);
const storedNamePrefix = Buffer.concat([storedNameHeader, Buffer.from(namePrefix)]);

const secondNs = 1_000_000_000n;
/** `createSmallExport` starts its spans within a second of this time. */
const spanStartNs = 1_750_000_000n * secondNs;
/** Before the span, during it, and much later, in a minute whose spans are counted (invariant Q6). */
const recordTimesNs = [spanStartNs - 30n * secondNs, spanStartNs + secondNs / 2n, BigInt(epochMs / 1_000) * secondNs];

/** Returns the ID of the record whose span ID is at `spanIdOffset`, or null if that ID is a span's own. */
export function readRecordId(bytes: Buffer, spanIdOffset: number): string | null {
  const offset = spanIdOffset + idBytes;
  if (!bytes.subarray(offset, offset + storedNamePrefix.length).equals(storedNamePrefix)) return null;
  return bytes.toString('hex', offset + storedNameHeader.length, offset + storedNameHeader.length + idBytes);
}

export const containsRecords = ({ buffer, byteOffset, length }: Uint8Array): boolean =>
  Buffer.from(buffer, byteOffset, length).includes(storedNamePrefix);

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
  createExport(trace: string, spanIds: readonly string[]): ExportRequest {
    const random = this.#random;
    const traceId = Buffer.from(parseTraceKey(trace).traceId, 'hex');
    const recordIds: string[] = [];
    const records = Array.from({ length: random.below(24) === 0 ? 40 : 1 + random.below(3) }, () => {
      const name = namePrefix + String(this.#spanIds.size).padStart(idBytes - namePrefix.length, '0');
      const [recordId, spanId] = [Buffer.from(name).toString('hex'), random.pick(spanIds)];
      this.#spanIds.set(recordId, spanId);
      recordIds.push(recordId);
      return messageField(2, [
        ...[fixed64Field(1, random.pick(recordTimesNs)), messageField(5, [bytesField(1, 'a message')])],
        encodeAttribute(6, 'record', recordId),
        ...[bytesField(9, traceId), bytesField(10, Buffer.from(spanId, 'hex')), bytesField(12, name)],
      ]);
    });
    const resource = messageField(1, [encodeAttribute(1, 'service.name', random.pick(countedServices))]);
    const body = messageField(1, [resource, messageField(2, records)]);
    return { trace, body, spanIds: recordIds, contents: 'records' };
  }
}
