/** Decides which edges of the map get a label, and where. */
import { getErrorRateLowerBound } from '../services/significance.ts';
import { getEdgeSeverity } from './edge-severity.ts';
import type { PlacedEdge, PlacedMap, Point } from './layout.ts';
import type { MapSelection } from './keyboard-navigation.ts';

export interface EdgeLabel extends Point {
  readonly edge: PlacedEdge;
}

/**
 * On a detailed map, all edges are labeled. Otherwise, only the selected edge or the edges of the selected service are
 * labeled, near their far end. Without a selection, the worst failing edge into each service is labeled.
 */
export function placeEdgeLabels(
  { edges, isDetailed, isTall: isVertical }: PlacedMap,
  selection: MapSelection | null,
): readonly EdgeLabel[] {
  if (isDetailed) return edges.map((edge) => ({ edge, x: edge.x, y: edge.y }));
  const placeNearEndpoint = (edge: PlacedEdge, endpoint: 'from' | 'to'): EdgeLabel => {
    const [servicePoint, nextPoint] = (endpoint === 'from' ? edge.points : edge.points.toReversed()) as [Point, Point];
    const [x, y] = [(servicePoint.x + nextPoint.x) / 2, (servicePoint.y + nextPoint.y) / 2];
    return isVertical ? { edge, x: servicePoint.x, y } : { edge, x, y: servicePoint.y };
  };
  if (selection === null) {
    const getLowerBound = ({ errors, calls }: PlacedEdge): number => getErrorRateLowerBound(errors, calls);
    const failingEdges = edges
      .filter((edge) => getEdgeSeverity(edge) > 0)
      .toSorted((a, b) => getLowerBound(a) - getLowerBound(b));
    return Array.from(new Map(failingEdges.map((edge) => [edge.to, edge])).values(), (edge) =>
      placeNearEndpoint(edge, 'to'),
    );
  }
  if ('name' in selection)
    return edges
      .filter(({ from, to }) => [from, to].includes(selection.name))
      .map((edge) => placeNearEndpoint(edge, edge.to === selection.name ? 'from' : 'to'));
  return edges
    .filter(({ from, to }) => from === selection.from && to === selection.to)
    .map((edge) => placeNearEndpoint(edge, 'to'));
}
