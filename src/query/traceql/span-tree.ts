/**
 * Arranges the spans of a trace in a tree, numbered by the nested set model: the `left` and `right` numbers of a
 * descendant lie between those of its ancestor.
 */
import { spanKind, spanIdBytes } from '../../otlp/constants.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { decodeSpanName, decodeServiceName } from '../filter/string-predicates.ts';
import { extendInterval, type Interval } from '../filter/trace-matcher.ts';
import type { SpanSlice } from '../spans/span-slice.ts';

export interface TraceIntrinsics {
  /** The time from the earliest start to the latest end. */
  readonly durationNs: bigint;
  /** The name of the earliest root span, or '' if there is none. */
  readonly rootName: string;
  readonly rootService: string;
}

/** A span with its position in the tree. The numbers are 0 if it is not connected to a root. */
export interface TreeSpan {
  readonly slice: SpanSlice;
  readonly startNs: bigint;
  readonly endNs: bigint;
  readonly trace: TraceIntrinsics;
  left: number;
  right: number;
  /** The `left` number of the parent, or -1 for a root. */
  parent: number;
  childCount: number;
}

interface TreeNode {
  readonly treeSpan: TreeSpan;
  readonly id: string;
  readonly parentId: string;
  readonly kind: number;
  readonly children: TreeNode[];
}

const spansPerYield = 128;

/** False for a placeholder, which only holds the log records of a missing span, and for a superseded version. */
export const isCountedInMetrics = ({ slice }: TreeSpan): boolean =>
  slice.isSuperseded !== true && !isRecordScope(slice.scope);

/**
 * `spans` must be all spans of the trace. Placeholders for missing spans are returned, but are not part of the tree.
 * They determine the trace's times only if it has no spans.
 */
export function* buildSpanTree(spans: readonly SpanSlice[]): Generator<void, TreeSpan[], void> {
  const fields = new SpanFields();
  const trace = { durationNs: 0n, rootName: '', rootService: '' };
  let interval: Interval | null = null;
  let root: TreeNode | null = null;
  const nodes: TreeNode[] = [];
  const byId = new Map<string, TreeNode[]>();
  const hasSpans = spans.some(({ scope }) => !isRecordScope(scope));
  const placeholders: TreeSpan[] = [];
  for (const [index, slice] of spans.entries()) {
    if (index % spansPerYield === 0) yield;
    const { bytes, start, end } = slice;
    fields.read(bytes, start, end);
    const { startNs } = fields;
    const endNs = fields.endNs > startNs ? fields.endNs : startNs;
    const treeSpan = { slice, trace, startNs, endNs, left: 0, right: 0, parent: 0, childCount: 0 };
    const isPlaceholder = isRecordScope(slice.scope);
    if (!isPlaceholder || !hasSpans) interval = extendInterval(interval, startNs, endNs);
    if (isPlaceholder) {
      placeholders.push(treeSpan);
      continue;
    }
    const { spanIdOffset, parentSpanIdOffset, parentSpanIdLength, kind } = fields;
    const id = bytes.toString('latin1', spanIdOffset, spanIdOffset + spanIdBytes);
    const parentId = fields.isRoot(bytes)
      ? ''
      : bytes.toString('latin1', parentSpanIdOffset, parentSpanIdOffset + parentSpanIdLength);
    const node = { treeSpan, id, parentId, kind, children: [] };
    nodes.push(node);
    // The children of a span with several versions belong to the one that counts.
    if (slice.isSuperseded !== true) byId.getOrInsert(id, []).push(node);
    if (parentId !== '' || (root !== null && root.treeSpan.startNs <= treeSpan.startNs)) continue;
    root = node;
    trace.rootName = decodeSpanName(bytes, fields);
  }
  if (interval !== null) trace.durationNs = interval.endNs - interval.startNs;
  if (root !== null) {
    trace.rootService = decodeServiceName(root.treeSpan.slice.scope);
    for (const [index, node] of nodes.entries()) {
      if (index % spansPerYield === 0) yield;
      if (node.parentId !== '') chooseParent(node, byId.get(node.parentId) ?? [])?.children.push(node);
    }
    yield* assignNestedSet(nodes.filter(({ parentId }) => parentId === ''));
  }
  return nodes.map(({ treeSpan }) => treeSpan).concat(placeholders);
}

/**
 * Zipkin gives both sides of a call the same ID. A server span then gets the client as its parent, and any other span
 * gets the server.
 */
function chooseParent(node: TreeNode, parents: readonly TreeNode[]): TreeNode | undefined {
  const [firstParent] = parents;
  return parents.length === 1
    ? firstParent
    : parents.find(({ kind }) => kind === (node.kind === spanKind.server ? spanKind.client : spanKind.server));
}

/** Numbers the trees in depth-first order. Children are ordered by start time, then by ID. */
function* assignNestedSet(roots: TreeNode[]): Generator<void, void, void> {
  let counter = 1;
  const stack: { readonly node: TreeNode; readonly unvisited: TreeNode[] }[] = [];
  const visitNode = (node: TreeNode, parent: number): void => {
    node.treeSpan.left = counter;
    node.treeSpan.parent = parent;
    node.treeSpan.childCount = node.children.length;
    counter += 1;
    stack.push({ node, unvisited: node.children.sort(compareLatestFirst) });
  };
  for (const root of roots.sort((a, b) => compareLatestFirst(b, a))) {
    visitNode(root, -1);
    for (let top = stack.at(-1); top !== undefined; top = stack.at(-1)) {
      if (counter % spansPerYield === 0) yield;
      const next = top.unvisited.pop();
      if (next !== undefined) {
        visitNode(next, top.node.treeSpan.left);
        continue;
      }
      top.node.treeSpan.right = counter;
      counter += 1;
      stack.pop();
    }
  }
}

function compareLatestFirst(a: TreeNode, b: TreeNode): number {
  const [startA, startB] = [a.treeSpan.startNs, b.treeSpan.startNs];
  if (startA !== startB) return startA < startB ? 1 : -1;
  return a.id < b.id ? 1 : -1;
}
