/** Listings and statistics of several cells. Each cell counts its own spans, and the counts are added here. */
import { bug } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { nsPerMs } from '../../common/units.ts';
import {
  type AttributeNameList,
  type AttributeValueList,
  mergeAttributeNames,
  mergeAttributeValues,
} from '../../query/aggregate/attribute-values.ts';
import { byOperation, type CallRatesResult, type Grouping, mergeRates } from '../../query/aggregate/call-rates.ts';
import { mergeGroups, type SpanGroupsResult } from '../../query/aggregate/grouped-spans.ts';
import { type ConditionList, mergeConditions } from '../../query/aggregate/suggestions.ts';
import { type HistogramResult, mergeSpanHistograms } from '../../query/aggregate/span-histogram.ts';
import { mergeBaselines, type BaselinesResult } from '../../query/aggregate/baselines.ts';
import type { CalleeResolver } from '../../query/analysis/callee-resolver.ts';
import {
  type SampledCallGraph,
  mergeCallGraphs,
  estimateColocationProbability,
} from '../../query/analysis/call-graph-sampler.ts';
import { CallGraphBuilder } from '../../query/analysis/call-graph.ts';
import { sumCounts } from '../../query/counts.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import { formatGroupKey } from '../../query/language/group-key.ts';
import { spanKinds } from '../../query/language/keywords.ts';
import {
  createSingleStep,
  createStepsWithin,
  type TimeSteps,
  createDefaultSteps,
} from '../../query/scan/time-steps.ts';
import type { TimeRangeMs, TimeRangeNs } from '../../query/time-range.ts';
import type { Visibility } from '../../query/visibility.ts';
import type { Consistency, AggregationResult } from '../../service/consistency.ts';
import { readServiceMap } from '../../service/service-map.ts';
import type { TraceReads } from '../../service/trace-store.ts';
import { AskedCells, type AskOptions, markOf, type Parameters } from './asked-cells.ts';
import type { JoinedSearches } from './joined-searches.ts';

/** Fewer spans are read, so that the service map has every call between them. */
const readSpansMax = 5_000;
const readTracesMax = 500;

type NodeStatistics = TraceReads['statistics'];

export function joinedStatistics(
  options: AskOptions & { readonly names: CalleeResolver; readonly visibility: Visibility },
  searches: JoinedSearches,
): NodeStatistics {
  const read = <Answer extends object>(
    asked: Consistency | null,
    look: (cells: AskedCells) => Promise<Answer>,
  ): Promise<AggregationResult<Answer>> =>
    AskedCells.during(options, asked, async (cells) => ({ result: await look(cells), ...cells.freshness }));
  const statistics: NodeStatistics = {
    callRates: (asked, steps, grouping) => read(asked, (cells) => ratesOf(cells, steps, grouping)),
    operations: (asked, { fromMs, toMs }, service) =>
      read(asked, async (cells) => {
        const rates = await ratesOf(cells, createSingleStep(fromMs, toMs), byOperation(service));
        const { series, fromMs: _from, stepMs: _step, counted: _counted, ...rest } = rates;
        return { operations: series.map(({ name, kind }) => ({ name, kind })), ...rest };
      }),
    baselines: (asked, time, query) =>
      read(asked, async (cells) => {
        const { fromMs, toMs } = time;
        const q = formatQuery({ traces: query, lastMs: null });
        const answers = await cells.json<BaselinesResult>('/api/v1/usual', { ...rangeOf(time), q });
        return { fromMs: answers[0]?.fromMs ?? fromMs, toMs: answers[0]?.toMs ?? toMs, ...mergeBaselines(answers) };
      }),
    attributes: (asked, time, service) =>
      read(asked, async (cells) =>
        mergeAttributeNames(await cells.json<AttributeNameList>('/api/v1/attributes', { ...rangeOf(time), service })),
      ),
    attributeValues: (asked, time, { key, ...wanted }) =>
      read(asked, async (cells) => {
        const path = `/api/v1/attributes/${encodeURIComponent(key)}/values`;
        return mergeAttributeValues(
          await cells.json<AttributeValueList>(path, { ...rangeOf(time), ...wanted }),
          wanted.limit,
        );
      }),
    conditions: (asked, time, text, limit) =>
      read(asked, async (cells) =>
        mergeConditions(
          await cells.json<ConditionList>('/api/v1/conditions', { ...rangeOf(time), text, limit }),
          limit,
        ),
      ),
    groups: (asked, { key, steps, limit }, query) =>
      read(asked, async (cells) => {
        const q = formatQuery({ traces: query, lastMs: null });
        const wanted = { q, by: formatGroupKey(key), limit: limits.statisticsSeriesMax };
        return mergeGroups(await inSteps<SpanGroupsResult>(cells, '/api/v1/groups', steps, wanted), limit);
      }),
    findUnaddressedCalls: (asked, time) => read(asked, (cells) => joinedCalls(cells, asked, time)),
    serviceMap: (asked, time, around) => {
      const mark = markOf(options.client);
      const names: Pick<CalleeResolver, 'getCached' | 'resolve'> = {
        getCached: (name, ...rest) => options.names.getCached(`${mark} ${name}`, ...rest),
        resolve: (name, ...rest) => options.names.resolve(`${mark} ${name}`, ...rest),
      };
      return readServiceMap({ statistics, searches, names, visibility: options.visibility }, asked, time, around);
    },
    histogram: (asked, steps, query) =>
      read(asked, async (cells) => {
        const q = formatQuery({ traces: query, lastMs: null });
        const results = await inSteps<HistogramResult>(cells, '/api/v1/traces/histogram', steps, { q });
        if (results.length === 0) throw bug('A gateway has no cells');
        const { fromMs, stepMs } = steps;
        return { fromMs, stepMs, ...mergeSpanHistograms(results) };
      }),
  };

  return statistics;

  /** All calls of a small number of spans, from whole traces. Of many spans, an estimate: see `mergeCalls`. */
  async function joinedCalls(
    cells: AskedCells,
    asked: Consistency | null,
    time: TimeRangeNs,
  ): Promise<SampledCallGraph> {
    const range = { from: digitsOf(time.fromNs), to: digitsOf(time.toNs) };
    const answers = await cells.jsonWith<SampledCallGraph>('/api/v1/map', range, { addresses: 'false' });
    const { firstMs } = mergeCallGraphs(answers, 1);
    if (answers.length > 1 && spansOf(answers) <= readSpansMax) {
      const map = new CallGraphBuilder(options.visibility, time);
      const { isComplete } = await searches.sample(asked, time, readTracesMax, (spans) => map.addTrace(spans));
      // Spans can come long after they started. Then these traces are others than those of the cells.
      if (isComplete && 2 * map.spans >= spansOf(answers))
        return { ...map.result(), sample: { spans: map.spans, of: map.spans }, firstMs };
    }
    const steps = createDefaultSteps(time);
    const rates = await inSteps<CallRatesResult>(cells, '/api/v1/services', steps);
    const spans = rates.map(({ series }) =>
      Array.from({ length: steps.count }, (_, step) => sumCounts(series.map(({ calls }) => calls[step] ?? 0))),
    );
    return mergeCallGraphs(answers, estimateColocationProbability(spans));
  }
}

