/**
 * Generates OTLP protobuf exports: realistic batches for benchmarks, and small single-trace exports for correctness
 * tests. The same seed gives the same bytes.
 *
 * A workload is unbounded. Its batches are encoded once, and each later round patches in new IDs and timestamps, so no
 * span is sent twice and the load generator stays cheap.
 */
import { bytesField, bytesHeader, fixed32Field, fixed64Field, messageField, varintField } from './protobuf-writer.ts';
import type { EncodedProtobuf } from './protobuf-writer.ts';
import { SeededRandom } from './seeded-random.ts';
import { encodeAttribute, spanKindCodes, createShopServices } from './shop-model.ts';
import type { Service } from './shop-model.ts';

const traceIdBytes = 16;
const spanIdBytes = 8;
/**
 * A span starts with its trace ID and span ID. Their offsets differ by the length of the trace ID, plus the tag byte
 * and length byte of the span ID.
 */
const spanIdDistanceBytes = traceIdBytes + 2;
const nsPerMs = 1_000_000;
/** The number of traces that are interleaved at any time. */
const concurrentTraces = 120;

/** The byte offsets of the values that change in each round. */
interface PatchOffsets {
  /** The trace ID of each span. */
  readonly spanOffsets: number[];
  /** The trace IDs of links. */
  readonly traceIdOffsets: number[];
  /** The span IDs of parents and links. */
  readonly spanIdOffsets: number[];
  /** Timestamps, as little-endian unsigned 64-bit nanoseconds. */
  readonly timeOffsets: number[];
}

interface Batch extends PatchOffsets {
  readonly bytes: Buffer;
}

export interface WorkloadOptions {
  readonly seed: number;
  /** The number of pre-encoded batches in one round. */
  readonly batches: number;
  readonly spansPerBatch: number;
  /** The Unix time at which the first trace starts. */
  readonly startMs: number;
}

export class OtlpWorkload {
  readonly spansPerBatch: number;
  readonly #batches: Batch[];
  readonly #seed: number;
  readonly #roundMs: number;

  constructor({ seed, batches, spansPerBatch, startMs }: WorkloadOptions) {
    this.#seed = seed;
    this.spansPerBatch = spansPerBatch;
    // Space the timestamps as if 20,000 spans arrived per second, so that the store sees realistic time ranges.
    this.#roundMs = (batches * spansPerBatch) / 20;
    this.#batches = generateBatches(new SeededRandom(seed), batches, spansPerBatch, startMs, this.#roundMs);
  }

  /** The average size of a batch. */
  get averageBytes(): number {
    return this.#batches.reduce((sum, batch) => sum + batch.bytes.length, 0) / this.#batches.length;
  }

