/**
 * Where the services of a map stand: callers at the left of what they call, or above it on a narrow screen. A map of few calls has
 * room for words on each line. On a larger one, the lines of a service share their way.
 */
import type { MapEdge, MapNode } from '../../../src/common/http-answers.ts';
import { arrange, type Place } from './arrange.ts';
import { lanesOf } from './lanes.ts';

export interface Point {
  readonly x: number;
  readonly y: number;
}

export interface PlacedNode extends MapNode, Point {}
export interface PlacedEdge extends MapEdge, Point {
  /** From the caller to the called. `x` and `y` are where words stand. */
  readonly points: readonly Point[];
}

export interface PlacedMap {
  readonly nodes: readonly PlacedNode[];
  readonly edges: readonly PlacedEdge[];
  readonly width: number;
  readonly height: number;
  /** All services have the same. */
  readonly nodeWidth: number;
  readonly nodeHeight: number;
  /** Callers are above what they call. */
  readonly isTall: boolean;
  /** Each line has room for words. */
  readonly isDetailed: boolean;
}

/** px */
interface Form {
  /** About what a letter takes, and what is beside the name. */
  readonly letter: number;
  readonly besideName: number;
  readonly widthMax: number;
  readonly nodeHeight: number;
  /** Between services of a layer, between layers, and what a line takes that passes. */
  readonly apart: number;
  readonly gap: number;
  readonly line: number;
  /** Words on a line: none, if lines have no room for them. */
  readonly words: { readonly width: number; readonly height: number } | null;
}

const widthMin = 96;
const margin = 4;
const forms = {
  wide: {
    detailed: {
      letter: 8.2,
      besideName: 34,
      widthMax: 184,
      nodeHeight: 36,
      apart: 10,
      gap: 24,
      line: 10,
      words: { width: 54, height: 24 },
    },
    dense: { letter: 7.2, besideName: 24, widthMax: 164, nodeHeight: 22, apart: 4, gap: 58, line: 5, words: null },
  },
  // Three services fit side by side on a phone.
  tall: {
    detailed: {
      letter: 7.2,
      besideName: 28,
      widthMax: 106,
      nodeHeight: 36,
      apart: 6,
      gap: 10,
      line: 8,
      words: { width: 50, height: 18 },
    },
    dense: { letter: 7.2, besideName: 20, widthMax: 106, nodeHeight: 24, apart: 4, gap: 26, line: 4, words: null },
  },
} as const satisfies Record<string, Record<string, Form>>;

/** Where a layer begins and ends, along the calls. */
interface Column {
  readonly start: number;
  readonly middle: number;
  readonly end: number;
}

/** Lines that have room for words. With more, a map would be larger than a screen. */
const detailedLines = { wide: 60, tall: 16 } as const;

/** So many services stand in a layer that the map has the shape of a screen. */
const layerMax = (services: number, isTall: boolean): number =>
  Math.ceil(isTall ? Math.max(3, Math.sqrt(services / 8)) : Math.max(14, Math.sqrt(4 * services)));

export function placed(nodes: readonly MapNode[], edges: readonly MapEdge[], isTall = false): PlacedMap {
  const way = isTall ? 'tall' : 'wide';
  const isDetailed = edges.length <= detailedLines[way];
  const form: Form = forms[way][isDetailed ? 'detailed' : 'dense'];
  const { nodeHeight, words, gap, line } = form;
  const longest = nodes.reduce((most, { name }) => Math.max(most, name.length), 0);
  const nodeWidth = Math.round(Math.min(form.widthMax, Math.max(widthMin, form.besideName + form.letter * longest)));
  const node = { width: nodeWidth, height: nodeHeight };
  const across = isTall ? 'width' : 'height';
  const sizes = { node: node[across] + form.apart, line, words: words?.[across] ?? null };
  const found = lanesOf(nodes, edges, sizes, layerMax(nodes.length, isTall));
  arrange(found.layers);

  const along = isTall ? 'height' : 'width';
  let end = margin - gap;
  const columns = found.layers.map((_, layer) => {
    const start = end + gap;
    end = start + (layer % 2 === 1 && words !== null ? words : node)[along];
    return { start, middle: (start + end) / 2, end };
  });
  const pointOf = ({ layer, at }: Place, part: keyof Column): Point => {
    const [x, y] = [columns[layer]?.[part] ?? 0, margin + at];
    return isTall ? { x: y, y: x } : { x, y };
  };
  const breadth = 2 * margin + Math.max(0, ...found.layers.flat().map(({ at, size }) => at + size / 2));
  return {
    nodeWidth,
    nodeHeight,
    isTall,
    isDetailed,
    width: isTall ? breadth : end + margin,
    height: isTall ? end + margin : breadth,
    nodes: nodes.map((one) => ({ ...one, ...pointOf(found.nodes.get(one.name) as Place, 'middle') })),
    edges: found.lanes.map(({ edge, stops }) => {
      const [first, ...others] = stops as [Place, ...Place[]];
      const last = others.pop() as Place;
      const isBack = first.layer > last.layer;
      const [near, far] = isBack ? (['start', 'end'] as const) : (['end', 'start'] as const);
      const points = [
        pointOf(first, near),
        ...others.flatMap((stop) => [pointOf(stop, far), pointOf(stop, near)]),
        pointOf(last, far),
      ];
      return { ...edge, points, ...pointOf((isBack ? others[0] : others.at(-1)) ?? last, 'middle') };
    }),
  };
}

/** A smooth line: it leaves and arrives level, or upright on a tall map. */
export function pathOf(points: readonly Point[], isTall: boolean): string {
  const [first, ...others] = points;
  if (first === undefined) return '';
  let last = first;
  const curves = others.map((point) => {
    const [x, y] = [(last.x + point.x) / 2, (last.y + point.y) / 2];
    const bend = isTall ? `${last.x} ${y} ${point.x} ${y}` : `${x} ${last.y} ${x} ${point.y}`;
    const curve = `C${bend} ${point.x} ${point.y}`;
    last = point;
    return curve;
  });
  return `M${first.x} ${first.y}${curves.join('')}`;
}
