/**
 * Crossing minimization and coordinate assignment for the layered (Sugiyama) map layout. Edges cross rarely and are
 * short and straight. Vertices never overlap, and no layer extends beyond the fullest one.
 */

/** A vertex that occupies space in a layer: a service, an edge label, or a dummy vertex for edges that pass through. */
export interface LayoutVertex {
  readonly layer: number;
  /** The extent along the layer, including the surrounding margin. */
  readonly size: number;
  /** True for edge labels and pass-through vertices, and false for services. */
  readonly isDummy: boolean;
  /** The center coordinate. During crossing minimization, it holds the rank within the layer instead. */
  position: number;
  /** Neighbors in the previous and next layers. */
  readonly predecessors: LayoutVertex[];
  readonly successors: LayoutVertex[];
}

type Layers = readonly (readonly LayoutVertex[])[];

const sweepCount = 16;
const swapPassCount = 4;
/**
 * The cost of misalignment, by the number of dummy vertices at the two ends of an edge segment. A bend in a long edge
 * costs more than an edge that leaves its service at an angle.
 */
const edgeWeights = [1, 2, 8] as const;

export function arrangeLayers(layers: Layers): void {
  const orderedLayers = minimizeCrossings(layers);
  const getLayerSize = (layer: readonly LayoutVertex[]): number => layer.reduce((sum, { size }) => sum + size, 0);
  const maxSize = Math.max(...orderedLayers.map(getLayerSize));
  for (const layer of orderedLayers) {
    let end = (maxSize - getLayerSize(layer)) / 2;
    for (const vertex of layer) {
      vertex.position = end + vertex.size / 2;
      end += vertex.size;
    }
  }
  for (let sweep = 0; sweep < 2 * sweepCount; sweep += 1)
    for (const layer of sweep % 2 === 0 ? orderedLayers : orderedLayers.toReversed()) straightenLayer(layer, maxSize);
}

/** Sweeps the layers with the barycenter heuristic, and returns the ordering with the fewest crossings found. */
function minimizeCrossings(layers: Layers): Layers {
  let bestLayers = layers.map(assignRanks);
  let fewestCrossings = countCrossings(bestLayers);
  let currentLayers = bestLayers;
  for (let sweep = 0; sweep < sweepCount && fewestCrossings > 0; sweep += 1) {
    const isForwardSweep = sweep % 2 === 0;
    const sweptLayers = isForwardSweep ? [...currentLayers] : currentLayers.toReversed();
    for (const [index, layer] of sweptLayers.entries()) {
      const side = isForwardSweep ? 'predecessors' : 'successors';
      const barycenters = new Map(layer.map((vertex) => [vertex, getBarycenter(vertex[side]) ?? vertex.position]));
      sweptLayers[index] = assignRanks(layer.toSorted((a, b) => (barycenters.get(a) ?? 0) - (barycenters.get(b) ?? 0)));
    }
    currentLayers = isForwardSweep ? sweptLayers : sweptLayers.toReversed();
    for (let pass = 0; pass < swapPassCount; pass += 1) currentLayers = currentLayers.map(swapAdjacentVertices);
    const crossingCount = countCrossings(currentLayers);
    if (crossingCount < fewestCrossings) [bestLayers, fewestCrossings] = [currentLayers, crossingCount];
  }
  return bestLayers;
}

function assignRanks(layer: readonly LayoutVertex[]): readonly LayoutVertex[] {
  for (const [index, vertex] of layer.entries()) vertex.position = index;
  return layer;
}

const getBarycenter = (vertices: readonly LayoutVertex[]): number | null =>
  vertices.length === 0 ? null : vertices.reduce((sum, { position }) => sum + position, 0) / vertices.length;

/** Swaps adjacent vertices where that removes crossings. */
function swapAdjacentVertices(layer: readonly LayoutVertex[]): readonly LayoutVertex[] {
  const vertices = [...layer];
  for (let index = 1; index < vertices.length; index += 1) {
    const [a, b] = vertices.slice(index - 1, index + 1) as [LayoutVertex, LayoutVertex];
    const crossingDeltas = (['predecessors', 'successors'] as const).flatMap((side) =>
      a[side].flatMap((left) => b[side].map((right) => Math.sign(left.position - right.position))),
    );
    if (crossingDeltas.reduce<number>((sum, delta) => sum + delta, 0) > 0)
      [vertices[index - 1], vertices[index]] = [b, a];
  }
  return assignRanks(vertices);
}

function countCrossings(layers: Layers): number {
  let crossingCount = 0;
  for (const layer of layers) {
    const edgeEndPositions: number[] = [];
    for (const { successors } of layer) {
      for (const { position } of successors) for (const end of edgeEndPositions) if (end > position) crossingCount += 1;
      edgeEndPositions.push(...successors.map(({ position }) => position));
    }
  }
  return crossingCount;
}

/** A run of touching vertices that move together. */
interface VertexRun {
  readonly vertices: readonly LayoutVertex[];
  readonly weight: number;
  /** The ideal offset of the run. */
  readonly start: number;
}

/**
 * Moves the vertices of a layer as close as possible to their ideal positions without changing their order. This is
 * isotonic regression by pooling adjacent violators: runs that would overlap are merged.
 */
function straightenLayer(layer: readonly LayoutVertex[], maxSize: number): void {
  const runs: VertexRun[] = [];
  let precedingSize = 0;
  for (const vertex of layer) {
    const [position, weight] = getIdealPosition(vertex);
    let run: VertexRun = { vertices: [vertex], weight, start: position - vertex.size / 2 - precedingSize };
    for (
      let previousRun = runs.at(-1);
      previousRun !== undefined && previousRun.start >= run.start;
      previousRun = runs.at(-1)
    ) {
      runs.pop();
      const totalWeight = previousRun.weight + run.weight;
      const start = (previousRun.weight * previousRun.start + run.weight * run.start) / totalWeight;
      run = { vertices: [...previousRun.vertices, ...run.vertices], weight: totalWeight, start };
    }
    runs.push(run);
    precedingSize += vertex.size;
  }
  let end = 0;
  for (const { vertices, start } of runs) {
    const offset = Math.min(Math.max(start, 0), maxSize - precedingSize);
    for (const vertex of vertices) {
      vertex.position = offset + end + vertex.size / 2;
      end += vertex.size;
    }
  }
}

/** Returns the weighted mean position of the vertex's neighbors, and the total weight. */
function getIdealPosition(vertex: LayoutVertex): readonly [position: number, weight: number] {
  let [sum, weight] = [0, 0];
  for (const neighbor of [...vertex.predecessors, ...vertex.successors]) {
    const edgeWeight = edgeWeights[Number(vertex.isDummy) + Number(neighbor.isDummy)] as number;
    sum += edgeWeight * neighbor.position;
    weight += edgeWeight;
  }
  return weight === 0 ? [vertex.position, edgeWeights[0]] : [sum / weight, weight];
}