  /** Returns the body of export `index`, which can be any non-negative integer. The caller owns the buffer. */
  body(index: number): Buffer {
    const { batch, round } = this.#locate(index);
    const bytes = Buffer.from(batch.bytes);
    if (round === 0) return bytes;
    const view = new DataView(bytes.buffer, bytes.byteOffset, bytes.length);
    const { trace, span } = this.#computeMasks(round);
    for (const offset of batch.spanOffsets) {
      applyMask(view, offset, trace);
      applyMask(view, offset + spanIdDistanceBytes, span);
    }
    for (const offset of batch.traceIdOffsets) applyMask(view, offset, trace);
    for (const offset of batch.spanIdOffsets) applyMask(view, offset, span);
    const shiftNs = BigInt(Math.round(this.#roundMs * round)) * BigInt(nsPerMs);
    const low = Number(shiftNs & 0xffff_ffffn);
    const high = Number(shiftNs >> 32n);
    for (const offset of batch.timeOffsets) {
      const sum = view.getUint32(offset, true) + low;
      view.setUint32(offset, sum, true);
      view.setUint32(offset + 4, view.getUint32(offset + 4, true) + high + (sum > 0xffff_ffff ? 1 : 0), true);
    }
    return bytes;
  }

  /** Returns the IDs of one span of export `index`. */
  ids(index: number, span: number): { readonly traceId: string; readonly spanId: Buffer } {
    const { batch, round } = this.#locate(index);
    const offset = batch.spanOffsets[span];
    if (offset === undefined)
      throw new RangeError(`span ${span} is out of range: a batch has ${this.spansPerBatch} spans`);
    const traceId = Buffer.from(batch.bytes.subarray(offset, offset + traceIdBytes));
    const spanId = Buffer.from(
      batch.bytes.subarray(offset + spanIdDistanceBytes, offset + spanIdDistanceBytes + spanIdBytes),
    );
    if (round > 0) {
      const masks = this.#computeMasks(round);
      applyMask(new DataView(traceId.buffer, traceId.byteOffset), 0, masks.trace);
      applyMask(new DataView(spanId.buffer, spanId.byteOffset), 0, masks.span);
    }
    return { traceId: traceId.toString('hex'), spanId };
  }

  #locate(index: number): { batch: Batch; round: number } {
    const batch = this.#batches[index % this.#batches.length];
    if (batch === undefined) throw new RangeError(`there is no export number ${index}`);
    return { batch, round: Math.floor(index / this.#batches.length) };
  }

  /** Returns the 32-bit XOR masks for the IDs of a round. */
  #computeMasks(round: number): { trace: readonly number[]; span: readonly number[] } {
    const random = new SeededRandom(this.#seed ^ Math.imul(round, 0x85eb_ca6b));
    const randomWords = (bytes: number): number[] => Array.from({ length: bytes / 4 }, () => random.uint32());
    return { trace: randomWords(traceIdBytes), span: randomWords(spanIdBytes) };
  }
}

function applyMask(view: DataView, start: number, words: readonly number[]): void {
  let offset = start;
  for (const word of words) {
    view.setUint32(offset, view.getUint32(offset) ^ word);
    offset += 4;
  }
}

interface EncodedSpan extends PatchOffsets {
  readonly bytes: Buffer;
  readonly resource: EncodedProtobuf;
  readonly scope: EncodedProtobuf;
}

const createPatchOffsets = (): PatchOffsets => ({
  spanOffsets: [],
  traceIdOffsets: [],
  spanIdOffsets: [],
  timeOffsets: [],
});

function generateBatches(
  random: SeededRandom,
  batches: number,
  spansPerBatch: number,
  startMs: number,
  durationMs: number,
): Batch[] {
  const services = createShopServices(random);
  let remainingSpans = batches * spansPerBatch;
  const startTrace = (): EncodedSpan[] | undefined => {
    if (remainingSpans === 0) return undefined;
    const targetLength = Math.min(50, Math.max(5, Math.round(random.logNormal(22, 0.6))));
    const length = remainingSpans - targetLength < 5 ? remainingSpans : targetLength;
    remainingSpans -= length;
    const traceStartMs = startMs + durationMs * (1 - (remainingSpans + length) / (batches * spansPerBatch));
    return generateTrace(random, services, length, traceStartMs);
  };
  // A batch contains spans of about a hundred traces, and a trace is spread over about five batches.
  const activeTraces: EncodedSpan[][] = [];
  const refill = (): void => {
    while (activeTraces.length < concurrentTraces) {
      const trace = startTrace();
      if (trace === undefined) return;
      activeTraces.push(trace);
    }
  };
  return Array.from({ length: batches }, () => {
    const spans: EncodedSpan[] = [];
    while (spans.length < spansPerBatch) {
      refill();
      const traceIndex = random.below(activeTraces.length);
      const trace = activeTraces[traceIndex];
      if (trace === undefined) throw new Error('the workload ran out of spans');
      spans.push(...trace.splice(0, Math.min(random.between(1, 8), spansPerBatch - spans.length)));
      if (trace.length === 0) activeTraces.splice(traceIndex, 1);
    }
    return packBatch(spans);
  });
}

/** Generates one trace. Spans are ordered by end time, so children usually precede their parents. */
function generateTrace(
  random: SeededRandom,
  services: readonly Service[],
  length: number,
  startMs: number,
): EncodedSpan[] {
  const byName = new Map(services.map((service) => [service.name, service]));
  const traceId = random.bytes(traceIdBytes);
  const root = {
    service: random.pickSkewed(services),
    id: random.bytes(spanIdBytes),
    startMs,
    endMs: startMs + random.logNormal(120, 0.8),
  };
  const generatedSpans: { endMs: number; span: EncodedSpan }[] = [];
  const nodes = [root];
  for (let n = 0; n < length; n += 1) {
    const parent = n === 0 ? undefined : random.pick(nodes.slice(-6));
    let node = root;
    if (parent !== undefined) {
      const callee =
        random.below(3) === 0 ? byName.get(random.pick([parent.service.name, ...parent.service.calls])) : undefined;
      const childStartMs = parent.startMs + (parent.endMs - parent.startMs) * random.fraction() * 0.8;
      node = {
        service: callee ?? parent.service,
        id: random.bytes(spanIdBytes),
        startMs: childStartMs,
        endMs: childStartMs,
      };
      node.endMs = Math.min(parent.endMs, childStartMs + random.logNormal(8, 1));
      nodes.push(node);
    }
    generatedSpans.push({ endMs: node.endMs, span: generateSpan(random, node, traceId, parent?.id) });
  }
  return generatedSpans.toSorted((a, b) => a.endMs - b.endMs).map(({ span }) => span);
}

function generateSpan(
  random: SeededRandom,
  { service, id, startMs, endMs }: { service: Service; id: Buffer; startMs: number; endMs: number },
  traceId: Buffer,
  parentId: Buffer | undefined,
): EncodedSpan {
  const operation = random.pick(service.operations);
  const failed = random.below(50) === 0;
  const { required, optional } = operation.generateAttributes(random, failed);
  const optionalAttributes = optional.slice(0, Math.floor((optional.length + 1) * random.fraction() ** 3));
  const offsets = createPatchOffsets();
  const parts: EncodedProtobuf[] = [];
  let length = 0;
  const append = (part: EncodedProtobuf): number => {
    parts.push(part);
    length += part.length;
    return length;
  };
  const toNs = (ms: number): bigint => BigInt(Math.round(ms * 1_000)) * 1_000n;
  offsets.spanOffsets.push(append(bytesField(1, traceId)) - traceIdBytes);
  append(bytesField(2, id));
  if (parentId !== undefined) offsets.spanIdOffsets.push(append(bytesField(4, parentId)) - spanIdBytes);
  append(bytesField(5, operation.name));
  append(varintField(6, operation.kind));
  offsets.timeOffsets.push(append(fixed64Field(7, toNs(startMs))) - 8);
  offsets.timeOffsets.push(append(fixed64Field(8, toNs(Math.max(endMs, startMs + 1)))) - 8);
  for (const [key, value] of [...required, ...optionalAttributes])
    append(encodeAttribute(9, key, value, hasLowCardinality(key)));
  if (failed) {
    const exception = [
      encodeAttribute(3, 'exception.type', 'TimeoutError', true),
      encodeAttribute(3, 'exception.message', `no answer from ${service.name}`, true),
    ];
    const event = messageField(11, [fixed64Field(1, toNs(startMs)), bytesField(2, 'exception'), ...exception]);
    const eventOffset = length;
    append(event);
    // The event's timestamp follows its tag byte, 9.
    offsets.timeOffsets.push(eventOffset + event.indexOf(9, 1) + 1);
  }
  if (random.below(100) === 0) {
    const linkEnd = append(messageField(13, [bytesField(1, traceId), bytesField(2, id)]));
    offsets.spanIdOffsets.push(linkEnd - spanIdBytes);
    offsets.traceIdOffsets.push(linkEnd - spanIdBytes - spanIdDistanceBytes);
  }
  if (failed) append(messageField(15, [bytesField(2, 'deadline exceeded'), varintField(3, 2)]));
  append(fixed32Field(16, 257));
  return { ...offsets, bytes: Buffer.concat(parts), resource: random.pick(service.instances), scope: operation.scope };
}

const highCardinalityKeys = new Set([
  'http.target',
  'peer.ip',
  'user.id',
  'session',
  'request.id',
  'sku',
  'amount',
  'order.id',
  'db.us',
  'mq.id',
]);
const hasLowCardinality = (key: string): boolean => !highCardinalityKeys.has(key) && !key.endsWith('bytes');

/** Groups spans by resource and scope, as a collector does. */
function packBatch(spans: readonly EncodedSpan[]): Batch {
  const resources = new Map<EncodedProtobuf, Map<EncodedProtobuf, EncodedSpan[]>>();
  for (const span of spans) {
    let scopes = resources.get(span.resource);
    if (scopes === undefined) resources.set(span.resource, (scopes = new Map<EncodedProtobuf, EncodedSpan[]>()));
    const scopeSpans = scopes.get(span.scope);
    if (scopeSpans === undefined) scopes.set(span.scope, [span]);
    else scopeSpans.push(span);
  }
  const parts: Buffer[] = [];
  const offsets = createPatchOffsets();
  let position = 0;
  const append = (part: Buffer): void => {
    parts.push(part);
    position += part.length;
  };
  const getFieldSize = (contentBytes: number): number => bytesHeader(2, contentBytes).length + contentBytes;
  const getScopeSize = (scope: EncodedProtobuf, groupSpans: readonly EncodedSpan[]): number =>
    groupSpans.reduce((sum, { bytes }) => sum + getFieldSize(bytes.length), scope.length);
  for (const [resource, scopes] of resources) {
    let contentBytes = resource.length;
    for (const [scope, groupSpans] of scopes) contentBytes += getFieldSize(getScopeSize(scope, groupSpans));
    append(bytesHeader(1, contentBytes));
    append(resource);
    for (const [scope, groupSpans] of scopes) {
      append(bytesHeader(2, getScopeSize(scope, groupSpans)));
      append(scope);
      for (const span of groupSpans) {
        append(bytesHeader(2, span.bytes.length));
        for (const key of ['spanOffsets', 'traceIdOffsets', 'spanIdOffsets', 'timeOffsets'] as const) {
          for (const offset of span[key]) offsets[key].push(position + offset);
        }
        append(span.bytes);
      }
    }
  }
  return { bytes: Buffer.concat(parts), ...offsets };
}

export interface SmallExport {
  readonly traceId: string;
  readonly spanIds: readonly string[];
  /** An ExportTraceServiceRequest in protobuf. */
  readonly body: Buffer;
}

/**
 * Creates an export of one trace whose spans have unique IDs. `noiseBytes` adds that many random bytes to each span,
 * and `hasIdAttribute` repeats each span ID in the attribute `span`.
 */
export function createSmallExport(
  random: SeededRandom,
  {
    spans,
    traceId,
    noiseBytes = 0,
    hasIdAttribute = false,
    createSpanId = () => random.bytes(spanIdBytes),
  }: { spans: number; traceId?: string; noiseBytes?: number; hasIdAttribute?: boolean; createSpanId?: () => Buffer },
): SmallExport {
  const trace = traceId === undefined ? random.bytes(traceIdBytes) : Buffer.from(traceId, 'hex');
  const spanIds = Array.from({ length: spans }, () => createSpanId());
  const startNs = 1_750_000_000_000_000_000n + BigInt(random.below(1_000_000_000));
  const encoded = spanIds.map((id, n) =>
    messageField(2, [
      bytesField(1, trace),
      bytesField(2, id),
      bytesField(5, `step ${n}`),
      varintField(6, spanKindCodes.internal),
      fixed64Field(7, startNs),
      fixed64Field(8, startNs + 1_000_000n),
      encodeAttribute(9, 'n', n),
      ...(hasIdAttribute ? [encodeAttribute(9, 'span', id.toString('hex'))] : []),
      ...(noiseBytes === 0 ? [] : [encodeAttribute(9, 'noise', random.bytes(noiseBytes).toString('base64'))]),
    ]),
  );
  const scope = messageField(1, [bytesField(1, 'small')]);
  const resource = messageField(1, [encodeAttribute(1, 'service.name', 'small')]);
  const body = messageField(1, [resource, messageField(2, [scope, ...encoded])]);
  return { traceId: trace.toString('hex'), spanIds: spanIds.map((id) => id.toString('hex')), body };
}

/**
 * Creates an export with one minimal span for each of `traceCount` traces, to load the index. The result contains the
 * IDs of the last span only.
 */
export function createWideExport(random: SeededRandom, traceCount: number): SmallExport {
  const generatedIds = Array.from({ length: traceCount }, () => ({
    trace: random.bytes(traceIdBytes),
    id: random.bytes(spanIdBytes),
  }));
  const startTimeField = fixed64Field(7, 1_750_000_000_000_000_000n);
  const spans = generatedIds.map(({ trace, id }) =>
    messageField(2, [bytesField(1, trace), bytesField(2, id), startTimeField]),
  );
  return {
    traceId: generatedIds.at(-1)?.trace.toString('hex') ?? '',
    spanIds: generatedIds.slice(-1).map(({ id }) => id.toString('hex')),
    body: messageField(1, [messageField(2, spans)]),
  };
}
