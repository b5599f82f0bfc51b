/**
 * Builds the layered graph of the map: vertices for services and edge labels, and dummy vertices for edges that span
 * layers.
 */
import type { MapEdge, MapNode } from '../../../src/common/api-types.ts';
import type { LayoutVertex } from './arrange-layers.ts';
import { type LayeredService, assignLayers } from './assign-layers.ts';

/** The space that each kind of vertex occupies in its layer, in px. */
export interface VertexSizes {
  readonly node: number;
  /** A dummy vertex, through which an edge crosses the layer. */
  readonly line: number;
  /** Null if edges have no labels. The edges of a service are then bundled up to the layer of each target. */
  readonly label: number | null;
}

export interface EdgeRoute {
  readonly edge: MapEdge;
  /** From caller to callee, including both. */
  readonly vertices: readonly LayoutVertex[];
}

export interface LayeredGraph {
  readonly layers: readonly (readonly LayoutVertex[])[];
  readonly nodes: ReadonlyMap<string, LayoutVertex>;
  readonly routes: readonly EdgeRoute[];
}

export function buildLayeredGraph(
  nodes: readonly MapNode[],
  edges: readonly MapEdge[],
  { node: nodeSize, line: lineSize, label: labelSize }: VertexSizes,
  maxLayerSize: number,
): LayeredGraph {
  const services = new Map(nodes.map(({ name }): [string, LayeredService] => [name, { calls: [], layer: 0 }]));
  const calls = edges.flatMap((edge) => {
    const [from, to] = [services.get(edge.from), services.get(edge.to)];
    if (from === undefined || to === undefined || from === to) return [];
    const call = { from, to, weight: 1 + Math.floor(Math.log10(1 + edge.calls)) };
    from.calls.push(call);
    to.calls.push(call);
    return [{ edge, ...call }];
  });
  assignLayers([...services.values()], maxLayerSize);

  // Labels get their own layers, between those of the services.
  const layerStride = labelSize === null ? 1 : 2;
  const lastLayer = Math.max(0, ...Array.from(services.values(), ({ layer }) => layerStride * layer));
  const layers = Array.from({ length: lastLayer + 1 }, (): LayoutVertex[] => []);
  const addVertex = (layer: number, size: number, isDummy: boolean): LayoutVertex => {
    const vertex: LayoutVertex = { layer, size, isDummy, position: 0, predecessors: [], successors: [] };
    const layerVertices = layers[layer] as LayoutVertex[];
    // Insert dummy vertices in the middle, so that half of a service's callees end up on each side of its edges.
    layerVertices.splice(isDummy ? layerVertices.length >> 1 : layerVertices.length, 0, vertex);
    return vertex;
  };
  const vertexByService = new Map(
    Array.from(services.values(), (service) => [service, addVertex(layerStride * service.layer, nodeSize, false)]),
  );
  const dummiesByService = new Map<LayeredService, Map<string, LayoutVertex>>();
  const routes = calls.map(({ edge, from, to }): EdgeRoute => {
    const isBackEdge = from.layer > to.layer;
    const [upstreamService, downstreamService] = isBackEdge ? [to, from] : [from, to];
    const dummies = dummiesByService.get(upstreamService) ?? new Map<string, LayoutVertex>();
    dummiesByService.set(upstreamService, dummies);
    const endLayer = layerStride * downstreamService.layer;
    const vertices = [vertexByService.get(upstreamService) as LayoutVertex];
    for (let layer = layerStride * upstreamService.layer + 1; layer < endLayer; layer += 1) {
      const key = `${layer} ${isBackEdge}`;
      if (labelSize !== null && layer === endLayer - 1) vertices.push(addVertex(layer, labelSize, true));
      else {
        const sharedDummy = dummies.get(key) ?? addVertex(layer, lineSize, true);
        dummies.set(key, sharedDummy);
        vertices.push(sharedDummy);
      }
    }
    vertices.push(vertexByService.get(downstreamService) as LayoutVertex);
    for (const [index, nextVertex] of vertices.slice(1).entries())
      connectVertices(vertices[index] as LayoutVertex, nextVertex);
    return { edge, vertices: isBackEdge ? vertices.toReversed() : vertices };
  });
  return {
    layers,
    routes,
    nodes: new Map(Array.from(services, ([name, service]) => [name, vertexByService.get(service) as LayoutVertex])),
  };
}

function connectVertices(upstreamVertex: LayoutVertex, downstreamVertex: LayoutVertex): void {
  if (upstreamVertex.successors.includes(downstreamVertex)) return;
  upstreamVertex.successors.push(downstreamVertex);
  downstreamVertex.predecessors.push(upstreamVertex);
}
