/**
 * The UI's model of a trace: typed arrays with one element per span, and tree links between spans. Built by
 * `buildTrace`.
 *
 * Invariant: the links form a forest, whatever the senders reported. No span is its own ancestor, every span is
 * reachable from `firstRoot`, and siblings are in start order.
 */
import { formatDuration, truncateMiddle } from '../format.ts';
import { isConsumer, type SpanColumnTable } from './span-columns.ts';
import { statusCode } from '../../src/otlp/constants.ts';
import { buildEventColumns, type EventColumns } from './events/event-columns.ts';

/** Sentinel for a missing span or row index. */
export const noIndex = -1;

export interface Trace extends EventColumns {
  /** The length of each array, which includes placeholders. */
  readonly count: number;
  /** The number of spans, excluding placeholders. */
  readonly spanCount: number;
  /**
   * 1 for a placeholder, which holds the log records of a missing span. It has zero duration and starts at its first
   * log record, which can be outside the extent of the trace.
   */
  readonly isPlaceholder: Uint8Array;
  /** The earliest start, in ns since the epoch. Span times are relative to it. */
  readonly originNs: bigint;
  /** Time from the earliest span start to the latest span end. */
  readonly extentNs: number;
  /** Names of services, operations and addresses, indexed by string ID. */
  readonly strings: readonly string[];
  /** `service` and `name` hold string IDs. */
  readonly service: Uint32Array;
  readonly name: Uint32Array;
  /** String ID of the called address, or 0 if there is none. */
  readonly address: Uint32Array;
  /** An ID below `operationCount`, shared by spans with the same service, name and address. */
  readonly operation: Uint32Array;
  readonly operationCount: number;
  readonly kind: Uint8Array;
  readonly isError: Uint8Array;
  readonly startNs: Float64Array;
  /** 0 if the span has no end time. */
  readonly durationNs: Float64Array;
  /** How much each start was shifted to correct for clock skew (clock-skew.ts). */
  readonly adjustmentNs: Float64Array;
  readonly idHigh: Uint32Array;
  readonly idLow: Uint32Array;

  readonly parent: Int32Array;
  readonly firstChild: Int32Array;
  readonly nextSibling: Int32Array;
  readonly firstRoot: number;
  /** All spans in depth-first preorder. */
  readonly order: Uint32Array;
  /** The index of each span in `order`. */
  readonly position: Uint32Array;
  readonly depth: Uint32Array;
  /** Number of failed spans below each span. */
  readonly descendantErrors: Uint32Array;
  readonly descendantExceptions: Uint32Array;
  /** 1 if the span's parent is missing from the trace, or is a placeholder. */
  readonly isOrphan: Uint8Array;
  /** Number of distinct missing parents. */
  readonly orphanCount: number;
}

const twoPow32 = 2 ** 32;

export function buildTrace(columns: SpanColumnTable): Trace {
  const { count } = columns;
  const copyColumn = (
    name: 'envelope' | 'name' | 'address' | 'kind' | 'status' | 'isPlaceholder' | 'idHigh' | 'idLow',
  ): Uint32Array<ArrayBuffer> => columns.arrays[name].slice(0, count);
  const isPlaceholder = new Uint8Array(copyColumn('isPlaceholder'));
  const spanCount = isPlaceholder.reduce((remainder, flag) => remainder - flag, count);
  const times = computeTimes(columns, spanCount > 0);
  const { parent, isOrphan, orphanCount } = resolveParents(columns);
  const spans = sortByStart(times);
  breakCycles(parent, spans);
  const treeLinks = buildTreeLinks(parent, spans);
  const { order } = treeLinks;

  const isError = Uint8Array.from(copyColumn('status'), (status) => (status === statusCode.error ? 1 : 0));
  const events = buildEventColumns(columns, times.originNs, times.startNs);
  const service = copyColumn('envelope').map((envelope) => columns.envelopes[envelope]?.service ?? 0);
  const name = copyColumn('name');
  const address = copyColumn('address');
  return {
    count,
    spanCount,
    isPlaceholder,
    ...times,
    adjustmentNs: new Float64Array(count),
    strings: [...columns.strings.values],
    service,
    name,
    address,
    ...assignOperationIds(service, name, address),
    kind: new Uint8Array(copyColumn('kind')),
    isError,
    idHigh: copyColumn('idHigh'),
    idLow: copyColumn('idLow'),
    parent,
    ...treeLinks,
    ...events,
    descendantErrors: sumDescendants(isError, order, parent),
    descendantExceptions: sumDescendants(events.exceptionCount, order, parent),
    isOrphan,
    orphanCount,
  };
}

