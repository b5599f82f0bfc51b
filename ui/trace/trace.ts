/**
 * A trace as the page uses it: typed arrays with one element for each span, and links between spans. `treeOf` makes it.
 *
 * Always holds: the links form a forest. Whatever the senders wrote, no span is its own ancestor, and every span is reached
 * from `firstRoot`. Siblings are in the order in which they began.
 */
import { truncateMiddle } from '../format.ts';
import { isConsumer, type SpanColumns } from './span-columns.ts';
import { statusCode } from '../../src/otlp/constants.ts';

/** In links: there is none. */
export const none = -1;

export interface Trace {
  readonly count: number;
  /** ns since 1970 of the first start. Times of spans count from here. */
  readonly originNs: bigint;
  readonly lengthNs: number;
  /** Names of services, operations and addresses, by number. */
  readonly texts: readonly string[];
  readonly service: Uint32Array;
  readonly name: Uint32Array;
  /** What it called. 0, the empty text: it does not say. */
  readonly address: Uint32Array;
  /** The same number for spans with the same service, name and address; below `operations`. */
  readonly operation: Uint32Array;
  readonly operations: number;
  readonly kind: Uint8Array;
  readonly isError: Uint8Array;
  readonly startNs: Float64Array;
  /** 0 if the span has no end. */
  readonly durationNs: Float64Array;
  /** How much later each start is than its sender said, because clocks differ (clock-skew.ts). */
  readonly movedNs: Float64Array;
  readonly idHigh: Uint32Array;
  readonly idLow: Uint32Array;

  readonly parent: Int32Array;
  readonly firstChild: Int32Array;
  readonly nextSibling: Int32Array;
  readonly firstRoot: number;
  /** All spans, each before its children. */
  readonly order: Uint32Array;
  /** Where a span is in `order`. */
  readonly position: Uint32Array;
  readonly depth: Uint32Array;
  /** Failed spans below each span, without itself. */
  readonly errorsBelow: Uint32Array;
  /** 1: the span names a parent that is not there. */
  readonly isOrphan: Uint8Array;
  /** How many such parents there are. */
  readonly missingParents: number;
}

const twoTo32 = 2 ** 32;

export function treeOf(columns: SpanColumns): Trace {
  const { count } = columns;
  const of = (
    name: 'envelope' | 'name' | 'address' | 'kind' | 'status' | 'idHigh' | 'idLow',
  ): Uint32Array<ArrayBuffer> => columns.of[name].slice(0, count);
  const times = timesOf(columns);
  const { parent, isOrphan, missingParents } = parentsOf(columns);
  const spans = byStart(times);
  cutRings(parent, spans);
  const links = linksOf(parent, spans);
  const { order } = links;

  const isError = Uint8Array.from(of('status'), (status) => (status === statusCode.error ? 1 : 0));
  const errorsBelow = new Uint32Array(count);
  for (let at = count - 1; at >= 0; at -= 1) {
    const span = order[at] as number;
    const above = parent[span] as number;
    if (above !== none)
      errorsBelow[above] = (errorsBelow[above] as number) + (errorsBelow[span] as number) + (isError[span] as number);
  }

  const service = of('envelope').map((envelope) => columns.envelopes[envelope]?.service ?? 0);
  const name = of('name');
  const address = of('address');
  return {
    count,
    ...times,
    movedNs: new Float64Array(count),
    texts: [...columns.texts.all],
    service,
    name,
    address,
    ...operationsOf(service, name, address),
    kind: new Uint8Array(of('kind')),
    isError,
    idHigh: of('idHigh'),
    idLow: of('idLow'),
    parent,
    ...links,
    errorsBelow,
    isOrphan,
    missingParents,
  };
}

/** The same spans, each later by `byNs`. Times count from the first of them. */
export function moved(trace: Trace, byNs: Float64Array): Trace {
  const later = trace.startNs.map((ns, span) => ns + (byNs[span] as number));
  const firstNs = Math.floor(later.reduce((least, ns) => Math.min(least, ns), Infinity));
  const startNs = later.map((ns) => ns - firstNs);
  const times = { startNs, durationNs: trace.durationNs };
  return {
    ...trace,
    ...times,
    ...linksOf(trace.parent, byStart(times)),
    originNs: trace.originNs + BigInt(firstNs),
    lengthNs: startNs.reduce((most, _, span) => Math.max(most, endOf(times, span)), 0),
    movedNs: trace.movedNs.map((ns, span) => ns + (byNs[span] as number)),
  };
}

