/** Listings and statistics across cells. Each cell counts its own spans, and the gateway merges the counts. */
import { createBugError, QuorateError } from '../../common/errors.ts';
import { nsPerMs } from '../../common/units.ts';
import { type AttributeNameList, mergeAttributeNames } from '../../query/statistics/attribute-names.ts';
import { attributeValueAggregation, type AttributeValueList } from '../../query/statistics/attribute-values.ts';
import {
  createOperationGrouping,
  type CallRatesResult,
  type Grouping,
  callRateAggregation,
} from '../../query/statistics/call-rates.ts';
import { type ConditionList, mergeConditions } from '../../query/statistics/suggestions.ts';
import { histogramAggregation, type HistogramResult } from '../../query/statistics/span-histogram.ts';
import { baselineAggregation, type BaselinesResult } from '../../query/statistics/baselines.ts';
import { sumCounts } from '../../query/counts.ts';
import { formatQuery, formatSpanQuery } from '../../query/language/format-query.ts';
import { spanKinds } from '../../query/language/keywords.ts';
import { createSingleStep, createStepsWithin, type TimeSteps } from '../../query/time/time-steps.ts';
import { type TimeRangeMs, toTimeRangeNs } from '../../query/time/time-range.ts';
import type { Consistency, AggregationResult } from '../../service/views/consistency.ts';
import { toServiceMap } from '../../service/service-map.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import {
  CellFanOut,
  closedRangeParameter,
  formatNsParameter,
  formatRangeParameters,
  type CellParameters,
} from './fan-out.ts';
import type { FederatedSearchService } from './federated-searches.ts';
import { type MeasureOptions, tabulateCells } from './federated-measures.ts';
import { hasGap } from '../../common/gaps.ts';
import { getPrimarySpanCondition, hasOnlySpanConditions } from '../../query/language/query-rewrites.ts';
import { everySpan, type TraceCondition } from '../../query/language/query.ts';
import { toRecordCondition } from '../../query/language/record-condition.ts';
import { relaxRecordTests } from './duplicate-spans.ts';
import { readFederatedCallRows } from './federated-calls.ts';
import { withSplitRecordGaps } from './unjoined-traces.ts';
import { computeTraceHistogram } from '../../service/trace-statistics.ts';
import { withoutRelativeTests } from '../../query/language/relatives.ts';

/** A cell of release 1.2.0 ignores this, and computes the durations too. */
const namesOnlyParameter = { namesOnly: 'true' } as const;

type NodeStatistics = TraceReadApi['statistics'];

export function createFederatedStatistics(options: MeasureOptions, searches: FederatedSearchService): NodeStatistics {
  const runAggregation = <Result extends object>(
    consistency: Consistency | null,
    fetchResult: (fanOut: CellFanOut) => Promise<Result>,
  ): Promise<AggregationResult<Result>> =>
    CellFanOut.run(options, consistency, async (fanOut) => ({
      result: await fetchResult(fanOut),
      ...fanOut.rangeFreshness,
    }));
  return {
    computeCallRates: (consistency, steps, grouping) =>
      runAggregation(consistency, (fanOut) => fetchRates(fanOut, steps, grouping)),
    listSeries: (consistency, steps, grouping) =>
      runAggregation(consistency, (fanOut) => fetchRates(fanOut, steps, grouping, namesOnlyParameter)),
    listOperations: (consistency, { fromMs, toMs }, service) =>
      runAggregation(consistency, async (fanOut) => {
        const rates = await fetchRates(
          fanOut,
          createSingleStep(fromMs, toMs),
          createOperationGrouping(service),
          namesOnlyParameter,
        );
        const { series, fromMs: _from, stepMs: _step, counted: _counted, ...rest } = rates;
        return { operations: series.map(({ name, kind }) => ({ name, kind })), ...rest };
      }),
    computeBaselines: (consistency, time, query) =>
      withSplitRecordGaps(
        options,
        consistency,
        { condition: withoutRelativeTests(getPrimarySpanCondition(query)), time: toTimeRangeNs(time) },
        runAggregation(consistency, async (fanOut) => {
          const q = formatSpanQuery(withoutRelativeTests(getPrimarySpanCondition(query)));
          const responses = await fanOut.fetchJson<BaselinesResult>('/api/v1/usual', { ...toRangeParameters(time), q });
          return baselineAggregation.merge(responses, { time, query });
        }),
      ),
    listAttributeNames: (consistency, time, service) =>
      runAggregation(consistency, async (fanOut) =>
        mergeAttributeNames(
          await fanOut.fetchJson<AttributeNameList>('/api/v1/attributes', { ...toRangeParameters(time), service }),
        ),
      ),
    listAttributeValues: (consistency, time, request) =>
      runAggregation(consistency, async (fanOut) => {
        return attributeValueAggregation.merge(
          await fanOut.fetchJson<AttributeValueList>('/api/v1/attributes/values', {
            ...toRangeParameters(time),
            ...request,
          }),
          request,
        );
      }),
    suggestConditions: (consistency, time, text, limit) =>
      runAggregation(consistency, async (fanOut) =>
        mergeConditions(
          await fanOut.fetchJson<ConditionList>('/api/v1/conditions', { ...toRangeParameters(time), text, limit }),
          limit,
        ),
      ),
    tabulateSpans: (consistency, query) => tabulateCells(options, searches, consistency, query),
    readServiceMap: (consistency, time, neighborhood) =>
      toServiceMap(readFederatedCallRows(options, searches, consistency, time), neighborhood),
    readCallRows: (consistency, time) => readFederatedCallRows(options, searches, consistency, time),
    computeHistogram: (consistency, steps, query) =>
      hasOnlySpanConditions(query)
        ? countSpansByStep(consistency, steps, query)
        : computeTraceHistogram(searches, consistency, steps, query),
  };

  /** If log records in other cells can change which spans match, the bounds allow for any outcome of their tests. */
  async function countSpansByStep(
    consistency: Consistency | null,
    steps: TimeSteps,
    query: TraceCondition,
  ): Promise<AggregationResult<HistogramResult>> {
    const condition = getPrimarySpanCondition(query);
    const histogram = runAggregation(consistency, (fanOut) => fetchHistogram(fanOut, steps, query));
    const count = await withSplitRecordGaps(options, consistency, { condition, time: steps.time }, histogram);
    const dependsOnRecords = toRecordCondition(condition, { includesNegated: true }) !== null;
    if (!dependsOnRecords || !hasGap(count.gaps, 'split-records')) return count;
    const atMost = await CellFanOut.run(options, consistency, async (fanOut) => {
      for (const relaxed of new Set([relaxRecordTests(condition, null) ?? everySpan, everySpan])) {
        const upper = await fetchHistogram(fanOut, steps, { kind: 'some', spans: relaxed });
        if (upper.searchedTo === null) return sumCounts(upper.counts);
      }
      throw new QuorateError('unavailable', 'the cells could not count all spans in time: use a shorter time range');
    });
    return { ...count, result: { ...count.result, counted: { atLeast: 0, atMost } } };
  }
}

