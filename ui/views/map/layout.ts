/**
 * Lays out the service map, with callers to the left of their callees, or above them on a narrow screen. A small map
 * has a label on every edge. On a larger one, the edges of each service are bundled.
 */
import type { MapEdge, MapNode } from '../../../src/common/api-types.ts';
import { arrangeLayers, type LayoutVertex } from './arrange-layers.ts';
import { buildLayeredGraph } from './layered-graph.ts';

export interface Point {
  readonly x: number;
  readonly y: number;
}

export interface PlacedNode extends MapNode, Point {
  readonly width: number;
}
export interface PlacedEdge extends MapEdge, Point {
  /** From caller to callee. The edge's own `x` and `y` are the position of its label. */
  readonly points: readonly Point[];
}

export interface PlacedMap {
  readonly nodes: readonly PlacedNode[];
  readonly edges: readonly PlacedEdge[];
  readonly width: number;
  readonly height: number;
  readonly nodeHeight: number;
  /** Whether the layout runs from top to bottom. */
  readonly isTall: boolean;
  /** Whether every edge has room for a label. */
  readonly isDetailed: boolean;
}

/** All sizes are in px. */
interface LayoutStyle {
  /** Approximate width of a character. `namePadding` is the node's width apart from the name. */
  readonly charWidth: number;
  readonly namePadding: number;
  /** Maximum width of a node. */
  readonly maxWidth: number;
  readonly nodeHeight: number;
  /** Spacing within a layer and between layers. `line` is the width reserved for a passing edge. */
  readonly nodeGap: number;
  readonly layerGap: number;
  readonly line: number;
  /** Size of an edge label, or null if edges are unlabeled. */
  readonly label: { readonly width: number; readonly height: number } | null;
}

const minNodeWidthPx = 96;
const marginPx = 4;
/** A small, wide map is stretched toward this height, so that it uses the page and its edges are easier to follow. */
const targetHeightPx = 520;
const maxStretch = 2;
const layoutStyles = {
  wide: {
    detailed: {
      charWidth: 8.2,
      namePadding: 34,
      maxWidth: 260,
      nodeHeight: 36,
      nodeGap: 10,
      layerGap: 34,
      line: 10,
      label: { width: 96, height: 24 },
    },
    dense: {
      charWidth: 7.2,
      namePadding: 24,
      maxWidth: 164,
      nodeHeight: 22,
      nodeGap: 4,
      layerGap: 58,
      line: 5,
      label: null,
    },
  },
  // Three services fit side by side on a phone.
  tall: {
    detailed: {
      charWidth: 7.2,
      namePadding: 28,
      maxWidth: 106,
      nodeHeight: 36,
      nodeGap: 6,
      layerGap: 22,
      line: 8,
      label: { width: 56, height: 30 },
    },
    dense: {
      charWidth: 7.2,
      namePadding: 20,
      maxWidth: 106,
      nodeHeight: 24,
      nodeGap: 4,
      layerGap: 26,
      line: 4,
      label: null,
    },
  },
} as const satisfies Record<string, Record<string, LayoutStyle>>;

/** The position of a layer along the direction of the calls. */
interface LayerExtent {
  readonly start: number;
  readonly middle: number;
  readonly end: number;
}

/** With more edges, a labeled map would not fit on the screen. */
export const maxLabeledEdges = { wide: 60, tall: 16 } as const;

/** Limits the services per layer so that the map has roughly the aspect ratio of the screen. */
const getMaxLayerSize = (serviceCount: number, isTall: boolean): number =>
  Math.ceil(isTall ? Math.max(3, Math.sqrt(serviceCount / 8)) : Math.max(14, Math.sqrt(4 * serviceCount)));

