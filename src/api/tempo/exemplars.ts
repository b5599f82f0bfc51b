/** The exemplars of a TraceQL range query, in the form from which Grafana links to traces. */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { nsPerMs } from '../../common/units.ts';
import { type ExemplarRequest, findExemplars, type SeriesExemplar } from '../../query/traceql/exemplars.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import { toJsonDouble } from './any-value.ts';

const defaultExemplarCount = 20;
/** As in Tempo. */
const maxExemplars = 100;

/** `requestedCount` is null by default. A client that asks for a number of exemplars waits longer for them. */
export async function readExemplars(
  searches: TraceReadApi['searches'],
  request: Pick<ExemplarRequest, 'query' | 'series' | 'grid'>,
  requestedCount: number | null,
): Promise<readonly SeriesExemplar[]> {
  const limit = Math.min(maxExemplars, requestedCount ?? defaultExemplarCount);
  if (limit <= 0 || request.series.length === 0) return [];
  const budgetMs = requestedCount === null ? limits.exemplarSearchMs : limits.sampleMs;
  try {
    const { exemplars } = await searches.withSearchView(limits.sampleMs, null, async (view) => ({
      exemplars: await findExemplars({ ...request, limit, budgetMs }, view),
    }));
    return exemplars;
  } catch (error) {
    // The series are complete without examples, so a busy node or an oversized trace must not fail the query.
    if (error instanceof QuorateError && error.code !== 'internal') return [];
    throw error;
  }
}

export const formatExemplar = ({ traceId, value, startNs }: SeriesExemplar): object => ({
  labels: [{ key: 'trace:id', value: { stringValue: traceId } }],
  value: toJsonDouble(value),
  timestampMs: String(startNs / nsPerMs),
});
