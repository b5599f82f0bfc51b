/** The overview above the trace list: the headline, the period selector, and the heatmap of time and duration. */
import type { ComponentChildren } from 'preact';
import { useMemo } from 'preact/hooks';
import { replaceParameters, navigate, pushParameters } from '../../router.ts';
import {
  formatDurationRange,
  parseDurationRange,
  type TraceHistogram,
  sumHistogram,
  trimEmptySteps,
} from '../../charts/heatmap-grid.ts';
import { type HeatmapArea, Heatmap, type HeatmapDot } from '../../charts/heatmap.tsx';
import { toMs, toNs } from '../../format.ts';
import { hasAlternatives } from '../../search-box/query-syntax.ts';
import { lazy } from '../../shared/lazy.tsx';
import { Card, PageHeader } from '../../shared/layout.tsx';
import { SegmentedControl } from '../../shared/segmented-control.tsx';
import { periodOptions, periodPresets, parseDurationMs, defaultPreset } from '../../shared/period.ts';
import { settings } from '../../settings.ts';
import { showToast } from '../../shell/clipboard.ts';
import { buildTraceHeadline, describeCountedHour, type TraceCount } from './headline.ts';
import { isRootOnlyQuery, parseLastCondition, getListPeriod, setLastCondition } from './search-period.ts';
import type { RankedTrace } from '../../../src/common/api-types.ts';
import { getErrorMessage, getJson, logOnly } from '../../api.ts';
import { getCountQuery, type SearchState, type SearchCriteria } from './search.ts';
import { buildSpanLink } from './span-list.ts';
import { extractSingleService } from './query-service.ts';
import { buildSpanHeadline } from './span-headline.ts';
import { getRootDurationNs } from './trace-duration.ts';
import { type TraceGroup, isExplanationOpen, useExplanation, ExplanationSummary } from './explanation.tsx';
import { getServerTimeMs } from '../../server-clock.ts';
import { authError } from '../../token.ts';
import { getChartCoverage } from './chart-coverage.ts';

const ExplanationTable = lazy(async () => (await import('./explanation-table.tsx')).ExplanationTable);
const TimeRangePicker = lazy(async () => (await import('../../shared/time-range-picker.tsx')).TimeRangePicker);
const SavedSearchesMenu = lazy(async () => (await import('./list-tools.tsx')).SavedSearchesMenu);
const ReleaseMarkers = lazy(async () => (await import('./release-markers.tsx')).ReleaseMarkers);

const allTimeOption = { value: 'all', label: 'All', title: 'All stored traces. The chart shows the last hour.' };

/** Fewer steps would make the cells too wide. */
const minSteps = 6;
/** The minimum size of the failed group. Fewer traces could share attributes by chance. */
const minFailedTraces = 4;
/** The slow group is the top 5%, so this gives it at least four traces. */
const minTracesForSlowGroup = 80;

export interface OverviewProps {
  readonly histogram: TraceHistogram | null;
  /** Whether the histogram belongs to the previous query. */
  readonly isStale: boolean;
  readonly criteria: SearchCriteria;
  /** Like `criteria`, with the time range of a restored list. */
  readonly scope: SearchCriteria;
  readonly search: SearchState | null;
  readonly traceCount: TraceCount | null;
  /** Whether a request failed or was cancelled, so that missing data will not arrive. */
  readonly hasFailed: boolean;
  /** Shown between the headline and the chart. */
  readonly children?: ComponentChildren;
}

