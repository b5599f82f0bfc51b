/** How red a line of the map is. Nearly every system has some failures, so red begins where they are more than usual, and grows. */
import type { MapEdge } from '../../../src/common/http-answers.ts';
import { mostFailing, surelyFailing } from '../services/stands-out.ts';

const usualShare = 0.01;
const alarmingShare = 0.1;

/** From 0 to 1. */
export function alarm({ errors, calls }: Pick<MapEdge, 'errors' | 'calls'>): number {
  const sure = surelyFailing(errors, calls);
  if (sure <= usualShare) return 0;
  return Math.min(1, Math.log(sure / usualShare) / Math.log(alarmingShare / usualShare));
}

/** null: no call failed. */
export const worstOf = <Edge extends Pick<MapEdge, 'errors' | 'calls'>>(edges: readonly Edge[]): Edge | null =>
  mostFailing(edges.map((edge) => ({ edge, failed: edge.errors, total: edge.calls })))?.edge ?? null;

/** `calm` is the colour of what does not fail. */
export const alarmColour = (edge: Pick<MapEdge, 'errors' | 'calls'>, calm: 'quiet' | 'bar'): string =>
  `color-mix(in oklab, var(--error) ${Math.round(100 * alarm(edge))}%, var(--${calm}))`;