/** Returns, for each span, the sum of `values` over its descendants. */
function sumDescendants(values: ArrayLike<number>, order: Uint32Array, parent: Int32Array): Uint32Array {
  const sums = new Uint32Array(order.length);
  for (let index = order.length - 1; index >= 0; index -= 1) {
    const span = order[index] as number;
    const parentSpan = parent[span] as number;
    if (parentSpan !== noIndex)
      sums[parentSpan] = (sums[parentSpan] as number) + (sums[span] as number) + (values[span] as number);
  }
  return sums;
}

/** Returns the trace with each span shifted by `shiftNs`, and the origin moved to the new earliest start. */
export function shiftSpans(trace: Trace, shiftNs: Float64Array): Trace {
  const shiftedNs = trace.startNs.map((ns, span) => ns + (shiftNs[span] as number));
  const affectsExtent = (span: number): boolean => trace.isPlaceholder[span] === 0 || trace.spanCount === 0;
  const minStartNs = Math.floor(
    shiftedNs.reduce((min, ns, span) => (affectsExtent(span) ? Math.min(min, ns) : min), Infinity),
  );
  const startNs = shiftedNs.map((ns) => ns - minStartNs);
  const times = { startNs, durationNs: trace.durationNs };
  return {
    ...trace,
    ...times,
    ...buildTreeLinks(trace.parent, sortByStart(times)),
    originNs: trace.originNs + BigInt(minStartNs),
    extentNs: startNs.reduce((max, _, span) => (affectsExtent(span) ? Math.max(max, getEndNs(times, span)) : max), 0),
    adjustmentNs: trace.adjustmentNs.map((ns, span) => ns + (shiftNs[span] as number)),
  };
}

type SpanTimes = Pick<Trace, 'startNs' | 'durationNs'>;

function sortByStart({ startNs, durationNs }: SpanTimes): Uint32Array {
  const spans = new Uint32Array(startNs.length).map((_, span) => span);
  // If two spans start together, the longer one is probably the outer one.
  return spans.sort(
    (a, b) =>
      (startNs[a] as number) - (startNs[b] as number) || (durationNs[b] as number) - (durationNs[a] as number) || a - b,
  );
}

type TreeLinks = Pick<Trace, 'firstChild' | 'nextSibling' | 'firstRoot' | 'order' | 'position' | 'depth'>;

/** `spans` must be in start order. */
function buildTreeLinks(parent: Int32Array, spans: Uint32Array): TreeLinks {
  const count = parent.length;
  const firstChild = new Int32Array(count).fill(noIndex);
  const nextSibling = new Int32Array(count).fill(noIndex);
  let firstRoot = noIndex;
  for (let index = count - 1; index >= 0; index -= 1) {
    const span = spans[index] as number;
    const parentSpan = parent[span] as number;
    nextSibling[span] = parentSpan === noIndex ? firstRoot : (firstChild[parentSpan] as number);
    if (parentSpan === noIndex) firstRoot = span;
    else firstChild[parentSpan] = span;
  }

  const order = new Uint32Array(count);
  const position = new Uint32Array(count);
  const depth = new Uint32Array(count);
  for (let span = firstRoot, index = 0; span !== noIndex; index += 1) {
    order[index] = span;
    position[span] = index;
    const parentSpan = parent[span] as number;
    depth[span] = parentSpan === noIndex ? 0 : (depth[parentSpan] as number) + 1;
    let nextSpan = firstChild[span] as number;
    for (let ancestor = span; nextSpan === noIndex && ancestor !== noIndex; ancestor = parent[ancestor] as number)
      nextSpan = nextSibling[ancestor] as number;
    span = nextSpan;
  }
  return { firstChild, nextSibling, firstRoot, order, position, depth };
}

type TraceTimes = SpanTimes & Pick<Trace, 'originNs' | 'extentNs'>;

