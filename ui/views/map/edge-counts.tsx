/** The counts of an edge's calls and failures. Each links to exactly the traces of the spans that it counts. */
import type { ComponentChildren, HTMLAttributes } from 'preact';
import type { MapEdge } from '../../../src/common/api-types.ts';
import { buildTracesLink } from '../../shared/period.ts';
import { getEdgeSeverity } from './edge-severity.ts';

export type EdgeCount = 'calls' | 'errors';

/** Returns null if the edge has no query, because that would be too long. */
export function buildEdgeLink({ query }: MapEdge, count: EdgeCount): string | null {
  if (query === undefined) return null;
  return buildTracesLink(count === 'errors' ? `${query} error` : query);
}

/** The count that the Enter key opens. */
export const getDefaultCount = (edge: MapEdge): EdgeCount => (getEdgeSeverity(edge) > 0 ? 'errors' : 'calls');

interface EdgeLinkProps extends Pick<HTMLAttributes<HTMLElement>, 'class' | 'title' | 'style'> {
  readonly edge: MapEdge;
  readonly count: EdgeCount;
  /** The accessible name, if the content does not name the edge. */
  readonly label?: string;
  readonly children: ComponentChildren;
}

export function EdgeLink({ edge, count, label, ...props }: EdgeLinkProps) {
  const href = buildEdgeLink(edge, count);
  const title = count === 'errors' ? 'View failed traces' : 'View traces';
  return href === null ? <span {...props} /> : <a href={href} title={title} aria-label={label} {...props} />;
}
