/** Reads the service map (service-map-builder.ts). A node and a gateway do it in the same way, and count differently. */
import { limits } from '../common/limits.ts';
import { hourMs, nsPerMs } from '../common/units.ts';
import { byAddress, type CallRatesResult, type Grouping } from '../query/aggregate/call-rates.ts';
import type { CalleeResolver } from '../query/analysis/callee-resolver.ts';
import type { SampledCallGraph } from '../query/analysis/call-graph-sampler.ts';
import {
  type Neighborhood,
  findDependencies,
  type MapDependency,
  type ResolvedDependency,
  buildServiceMap,
  type ServiceMapResult,
  buildDependencyCondition,
} from '../query/analysis/service-map-builder.ts';
import { formatQuery } from '../query/language/format-query.ts';
import type { TimeSteps } from '../query/scan/time-steps.ts';
import type { TimeRangeNs } from '../query/time-range.ts';
import type { Visibility } from '../query/visibility.ts';
import type { Consistency, StatisticsRead } from './consistency.ts';
import type { Searches } from './searches.ts';

interface MapSources {
  readonly statistics: {
    callRates(asked: Consistency | null, steps: TimeSteps, by: Grouping): Promise<StatisticsRead<CallRatesResult>>;
    joinedCalls(asked: Consistency | null, time: TimeRangeNs): Promise<StatisticsRead<SampledCallGraph>>;
  };
  readonly searches: Pick<Searches, 'within'>;
  readonly names: Pick<CalleeResolver, 'getCached' | 'resolve'>;
  readonly visibility: Visibility;
}

const hoursMax = 100;
const searchesAtOnce = 4;

export async function readServiceMap(
  sources: MapSources,
  asked: Consistency | null,
  time: TimeRangeNs,
  around: Neighborhood,
): Promise<StatisticsRead<ServiceMapResult>> {
  const hours = hoursOf(time);
  const { statistics } = sources;
  const [{ answer: rates, ...freshness }, { answer }] = await Promise.all([
    statistics.callRates(asked, hours, byAddress),
    statistics.joinedCalls(asked, time),
  ]);
  const { sample, firstMs, ...joined } = answer;
  const { named, isCut } = await nameLines(findDependencies(rates.series), hours, sources, asked);
  const { hasMore, ...map } = buildServiceMap(rates.series, named, joined, around);
  const more = hasMore || isCut || rates.more === true ? { more: true as const } : {};
  return { answer: { ...map, sample, firstMs, summarisedFrom: rates.summarisedFrom, ...more }, ...freshness };
}

/** A search has to wait for its turn, so there is none if all names are known. */
async function nameLines(
  lines: readonly MapDependency[],
  steps: TimeSteps,
  { searches, names, visibility }: MapSources,
  asked: Consistency | null,
): Promise<{ readonly named: readonly ResolvedDependency[]; readonly isCut: boolean }> {
  const all = lines.map((line) => {
    const spans = buildDependencyCondition(line);
    const hours = hoursWith(line, steps);
    const name = formatQuery({ traces: { kind: 'some', spans }, lastMs: null });
    return { line, name, calls: { spans, hours }, answerers: names.getCached(name, hours, visibility) };
  });
  const named = (): ResolvedDependency[] => all.map(({ line, answerers = [] }) => ({ ...line, answerers }));
  const unknown = all.filter(({ answerers }) => answerers === undefined);
  if (unknown.length === 0) return { named: named(), isCut: false };
  const { isCut } = await searches.within(limits.searchStreamMs, asked, async (options) => {
    for (let at = 0; at < unknown.length; at += searchesAtOnce)
      await Promise.all(
        unknown.slice(at, at + searchesAtOnce).map(async (one) => {
          one.answerers = await names.resolve(one.name, one.calls, options);
        }),
      );
    return { isCut: options.clock.monotonicMs() >= options.untilMs };
  });
  return { named: named(), isCut };
}

/** Whole hours, or several of them if the time is long. Only the spans in `time` count. */
function hoursOf(time: TimeRangeNs): TimeSteps {
  const [firstMs, lastMs] = [Number(time.fromNs / nsPerMs), Number(time.toNs / nsPerMs)];
  const fromMs = hourMs * Math.floor(firstMs / hourMs);
  const stepMs = hourMs * Math.ceil((lastMs + 1 - fromMs) / hourMs / hoursMax);
  return { fromMs, stepMs, count: Math.ceil((lastMs + 1 - fromMs) / stepMs), time };
}

function hoursWith({ series: { calls } }: MapDependency, { fromMs, stepMs }: TimeSteps): TimeRangeNs[] {
  const startOf = (step: number): bigint => BigInt(fromMs + stepMs * step) * nsPerMs;
  return calls
    .flatMap((count, step) => (count === 0 ? [] : { fromNs: startOf(step), toNs: startOf(step + 1) - 1n }))
    .toReversed();
}