const spansOf = (answers: readonly SampledCallGraph[]): number => sumCounts(answers.map(({ sample }) => sample.of));

async function ratesOf(
  cells: AskedCells,
  steps: TimeSteps,
  { by, service, kinds }: Grouping,
): Promise<CallRatesResult> {
  const { fromMs, stepMs } = steps;
  if (service === null) {
    const rates = await inSteps<CallRatesResult>(cells, '/api/v1/services', steps, {}, by === 'address' ? { by } : {});
    return { fromMs, stepMs, ...mergeRates(rates) };
  }
  const path = `/api/v1/services/${encodeURIComponent(service)}/red`;
  const wanted = kinds === undefined ? by : 'operation';
  const found =
    wanted === 'call'
      ? await inSteps<CallRatesResult>(cells, path, steps, {}, { by: wanted })
      : await inSteps<CallRatesResult>(cells, path, steps, { by: wanted });
  return { fromMs, stepMs, ...mergeRates(kinds === undefined ? found : found.map(onlyKinds)) };

  /** Operations say of which kind their spans are, and a service does not. */
  function onlyKinds({ series, ...rest }: CallRatesResult): CallRatesResult {
    const counted = series.filter(({ kind = '' }) => kinds?.has(spanKinds.findIndex((one) => one === kind)));
    return {
      ...rest,
      series: counted.map(({ name, calls, errors, durations, fineDurations }) => ({
        name: by === 'operation' ? name : (service ?? ''),
        calls,
        errors,
        durations,
        fineDurations,
      })),
    };
  }
}

const digitsOf = (ns: bigint): string => ns.toString().padStart(17, '0');
const nsText = (ms: number): string => digitsOf(BigInt(Math.floor(ms)) * nsPerMs);

const rangeOf = ({ fromMs, toMs }: TimeRangeMs): Parameters => ({ from: nsText(fromMs), to: nsText(toMs) });

/** Asks all cells for the same steps, and for the same time to the nanosecond. `added`: see `jsonWith`. */
function inSteps<Body>(
  cells: AskedCells,
  path: string,
  { time, fromMs, stepMs }: TimeSteps,
  parameters: Parameters = {},
  added: Parameters = {},
): Promise<Body[]> {
  const from = digitsOf(time.fromNs);
  const asked = { ...parameters, from, to: digitsOf(time.toNs), step: stepMs };
  if (createStepsWithin(time, stepMs).fromMs === fromMs) return cells.jsonWith(path, asked, added);
  const stepsFrom = nsText(fromMs);
  // Nodes before version 0.4.0 count all of the first step.
  return cells.jsonWith(path, { ...asked, from: stepsFrom }, { ...added, from, stepsFrom });
}