async function fetchHistogram(fanOut: CellFanOut, steps: TimeSteps, query: TraceCondition): Promise<HistogramResult> {
  const q = formatQuery({ traces: query, lastMs: null });
  const results = await fetchForSteps<HistogramResult>(fanOut, '/api/v1/traces/histogram', steps, { q });
  if (results.length === 0) throw createBugError('the gateway has no cells');
  return histogramAggregation.merge(results, steps);
}

/** `hints` are parameters that only make the request cheaper. */
async function fetchRates(
  fanOut: CellFanOut,
  steps: TimeSteps,
  grouping: Grouping,
  hints: CellParameters = {},
): Promise<CallRatesResult> {
  const { by, service, kinds } = grouping;
  if (service === null) {
    const parameters = by === 'address' ? { by, ...hints } : hints;
    const rates = await fetchForSteps<CallRatesResult>(fanOut, '/api/v1/services', steps, parameters);
    return callRateAggregation.merge(rates, { steps, grouping });
  }
  const parameters = { service, by: kinds === undefined ? by : 'operation', ...hints };
  const results = await fetchForSteps<CallRatesResult>(fanOut, '/api/v1/services/red', steps, parameters);
  return callRateAggregation.merge(kinds === undefined ? results : results.map(filterByKind), { steps, grouping });

  /** Only per-operation series carry a span kind, which is why they are requested even when grouping by service. */
  function filterByKind({ series, ...rest }: CallRatesResult): CallRatesResult {
    const matchingSeries = series.filter(({ kind = '' }) =>
      kinds?.has(spanKinds.findIndex((candidate) => candidate === kind)),
    );
    return {
      ...rest,
      series: matchingSeries.map(({ name, calls, errors, durations, fineDurations }) => ({
        name: by === 'operation' ? name : (service ?? ''),
        calls,
        errors,
        durations,
        fineDurations,
      })),
    };
  }
}

const formatMsAsNs = (ms: number): string => formatNsParameter(BigInt(Math.floor(ms)) * nsPerMs);

const toRangeParameters = ({ fromMs, toMs }: TimeRangeMs): CellParameters => ({
  from: formatMsAsNs(fromMs),
  to: formatMsAsNs(toMs),
});

/** Like `CellFanOut.fetchJson`, but gives all cells identical steps and an identical time range, to the nanosecond. */
const fetchForSteps = <Body>(
  fanOut: CellFanOut,
  path: string,
  { time, fromMs, stepMs }: TimeSteps,
  parameters: CellParameters = {},
): Promise<Body[]> =>
  fanOut.fetchJson(path, {
    ...parameters,
    ...formatRangeParameters(time),
    ...closedRangeParameter,
    step: stepMs,
    stepsFrom: createStepsWithin(time, stepMs).fromMs === fromMs ? null : formatMsAsNs(fromMs),
  });
