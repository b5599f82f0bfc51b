/** Which traces of the list are slow for their kind. Others say nothing, so that these stand out. */
import { shorterThan } from '../../../src/common/duration-quantile.ts';
import type { FoundTrace } from '../../../src/common/http-answers.ts';
import { toMs, toNs } from '../../format.ts';
import { formatSlowness, fetchBaselines } from '../../shared/latency-baseline.ts';
import { useRequest } from '../../shared/use-request.ts';
import type { Search } from './search.ts';

const slowShare = 0.95;
const halfHourMs = 1_800_000;
/** A list of rare traces can be about many hours. Each is one request. */
const hoursMax = 12;
/** A query has a limit. */
const operationsMax = 20;

/** By trace id: `slower than 98 % of 4,987 such calls in that hour`. */
export function useSlowness(search: Search | null): ReadonlyMap<string, string> {
  // The list comes first, and each of its pages is one question.
  const { traces = [], end = null, askedMs = 0 } = search ?? {};
  const { value } = useRequest(end === null ? '' : `${askedMs} ${end.next}`, (stop) =>
    slowTraces(end === null ? [] : traces, stop),
  );
  return value ?? new Map<string, string>();
}

export async function slowTraces(
  traces: readonly FoundTrace[],
  stop: AbortSignal,
  ask = fetchBaselines,
): Promise<ReadonlyMap<string, string>> {
  const found = new Map<string, string>();
  const byHour = Map.groupBy(traces, ({ startNs }) => Math.round(toMs(startNs) / halfHourMs));
  for (const [hour, inHour] of [...byHour].slice(0, hoursMax)) {
    const roots = new Map(inHour.flatMap(({ root }) => (root === null ? [] : [[keyOf(root), root] as const])));
    if (roots.size === 0) continue;
    const calls = await ask([...roots.values()].slice(0, operationsMax), BigInt(toNs(hour * halfHourMs)), stop);
    const byOperation = Map.groupBy(calls, keyOf);
    for (const { traceId, root } of inHour) {
      const [usual, ...others] = root === null ? [] : (byOperation.get(keyOf(root)) ?? []);
      // The list does not know which kind of call the root was, or where it went.
      if (usual === undefined || others.length > 0 || root?.durationNs === undefined) continue;
      const durationNs = Number(root.durationNs);
      if (shorterThan(usual.fineDurations, durationNs) >= slowShare * usual.calls)
        found.set(traceId, formatSlowness(usual, durationNs));
    }
  }
  return found;
}

const keyOf = ({ service, name }: { readonly service: string; readonly name: string }): string => `${service}\0${name}`;
