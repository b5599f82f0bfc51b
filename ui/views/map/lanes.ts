/** What stands in the layers of a map: services, lines that pass between them, and words on lines. */
import type { MapEdge, MapNode } from '../../../src/common/http-answers.ts';
import type { Place } from './arrange.ts';
import { type Member, setLayers } from './layers.ts';

/** What each takes in its layer, in px. */
export interface Sizes {
  readonly node: number;
  readonly line: number;
  /** null: lines have no words. Then those of a service share their way, up to the layer of what it calls. */
  readonly words: number | null;
}

export interface Lane {
  readonly edge: MapEdge;
  /** From the caller to the called, with both. */
  readonly stops: readonly Place[];
}

export interface Lanes {
  readonly layers: readonly (readonly Place[])[];
  readonly nodes: ReadonlyMap<string, Place>;
  readonly lanes: readonly Lane[];
}

export function lanesOf(
  nodes: readonly MapNode[],
  edges: readonly MapEdge[],
  { node, line, words }: Sizes,
  layerMax: number,
): Lanes {
  const members = new Map(nodes.map(({ name }): [string, Member] => [name, { calls: [], layer: 0 }]));
  const calls = edges.flatMap((edge) => {
    const [from, to] = [members.get(edge.from), members.get(edge.to)];
    if (from === undefined || to === undefined || from === to) return [];
    const call = { from, to, weight: 1 + Math.floor(Math.log10(1 + edge.calls)) };
    from.calls.push(call);
    to.calls.push(call);
    return [{ edge, ...call }];
  });
  setLayers([...members.values()], layerMax);

  // Words have layers of their own, between those of the services.
  const step = words === null ? 1 : 2;
  const last = Math.max(0, ...Array.from(members.values(), ({ layer }) => step * layer));
  const layers = Array.from({ length: last + 1 }, (): Place[] => []);
  const put = (layer: number, size: number, isLine: boolean): Place => {
    const place: Place = { layer, size, isLine, at: 0, before: [], after: [] };
    const all = layers[layer] as Place[];
    // Half of what a service calls stands on each side of its line.
    all.splice(isLine ? all.length >> 1 : all.length, 0, place);
    return place;
  };
  const places = new Map(Array.from(members.values(), (member) => [member, put(step * member.layer, node, false)]));
  const ways = new Map<Member, Map<string, Place>>();
  const lanes = calls.map(({ edge, from, to }): Lane => {
    const isBack = from.layer > to.layer;
    const [upper, lower] = isBack ? [to, from] : [from, to];
    const way = ways.get(upper) ?? new Map<string, Place>();
    ways.set(upper, way);
    const end = step * lower.layer;
    const stops = [places.get(upper) as Place];
    for (let layer = step * upper.layer + 1; layer < end; layer += 1) {
      const key = `${layer} ${isBack}`;
      if (words !== null && layer === end - 1) stops.push(put(layer, words, true));
      else {
        const shared = way.get(key) ?? put(layer, line, true);
        way.set(key, shared);
        stops.push(shared);
      }
    }
    stops.push(places.get(lower) as Place);
    for (const [index, next] of stops.slice(1).entries()) join(stops[index] as Place, next);
    return { edge, stops: isBack ? stops.toReversed() : stops };
  });
  return {
    layers,
    lanes,
    nodes: new Map(Array.from(members, ([name, member]) => [name, places.get(member) as Place])),
  };
}

function join(before: Place, after: Place): void {
  if (before.after.includes(after)) return;
  before.after.push(after);
  after.before.push(before);
}
