/**
 * Distinguishes the equal log records of one export from a retry of that export (rule C8 in docs/protocol.md). Readers
 * merge equal records, so the second, third and later copies within an export get the repeat numbers 1, 2 and so on.
 *
 * Invariants:
 * - A record's number depends only on the equal records before it. A retry therefore stores the same records, even if
 *   a gateway filters or splits it differently.
 * - A record that arrives with a number keeps it, unless an equal record of the export already has that number.
 */
import { KiB } from '../../common/units.ts';
import { crc32, sha256Hex } from '../../platform/digest.ts';
import { decodeLatin1, readFieldValues } from '../encoded-fields.ts';
import type { ExportWithSpans } from '../redaction/redactor.ts';
import { eventAttributesTag, eventsTag, keyTag } from '../span-tags.ts';
import type { Scope } from '../walk.ts';
import { putBytes, putVarint, WireReader } from '../wire.ts';
import { storedRecordTags } from './stored-record.ts';

const yieldIntervalBytes = 64 * KiB;
/** A one-byte tag and a 32-bit varint. */
const maxNumberFieldBytes = 6;
/** The semantic conventions define records with the same value of this attribute as duplicates. */
const uidKey = 'log.record.uid';

/** Returns the export with repeat numbers. Call it after redaction, which can make records equal. Yields periodically. */
export function* numberRepeats(records: ExportWithSpans): Generator<void, ExportWithSpans, void> {
  const { request, walked } = records;
  const { spanCount, spans, scopes } = walked;
  const reader = new WireReader(request);
  const numbers = new Uint32Array(spanCount);
  /** Where each record ends without its number, which is its last field. */
  const contentEnds = spans.end.slice(0, spanCount);
  const getContent = (row: number): Uint8Array => request.subarray(spans.start[row], contentEnds[row]);
  const allocator = new RepeatAllocator();
  const allocate = (row: number): number =>
    allocator.allocate(scopes[spans.scope[row] as number] as Scope, getContent(row), numbers[row] as number);
  // Most records are unique, and a checksum proves that. The value is null once the first row has been allocated.
  const firstRowByChecksum = new Map<number, number | null>();
  let hasChanged = false;
  let nextYieldOffset = yieldIntervalBytes;
  for (let row = 0; row < spanCount; row += 1) {
    reader.offset = spans.start[row] as number;
    reader.end = spans.end[row] as number;
    while (reader.offset < reader.end) {
      const tag = reader.readTag();
      if (tag === storedRecordTags.repeatNumber) {
        contentEnds[row] = reader.offset - 1;
        numbers[row] = reader.readUint32();
      } else reader.skip(tag);
    }
    const checksum = crc32(getContent(row)) | 0;
    const firstRow = firstRowByChecksum.get(checksum);
    firstRowByChecksum.set(checksum, firstRow === undefined ? row : null);
    if (firstRow !== undefined) {
      if (firstRow !== null) allocate(firstRow);
      const number = allocate(row);
      hasChanged ||= number !== numbers[row];
      numbers[row] = number;
    }
    if (reader.end < nextYieldOffset) continue;
    nextYieldOffset = reader.end + yieldIntervalBytes;
    yield;
  }
  return hasChanged ? yield* writeNumbers(records, contentEnds, numbers) : records;
}

class RepeatAllocator {
  /** One entry for each set of equal records. It is null if they have a `uidKey`. */
  readonly #groups = new Map<string, { readonly used: Set<number>; lowestUnused: number } | null>();
  /** Ensures that a large resource is hashed once, and not once per record. */
  readonly #sharedDigests = new Map<Uint8Array, string>();

  /** Returns `preferred` if no equal record has that number, and otherwise the lowest unused one. */
  allocate({ resourceBytes, scopeBytes }: Scope, content: Uint8Array, preferred: number): number {
    const key = this.#hashShared(resourceBytes) + this.#hashShared(scopeBytes) + sha256Hex(content);
    let group = this.#groups.get(key);
    if (group === undefined)
      this.#groups.set(key, (group = hasUid(content) ? null : { used: new Set(), lowestUnused: 0 }));
    if (group === null) return preferred;
    const number = group.used.has(preferred) ? group.lowestUnused : preferred;
    group.used.add(number);
    while (group.used.has(group.lowestUnused)) group.lowestUnused += 1;
    return number;
  }

  #hashShared(bytes: Uint8Array): string {
    let digest = this.#sharedDigests.get(bytes);
    if (digest === undefined) this.#sharedDigests.set(bytes, (digest = sha256Hex(bytes)));
    return digest;
  }
}

const hasUid = (record: Uint8Array): boolean =>
  decodeLatin1(record).includes(uidKey) &&
  readFieldValues(record, eventsTag)
    .flatMap((event) => readFieldValues(event, eventAttributesTag))
    .some((attribute) => readFieldValues(attribute, keyTag).some((key) => decodeLatin1(key) === uidKey));

/** Copies the records into a new buffer, each followed by its number unless that is 0. */
function* writeNumbers(
  { request, walked }: ExportWithSpans,
  contentEnds: Uint32Array,
  numbers: Uint32Array,
): Generator<void, ExportWithSpans, void> {
  const { spanCount, spans } = walked;
  const output = new Uint8Array(request.length + spanCount * maxNumberFieldBytes);
  const createColumn = (): Uint32Array => new Uint32Array(spanCount);
  const moved = {
    start: createColumn(),
    end: createColumn(),
    traceIdOffset: createColumn(),
    spanIdOffset: createColumn(),
  };
  let offset = 0;
  let nextYieldOffset = yieldIntervalBytes;
  for (const [row, number] of numbers.entries()) {
    const shift = offset - (spans.start[row] as number);
    moved.start[row] = offset;
    moved.traceIdOffset[row] = (spans.traceIdOffset[row] as number) + shift;
    moved.spanIdOffset[row] = (spans.spanIdOffset[row] as number) + shift;
    offset = putBytes(output, offset, request.subarray(spans.start[row], contentEnds[row]));
    if (number > 0) offset = putVarint(output, putVarint(output, offset, storedRecordTags.repeatNumber), number);
    moved.end[row] = offset;
    if (offset < nextYieldOffset) continue;
    nextYieldOffset = offset + yieldIntervalBytes;
    yield;
  }
  return { request: output, walked: { ...walked, spans: { ...spans, ...moved } } };
}
