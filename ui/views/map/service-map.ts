/** The calls between services, as the map and its table show them. */
import type { MapEdge, MapNode } from '../../../src/common/http-answers.ts';
import { getJson, type QueryParameters } from '../../api.ts';
import { askRates } from '../services/ask-rates.ts';
import { untilNow } from '../services/rates.ts';

/** The answer of `GET /api/v1/map` (docs/http.md). */
export interface ServiceMap {
  readonly nodes: readonly MapNode[];
  readonly edges: readonly MapEdge[];
  readonly more?: boolean;
}

/** Then the rest is probably not to be had. */
const turnsMost = 4;

/**
 * Who answers at an address is known from traces, and a busy node has no time to look at all of them at once. It remembers what
 * it has found, so each answer lacks less. `takePart` gets those that still lack something.
 */
export async function inTurns<Answer extends ServiceMap>(
  ask: () => Promise<Answer>,
  takePart: (map: Answer) => void,
): Promise<Answer> {
  for (let turn = 1; ; turn += 1) {
    const map = await ask();
    if (map.more !== true || turn === turnsMost) return map;
    takePart(map);
  }
}

export interface TimedMap extends ServiceMap {
  /** When the first calls of all began; null: there are none. */
  readonly firstMs: number | null;
}

/** The node only knows when it stored the calls, and late ones would seem to be many in a short time. */
export async function askMap(asked: QueryParameters, around: QueryParameters, stop: AbortSignal): Promise<TimedMap> {
  const [map, rates] = await Promise.all([
    getJson<ServiceMap>('/api/v1/map', { ...asked, ...around }, stop),
    askRates('/api/v1/services', asked, stop),
  ]);
  return { ...map, firstMs: untilNow(rates, Date.now()).firstMs };
}

export const edgeKey = ({ from, to }: Pick<MapEdge, 'from' | 'to'>): string => JSON.stringify([from, to]);
