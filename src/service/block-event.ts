/** What one block tells those who follow the log: a CloudEvent with its traces, services and errors (docs/events.md). */
import { limits } from '../common/limits.ts';
import { statusCode as statusCodes, traceIdBytes } from '../otlp/constants.ts';
import type { Services } from '../otlp/services.ts';
import { readServiceName, SpanFields } from '../otlp/span-fields.ts';
import { type StoredSpan, visitBlockSpans } from '../query/scan/block-spans.ts';
import { Visibility } from '../query/visibility.ts';
import type { Entry, LogIndex } from '../raft/types.ts';
import type { BlockReader } from '../store/blocks/block-reader.ts';
import { labelBits } from '../store/blocks/block-summary.ts';
import type { Scope } from '../store/blocks/scope-table.ts';
import { SpanCursor } from '../store/blocks/span-cursor.ts';

/** Which spans an event is about. A block without such spans has no event. */
export interface EventFilter {
  readonly services: Services;
  /** Only spans with status error. */
  readonly onlyErrors: boolean;
}

/** An `EventFilter` combined with the client's permissions. */
export interface VisibleEventFilter extends Pick<EventFilter, 'onlyErrors'> {
  readonly visibility: Visibility;
}

export interface BlockEvent {
  /** Names the place in the log: see `EventPlaces`. */
  readonly id: string;
  /** A CloudEvent, on one line. */
  readonly json: string;
}

/** The spans that one service has in one trace, as far as they are in the block. */
interface ServiceInTrace {
  readonly service: string;
  spans: number;
  errors: number;
}

export interface BlockFacts {
  readonly index: LogIndex;
  readonly timeMs: number;
  /** By trace id. */
  readonly traces: ReadonlyMap<string, readonly ServiceInTrace[]>;
}

/** Reads every span of a block. A job that can pause. Throws `DamagedError` or `WireError`. */
export function* readingFacts({ index, timeMs }: Entry, block: BlockReader): Generator<void, BlockFacts, void> {
  const services = new Map<Scope, string>();
  const traces = new Map<string, ServiceInTrace[]>();
  // Spans of a trace stand side by side, so its id is read once for them.
  let trace: ServiceInTrace[] = [];
  let last: { readonly bytes: Uint8Array; readonly at: number } = { bytes: new Uint8Array(0), at: 0 };
  const take = ({ bytes, fields, scope }: StoredSpan): void => {
    const { traceIdOffset: at, statusCode } = fields;
    if (last.bytes !== bytes || !isSameId(bytes, last.at, at)) {
      const traceId = Buffer.from(bytes.buffer, bytes.byteOffset + at, traceIdBytes).toString('hex');
      trace = traces.get(traceId) ?? [];
      traces.set(traceId, trace);
      last = { bytes, at };
    }
    let service = services.get(scope);
    if (service === undefined) {
      service = Buffer.from(readServiceName(scope.resourceBytes)).toString();
      services.set(scope, service);
    }
    let found: ServiceInTrace | undefined;
    for (const one of trace) if (one.service === service) found = one;
    if (found === undefined) {
      found = { service, spans: 0, errors: 0 };
      trace.push(found);
    }
    found.spans += 1;
    if (statusCode === statusCodes.error) found.errors += 1;
  };
  yield* visitBlockSpans(block, Visibility.all, take, new Uint8Array(limits.frameRawBytesTarget + 1));
  return { index, timeMs, traces };
}

function isSameId(bytes: Uint8Array, one: number, other: number): boolean {
  for (let byte = 0; byte < traceIdBytes; byte += 1) if (bytes[one + byte] !== bytes[other + byte]) return false;
  return true;
}

/** What an event says. */
interface Totals {
  readonly spans: number;
  readonly errors: number;
  readonly services: readonly string[];
  readonly traceIds: readonly string[];
}

function totalsOf({ traces }: BlockFacts, { visibility, onlyErrors }: VisibleEventFilter): Totals {
  const traceIds = new Set<string>();
  const names = new Set<string>();
  let spans = 0;
  let errors = 0;
  for (const [traceId, inTrace] of traces)
    for (const found of inTrace) {
      if ((onlyErrors && found.errors === 0) || !visibility.allowsService(found.service)) continue;
      traceIds.add(traceId);
      names.add(found.service);
      spans += onlyErrors ? found.errors : found.spans;
      errors += found.errors;
    }
  return { spans, errors, services: [...names], traceIds: [...traceIds] };
}

/**
 * The event about all spans of a block; null if they were deleted. Its summary counts them, so only the first span of each trace is read, for the id. A job
 * that can pause. Throws `DamagedError` or `WireError`.
 */
export function* readingEvent(
  entry: Entry,
  block: BlockReader,
  name: EventName,
): Generator<void, BlockEvent | null, void> {
  if (block.header.spanCount === 0) return null;
  const totals = (yield* readingTotals(block)) ?? totalsOf(yield* readingFacts(entry, block), allEvents);
  return eventWith(entry, totals, name);
}

/** null: the summary does not say enough. */
function* readingTotals(block: BlockReader): Generator<void, Totals | null, void> {
  const summary = block.storedSummary;
  // Series 0 stands for spans whose labels are not known.
  if (summary === null || summary.columns.frames[0] !== 0) return null;
  const { columns, spanCounts } = summary;
  const services = new Set<string>();
  let errors = 0;
  for (let series = 1; series < columns.bits.length; series += 1) {
    services.add(columns.strings.stringAt(columns.service[series] as number));
    const isError = (((columns.bits[series] as number) >>> labelBits.status) & 3) === statusCodes.error;
    if (isError) errors += spanCounts[series] as number;
  }
  const traceIds = new Set<string>();
  const fields = new SpanFields();
  for (const { raw, start, end } of block.slices(new Uint8Array(limits.frameRawBytesTarget + 1))) {
    const span = new SpanCursor(raw, start, end);
    span.next();
    fields.read(raw, span.start, span.end);
    traceIds.add(Buffer.from(raw.buffer, raw.byteOffset + fields.traceIdOffset, traceIdBytes).toString('hex'));
    // Once for each frame: opening it takes longest.
    if (start === 0) yield;
  }
  return { spans: block.header.spanCount, errors, services: [...services], traceIds: [...traceIds] };
}

export const allEvents: VisibleEventFilter = { visibility: Visibility.all, onlyErrors: false };

export interface EventName {
  readonly id: string;
  readonly source: string;
}

/** The event of a block; null if no span in it passes the filter. */
export function eventOf(facts: BlockFacts, filter: VisibleEventFilter, name: EventName): BlockEvent | null {
  const totals = totalsOf(facts, filter);
  return totals.spans === 0 ? null : eventWith(facts, totals, name);
}

function eventWith({ index, timeMs }: Pick<Entry, 'index' | 'timeMs'>, totals: Totals, name: EventName): BlockEvent {
  const event = {
    specversion: '1.0',
    ...name,
    type: 'io.quorate.spans.committed',
    // oxlint-disable-next-line no-restricted-globals -- It formats a time, and does not read the clock.
    time: new Date(timeMs).toISOString(),
    datacontenttype: 'application/json',
    data: { index, ...totals },
  };
  return { id: name.id, json: JSON.stringify(event) };
}
