/** The traces view: a headline and chart for the selected period, followed by the list of matching traces. */
import './traces.css';
import type { RankedTrace } from '../../../src/common/api-types.ts';
import { signal } from '@preact/signals';
import { useEffect, useMemo, useRef } from 'preact/hooks';
import {
  replaceParameters,
  navigate,
  pushParameters,
  currentLocation,
  formatUrl,
  withPageContext,
} from '../../router.ts';
import { ApiError } from '../../api.ts';
import { getLongJson } from '../../long-query.ts';
import { focusSearchBox, useSearchBox } from '../../search-box/search-box.tsx';
import { formatDuration, toNs } from '../../format.ts';
import { useRowShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { lazy } from '../../shared/lazy.tsx';
import { getNodeUrl } from '../../proxy-path.ts';
import { settings } from '../../settings.ts';
import { copyToClipboard, showToast } from '../../shell/clipboard.ts';
import { buildGroupsLink } from '../explore/explore-link.ts';
import { createBarScale } from './bar-scale.ts';
import { getChartPeriod, parseLastCondition, setLastCondition } from './search-period.ts';
import { ListHeader, getSelectedOrder, orderLabels } from './list-header.tsx';
import { Overview } from './overview.tsx';
import { getServiceColor } from '../../colors.ts';
import { describeSearchCoverage } from './list-footer.ts';
import {
  cancelLongPage,
  parseColumns,
  getCountQuery,
  isStoreEmpty,
  isUnfiltered,
  selectedListRow,
  sortTraces,
  retrySearch,
  type SearchState,
  isLoadingLaterPage,
  loadNextPage,
  startSearch,
  type SearchCriteria,
  hasExpiredGap,
} from './search.ts';
import { useSlowTraces } from './slow-traces.ts';
import { type ListedSpan, getListedSpans, buildSpanLink } from './span-list.ts';
import {
  StartTime,
  ServiceCell,
  ServiceLegend,
  ColumnHeaders,
  getColumnStyle,
  ColumnCells,
  type RowProps,
  TraceRow,
} from './trace-row.tsx';
import type { TraceHistogram } from '../../charts/heatmap-grid.ts';
import { QueryProgress } from '../../shared/query-progress.tsx';
import { type LongQueryState, useLongQuery } from '../../shared/use-long-query.ts';
import { useSearch, useSearchPolling } from './use-search.ts';
import { useTraceCount } from './use-trace-count.ts';
import { getServerTimeMs } from '../../server-clock.ts';
import { GapsLink } from '../../shared/manual-link.tsx';

/** Loaded lazily, because they are rarely shown. */
const QueryErrorMessage = lazy(async () => (await import('./query-error.tsx')).QueryErrorMessage);
const DidYouMean = lazy(async () => (await import('./did-you-mean.tsx')).DidYouMean);
const ArchiveSearchButton = lazy(async () => (await import('./archive-search-button.tsx')).ArchiveSearchButton);
const TracePreview = lazy(async () => (await import('./trace-preview.tsx')).TracePreview);
const FirstRun = lazy(async () => (await import('../send/send.tsx')).FirstRun);

/** Loaded lazily, because the list renders without it. */
const RecentChanges = lazy(async () => (await import('./recent-changes.tsx')).RecentChanges);

/** Up to two traces, marked for comparison. */
const markedTraceIds = signal<readonly string[]>([]);
const isPreviewOpen = signal(false);

/** Columns in the URL override those in the settings. */
function getCriteriaFromUrl(): SearchCriteria {
  const { parameters } = currentLocation.value;
  const { q = '', from = null, to = null, over = null, upTo = null, columns, as, archive } = parameters;
  const displayOptions = {
    order: getSelectedOrder(),
    columns: columns ?? settings.value.columns,
    isSpanList: as === 'spans',
  };
  return { q, from, to, over, upTo, ...displayOptions, ...(archive === undefined ? {} : { archive }) };
}

/** A trace, or one of its spans. */
interface Row {
  readonly trace: RankedTrace;
  readonly listedSpan: ListedSpan | null;
}

const buildRowLink = ({ trace, listedSpan }: Row): string =>
  listedSpan === null ? `/ui/trace/${trace.traceId}` : buildSpanLink(listedSpan);

export function TracesView() {
  const criteria = getCriteriaFromUrl();
  const { q, to, order, isSpanList = false } = criteria;
  const search = useSearch(criteria);
  useSearchBox({
    label: 'Search traces, such as service:checkout error >200ms',
    text: q,
    isQuery: true,
    onEnter: (text) => {
      if (text === q) startSearch(criteria);
      // `last:` is relative to now, so it replaces any absolute range.
      else pushParameters({ q: text || null, ...(parseLastCondition(text) === null ? {} : { from: null, to: null }) });
    },
  });
  const chart = useHistogram(criteria, search?.chartRequestedAtMs);
  const { histogram } = chart;
  const count = useTraceCount(criteria, chart.isStale || chart.isPartial ? null : histogram, search);
  useSearchPolling(search, chart.isLoading || chart.isCancelled || count.progress !== null);
  const rows = useMemo((): readonly Row[] => {
    if (search === null) return [];
    if (isSpanList) return getListedSpans(search).map((listedSpan) => ({ trace: listedSpan.trace, listedSpan }));
    return sortTraces(search.traces, order).map((trace) => ({ trace, listedSpan: null }));
  }, [search?.traces, search?.trailer, order, isSpanList]);
  const latencyRanks = useSlowTraces(isSpanList ? null : search);
  const columns = useMemo(() => parseColumns(criteria), [criteria.columns]);
  const getBarWidth = useMemo(
    () => createBarScale(rows.map(({ trace, listedSpan }) => Number((listedSpan?.span ?? trace).durationNs))),
    [rows],
  );
  const lastCondition = parseLastCondition(q);
  const selectedRow = Math.min(selectedListRow.value, rows.length - 1);
  const currentRow = rows[selectedRow];
  const listRef = useRef<HTMLOListElement>(null);
  const select = (row: number): void => {
    // The archive is searched only on request.
    if (row >= rows.length && search?.trailer?.isArchiveNext !== true) loadNextPage();
    selectedListRow.value = Math.min(Math.max(row, 0), rows.length - 1);
    listRef.current?.children[selectedListRow.value]?.scrollIntoView({ block: 'nearest' });
  };
  // Restore the scroll position when the user returns from a trace.
  useEffect(() => {
    if (selectedListRow.peek() > 0)
      listRef.current?.children[selectedListRow.peek()]?.scrollIntoView({ block: 'center' });
  }, []);
  const toggleMark = (id: string): void => {
    const otherMarkedIds = markedTraceIds.peek().filter((markedId) => markedId !== id);
    markedTraceIds.value =
      otherMarkedIds.length < markedTraceIds.peek().length ? otherMarkedIds : [...otherMarkedIds, id].slice(-2);
  };
  const compare = (): void => {
    const [a, b] = markedTraceIds.peek();
    if (a === undefined || b === undefined) showToast('Press x to mark two traces first.');
    else navigate(`/ui/compare/${a}/${b}`);
  };
  useRowShortcuts(selectedRow, select, {
    open: () => {
      if (currentRow !== undefined) navigate(buildRowLink(currentRow));
    },
    mark: () => {
      if (currentRow !== undefined) toggleMark(currentRow.trace.traceId);
    },
    singleSpans: () => replaceParameters({ as: isSpanList ? null : 'spans' }),
    compare,
    preview: () => (isPreviewOpen.value = !isPreviewOpen.peek()),
    ...(isPreviewOpen.value ? { back: () => (isPreviewOpen.value = false) } : {}),
    groupBy: () => navigate(buildGroupsLink('service', criteria)),
    resume: () => startSearch(criteria),
    copyLink: () => {
      const { parameters } = currentLocation.peek();
      // Pin the time range, so that the link shows the same traces later.
      const timeParameters =
        histogram === null || search === null || to !== null
          ? {}
          : {
              ...(lastCondition === null ? {} : { q: setLastCondition(q, null), from: toNs(histogram.fromMs) }),
              to: toNs(getServerTimeMs(search.requestedAtMs)),
            };
      const columnParameters = criteria.columns === '' ? {} : { columns: criteria.columns };
      const link = formatUrl(
        withPageContext({ path: '/ui/', parameters: { ...parameters, ...timeParameters, ...columnParameters } }),
      );
      void copyToClipboard(getNodeUrl() + link, `link to these ${isSpanList ? 'spans' : 'traces'}`);
    },
  });
  const error = search?.error ?? null;
  if (error instanceof ApiError && error.position !== null)
    return (
      <div class="page">
        <QueryErrorMessage query={q} error={error} />
      </div>
    );
  if (search !== null && isStoreEmpty(search)) return <FirstRun />;
  const retryFailed = (): void => {
    retrySearch();
    if (chart.error !== null) chart.retry();
  };
  const failedQuery = [chart, count].find((query) => query.error !== null);
  const previewedTrace = isPreviewOpen.value ? currentRow?.trace : undefined;
  return (
    <div class="page traces">
      <Overview
        histogram={histogram}
        isStale={chart.isStale}
        criteria={criteria}
        search={search}
        traceCount={count.value}
        hasFailed={chart.error !== null || chart.isCancelled || (error !== null && chart.progress === null)}
      >
        <QueryProgress queries={[chart, count]} />
        {isUnfiltered(criteria) ? <RecentChanges /> : null}
      </Overview>
      {failedQuery === undefined || error !== null ? null : (
        <ErrorMessage error={failedQuery.error} retry={failedQuery.retry} />
      )}
      {markedTraceIds.value.length === 0 ? null : (
        <p class="notice">
          {markedTraceIds.value.length === 1 ? (
            <>
              One trace is marked. Press <kbd>x</kbd> on another to compare them.
            </>
          ) : (
            <button onClick={compare}>
              Compare marked traces <kbd aria-hidden="true">b</kbd>
            </button>
          )}
        </p>
      )}
      <div class="listed">
        <section class={`card flush results ${isSpanList ? 'spans' : ''}`} aria-label="Results">
          <ListHeader criteria={criteria} search={search} refresh={() => startSearch(criteria)} />
          {isSpanList || search === null ? null : <ServiceLegend traces={search.traces} />}
          {rows.length === 0 ? null : <ColumnHeaders columns={columns} isSpanList={isSpanList} />}
          <ol
            ref={listRef}
            class="found"
            style={getColumnStyle(columns)}
            aria-label={`${isSpanList ? 'Spans' : 'Traces'}, ${orderLabels[order]}`}
          >
            {rows.map(({ trace, listedSpan }, row) => {
              const { traceId } = trace;
              const rowProps = {
                getBarWidth,
                isCurrent: row === selectedRow,
                isMarked: markedTraceIds.value.includes(traceId),
                columns,
              };
              return listedSpan === null ? (
                <TraceRow key={traceId} trace={trace} latencyRank={latencyRanks.get(traceId)} {...rowProps} />
              ) : (
                <SpanRow key={`${traceId} ${listedSpan.span.spanId}`} listedSpan={listedSpan} {...rowProps} />
              );
            })}
          </ol>
          {error === null ? <ListFooter search={search} rowCount={rows.length} /> : null}
        </section>
        {previewedTrace === undefined ? null : <TracePreview trace={previewedTrace} />}
      </div>
      {error === null ? null : (
        <div class="in-sight">
          <ErrorMessage error={error} retry={retryFailed} />
        </div>
      )}
    </div>
  );
}

function ListFooter({ search, rowCount }: { readonly search: SearchState | null; readonly rowCount: number }) {
  if (search === null) return null;
  const { trailer, traces, isLoading, criteria, progress = null } = search;
  if (progress !== null) return <QueryProgress queries={[{ progress, cancel: cancelLongPage, retry: loadNextPage }]} />;
  const isArchiveNext = trailer?.isArchiveNext === true;
  // Polling repeats the first page, and must not hide the footer.
  if (trailer === null || (isLoading && (traces.length > 0 || trailer.truncated || isLoadingLaterPage())))
    return <p class="quiet appears">Searching…</p>;
  return (
    <p class={traces.length === 0 ? 'quiet no-results' : 'quiet'}>
      <span>
        {describeSearchCoverage(search, rowCount, settings.value.zone)}
        {hasExpiredGap(trailer) ? <GapsLink /> : null}
      </span>{' '}
      {isArchiveNext ? (
        <ArchiveSearchButton criteria={criteria} />
      ) : trailer.next === null ? null : (
        <button onClick={loadNextPage}>Load more</button>
      )}{' '}
      {traces.length === 0 && (trailer.next === null || isArchiveNext) ? (
        <>
          <DidYouMean query={search.criteria.q} />{' '}
          <button onClick={focusSearchBox}>
            Edit query <kbd aria-hidden="true">/</kbd>
          </button>
        </>
      ) : null}
    </p>
  );
}

/** A row of the span list: start, operation, duration and status. */
function SpanRow({
  listedSpan,
  getBarWidth,
  isCurrent,
  isMarked,
  columns,
}: RowProps & { readonly listedSpan: ListedSpan }) {
  const { service, name, startNs, durationNs, failed: hasFailed } = listedSpan.span;
  const spanDurationNs = Number(durationNs);
  return (
    <li class={isMarked ? 'marked' : ''} aria-current={isCurrent || undefined}>
      <a href={buildSpanLink(listedSpan)}>
        <StartTime startNs={startNs} zone={settings.value.zone} />
        <ServiceCell service={service} />{' '}
        <span class="what truncate">
          <bdi>{name || '(no name)'}</bdi>
        </span>
        <ColumnCells columns={columns} values={listedSpan.span.columns} />
        <span class="number duration">{formatDuration(spanDurationNs)}</span>
        <span
          class="strip"
          aria-hidden="true"
          style={{ width: `${100 * getBarWidth(spanDurationNs)}%`, background: getServiceColor(service) }}
        />
        <span class="number outcome">{hasFailed ? <span class="badge error">✕ Error</span> : null}</span>
        {isMarked ? <span class="spoken">trace is marked</span> : null}
      </a>
    </li>
  );
}

/** A histogram, tagged with the query that produced it. */
interface HistogramResult {
  readonly queryKey: string;
  readonly histogram: TraceHistogram;
}

interface ChartState extends LongQueryState<HistogramResult> {
  /** Null until the first result arrives. */
  readonly histogram: TraceHistogram | null;
  /** Whether the histogram belongs to the previous query. */
  readonly isStale: boolean;
}

/** Fetches the histogram each time the list is requested. `requestedAtMs` is undefined until the search starts. */
function useHistogram(criteria: SearchCriteria, requestedAtMs: number | undefined): ChartState {
  const { from, to } = criteria;
  const q = getCountQuery(criteria);
  const queryKey = JSON.stringify([q, from, to]);
  const state = useLongQuery<HistogramResult>(
    requestedAtMs === undefined ? null : `${queryKey} ${requestedAtMs}`,
    async (control, onPartial) => {
      const parameters = { ...getChartPeriod({ q, from, to }) };
      const histogram = await getLongJson<TraceHistogram>('/api/v1/traces/histogram', parameters, control, (partial) =>
        onPartial({ queryKey, histogram: partial }),
      );
      return { queryKey, histogram };
    },
    { keepsPrevious: true },
  );
  const { value } = state;
  return { ...state, histogram: value?.histogram ?? null, isStale: value !== null && value.queryKey !== queryKey };
}
