/**
 * Arrow-key navigation on the map: left and right alternate between services and edges, and up and down move between
 * siblings.
 */
import type { PlacedMap, Point } from './layout.ts';

/** A service or an edge. `pivot` is the end of the edge that stays fixed when moving up or down. */
export type MapSelection =
  | { readonly name: string }
  | { readonly from: string; readonly to: string; readonly pivot: 'from' | 'to' };
export type Direction = 'left' | 'right' | 'up' | 'down';

const endpointByDirection = { left: 'from', right: 'to' } as const;

export function moveSelection(
  { nodes, edges }: PlacedMap,
  selection: MapSelection,
  direction: Direction,
): MapSelection {
  const isHorizontal = direction === 'left' || direction === 'right';
  if ('name' in selection) {
    if (isHorizontal) {
      const pivot = direction === 'right' ? 'from' : 'to';
      // Start with the busiest edge.
      const busiestEdge = edges
        .filter((edge) => edge[pivot] === selection.name)
        .toSorted((a, b) => b.calls - a.calls)[0];
      return busiestEdge === undefined ? selection : { from: busiestEdge.from, to: busiestEdge.to, pivot };
    }
    const current = nodes.find(({ name }) => name === selection.name);
    if (current === undefined) return selection;
    const column = nodes.filter(({ x }) => Math.abs(x - current.x) < 1);
    return { name: findVerticalNeighbor(column, current, direction).name };
  }
  if (isHorizontal) return { name: selection[endpointByDirection[direction]] };
  // Order sibling edges by the position of their other end.
  const siblings = edges
    .filter((edge) => edge[selection.pivot] === selection[selection.pivot])
    .map(({ from, to, points }) => ({
      from,
      to,
      ...((selection.pivot === 'from' ? points.at(-1) : points[0]) as Point),
    }));
  const current = siblings.find(({ from, to }) => from === selection.from && to === selection.to);
  if (current === undefined) return selection;
  const { from, to } = findVerticalNeighbor(siblings, current, direction);
  return { from, to, pivot: selection.pivot };
}

/** Returns the next item above or below, or `current` at either end. */
function findVerticalNeighbor<Placed extends Point>(
  items: readonly Placed[],
  current: Placed,
  direction: Direction,
): Placed {
  const sortedItems = items.toSorted((a, b) => a.y - b.y || a.x - b.x);
  return sortedItems[sortedItems.indexOf(current) + (direction === 'down' ? 1 : -1)] ?? current;
}
