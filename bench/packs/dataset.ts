/** The spans that the packs benchmark stores: a recording, or the output of the project's generator. */
import { readFileSync } from 'node:fs';
import { zstdDecompressSync } from 'node:zlib';
import { nsPerMs, nsPerSecond } from '../../src/common/units.ts';
import { readFields, readFieldValues } from '../../src/otlp/encoded-fields.ts';
import { noSpanLimits } from '../../src/otlp/span-limits.ts';
import * as tags from '../../src/otlp/span-tags.ts';
import { type Scope, walkExportSync } from '../../src/otlp/walk.ts';
import { OtlpWorkload } from '../../test/support/otlp-workload.ts';
import { bytesField, messageField } from '../../test/support/protobuf-writer.ts';
import { SeededRandom } from '../../test/support/seeded-random.ts';
import { spansPerBatch } from '../load/load-messages.ts';

export interface SourceSpan {
  /** The encoded fields of the enclosing messages, in Latin-1 so that they can serve as keys. */
  readonly resource: string;
  readonly scope: string;
  readonly bytes: Buffer;
}

const generatedBatches = 128;
const lengthPrefixBytes = 4;

/** A recording is a zstd-compressed sequence of OTLP protobuf requests, each preceded by its length (u32, big-endian). */
function* readRecording(path: string): Generator<Buffer, void, void> {
  const recording = zstdDecompressSync(readFileSync(path));
  for (let offset = 0; offset < recording.length;) {
    const start = offset + lengthPrefixBytes;
    offset = start + recording.readUInt32BE(offset);
    yield recording.subarray(start, offset);
  }
}

function* generateRequests(): Generator<Buffer, void, void> {
  const workload = new OtlpWorkload({ seed: 52, batches: generatedBatches, spansPerBatch, startMs: Date.now() });
  for (let index = 0; index < generatedBatches; index += 1) yield workload.body(index);
}

/** Returns up to `maxSpans` spans, shifted in time so that the newest one ended a minute ago. */
export function loadSpans(recording: string | null, maxSpans: number): SourceSpan[] {
  const loaded: SourceSpan[] = [];
  for (const request of recording === null ? generateRequests() : readRecording(recording)) {
    const { spanCount, scopes, spans } = walkExportSync(request, noSpanLimits);
    const envelopes = scopes.map(toEnvelope);
    for (let row = 0; row < spanCount && loaded.length < maxSpans; row += 1) {
      const envelope = envelopes[spans.scope[row] as number] as ReturnType<typeof toEnvelope>;
      loaded.push({ ...envelope, bytes: request.subarray(spans.start[row], spans.end[row]) });
    }
    if (loaded.length === maxSpans) break;
  }
  const times = loaded.flatMap(({ bytes }) => findVariableFields(bytes).times.map((offset) => ({ bytes, offset })));
  const newestNs = times.reduce((newest, { bytes, offset }) => maxBigInt(newest, bytes.readBigUInt64LE(offset)), 0n);
  // Whole seconds preserve the precision of the timestamps, on which their compressed size depends.
  const shiftNs = ((BigInt(Date.now()) * nsPerMs - newestNs) / nsPerSecond - 60n) * nsPerSecond;
  for (const { bytes, offset } of times) shiftTime(bytes, offset, shiftNs);
  return loaded;
}

const toEnvelope = ({ resourceBytes, scopeBytes }: Scope): Omit<SourceSpan, 'bytes'> => ({
  resource: Buffer.from(resourceBytes).toString('latin1'),
  scope: Buffer.from(scopeBytes).toString('latin1'),
});

const maxBigInt = (a: bigint, b: bigint): bigint => (a > b ? a : b);

const shiftTime = (bytes: Buffer, offset: number, shiftNs: bigint): void =>
  void bytes.writeBigUInt64LE(BigInt.asUintN(64, bytes.readBigUInt64LE(offset) + shiftNs), offset);

/** Returns the offsets, relative to `base`, of the IDs and timestamps of a span. */
export function findVariableFields(span: Uint8Array, base = span): { ids: number[]; times: number[] } {
  const fields = readFields(span);
  const select = (...wanted: number[]): Uint8Array[] =>
    fields.filter(({ tag, value }) => wanted.includes(tag) && value.length > 0).map(({ value }) => value);
  const toOffset = ({ byteOffset }: Uint8Array): number => byteOffset - base.byteOffset;
  const eventTimes = select(tags.eventsTag).flatMap((event) => readFieldValues(event, tags.eventTimeTag));
  return {
    ids: select(tags.traceIdTag, tags.spanIdTag, tags.parentSpanIdTag).map(toOffset),
    times: [...select(tags.startTimeTag, tags.endTimeTag), ...eventTimes].map(toOffset),
  };
}

/** Groups the spans into export requests of the sizes that `drawSize` returns. */
export function encodeExports(spans: readonly SourceSpan[], drawSize: () => number): Buffer[] {
  const encodeGroups = (
    members: readonly SourceSpan[],
    by: 'resource' | 'scope',
    encodeChildren: (group: readonly SourceSpan[]) => Buffer[],
  ): Buffer[] =>
    Array.from(
      Map.groupBy(members, (span) => span[by]),
      ([envelope, group]) =>
        messageField(by === 'resource' ? 1 : 2, [Buffer.from(envelope, 'latin1'), ...encodeChildren(group)]),
    );
  const bodies: Buffer[] = [];
  for (let start = 0; start < spans.length;) {
    const batch = spans.slice(start, start + drawSize());
    start += batch.length;
    const resources = encodeGroups(batch, 'resource', (ofResource) =>
      encodeGroups(ofResource, 'scope', (ofScope) => ofScope.map(({ bytes }) => bytesField(2, bytes))),
    );
    bodies.push(Buffer.concat(resources));
  }
  return bodies;
}

/**
 * Repeats the exports, with different IDs in each pass. The last pass has the original timestamps, and each earlier one
 * is a second older. Attribute values repeat, which favors dictionaries, so do not measure sizes with several passes.
 */
export function* replayExports(bodies: readonly Buffer[], passCount: number): Generator<Buffer, void, void> {
  const templates = bodies.map((body) => {
    const { spanCount, spans } = walkExportSync(body, noSpanLimits);
    const locate = (_: unknown, row: number) =>
      findVariableFields(body.subarray(spans.start[row], spans.end[row]), body);
    const fields = Array.from({ length: spanCount }, locate);
    return { body, ids: fields.flatMap(({ ids }) => ids), times: fields.flatMap(({ times }) => times) };
  });
  for (let pass = 0; pass < passCount; pass += 1) {
    const mask = new SeededRandom(pass).uint32();
    const shiftNs = BigInt(pass + 1 - passCount) * nsPerSecond;
    for (const { body, ids, times } of templates) {
      const copy = Buffer.from(body);
      for (const offset of ids) copy.writeInt32LE(copy.readInt32LE(offset) ^ mask, offset);
      for (const offset of times) shiftTime(copy, offset, shiftNs);
      yield copy;
    }
  }
}