/**
 * Timestamps have 64 bits but JavaScript numbers have only 53 bits of precision, so the origin is subtracted in 32-bit
 * halves before conversion. Placeholders determine the origin and extent only if the trace has no spans.
 */
function computeTimes(columns: SpanColumnTable, hasSpans: boolean): TraceTimes {
  const { count } = columns;
  const { startHigh, startLow, endHigh, endLow, isPlaceholder } = columns.arrays;
  let originHigh = Infinity;
  let originLow = 0;
  for (let span = 0; span < count; span += 1) {
    const high = startHigh[span] as number;
    const low = startLow[span] as number;
    // Ignore spans without a start time.
    if ((high === 0 && low === 0) || (hasSpans && isPlaceholder[span] === 1)) continue;
    if (high > originHigh || (high === originHigh && low >= originLow)) continue;
    originHigh = high;
    originLow = low;
  }
  if (originHigh === Infinity) originHigh = 0;
  const startNs = new Float64Array(count);
  const durationNs = new Float64Array(count);
  let extentNs = 0;
  for (let span = 0; span < count; span += 1) {
    const toRelativeNs = (high: number, low: number): number => (high - originHigh) * twoPow32 + (low - originLow);
    if (isPlaceholder[span] === 1) {
      startNs[span] = toRelativeNs(startHigh[span] as number, startLow[span] as number);
      if (!hasSpans) extentNs = Math.max(extentNs, toRelativeNs(endHigh[span] as number, endLow[span] as number));
      continue;
    }
    const start = Math.max(0, toRelativeNs(startHigh[span] as number, startLow[span] as number));
    const duration = Math.max(0, toRelativeNs(endHigh[span] as number, endLow[span] as number) - start);
    startNs[span] = start;
    durationNs[span] = duration;
    extentNs = Math.max(extentNs, start + duration);
  }
  return { originNs: (BigInt(originHigh) << 32n) | BigInt(originLow), extentNs, startNs, durationNs };
}

function resolveParents(columns: SpanColumnTable): Pick<Trace, 'parent' | 'isOrphan' | 'orphanCount'> {
  const { count } = columns;
  const { parentHigh, parentLow, isPlaceholder } = columns.arrays;
  const parent = new Int32Array(count).fill(noIndex);
  const isOrphan = new Uint8Array(count);
  const missingParentIds = new Set<string>();
  for (let span = 0; span < count; span += 1) {
    const high = parentHigh[span] as number;
    const low = parentLow[span] as number;
    if (high === 0 && low === 0) continue;
    const parentSpan = columns.findById(high, low);
    parent[span] = parentSpan;
    if (parentSpan === noIndex || isPlaceholder[parentSpan] === 1) {
      isOrphan[span] = 1;
      missingParentIds.add(`${high} ${low}`);
    }
  }
  return { parent, isOrphan, orphanCount: missingParentIds.size };
}

/** Breaks each cycle of parent links by making one of its spans a root. */
function breakCycles(parent: Int32Array, spans: Uint32Array): void {
  /** For each span, the ID of the walk that visited it, or 0 if none has. */
  const walkIdBySpan = new Uint32Array(parent.length);
  let walkId = 0;
  for (const startSpan of spans) {
    walkId += 1;
    for (let span = startSpan; span !== noIndex && walkIdBySpan[span] === 0;) {
      walkIdBySpan[span] = walkId;
      const parentSpan = parent[span] as number;
      if (parentSpan !== noIndex && walkIdBySpan[parentSpan] === walkId) {
        // If the walk began on the cycle, its starting span becomes the root.
        parent[parentSpan === startSpan ? startSpan : span] = noIndex;
        break;
      }
      span = parentSpan;
    }
  }
}

function assignOperationIds(
  service: Uint32Array,
  name: Uint32Array,
  address: Uint32Array,
): Pick<Trace, 'operation' | 'operationCount'> {
  const operation = assignPairIds(assignPairIds(service, name), address);
  return { operation, operationCount: operation.reduce((max, id) => Math.max(max, id + 1), 0) };
}

/** Assigns dense IDs, starting at 0, to the distinct pairs (a[i], b[i]). */
function assignPairIds(a: Uint32Array, b: Uint32Array): Uint32Array {
  const ids = new Map<number, number>();
  return a.map((first, span) => {
    const key = first * twoPow32 + (b[span] as number);
    const id = ids.get(key) ?? ids.size;
    ids.set(key, id);
    return id;
  });
}

