/**
 * Encodes the fleet's traces as OTLP exports. Each pod flushes every five seconds, and a Collector merges the flushes
 * into exports of at least 512 spans, so a trace arrives in several exports.
 *
 * Messages are built as Latin-1 strings, with one character per byte, because V8 concatenates strings without copying.
 * All text in the fleet is ASCII.
 */
import { spanKind, statusCode } from '../../src/otlp/constants.ts';
import type { FleetSpan, FleetTraffic, FleetTrace } from './fleet-traffic.ts';
import { type FleetAttributes, flushIntervalUs, type Pod } from './topology.ts';

const minExportSpans = 512;

const encodeVarint = (value: number): string =>
  value < 128
    ? String.fromCharCode(value)
    : String.fromCharCode((value % 128) | 128) + encodeVarint(Math.floor(value / 128));

const encodeUint32 = (value: number): string =>
  String.fromCharCode(value & 255, (value >>> 8) & 255, (value >>> 16) & 255, value >>> 24);

const encodeInteger = (field: number, value: number): string => String.fromCharCode(field << 3) + encodeVarint(value);

const encodeBytes = (field: number, bytes: string): string =>
  String.fromCharCode((field << 3) | 2) + encodeVarint(bytes.length) + bytes;

const encodeId = (field: number, hex: string): string => encodeBytes(field, Buffer.from(hex, 'hex').toString('latin1'));

/** Converts to nanoseconds in two halves, because the product is not a safe integer. */
function encodeTime(field: number, timeUs: number): string {
  const lowNs = (timeUs % 2 ** 32) * 1_000;
  const high = Math.floor(timeUs / 2 ** 32) * 1_000 + Math.floor(lowNs / 2 ** 32);
  return String.fromCharCode((field << 3) | 1) + encodeUint32(lowNs % 2 ** 32) + encodeUint32(high);
}

function encodeAttributes(field: number, attributes: FleetAttributes): string {
  let encoded = '';
  for (const [key, value] of Object.entries(attributes)) {
    const anyValue = typeof value === 'number' ? encodeInteger(3, value) : encodeBytes(1, value);
    encoded += encodeBytes(field, encodeBytes(1, key) + encodeBytes(2, anyValue));
  }
  return encoded;
}

function encodeSpan(span: FleetSpan): string {
  let encoded = encodeId(1, span.traceId) + encodeId(2, span.spanId);
  if (span.parentSpanId !== null) encoded += encodeId(4, span.parentSpanId);
  encoded += encodeBytes(5, span.name) + encodeInteger(6, spanKind[span.kind]);
  encoded += encodeTime(7, span.startUs) + encodeTime(8, span.endUs) + encodeAttributes(9, span.attributes);
  if (span.exception !== null) {
    const attributes = encodeAttributes(3, {
      'exception.type': span.exception.type,
      'exception.message': span.exception.message,
      'exception.stacktrace': span.exception.stackTrace,
    });
    encoded += encodeBytes(11, encodeTime(1, span.endUs) + encodeBytes(2, 'exception') + attributes);
  }
  if (span.isError) encoded += encodeBytes(15, encodeInteger(3, statusCode.error));
  return encodeBytes(2, encoded);
}

interface Flush {
  readonly timeUs: number;
  readonly resourceSpans: string;
  readonly spanCount: number;
}

/** The batch span processor of one pod. */
class PodExporter {
  readonly #flushPhaseUs: number;
  readonly #resource: string;
  readonly #scope: string;
  readonly #spansByFlushUs = new Map<number, string[]>();

  constructor({ flushPhaseUs, resource, scope }: Pod) {
    this.#flushPhaseUs = flushPhaseUs;
    this.#resource = encodeBytes(1, encodeAttributes(1, resource));
    this.#scope = encodeBytes(1, encodeBytes(1, scope.name) + encodeBytes(2, scope.version));
  }

  add(span: FleetSpan): void {
    const flushUs =
      Math.ceil((span.endUs - this.#flushPhaseUs) / flushIntervalUs) * flushIntervalUs + this.#flushPhaseUs;
    this.#spansByFlushUs.getOrInsertComputed(flushUs, () => []).push(encodeSpan(span));
  }

  /** Removes and returns the flushes that are due. */
  takeFlushes(nowUs: number): Flush[] {
    const flushes: Flush[] = [];
    for (const [timeUs, spans] of this.#spansByFlushUs) {
      if (timeUs > nowUs) continue;
      this.#spansByFlushUs.delete(timeUs);
      const resourceSpans = encodeBytes(1, this.#resource + encodeBytes(2, this.#scope + spans.join('')));
      flushes.push({ timeUs, resourceSpans, spanCount: spans.length });
    }
    return flushes;
  }
}

export interface FleetExport {
  /** An `ExportTraceServiceRequest`. */
  readonly body: Buffer;
  readonly spanCount: number;
}

/** Generates the traffic, and calls `observe` with each trace before any of its spans is exported. */
export function* generateFleetExports(
  traffic: FleetTraffic,
  observe: (trace: FleetTrace) => void = () => {},
): Generator<FleetExport, void, void> {
  let body = '';
  let spanCount = 0;
  for (const flush of generateFlushes(traffic, observe)) {
    body += flush.resourceSpans;
    spanCount += flush.spanCount;
    if (spanCount < minExportSpans) continue;
    yield { body: Buffer.from(body, 'latin1'), spanCount };
    body = '';
    spanCount = 0;
  }
  if (spanCount > 0) yield { body: Buffer.from(body, 'latin1'), spanCount };
}

function* generateFlushes(traffic: FleetTraffic, observe: (trace: FleetTrace) => void): Generator<Flush, void, void> {
  const pods = traffic.topology.services.flatMap((service) => service.pods);
  const exporters = new Map(pods.map((pod) => [pod, new PodExporter(pod)]));
  const takeFlushes = (nowUs: number): Flush[] =>
    [...exporters.values()].flatMap((exporter) => exporter.takeFlushes(nowUs)).sort((a, b) => a.timeUs - b.timeUs);
  let flushedUs = 0;
  for (const trace of traffic.generateTraces()) {
    observe(trace);
    for (const span of trace.spans) exporters.get(span.pod)?.add(span);
    if (trace.nextStartUs <= flushedUs + flushIntervalUs) continue;
    flushedUs = trace.nextStartUs;
    yield* takeFlushes(flushedUs);
  }
  yield* takeFlushes(Infinity);
}
