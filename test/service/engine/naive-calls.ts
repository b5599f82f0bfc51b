/** The oracle of the service map: it joins whole traces one span at a time, and shares no code with the edge tables. */
import { toFineBucket } from '../../../src/common/duration-buckets.ts';
import type { ReadAccess } from '../../../src/otlp/services.ts';
import type { CallLabels } from '../../../src/query/service-map/call-labels.ts';
import type { CallRow } from '../../../src/query/service-map/call-rows.ts';
import type { TimeRangeNs } from '../../../src/query/time/time-range.ts';
import type { NaiveSpan } from '../../query/naive-search.ts';
import { toKeyValues } from '../../support/json-logs.ts';

export const kinds = { internal: 1, server: 2, client: 3, producer: 4, consumer: 5 } as const;

export interface CallSpan {
  readonly tenant: string;
  readonly traceId: string;
  readonly spanId: string;
  /** Empty for a root. */
  readonly parentId: string;
  readonly service: string;
  readonly kind: keyof typeof kinds;
  /** The host of a client span, or the queue of a producer or consumer span. */
  readonly peer: string | null;
  readonly isError: boolean;
  readonly startNs: bigint;
  /** Null while the span is in progress. */
  readonly durationNs: number | null;
}

function toAttributes({ kind, peer }: CallSpan): Record<string, string> {
  if (peer === null) return {};
  if (kind !== 'client') return { 'messaging.destination.name': peer };
  // A URL is only a fallback, which the join reads from another column.
  return peer.endsWith(':80') ? { 'url.full': `http://${peer}/items` } : { 'server.address': peer };
}

export const toNaiveSpan = (span: CallSpan): NaiveSpan => ({
  traceId: span.traceId,
  spanId: span.spanId,
  parentSpanId: span.parentId,
  name: 'call',
  kind: kinds[span.kind],
  startTimeUnixNano: String(span.startNs),
  endTimeUnixNano: span.durationNs === null ? '0' : String(span.startNs + BigInt(span.durationNs)),
  attributes: toKeyValues(toAttributes(span)),
  status: { code: span.isError ? 2 : 0 },
  resource: { attributes: toKeyValues({ 'service.name': span.service }) },
  scope: {},
});

/** Of the copies and versions of a span, the first finished one counts, or else the first. */
function listCounted(spans: readonly CallSpan[]): CallSpan[] {
  const versions = Map.groupBy(spans, ({ tenant, traceId, spanId, service, kind, startNs }) =>
    [tenant, traceId, spanId, service, kind, startNs / 1_000n].join(),
  );
  return Array.from(
    versions.values(),
    (all) => all.find(({ durationNs }) => durationNs !== null) ?? (all[0] as CallSpan),
  );
}

const isCallee = ({ kind }: CallSpan): boolean => kind === 'server' || kind === 'consumer';
const isReceiver = ({ kind, peer }: CallSpan): boolean => kind === 'consumer' && peer !== null;

function labelTrace(trace: readonly CallSpan[]): Map<CallSpan, CallLabels> {
  const findParent = (span: CallSpan): CallSpan | undefined => {
    const caller = trace.find((other) => isCallee(span) && other.spanId === span.spanId && !isCallee(other));
    const candidates = trace.filter(({ spanId }) => spanId === span.parentId);
    const local = candidates.filter(({ service }) => service === span.service);
    return caller ?? local.find(isCallee) ?? local[0] ?? candidates.find(isCallee) ?? candidates[0];
  };
  const isEntry = (span: CallSpan): boolean => {
    const parent = findParent(span);
    return parent !== undefined && (isCallee(span) || parent.service !== span.service);
  };
  const listAnswered = (span: CallSpan): CallSpan[] => {
    const calls: CallSpan[] = [];
    if (!isEntry(span) || isReceiver(span)) return calls;
    for (let ancestor = findParent(span); ancestor !== undefined; ancestor = findParent(ancestor)) {
      if (ancestor.kind === 'producer' || isReceiver(ancestor)) break;
      if (ancestor.kind === 'client' && (ancestor.peer !== null || ancestor === findParent(span))) calls.push(ancestor);
      if (isEntry(ancestor)) break;
    }
    return calls;
  };
  const answered = new Map(trace.map((span) => [span, listAnswered(span)]));
  const label = (span: CallSpan): CallLabels => {
    const { tenant, service, kind, peer, isError, parentId } = span;
    const parent = findParent(span);
    const isRemote = parent !== undefined && parent.service !== service;
    const remoteOrigin = answered.get(span)?.length === 0 ? 'parent' : 'call';
    const localOrigin = parent !== undefined ? 'local' : parentId === '' ? 'root' : 'orphan';
    const peerKind = kind === 'client' ? 'host' : kind === 'producer' ? 'to-queue' : 'from-queue';
    const answers = trace.filter((other) => answered.get(other)?.includes(span));
    return {
      tenant,
      service,
      isServer: kind === 'server',
      isError,
      peer: peer === null ? null : { kind: peerKind, name: peer, system: null },
      origin: isRemote ? remoteOrigin : localOrigin,
      parentService: isRemote ? parent.service : null,
      callees: [...new Set(answers.map((answer) => answer.service))].toSorted(),
    };
  };
  return new Map(trace.map((span) => [span, label(span)]));
}

/** `stored` must be in log order. */
export function joinNaively(stored: readonly CallSpan[], access: ReadAccess, time: TimeRangeNs): CallRow[] {
  const visible = listCounted(stored).filter(
    ({ tenant, service }) =>
      (access.tenants?.has(tenant) ?? tenant === 'default') && access.services?.has(service) !== false,
  );
  const traces = Map.groupBy(visible, ({ tenant, traceId }) => `${tenant} ${traceId}`);
  const labeled = [...traces.values()]
    .flatMap((trace) => [...labelTrace(trace)])
    .filter(([{ startNs }]) => startNs >= time.fromNs && startNs <= time.toNs);
  return Array.from(Map.groupBy(labeled, ([, labels]) => JSON.stringify(labels)).values(), (group) => {
    const [, labels] = group[0] as (typeof labeled)[number];
    const hasDurations = labels.peer !== null || labels.callees.length > 0 || labels.origin === 'parent';
    const durationsNs = hasDurations ? group.map(([{ durationNs }]) => durationNs ?? 0) : [];
    const buckets = [...Map.groupBy(durationsNs, toFineBucket)].toSorted(([a], [b]) => a - b);
    const durations = {
      longestNs: Math.max(0, ...durationsNs),
      buckets: buckets.map(([bucket]) => bucket),
      counts: buckets.map(([, { length }]) => length),
    };
    return { labels, count: group.length, durations };
  });
}
