/**
 * The soak test's spans and log records. They are a function of the seed and the trace number, so the oracle regenerates
 * them instead of storing them. All tenants use the same trace and span IDs, with different values.
 */
import { hash } from 'node:crypto';
import { defaultTenant } from '../../src/common/tenants.ts';
import { minuteMs } from '../../src/common/units.ts';
import { toKeyValues } from '../support/json-logs.ts';

export const tenants = [defaultTenant, 'production', 'staging'] as const;
export type Tenant = (typeof tenants)[number];
/** The spans of this tenant are published to NATS, so they are stored some time after they are acknowledged. */
export const natsTenant: Tenant = defaultTenant;

/** In each round, every tenant exports its log records and then its spans. */
export const roundMs = 1_000;
export const tracesPerRound = 2;
export const spansPerTrace = 24;
export const recordsPerTrace = 4;

export const retentionMs = 120_000;

/** In some rounds, the spans of this service follow in a second export, so that an alert fires and then resolves. */
export const lateService = 'inventory';
export const lateExportDelayMs = 15_000;
export const hasLateSpans = (tenant: Tenant, round: number): boolean => tenant === 'production' && round % 15 === 7;

/** The value of an attribute that changes every minute. */
export const getShift = (timeMs: number): 'day' | 'night' =>
  Math.floor(timeMs / minuteMs) % 2 === 0 ? 'day' : 'night';

export type Signal = 'spans' | 'records';

export interface TraceRef {
  readonly tenant: Tenant;
  readonly number: number;
}

/** A span or a log record. */
export interface Item {
  readonly tenant: string;
  readonly writer: string;
  readonly traceId: string;
  readonly spanId: string;
  readonly service: string;
  /** The name of a span, or the body of a record. */
  readonly text: string;
  readonly timeMs: number;
  readonly attributes: Readonly<Record<string, string>>;
}

const services = ['frontend', 'cart', 'payment', 'search', 'shipping', lateService];
const operations = ['GET /products', 'POST /orders', 'SELECT orders', 'publish receipts'];

const toHex = (value: number, digits: number): string => value.toString(16).padStart(digits, '0');

const getSpanId = (traceId: string, position: number): string =>
  hash('md5', `${traceId} ${position}`).slice(0, 14) + toHex(position, 2);

export const parseTraceNumber = (traceId: string): number => Number.parseInt(traceId.slice(24), 16);
/** Returns the position of an item among the spans, or the records, of its trace. */
export const parsePosition = (spanId: string): number => Number.parseInt(spanId.slice(14), 16);
export const getRound = ({ number }: TraceRef): number => Math.floor(number / tracesPerRound);

export const listRoundTraces = (tenant: Tenant, round: number): TraceRef[] =>
  Array.from({ length: tracesPerRound }, (_, index) => ({ tenant, number: round * tracesPerRound + index }));

export class Workload {
  readonly #seed: number;
  readonly #startMs: number;

  constructor(seed: number, startMs: number) {
    this.#seed = seed;
    this.#startMs = startMs;
  }

  getTraceId({ number }: TraceRef): string {
    return hash('md5', `${this.#seed} ${number}`).slice(0, 24) + toHex(number, 8);
  }

  /** Returns the Unix time at which a round is due. */
  getRoundTimeMs(round: number): number {
    return this.#startMs + round * roundMs;
  }

  createItem(trace: TraceRef, signal: Signal, position: number): Item {
    const { tenant, number } = trace;
    const traceId = this.getTraceId(trace);
    const digest = hash('md5', `${traceId} ${tenant} ${signal} ${position}`);
    const choice = Number.parseInt(digest.slice(0, 4), 16);
    const timeMs = this.getRoundTimeMs(getRound(trace)) + position;
    return {
      tenant,
      writer: signal === 'spans' && tenant === natsTenant ? '' : tenant,
      traceId,
      spanId: getSpanId(traceId, position),
      service: services[position % services.length] ?? '',
      text: signal === 'spans' ? (operations[choice % operations.length] ?? '') : `retrying request ${digest}`,
      timeMs,
      attributes: {
        'order.id': `${tenant}-${number}`,
        'request.id': digest.slice(16),
        'server.address': `host-${choice % 20}.example.com`,
        shift: getShift(timeMs),
        'url.path': `/api/orders/${choice % 500}`,
      },
    };
  }

