/** For whom a change matters: what was asked from outside, where such calls are part of the answer. */
import type { Change } from '../../common/http-answers.ts';
import type { TraceCondition } from '../../query/language/query.ts';
import type { TimeRangeNs } from '../../query/time-range.ts';
import type { Searches } from '../searches.ts';

const tracesMax = 40;
const workMs = 300;
const namesMax = 3;

/** The roots of some traces that have such a span, the most frequent first. */
export async function affectedBy(
  such: TraceCondition,
  time: TimeRangeNs,
  searches: Pick<Searches, 'page'>,
): Promise<NonNullable<Change['affects']>> {
  const request = { query: { traces: such, lastMs: null }, time, limit: tracesMax, after: null, workMs };
  const { traces } = await searches.page(request, null);
  const roots = traces.flatMap(({ root }) => (root === null ? [] : { service: root.service, operation: root.name }));
  return [...Map.groupBy(roots, ({ service, operation }) => `${service}\0${operation}`).values()]
    .toSorted((one, other) => other.length - one.length)
    .slice(0, namesMax)
    .flatMap(([first]) => first ?? []);
}