export function layOutMap(nodes: readonly MapNode[], edges: readonly MapEdge[], isTall = false): PlacedMap {
  const orientation = isTall ? 'tall' : 'wide';
  const isDetailed = edges.length <= maxLabeledEdges[orientation];
  const style: LayoutStyle = layoutStyles[orientation][isDetailed ? 'detailed' : 'dense'];
  const { nodeHeight, label, layerGap, line } = style;
  const measureNodes = (items: readonly MapNode[]) => {
    const maxNameLength = items.reduce((max, { name }) => Math.max(max, name.length), 0);
    const width = Math.min(style.maxWidth, style.namePadding + style.charWidth * maxNameLength);
    return { width: Math.round(Math.max(minNodeWidthPx, width)), height: nodeHeight };
  };
  const nodeSize = measureNodes(nodes);
  const crossAxis = isTall ? 'width' : 'height';
  const sizes = { node: nodeSize[crossAxis] + style.nodeGap, line, label: label?.[crossAxis] ?? null };
  const graph = buildLayeredGraph(nodes, edges, sizes, getMaxLayerSize(nodes.length, isTall));
  arrangeLayers(graph.layers);

  const mainAxis = isTall ? 'height' : 'width';
  const getVertex = ({ name }: MapNode): LayoutVertex => graph.nodes.get(name) as LayoutVertex;
  // Each column of a wide map is only as wide as its own names.
  const nodesByLayer = Map.groupBy(nodes, (node) => getVertex(node).layer);
  const getNodeSize = (layer: number) => (isTall ? nodeSize : measureNodes(nodesByLayer.get(layer) ?? []));
  let end = marginPx - layerGap;
  const layerExtents = graph.layers.map((_, layer) => {
    const start = end + layerGap;
    end = start + (layer % 2 === 1 && label !== null ? label : getNodeSize(layer))[mainAxis];
    return { start, middle: (start + end) / 2, end };
  });
  const packedSize = Math.max(0, ...graph.layers.flat().map(({ position, size }) => position + size / 2));
  const stretch = isTall ? 1 : Math.max(1, Math.min(maxStretch, targetHeightPx / packedSize));
  const toPoint = ({ layer, position }: LayoutVertex, side: keyof LayerExtent): Point => {
    const [x, y] = [layerExtents[layer]?.[side] ?? 0, marginPx + stretch * position];
    return isTall ? { x: y, y: x } : { x, y };
  };
  const crossAxisSize = 2 * marginPx + stretch * packedSize;
  return {
    nodeHeight,
    isTall,
    isDetailed,
    width: isTall ? crossAxisSize : end + marginPx,
    height: isTall ? end + marginPx : crossAxisSize,
    nodes: nodes.map((mapNode) => ({
      ...mapNode,
      ...toPoint(getVertex(mapNode), 'middle'),
      width: getNodeSize(getVertex(mapNode).layer).width,
    })),
    edges: graph.routes.map(({ edge, vertices }) => {
      const [firstVertex, ...middle] = vertices as [LayoutVertex, ...LayoutVertex[]];
      const lastVertex = middle.pop() as LayoutVertex;
      const isBackEdge = firstVertex.layer > lastVertex.layer;
      const [exitSide, entrySide] = isBackEdge ? (['start', 'end'] as const) : (['end', 'start'] as const);
      const points = [
        toPoint(firstVertex, exitSide),
        ...middle.flatMap((vertex) => [toPoint(vertex, entrySide), toPoint(vertex, exitSide)]),
        toPoint(lastVertex, entrySide),
      ];
      return { ...edge, points, ...toPoint((isBackEdge ? middle[0] : middle.at(-1)) ?? lastVertex, 'middle') };
    }),
  };
}

/** Returns an SVG path of Bézier curves whose ends are horizontal, or vertical on a tall map. */
export function buildEdgePath(points: readonly Point[], isTall: boolean): string {
  const [firstPoint, ...rest] = points;
  if (firstPoint === undefined) return '';
  let previousPoint = firstPoint;
  const curves = rest.map((point) => {
    const [x, y] = [(previousPoint.x + point.x) / 2, (previousPoint.y + point.y) / 2];
    const controlPoints = isTall
      ? `${previousPoint.x} ${y} ${point.x} ${y}`
      : `${x} ${previousPoint.y} ${x} ${point.y}`;
    const curve = `C${controlPoints} ${point.x} ${point.y}`;
    previousPoint = point;
    return curve;
  });
  return `M${firstPoint.x} ${firstPoint.y}${curves.join('')}`;
}

/** Returns an SVG path of the arrowhead at the callee's end of an edge. */
export function buildArrowPath(points: readonly Point[], isTall: boolean, sizePx: number): string {
  const [previous, tip] = points.slice(-2);
  if (previous === undefined || tip === undefined) return '';
  const baseOffsetPx = sizePx * Math.sign(isTall ? previous.y - tip.y : previous.x - tip.x);
  const halfPx = sizePx / 2;
  return `M${tip.x} ${tip.y}l${isTall ? `${-halfPx} ${baseOffsetPx}h` : `${baseOffsetPx} ${-halfPx}v`}${sizePx}z`;
}