  listItems(trace: TraceRef, signal: Signal): Item[] {
    const length = signal === 'spans' ? spansPerTrace : recordsPerTrace;
    return Array.from({ length }, (_, position) => this.createItem(trace, signal, position));
  }
}

/** Returns an export request in OTLP JSON. The first span of each trace is the parent of the others. */
export function encodeExport(items: readonly Item[], signal: Signal): Buffer {
  const toSpan = ({ traceId, spanId, text, timeMs, attributes }: Item): object => ({
    traceId,
    spanId,
    ...(parsePosition(spanId) > 0 && { parentSpanId: getSpanId(traceId, 0) }),
    name: text,
    kind: 2,
    startTimeUnixNano: `${timeMs}000000`,
    endTimeUnixNano: `${timeMs + text.length}000000`,
    attributes: toKeyValues(attributes),
  });
  const toRecord = ({ traceId, spanId, text, timeMs, attributes }: Item): object => ({
    traceId,
    spanId,
    eventName: 'retry',
    timeUnixNano: `${timeMs}000000`,
    body: { stringValue: text },
    attributes: toKeyValues(attributes),
  });
  const resources = [...Map.groupBy(items, ({ service }) => service)].map(([service, group]) => ({
    resource: { attributes: toKeyValues({ 'service.name': service }) },
    ...(signal === 'spans'
      ? { scopeSpans: [{ spans: group.map(toSpan) }] }
      : { scopeLogs: [{ logRecords: group.map(toRecord) }] }),
  }));
  return Buffer.from(JSON.stringify({ [signal === 'spans' ? 'resourceSpans' : 'resourceLogs']: resources }));
}

type OtlpAttributes = readonly { readonly key: string; readonly value: { readonly stringValue: string } }[];

interface OtlpItem {
  readonly traceId: string;
  readonly spanId: string;
  readonly name?: string;
  readonly body?: { readonly stringValue: string };
  readonly startTimeUnixNano?: string;
  readonly timeUnixNano?: string;
  readonly attributes?: OtlpAttributes;
}

interface OtlpResource {
  readonly quorateTenant?: string;
  readonly quorateWriter?: string;
  readonly resource: { readonly attributes: OtlpAttributes };
  readonly scopeSpans?: readonly { readonly spans: readonly OtlpItem[] }[];
  readonly scopeLogs?: readonly { readonly logRecords: readonly OtlpItem[] }[];
}

const toAttributeMap = (attributes: OtlpAttributes = []): Record<string, string> =>
  Object.fromEntries(attributes.map(({ key, value }) => [key, value.stringValue]));

/** Returns the spans or log records in the JSON response to a lookup. */
export function decodeLookup(json: string): Item[] {
  const { resourceSpans = [], resourceLogs = [] } = JSON.parse(json) as Partial<Record<string, OtlpResource[]>>;
  return [...resourceSpans, ...resourceLogs].flatMap(({ scopeSpans = [], scopeLogs = [], ...owner }) =>
    [...scopeSpans.flatMap(({ spans }) => spans), ...scopeLogs.flatMap(({ logRecords }) => logRecords)].map((item) => ({
      tenant: owner.quorateTenant ?? defaultTenant,
      writer: owner.quorateWriter ?? '',
      traceId: item.traceId,
      spanId: item.spanId,
      service: toAttributeMap(owner.resource.attributes)['service.name'] ?? '',
      text: item.name ?? item.body?.stringValue ?? '',
      timeMs: Number(item.startTimeUnixNano?.slice(0, -6) ?? item.timeUnixNano?.slice(0, -6)),
      attributes: toAttributeMap(item.attributes),
    })),
  );
}