type Starts = Pick<Trace, 'startNs' | 'durationNs'>;

function byStart({ startNs, durationNs }: Starts): Uint32Array {
  const spans = new Uint32Array(startNs.length).map((_, span) => span);
  // Of spans that began together, the longer one is probably outside.
  return spans.sort(
    (a, b) =>
      (startNs[a] as number) - (startNs[b] as number) || (durationNs[b] as number) - (durationNs[a] as number) || a - b,
  );
}

type Links = Pick<Trace, 'firstChild' | 'nextSibling' | 'firstRoot' | 'order' | 'position' | 'depth'>;

/** `spans`: in the order in which they began. */
function linksOf(parent: Int32Array, spans: Uint32Array): Links {
  const count = parent.length;
  const firstChild = new Int32Array(count).fill(none);
  const nextSibling = new Int32Array(count).fill(none);
  let firstRoot = none;
  for (let at = count - 1; at >= 0; at -= 1) {
    const span = spans[at] as number;
    const above = parent[span] as number;
    nextSibling[span] = above === none ? firstRoot : (firstChild[above] as number);
    if (above === none) firstRoot = span;
    else firstChild[above] = span;
  }

  const order = new Uint32Array(count);
  const position = new Uint32Array(count);
  const depth = new Uint32Array(count);
  for (let span = firstRoot, at = 0; span !== none; at += 1) {
    order[at] = span;
    position[span] = at;
    const above = parent[span] as number;
    depth[span] = above === none ? 0 : (depth[above] as number) + 1;
    let next = firstChild[span] as number;
    for (let from = span; next === none && from !== none; from = parent[from] as number)
      next = nextSibling[from] as number;
    span = next;
  }
  return { firstChild, nextSibling, firstRoot, order, position, depth };
}

type Times = Starts & Pick<Trace, 'originNs' | 'lengthNs'>;

/** Times have 64 bits, and numbers 53. So the start of the trace is subtracted first, in halves. */
function timesOf(columns: SpanColumns): Times {
  const { count } = columns;
  const { startHigh, startLow, endHigh, endLow } = columns.of;
  let originHigh = Infinity;
  let originLow = 0;
  for (let span = 0; span < count; span += 1) {
    const high = startHigh[span] as number;
    const low = startLow[span] as number;
    // A span without a start says nothing about the trace.
    if (high === 0 && low === 0) continue;
    if (high > originHigh || (high === originHigh && low >= originLow)) continue;
    originHigh = high;
    originLow = low;
  }
  if (originHigh === Infinity) originHigh = 0;
  const startNs = new Float64Array(count);
  const durationNs = new Float64Array(count);
  let lengthNs = 0;
  for (let span = 0; span < count; span += 1) {
    const since = (high: number, low: number): number => (high - originHigh) * twoTo32 + (low - originLow);
    const start = Math.max(0, since(startHigh[span] as number, startLow[span] as number));
    const duration = Math.max(0, since(endHigh[span] as number, endLow[span] as number) - start);
    startNs[span] = start;
    durationNs[span] = duration;
    lengthNs = Math.max(lengthNs, start + duration);
  }
  return { originNs: (BigInt(originHigh) << 32n) | BigInt(originLow), lengthNs, startNs, durationNs };
}

function parentsOf(columns: SpanColumns): Pick<Trace, 'parent' | 'isOrphan' | 'missingParents'> {
  const { count } = columns;
  const { parentHigh, parentLow } = columns.of;
  const parent = new Int32Array(count).fill(none);
  const isOrphan = new Uint8Array(count);
  const missing = new Set<string>();
  for (let span = 0; span < count; span += 1) {
    const high = parentHigh[span] as number;
    const low = parentLow[span] as number;
    if (high === 0 && low === 0) continue;
    const found = columns.find(high, low);
    if (found !== none) parent[span] = found;
    else {
      isOrphan[span] = 1;
      missing.add(`${high} ${low}`);
    }
  }
  return { parent, isOrphan, missingParents: missing.size };
}