export function Overview({
  histogram,
  isStale,
  criteria,
  scope,
  search,
  traceCount,
  hasFailed,
  children,
}: OverviewProps) {
  const { q, from, to, isSpanList = false } = criteria;
  const durationRange = parseDurationRange(criteria);
  const durationLabel = formatDurationRange(durationRange);
  const lastCondition = parseLastCondition(q);
  const clearedRange = { from: null, to: null };
  const selectPreset = (preset: string | null): void =>
    replaceParameters({ q: setLastCondition(q, preset) || null, ...clearedRange });
  // Without a period, the chart shows the last hour.
  const isUnbounded = lastCondition === null && from === null && to === null;
  // Only the default period is trimmed, because a new cluster has no data for most of it.
  const isDefaultPeriod = lastCondition === null && from === null;
  // Memoized per response, so that the columns do not shift under the pointer when a new minute starts.
  const displayedHistogram = useMemo(
    () =>
      histogram !== null && isFullyCounted(histogram) && isDefaultPeriod
        ? trimEmptySteps(histogram, minSteps, getServerTimeMs())
        : histogram,
    [histogram, isDefaultPeriod],
  );
  const dots = useMemo(
    () => (displayedHistogram === null || search === null ? [] : buildDots(displayedHistogram, search)),
    [displayedHistogram, search],
  );
  const { zone } = settings.value;
  const isHistogramFinal = !isStale && histogram?.isPart !== true;
  const expiredToMs = traceCount?.expiredToMs ?? 0;
  const coverage =
    displayedHistogram === null || !isHistogramFinal ? null : getChartCoverage(displayedHistogram, expiredToMs, zone);
  const completeFromMs = coverage?.completeFromMs ?? null;
  const hatchedHistogram = useMemo(
    () =>
      displayedHistogram === null || completeFromMs === null
        ? null
        : { ...displayedHistogram, searchedTo: toNs(completeFromMs) },
    [displayedHistogram, completeFromMs],
  );
  const headline = (isSpanList ? buildSpanHeadline : buildTraceHeadline)({
    criteria,
    histogram: isHistogramFinal ? histogram : null,
    search,
    hasFailed,
    traceCount,
  });
  const failedQuery = isHistogramFinal && histogram !== null ? buildFailedQuery(histogram, criteria) : null;
  const isHourCounted = describeCountedHour({ criteria, search }) !== null;
  // Request the explanation only after the list has loaded.
  const canExplain = isHistogramFinal && histogram !== null && search?.trailer != null && search.traces.length > 0;
  const {
    value: explanation,
    error: explanationError,
    retry: retryExplanation,
  } = useExplanation(scope, canExplain ? getComparableGroups(histogram, criteria) : []);
  const service = extractSingleService(q);
  const selectArea = (area: HeatmapArea): void =>
    pushParameters({
      q: setLastCondition(q, null) || null,
      // The first column can start before the requested range.
      from: toNs(Math.max(area.fromMs, from !== null && /^\d+$/.test(from) ? toMs(from) : 0)),
      to: toNs(area.toMs),
      over: area.over === null ? null : String(area.over),
      upTo: area.upTo === null ? null : String(area.upTo),
    });
  const openCell = (cell: HeatmapArea): void =>
    void findNewestTraceLink(criteria, cell).then(
      (url) => (url === null ? showToast('This trace is no longer available.') : navigate(url)),
      (error: unknown) => showToast(String(error)),
    );
  const actions = (
    <>
      <SavedSearchesMenu />
      <SegmentedControl<string>
        label="Time range"
        options={[allTimeOption, ...periodOptions]}
        value={isUnbounded ? allTimeOption.value : lastCondition}
        onChange={(preset) => selectPreset(preset === allTimeOption.value ? null : preset)}
      />
      <TimeRangePicker
        displayed={{
          from,
          to,
          durationMs: parseDurationMs(lastCondition ?? defaultPreset) ?? periodPresets[defaultPreset].ms,
        }}
        onSelect={(range) => pushParameters({ q: setLastCondition(q, null) || null, ...clearedRange, ...range })}
      />
    </>
  );
  const isChartEmpty =
    displayedHistogram !== null &&
    dots.length === 0 &&
    completeFromMs === null &&
    isFullyCounted(displayedHistogram) &&
    displayedHistogram.counts.every((count) => count === 0);
  // An empty chart would suggest that the search has failed.
  const hasOnlyOlderTraces = isChartEmpty && isUnbounded && durationLabel === '' && (search?.traces.length ?? 0) > 0;
  const filterButtons = (
    <>
      {durationLabel === '' ? null : (
        <button
          aria-pressed="true"
          title="Clear the duration filter"
          onClick={() => replaceParameters({ over: null, upTo: null })}
        >
          Duration {durationLabel} <span aria-hidden="true">✕</span>
        </button>
      )}
      {failedQuery === null ? null : (
        <button
          class="bare"
          onClick={() =>
            replaceParameters({ q: isHourCounted ? setLastCondition(failedQuery, defaultPreset) : failedQuery })
          }
        >
          Show only failed
        </button>
      )}
    </>
  );
  return (
    <>
      <PageHeader title={hasFailed && authError.value !== null ? 'Traces' : headline} actions={actions} />
      {children}
      {hasOnlyOlderTraces ? null : (
        <Card title="Latency distribution" class="latency" actions={filterButtons}>
          {displayedHistogram === null || isChartEmpty ? (
            <p class="no-chart quiet">{displayedHistogram === null ? null : 'No data in this time range'}</p>
          ) : (
            <div class={isStale ? 'outdated' : ''} inert={isStale}>
              <Heatmap
                histogram={hatchedHistogram ?? displayedHistogram}
                dots={dots}
                unit={!isSpanList && isRootOnlyQuery(q) ? 'trace' : 'span'}
                label={`${headline}. Heatmap by time and duration. Press Enter to open the newest trace in a cell, or Shift and an arrow key to select an area.`}
                selectedRange={durationRange}
                onOpen={openCell}
                onSelect={selectArea}
              >
                {service === null ? null : (
                  <ReleaseMarkers
                    service={service}
                    fromMs={displayedHistogram.fromMs}
                    toMs={displayedHistogram.fromMs + displayedHistogram.stepMs * displayedHistogram.counts.length}
                  />
                )}
              </Heatmap>
            </div>
          )}
          {coverage === null || coverage.note === '' ? null : <p class="footnote">{coverage.note}</p>}
          {explanation === null ? null : (
            <div class="insight">
              <ExplanationSummary {...explanation} />
            </div>
          )}
        </Card>
      )}
      {explanation === null && explanationError !== null ? (
        <p class="quiet" role="alert">
          The traces could not be compared: {getErrorMessage(explanationError)}{' '}
          <button onClick={retryExplanation}>Retry</button>
        </p>
      ) : !isExplanationOpen() ? null : explanation === null ? (
        <p class="quiet appears">Comparing attributes…</p>
      ) : (
        <ExplanationTable key={JSON.stringify(explanation.parameters)} {...explanation} criteria={criteria} />
      )}
    </>
  );
}

