/**
 * Crossing minimization and coordinate assignment for the layered (Sugiyama) map layout. Edges cross rarely and are
 * short and straight. Vertices never overlap, and no layer extends beyond the fullest one.
 */

/** Anything that occupies space in a layer: a service, an edge label, or a dummy vertex for edges that pass through. */
export interface LayoutVertex {
  readonly layer: number;
  /** Includes the surrounding margin. */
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
const swapsPerSweep = 4;
/** A bend in a long edge costs more than an edge that leaves its service at an angle. */
const edgeWeights = { serviceToService: 1, serviceToLine: 2, lineToLine: 8 } as const;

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
    for (const layer of sweep % 2 === 0 ? orderedLayers : orderedLayers.toReversed()) straighten(layer, maxSize);
}

/** Sweeps the layers with the barycenter heuristic, and returns the ordering with the fewest crossings found. */
function minimizeCrossings(layers: Layers): Layers {
  let bestLayers = layers.map(assignRanks);
  let fewestCrossings = countCrossings(bestLayers);
  let current = bestLayers;
  for (let sweep = 0; sweep < sweepCount && fewestCrossings > 0; sweep += 1) {
    const isDown = sweep % 2 === 0;
    const next = isDown ? [...current] : current.toReversed();
    for (const [index, layer] of next.entries()) {
      const barycenters = new Map(
        layer.map(
          (vertex) =>
            [vertex, getBarycenter(isDown ? vertex.predecessors : vertex.successors) ?? vertex.position] as const,
        ),
      );
      next[index] = assignRanks(layer.toSorted((a, b) => (barycenters.get(a) ?? 0) - (barycenters.get(b) ?? 0)));
    }
    current = isDown ? next : next.toReversed();
    for (let swaps = 0; swaps < swapsPerSweep; swaps += 1) current = current.map(swapAdjacent);
    const crossingCount = countCrossings(current);
    if (crossingCount < fewestCrossings) [bestLayers, fewestCrossings] = [current, crossingCount];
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
function swapAdjacent(layer: readonly LayoutVertex[]): readonly LayoutVertex[] {
  const next = [...layer];
  for (let index = 1; index < next.length; index += 1) {
    const [a, b] = next.slice(index - 1, index + 1) as [LayoutVertex, LayoutVertex];
    const gain = (['predecessors', 'successors'] as const).flatMap((side) =>
      a[side].flatMap((left) => b[side].map((right) => Math.sign(left.position - right.position))),
    );
    if (gain.reduce<number>((sum, delta) => sum + delta, 0) > 0) [next[index - 1], next[index]] = [b, a];
  }
  return assignRanks(next);
}

function countCrossings(layers: Layers): number {
  let sum = 0;
  for (const layer of layers) {
    const ends: number[] = [];
    for (const { successors } of layer) {
      for (const { position } of successors) for (const end of ends) if (end > position) sum += 1;
      ends.push(...successors.map(({ position }) => position));
    }
  }
  return sum;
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
function straighten(layer: readonly LayoutVertex[], maxSize: number): void {
  const runs: VertexRun[] = [];
  let precedingSize = 0;
  for (const vertex of layer) {
    const [position, weight] = getIdealPosition(vertex);
    let run: VertexRun = { vertices: [vertex], weight, start: position - vertex.size / 2 - precedingSize };
    for (let last = runs.at(-1); last !== undefined && last.start >= run.start; last = runs.at(-1)) {
      runs.pop();
      const totalWeight = last.weight + run.weight;
      const start = (last.weight * last.start + run.weight * run.start) / totalWeight;
      run = { vertices: [...last.vertices, ...run.vertices], weight: totalWeight, start };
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
function getIdealPosition({
  position,
  isDummy,
  predecessors,
  successors,
}: LayoutVertex): readonly [position: number, weight: number] {
  let [sum, weight] = [0, 0];
  for (const neighbor of [...predecessors, ...successors]) {
    const edgeWeight =
      isDummy && neighbor.isDummy
        ? edgeWeights.lineToLine
        : isDummy || neighbor.isDummy
          ? edgeWeights.serviceToLine
          : edgeWeights.serviceToService;
    sum += edgeWeight * neighbor.position;
    weight += edgeWeight;
  }
  return weight === 0 ? [position, edgeWeights.serviceToService] : [sum / weight, weight];
}