/** Where spans are their own ancestors, one of them becomes a root. */
function cutRings(parent: Int32Array, spans: Uint32Array): void {
  /** The walk that has visited each span. */
  const visited = new Uint32Array(parent.length);
  let walk = 0;
  for (const start of spans) {
    walk += 1;
    for (let span = start; span !== none && visited[span] === 0;) {
      visited[span] = walk;
      const above = parent[span] as number;
      if (above !== none && visited[above] === walk) {
        // The first of the ring that the walk met begins it.
        parent[above === start ? start : span] = none;
        break;
      }
      span = above;
    }
  }
}

function operationsOf(
  service: Uint32Array,
  name: Uint32Array,
  address: Uint32Array,
): Pick<Trace, 'operation' | 'operations'> {
  const operation = numbersOf(numbersOf(service, name), address);
  return { operation, operations: operation.reduce((most, one) => Math.max(most, one + 1), 0) };
}

/** The same number, from 0 on, for the same pair. */
function numbersOf(a: Uint32Array, b: Uint32Array): Uint32Array {
  const numbers = new Map<number, number>();
  return a.map((one, span) => {
    const key = one * twoTo32 + (b[span] as number);
    const known = numbers.get(key) ?? numbers.size;
    numbers.set(key, known);
    return known;
  });
}

export const serviceOf = ({ texts, service }: Trace, span: number): string =>
  texts[service[span] as number] || 'unknown service';
export const nameOf = ({ texts, name }: Trace, span: number): string => texts[name[span] as number] || '(no name)';

/** Its name, with what it called if the name does not say that: `GET → bureau.example`. */
export function callOf(trace: Trace, span: number): string {
  const name = nameOf(trace, span);
  const address = trace.texts[trace.address[span] as number] as string;
  // A message comes from there.
  return name.includes(address) ? name : `${name} ${isConsumer(trace.kind[span] as number) ? '←' : '→'} ${address}`;
}

/** `loans GET → bureau.example`, where there is little room. Some names have hundreds of characters. */
export const saidOf = (trace: Trace, span: number): string =>
  `${truncateMiddle(serviceOf(trace, span), 40)} ${truncateMiddle(callOf(trace, span), 60)}`;

export const endOf = ({ startNs, durationNs }: Starts, span: number): number =>
  (startNs[span] as number) + (durationNs[span] as number);

/** When it began, in ns since 1970, by the clock of its sender. Its events and logs have the same clock. */
export const sentNsOf = ({ originNs, startNs, movedNs }: Trace, span: number): bigint =>
  originNs + BigInt(Math.round((startNs[span] as number) - (movedNs[span] as number)));

const hex = (half: number): string => half.toString(16).padStart(8, '0');
export const spanIdOf = ({ idHigh, idLow }: Trace, span: number): string =>
  hex(idHigh[span] as number) + hex(idLow[span] as number);

/** The span with this id, or `none`. */
export function spanWithId({ idHigh, idLow }: Trace, id: string): number {
  if (!/^[0-9a-f]{16}$/.test(id)) return none;
  const [high, low] = [Number.parseInt(id.slice(0, 8), 16), Number.parseInt(id.slice(8), 16)];
  for (let span = idHigh.indexOf(high); span !== none; span = idHigh.indexOf(high, span + 1))
    if (idLow[span] === low) return span;
  return none;
}

/** The children of a span in the order in which they began; of `none`: the roots. */
export function* childrenOf({ firstChild, nextSibling, firstRoot }: Trace, span: number): Generator<number, void> {
  for (let child = span === none ? firstRoot : (firstChild[span] as number); child !== none;) {
    yield child;
    child = nextSibling[child] as number;
  }
}

/** The span that stands for the trace, as in lists: the first one without a parent, or else the longest one on top. */
export function mainRoot(trace: Trace): number {
  let longest = trace.firstRoot;
  for (const root of childrenOf(trace, none)) {
    if (trace.isOrphan[root] === 0) return root;
    if ((trace.durationNs[root] as number) > (trace.durationNs[longest] as number)) longest = root;
  }
  return longest;
}
