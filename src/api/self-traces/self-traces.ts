/**
 * The node's own requests as spans of the service `quorate` (`--self-traces`): lookups, searches, changes of the cluster, and
 * slow exports. These spans cause no further spans: they go straight into the store and never come through the API, or to
 * another receiver (span-sender.ts), which is told not to record the request. However much the node has to do, it makes at most `selfSpansPerSecondMax` of them.
 */
import { randomBytes } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import type { FastifyReply, FastifyRequest } from 'fastify';
import { statusCode } from '../../otlp/constants.ts';
import { limits } from '../../common/limits.ts';
import { decodeJsonExport } from '../../otlp/json/json-decode.ts';
import type { Clock } from '../../platform/clock.ts';
import type { NodeId } from '../../raft/types.ts';
import { version } from '../../common/version.ts';
import type { Meters } from '../metrics/meters.ts';
import type { SpanIds } from './request-span.ts';

interface Ended {
  /** Of a request: method and route. Nothing that one client alone sends may be in it. */
  readonly name: string;
  readonly tookMs: number;
  readonly attributes: Readonly<Record<string, string | number>>;
  readonly failed?: boolean;
  /** When it ended, by the wall clock; absent: now. */
  readonly endMs?: number;
}

interface Options {
  readonly clock: Clock;
  readonly meters: Pick<Meters, 'exemplar'>;
  readonly id: NodeId;
  /** Takes the spans, as an export in protobuf. */
  readonly write: (request: Uint8Array) => Promise<unknown>;
}

const gatherMs = 1_000;
const internalKind = 1;
const serverKind = 2;

export class SelfTraces {
  readonly #options: Options;
  #spans: object[] = [];
  #cancel = (): void => undefined;

  constructor(options: Options) {
    this.#options = options;
  }

  /** Makes a span of this request when its answer has ended. */
  follow(request: FastifyRequest, { raw }: FastifyReply): void {
    const { clock, meters } = this.#options;
    const ids = idsFor(request.headers);
    if (ids === null) return;
    request.span = ids;
    const sinceMs = clock.monotonicMs();
    raw.once('close', () => {
      const { method, routeOptions } = request;
      const { statusCode: status } = raw;
      const route = routeOptions.url ?? '';
      const attributes = { 'http.request.method': method, 'http.route': route, 'http.response.status_code': status };
      const tookMs = clock.monotonicMs() - sinceMs;
      if (this.#add({ name: `${method} ${route}`, tookMs, attributes, failed: status >= 500 }, ids))
        meters.exemplar({ method, route, status }, { tookMs, endMs: clock.nowMs(), ids });
    });
  }

  /** Makes a span of an export that was just answered, if it was slow. */
  exported(headers: IncomingHttpHeaders, request: Ended): void {
    if (request.tookMs < limits.slowExportMs) return;
    const ids = idsFor(headers);
    if (ids !== null) this.#add(request, ids);
  }

  close(): void {
    this.#cancel();
  }

  /** Makes a span of something that no client asked for, in a trace of its own. */
  add(ended: Ended): void {
    this.#add(ended, newTrace(), internalKind);
  }

  /** False if there are too many spans already. */
  #add({ name, tookMs, attributes, failed = false, endMs: at }: Ended, ids: SpanIds, kind = serverKind): boolean {
    if (this.#spans.length === limits.selfSpansPerSecondMax) return false;
    const { clock } = this.#options;
    if (this.#spans.length === 0) this.#cancel = clock.after(gatherMs, () => this.#store());
    const endMs = at ?? clock.nowMs();
    this.#spans.push({
      ...ids,
      name,
      kind,
      startTimeUnixNano: nanosOf(endMs - tookMs),
      endTimeUnixNano: nanosOf(endMs),
      attributes: attributesOf(attributes),
      status: failed ? { code: statusCode.error } : {},
    });
    return true;
  }

  #store(): void {
    const { id, write } = this.#options;
    const resource = { 'service.name': 'quorate', 'service.version': version, 'service.instance.id': id };
    const scopeSpans = [{ spans: this.#spans }];
    this.#spans = [];
    const text = JSON.stringify({ resourceSpans: [{ resource: { attributes: attributesOf(resource) }, scopeSpans }] });
    // If nobody takes spans now, these are lost. They are not worth a second try.
    write(decodeJsonExport(Buffer.from(text)).request).catch(() => undefined);
  }
}

const nanosOf = (ms: number): string => String(BigInt(Math.round(1_000 * ms)) * 1_000n);

function attributesOf(values: Readonly<Record<string, string | number>>): object[] {
  return Object.entries(values).map(([key, value]) => ({
    key,
    value: typeof value === 'number' ? { intValue: value } : { stringValue: value },
  }));
}

const newTrace = (): SpanIds => ({
  traceId: randomBytes(16).toString('hex'),
  spanId: randomBytes(8).toString('hex'),
  parentSpanId: '',
});

/** A new span in the trace of the caller, or in a new one. Null if the caller does not record its trace. */
function idsFor({ traceparent }: IncomingHttpHeaders): SpanIds | null {
  const [, traceId, parentSpanId, flags] =
    /^[\da-f]{2}-(?!0{32})([\da-f]{32})-(?!0{16})([\da-f]{16})-([\da-f]{2})/.exec(String(traceparent)) ?? [];
  if (traceId === undefined || parentSpanId === undefined) return newTrace();
  const isRecorded = Number.parseInt(flags ?? '', 16) % 2 === 1;
  return isRecorded ? { ...newTrace(), traceId, parentSpanId } : null;
}