/** Returns the names as they are stored, for use in queries. Either can be empty. */
export const getSpanOperation = ({ strings, service, name }: Trace, span: number) => ({
  service: strings[service[span] as number] as string,
  name: strings[name[span] as number] as string,
});

/** Returns the name for display, which is never empty. The same holds for `getSpanName`. */
export const getServiceName = ({ strings, service }: Trace, span: number): string =>
  strings[service[span] as number] || 'unknown service';
export const getSpanName = ({ strings, name }: Trace, span: number): string =>
  strings[name[span] as number] || '(no name)';

/** Returns the span name, followed by the called address unless the name contains it: `GET → bureau.example`. */
export function formatCall(trace: Trace, span: number): string {
  const name = getSpanName(trace, span);
  const address = trace.strings[trace.address[span] as number] as string;
  // The arrow points left for a consumer, whose address is the source of the message.
  return name.includes(address) ? name : `${name} ${isConsumer(trace.kind[span] as number) ? '←' : '→'} ${address}`;
}

/** Returns a short label such as `loans GET → bureau.example`, truncating long names. */
export const formatSpanLabel = (trace: Trace, span: number): string =>
  `${truncateMiddle(getServiceName(trace, span), 40)} ${truncateMiddle(formatCall(trace, span), 60)}`;

/** Returns a label for a span's duration, or for the total duration of a group that starts with the span. */
export const formatSpanDuration = (trace: Trace, span: number, ns = trace.durationNs[span] as number): string =>
  trace.isPlaceholder[span] === 1 ? 'log records only' : formatDuration(ns);

export const getEndNs = ({ startNs, durationNs }: SpanTimes, span: number): number =>
  (startNs[span] as number) + (durationNs[span] as number);

/** Returns the start in ns since the epoch by the sender's clock, which also timestamps the span's events and logs. */
export const getReportedStartNs = ({ originNs, startNs, adjustmentNs }: Trace, span: number): bigint =>
  originNs + BigInt(Math.round((startNs[span] as number) - (adjustmentNs[span] as number)));

const toHex = (uint32: number): string => uint32.toString(16).padStart(8, '0');
export const getSpanId = ({ idHigh, idLow }: Trace, span: number): string =>
  toHex(idHigh[span] as number) + toHex(idLow[span] as number);

/** Returns false for a placeholder that holds log records without a span ID (see `createPlaceholders`). */
export const hasSpanId = (trace: Trace, span: number): boolean =>
  trace.isPlaceholder[span] === 0 || trace.idHigh[span] !== 0xff_ff_ff_ff;

/** Returns the span with this ID, or `noIndex`. */
export function findSpanById({ idHigh, idLow }: Trace, id: string): number {
  if (!/^[0-9a-f]{16}$/.test(id)) return noIndex;
  const [high, low] = [Number.parseInt(id.slice(0, 8), 16), Number.parseInt(id.slice(8), 16)];
  for (let span = idHigh.indexOf(high); span !== noIndex; span = idHigh.indexOf(high, span + 1))
    if (idLow[span] === low) return span;
  return noIndex;
}

/** Yields the children of a span, or the roots if `span` is `noIndex`, in start order. */
export function* iterateChildren({ firstChild, nextSibling, firstRoot }: Trace, span: number): Generator<number, void> {
  for (let child = span === noIndex ? firstRoot : (firstChild[span] as number); child !== noIndex;) {
    yield child;
    child = nextSibling[child] as number;
  }
}

/**
 * Returns the span that represents the trace, as in lists: the first true root, or else the longest orphan. Returns
 * `noIndex` if the trace has no spans.
 */
export function findMainRoot(trace: Trace): number {
  let longestOrphan = noIndex;
  for (const root of iterateChildren(trace, noIndex))
    for (const span of trace.isPlaceholder[root] === 1 ? iterateChildren(trace, root) : [root]) {
      if (trace.isOrphan[span] === 0) return span;
      if ((trace.durationNs[span] as number) > (trace.durationNs[longestOrphan] ?? -1)) longestOrphan = span;
    }
  return longestOrphan;
}
