/**
 * Builds the CloudEvent that announces a committed block, with its traces, services and error count (docs/events.md).
 */
import { limits } from '../common/limits.ts';
import { defaultTenant } from '../common/tenants.ts';
import { statusCode as statusCodes, traceIdBytes } from '../otlp/constants.ts';
import { readTenant } from '../otlp/provenance.ts';
import type { ServiceSet } from '../otlp/services.ts';
import { readServiceName, SpanFields } from '../otlp/span-fields.ts';
import { type StoredSpan, visitBlockSpans } from '../query/spans/block-spans.ts';
import { Visibility } from '../query/visibility.ts';
import type { Entry, LogIndex } from '../raft/types.ts';
import type { BlockReader } from '../store/blocks/block-reader.ts';
import { labelBits } from '../store/blocks/block-summary.ts';
import type { BlockScope } from '../store/blocks/scope-table.ts';
import { parseStoredService } from '../store/blocks/series-labels.ts';
import { SpanCursor } from '../store/blocks/span-cursor.ts';
import { readRecordCount } from '../store/blocks/block-format.ts';

/** Selects the spans that an event covers. A block without matching spans has no event. */
export interface EventFilter {
  readonly services: ServiceSet;
  /** If true, selects only spans with status error. */
  readonly onlyErrors: boolean;
}

/** An `EventFilter` combined with the client's permissions. */
export interface VisibleEventFilter extends Pick<EventFilter, 'onlyErrors'> {
  readonly visibility: Visibility;
}

export interface BlockEvent {
  /** Identifies the log entry. See `EventFeed.formatId`. */
  readonly id: string;
  /** The CloudEvent, as single-line JSON. */
  readonly json: string;
  /**
   * Present on alert events. Returns the transitions from `offset` on, in parts that have at most `maxBytes` or a single
   * transition. The ID of each part but the last ends in `.N`, where N is the offset at which the next part starts.
   */
  readonly split?: (maxBytes: number, offset: number) => BlockEvent[];
}

export interface SpansEvent extends BlockEvent {
  /** Whether all spans that the event covers belong to the default tenant. */
  readonly hasOnlyDefaultTenant: boolean;
}

interface TenantService {
  readonly tenant: string;
  readonly service: string;
}

/** The spans of one service in one trace, within one block. */
interface ServiceSpanCounts extends TenantService {
  spans: number;
  errors: number;
}

export interface BlockTraceCounts {
  readonly index: LogIndex;
  readonly timeMs: number;
  /** Keyed by trace ID. */
  readonly traces: ReadonlyMap<string, readonly ServiceSpanCounts[]>;
}

/** Counts spans by trace, tenant and service. Yields periodically. Throws `CorruptionError` or `WireError`. */
export function* readTraceCounts(
  { index, timeMs }: Entry,
  block: BlockReader,
): Generator<void, BlockTraceCounts, void> {
  const sourcesByScope = new Map<BlockScope, TenantService>();
  const traces = new Map<string, ServiceSpanCounts[]>();
  // The spans of a trace are adjacent, so its ID is decoded only once.
  let traceCounts: ServiceSpanCounts[] = [];
  let lastTraceId: { readonly bytes: Uint8Array; readonly offset: number } = { bytes: new Uint8Array(0), offset: 0 };
  const countSpan = ({ bytes, fields, scope }: StoredSpan): void => {
    const { traceIdOffset: offset, statusCode } = fields;
    if (lastTraceId.bytes !== bytes || !isSameId(bytes, lastTraceId.offset, offset)) {
      const traceId = Buffer.from(bytes.buffer, bytes.byteOffset + offset, traceIdBytes).toString('hex');
      traceCounts = traces.get(traceId) ?? [];
      traces.set(traceId, traceCounts);
      lastTraceId = { bytes, offset };
    }
    const source = sourcesByScope.getOrInsertComputed(scope, () => ({
      tenant: readTenant(scope),
      service: Buffer.from(readServiceName(scope.resourceBytes)).toString(),
    }));
    const { tenant, service } = source;
    let serviceCounts: ServiceSpanCounts | undefined;
    for (const candidate of traceCounts)
      if (candidate.service === service && candidate.tenant === tenant) serviceCounts = candidate;
    if (serviceCounts === undefined) {
      serviceCounts = { tenant, service, spans: 0, errors: 0 };
      traceCounts.push(serviceCounts);
    }
    serviceCounts.spans += 1;
    if (statusCode === statusCodes.error) serviceCounts.errors += 1;
  };
  yield* visitBlockSpans(block, Visibility.all, countSpan, new Uint8Array(limits.frameRawBytesTarget + 1));
  return { index, timeMs, traces };
}

function isSameId(bytes: Uint8Array, offsetA: number, offsetB: number): boolean {
  for (let byte = 0; byte < traceIdBytes; byte += 1) if (bytes[offsetA + byte] !== bytes[offsetB + byte]) return false;
  return true;
}

interface SpanTotals {
  readonly spans: number;
  readonly errors: number;
  readonly services: readonly string[];
  readonly traceIds: readonly string[];
}

/** The `data` of an event, serialized as is. */
interface EventTotals extends SpanTotals {
  /** The totals of each tenant, sorted by name. Absent if all spans belong to the default tenant. */
  readonly tenants?: readonly (SpanTotals & { readonly tenant: string })[];
}

