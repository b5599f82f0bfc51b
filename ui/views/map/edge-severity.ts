/** Maps an edge's error rate to a shade of red. Most systems have some failures, so red starts only above 1%. */
import type { MapEdge } from '../../../src/common/api-types.ts';
import { findMostFailing } from '../services/outliers.ts';
import { getErrorRateLowerBound } from '../services/significance.ts';

const normalErrorRate = 0.01;
const criticalErrorRate = 0.1;

/** Returns a value from 0 to 1, logarithmic in the lower confidence bound of the error rate. */
export function getEdgeSeverity({ errors, calls }: Pick<MapEdge, 'errors' | 'calls'>): number {
  const lowerBound = getErrorRateLowerBound(errors, calls);
  if (lowerBound <= normalErrorRate) return 0;
  return Math.min(1, Math.log(lowerBound / normalErrorRate) / Math.log(criticalErrorRate / normalErrorRate));
}

/** Returns null if no call failed. */
export const findWorstEdge = <Edge extends Pick<MapEdge, 'errors' | 'calls'>>(edges: readonly Edge[]): Edge | null =>
  findMostFailing(edges.map((edge) => ({ edge, failed: edge.errors, total: edge.calls })))?.edge ?? null;

/** `baseColor` names the CSS variable with the color of a healthy edge. */
export const getEdgeColor = (edge: Pick<MapEdge, 'errors' | 'calls'>, baseColor: 'quiet' | 'bar'): string =>
  `color-mix(in oklab, var(--error) ${Math.round(100 * getEdgeSeverity(edge))}%, var(--${baseColor}))`;