/** Whether the histogram counted every span. */
const isFullyCounted = ({ searchedTo, hasExpired, isPart }: TraceHistogram): boolean =>
  searchedTo === null && hasExpired !== true && isPart !== true;

/** Plots the listed traces individually, if the histogram does not cover the whole time range. */
function buildDots(histogram: TraceHistogram, { traces }: SearchState): HeatmapDot[] {
  if (histogram.searchedTo === null) return [];
  const { fromMs, stepMs, counts } = histogram;
  return traces
    .map((trace) => {
      const { traceId, rankNs, matching: [span] = [] } = trace;
      if (span === undefined) return { traceId, atMs: toMs(rankNs), durationNs: Math.max(1, getRootDurationNs(trace)) };
      return { traceId, atMs: toMs(span.startNs), durationNs: Number(span.durationNs) };
    })
    .filter(({ atMs }) => atMs >= fromMs && atMs < fromMs + stepMs * counts.length);
}

/** Returns the query for the failed traces in the headline, or null if none or all of them failed. */
function buildFailedQuery(histogram: TraceHistogram, criteria: SearchCriteria): string | null {
  const [count, failedCount] = sumHistogram(histogram, parseDurationRange(criteria));
  const q = getCountQuery(criteria);
  // With braces, `error` would have to go inside the first group, so it cannot simply be appended.
  const canAppendError = (criteria.isSpanList === true ? !hasAlternatives(q) : isRootOnlyQuery(q)) && !q.includes('{');
  return failedCount > 0 && failedCount < count && canAppendError ? `${q} error`.trim() : null;
}

/** Returns the groups of traces that are worth explaining, most relevant first. */
function getComparableGroups(histogram: TraceHistogram, criteria: SearchCriteria): TraceGroup[] {
  const groups: TraceGroup[] = [];
  const durationRange = parseDurationRange(criteria);
  const [count, failedCount] = sumHistogram(histogram, { over: null, upTo: null });
  if (formatDurationRange(durationRange) !== '')
    groups.push({
      id: 'chosen',
      name: `those ${formatDurationRange(durationRange)}`,
      parameters: { ...durationRange, alike: 'true' },
    });
  else if (count >= minTracesForSlowGroup)
    groups.push({ id: 'slow', name: 'slow traces', parameters: { slow: 'true' } });
  if (failedCount >= minFailedTraces && failedCount < count)
    groups.push({ id: 'failed', name: 'failed traces', hasFailed: true, parameters: { failed: 'true' } });
  if (setLastCondition(criteria.q, null) !== '') {
    const hasFailed = /(?:^|[\s{(])error(?=$|[\s})])/.test(criteria.q);
    const matchingGroup: TraceGroup = {
      id: 'found',
      hasFailed,
      name: criteria.isSpanList === true ? 'traces with these spans' : 'matching traces',
      parameters: { alike: 'true' },
    };
    // A user who searches for slow or failed traces most likely wants that group explained first.
    if (hasFailed || /(?:^|[\s{(]|trace)[<>]=?\d/.test(criteria.q)) groups.unshift(matchingGroup);
    else groups.push(matchingGroup);
  }
  return groups;
}

/** Returns the URL of the newest trace or span in an area of the chart, or null if there is none. */
async function findNewestTraceLink(criteria: SearchCriteria, area: HeatmapArea): Promise<string | null> {
  const { over, upTo } = area;
  const q = getCountQuery({ ...criteria, q: setLastCondition(criteria.q, null) });
  const parameters = {
    ...getListPeriod({ q, from: toNs(area.fromMs), to: toNs(area.toMs) }),
    over,
    upTo,
    limit: 1,
    matching: 1,
    ...logOnly,
  };
  const { traces } = await getJson<{ traces: readonly RankedTrace[] }>('/api/v1/traces', parameters);
  const [trace] = traces;
  if (trace === undefined) return null;
  const [span] = trace.matching ?? [];
  return criteria.isSpanList === true && span !== undefined
    ? buildSpanLink({ trace, span })
    : `/ui/trace/${trace.traceId}`;
}