class TotalsAccumulator {
  readonly #traceIds = new Set<string>();
  readonly #services = new Set<string>();
  #spanCount = 0;
  #errorCount = 0;

  add(traceId: string, { service, spans, errors }: ServiceSpanCounts, onlyErrors: boolean): void {
    this.#traceIds.add(traceId);
    this.#services.add(service);
    this.#spanCount += onlyErrors ? errors : spans;
    this.#errorCount += errors;
  }

  toTotals(): SpanTotals {
    const [services, traceIds] = [[...this.#services], [...this.#traceIds]];
    return { spans: this.#spanCount, errors: this.#errorCount, services, traceIds };
  }
}

function computeTotals({ traces }: BlockTraceCounts, { visibility, onlyErrors }: VisibleEventFilter): EventTotals {
  const total = new TotalsAccumulator();
  const byTenant = new Map<string, TotalsAccumulator>();
  for (const [traceId, traceServices] of traces)
    for (const serviceCounts of traceServices) {
      const { tenant, service, errors } = serviceCounts;
      if ((onlyErrors && errors === 0) || !visibility.allowsService(service, tenant)) continue;
      const tenantTotal = byTenant.getOrInsertComputed(tenant, () => new TotalsAccumulator());
      total.add(traceId, serviceCounts, onlyErrors);
      tenantTotal.add(traceId, serviceCounts, onlyErrors);
    }
  if (byTenant.keys().every((tenant) => tenant === defaultTenant)) return total.toTotals();
  const tenants = Array.from(byTenant, ([tenant, tenantTotal]) => ({ tenant, ...tenantTotal.toTotals() }));
  return { ...total.toTotals(), tenants: tenants.toSorted((a, b) => (a.tenant < b.tenant ? -1 : 1)) };
}

/**
 * Builds the unfiltered event of a block, or returns null if it has only log records or deleted spans. The counts come
 * from the block's summary, so only the first span of each trace is read, for its ID. Yields periodically. Throws
 * `CorruptionError` or `WireError`.
 */
export function* readBlockEvent(
  entry: Entry,
  block: BlockReader,
  identity: EventIdentity,
): Generator<void, SpansEvent | null, void> {
  const recordCount = readRecordCount(entry.payload);
  if (block.header.spanCount === recordCount) return null;
  const totals =
    (recordCount === 0 ? yield* readSummaryTotals(block) : null) ??
    computeTotals(yield* readTraceCounts(entry, block), allEventsFilter);
  return formatEvent(entry, totals, identity);
}

/** Returns null if the summary is missing or incomplete, or if the block has spans of a named tenant. */
function* readSummaryTotals(block: BlockReader): Generator<void, EventTotals | null, void> {
  const summary = block.storedSummary;
  // Series 0 holds the spans whose labels are unknown.
  if (summary === null || summary.columns.frames[0] !== 0) return null;
  const { columns, spanCounts } = summary;
  const services = new Set<string>();
  let errorCount = 0;
  for (let series = 1; series < columns.bits.length; series += 1) {
    const { tenant, service } = parseStoredService(columns.strings.stringAt(columns.service[series] as number));
    // A summary does not record the traces of each tenant.
    if (tenant !== undefined) return null;
    services.add(service);
    const isError = (((columns.bits[series] as number) >>> labelBits.status) & 3) === statusCodes.error;
    if (isError) errorCount += spanCounts[series] as number;
  }
  const traceIds = new Set<string>();
  const fields = new SpanFields();
  for (const { raw, start, end } of block.slices(new Uint8Array(limits.frameRawBytesTarget + 1))) {
    const cursor = new SpanCursor(raw, start, end);
    cursor.next();
    fields.read(raw, cursor.start, cursor.end);
    traceIds.add(Buffer.from(raw.buffer, raw.byteOffset + fields.traceIdOffset, traceIdBytes).toString('hex'));
    // Yield once per frame, because decompression dominates the cost.
    if (start === 0) yield;
  }
  return { spans: block.header.spanCount, errors: errorCount, services: [...services], traceIds: [...traceIds] };
}

export const allEventsFilter: VisibleEventFilter = { visibility: Visibility.all, onlyErrors: false };

export interface EventIdentity {
  readonly id: string;
  readonly source: string;
}

/** Returns null if no span in the block passes the filter. */
export function createFilteredEvent(
  counts: BlockTraceCounts,
  filter: VisibleEventFilter,
  identity: EventIdentity,
): BlockEvent | null {
  const totals = computeTotals(counts, filter);
  return totals.spans === 0 ? null : formatEvent(counts, totals, identity);
}

function formatEvent(
  { index, timeMs }: Pick<Entry, 'index' | 'timeMs'>,
  totals: EventTotals,
  identity: EventIdentity,
): SpansEvent {
  const event = {
    specversion: '1.0',
    ...identity,
    type: 'io.quorate.spans.committed',
    // oxlint-disable-next-line no-restricted-globals -- It formats a time, and does not read the clock.
    time: new Date(timeMs).toISOString(),
    datacontenttype: 'application/json',
    data: { index, ...totals },
  };
  return { id: identity.id, json: JSON.stringify(event), hasOnlyDefaultTenant: totals.tenants === undefined };
}
