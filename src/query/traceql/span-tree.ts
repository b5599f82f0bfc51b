/**
 * The spans of a trace as TraceQL sees them: as a tree, whose spans have numbers. A span that is below another one has its
 * numbers between those of the other.
 */
import { SpanFields } from '../../otlp/span-fields.ts';
import { readServiceName } from '../../otlp/span-fields.ts';
import { decodeUtf8Range } from '../filter/string-predicates.ts';
import type { SpanSlice } from '../scan/trace-spans.ts';

export interface TraceFacts {
  readonly startNs: bigint;
  /** From the first start to the last end. */
  readonly durationNs: bigint;
  /** Of the earliest span without a parent; '' if there is none. */
  readonly rootName: string;
  readonly rootService: string;
}

/** A span and its place in the tree. The numbers are 0 if it does not hang on a root. */
export interface SpanPlace {
  readonly found: SpanSlice;
  readonly startNs: bigint;
  readonly endNs: bigint;
  readonly trace: TraceFacts;
  left: number;
  right: number;
  /** `left` of its parent; -1 for a root. */
  parent: number;
  children: number;
}

interface Node {
  readonly place: SpanPlace;
  readonly id: string;
  readonly parentId: string;
  readonly kind: number;
  readonly below: Node[];
}

const spansPerStep = 128;
const server = 2;
const client = 3;

/** A job that can pause. `spans` are all spans of the trace. */
export function* placing(spans: readonly SpanSlice[]): Generator<void, SpanPlace[], void> {
  const fields = new SpanFields();
  const trace = { startNs: 0n, durationNs: 0n, rootName: '', rootService: '' };
  let endNs = 0n;
  let root: Node | null = null;
  const nodes: Node[] = [];
  const byId = new Map<string, Node[]>();
  for (const [at, found] of spans.entries()) {
    if (at % spansPerStep === 0) yield;
    const { bytes, start, end } = found;
    fields.read(bytes, start, end);
    const place = {
      found,
      trace,
      startNs: fields.startNs,
      endNs: fields.endNs > fields.startNs ? fields.endNs : fields.startNs,
      left: 0,
      right: 0,
      parent: 0,
      children: 0,
    };
    if (at === 0 || place.startNs < trace.startNs) trace.startNs = place.startNs;
    if (place.endNs > endNs) endNs = place.endNs;
    const { spanIdOffset, parentSpanIdOffset, parentSpanIdLength, kind } = fields;
    const id = bytes.toString('latin1', spanIdOffset, spanIdOffset + 8);
    const parentId = fields.isRoot(bytes)
      ? ''
      : bytes.toString('latin1', parentSpanIdOffset, parentSpanIdOffset + parentSpanIdLength);
    const node = { place, id, parentId, kind, below: [] };
    nodes.push(node);
    const alike = byId.get(id);
    if (alike === undefined) byId.set(id, [node]);
    else alike.push(node);
    if (parentId !== '' || (root !== null && root.place.startNs <= place.startNs)) continue;
    root = node;
    trace.rootName = decodeUtf8Range(bytes, fields.nameOffset, fields.nameOffset + fields.nameLength);
  }
  trace.durationNs = endNs - trace.startNs;
  if (root !== null) {
    trace.rootService = Buffer.from(readServiceName(root.place.found.scope.resourceBytes)).toString();
    for (const [at, node] of nodes.entries()) {
      if (at % spansPerStep === 0) yield;
      if (node.parentId !== '') parentOf(node, byId.get(node.parentId) ?? [])?.below.push(node);
    }
    yield* numbering(nodes.filter(({ parentId }) => parentId === ''));
  }
  return nodes.map(({ place }) => place);
}

/** Zipkin gives both sides of a call the same id. The server is then the parent of all but itself. */
function parentOf(node: Node, parents: readonly Node[]): Node | undefined {
  const [only] = parents;
  return parents.length === 1 ? only : parents.find(({ kind }) => kind === (node.kind === server ? client : server));
}

/** Numbers the trees below these spans. Children are in the order of their start, and then of their id. */
function* numbering(roots: Node[]): Generator<void, void, void> {
  let number = 1;
  const open: { readonly node: Node; readonly left: Node[] }[] = [];
  const enter = (node: Node, parent: number): void => {
    node.place.left = number;
    node.place.parent = parent;
    node.place.children = node.below.length;
    number += 1;
    open.push({ node, left: node.below.sort(later) });
  };
  for (const root of roots.sort((one, other) => later(other, one))) {
    enter(root, -1);
    for (let top = open.at(-1); top !== undefined; top = open.at(-1)) {
      if (number % spansPerStep === 0) yield;
      const next = top.left.pop();
      if (next !== undefined) {
        enter(next, top.node.place.left);
        continue;
      }
      top.node.place.right = number;
      number += 1;
      open.pop();
    }
  }
}

function later(one: Node, other: Node): number {
  const [a, b] = [one.place.startNs, other.place.startNs];
  if (a !== b) return a < b ? 1 : -1;
  return one.id < other.id ? 1 : -1;
}
