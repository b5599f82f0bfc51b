/** The traces view: a headline and chart for the selected period, followed by the list of matching traces. */
import './traces.css';
import type { RankedTrace } from '../../../src/common/api-types.ts';
import { signal } from '@preact/signals';
import { useMemo } from 'preact/hooks';
import {
  replaceParameters,
  navigate,
  pushParameters,
  currentLocation,
  formatUrl,
  withPageContext,
  withParameters,
} from '../../router.ts';
import { ApiError } from '../../api.ts';
import { getLongJson } from '../../long-query.ts';
import { focusSearchBox, useSearchBox } from '../../search-box/search-box.tsx';
import { formatDuration } from '../../format.ts';
import { useRowShortcuts } from '../../shortcuts.ts';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { lazy } from '../../shared/lazy.tsx';
import { getNodeUrl } from '../../proxy-path.ts';
import { settings } from '../../settings.ts';
import { copyToClipboard, showToast } from '../../shell/clipboard.ts';
import { buildGroupsLink } from '../explore/explore-link.ts';
import { createBarScale } from './bar-scale.ts';
import { getChartPeriod, parseLastCondition, pinPeriod } from './search-period.ts';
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
  defersArchive,
  hasArchivedGap,
  pinCriteria,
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
import { describeUncountedTraces } from './headline.ts';
import { formatListPosition } from './list-position.ts';
import { useListSelection, useListVisit } from './use-list-position.ts';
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

const getRowId = ({ trace, listedSpan }: Row): string =>
  listedSpan === null ? trace.traceId : `${trace.traceId}-${listedSpan.span.spanId}`;

export function TracesView() {
  const criteria = getCriteriaFromUrl();
  const { q, order, isSpanList = false } = criteria;
  const visit = useListVisit(criteria);
  const search = useSearch(criteria, visit);
  const scope = pinCriteria(criteria, visit.start);
  const refresh = (): void => {
    replaceParameters(formatListPosition(null));
    startSearch(criteria);
  };
  useSearchBox({
    label: 'Search traces, such as service:checkout error >200ms',
    text: q,
    isQuery: true,
    onEnter: (text) => {
      if (text === q) refresh();
      // `last:` is relative to now, so it replaces any absolute range.
      else pushParameters({ q: text || null, ...(parseLastCondition(text) === null ? {} : { from: null, to: null }) });
    },
  });
  const chart = useHistogram(scope, search?.chartRequestedAtMs);
  const { histogram } = chart;
  const count = useTraceCount(scope, chart.isStale || chart.isPartial ? null : histogram, search);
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
  const rowIds = useMemo(() => rows.map(getRowId), [rows]);
  const selection = useListSelection({ visit, search, rowIds, hasChart: histogram !== null });
  const { pageRef, listRef, selectedRow, saveSoon, saveNow } = selection;
  const currentRow = rows[selectedRow];
  const select = (row: number): void => {
    // The archive is searched only on request.
    if (row >= rows.length && search?.trailer?.isArchiveNext !== true) loadNextPage();
    selection.select(row);
  };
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
      saveNow(rowIds[selectedRow]);
      if (currentRow !== undefined) navigate(buildRowLink(currentRow));
    },
    mark: () => {
      if (currentRow !== undefined) toggleMark(currentRow.trace.traceId);
    },
    singleSpans: () => replaceParameters({ as: isSpanList ? null : 'spans' }),
    compare,
    preview: () => (isPreviewOpen.value = !isPreviewOpen.peek()),
    ...(isPreviewOpen.value ? { back: () => (isPreviewOpen.value = false) } : {}),
    groupBy: () => navigate(buildGroupsLink('service', scope)),
    resume: refresh,
    copyLink: () => {
      saveNow();
      // Pin the time range, so that the link shows the same traces later.
      const pinned = search?.atMs === undefined || criteria.to !== null ? null : pinPeriod(criteria, search.atMs);
      const changes = {
        ...(pinned && { q: pinned.q || null, from: pinned.from, to: pinned.to }),
        columns: criteria.columns || null,
      };
      const link = formatUrl(withPageContext(withParameters(currentLocation.peek(), changes)));
      void copyToClipboard(getNodeUrl() + link, `link to these ${isSpanList ? 'spans' : 'traces'}`);
    },
  });
  const error = search?.error ?? null;
  if (error instanceof ApiError && error.position !== null)
    return (
      <div class="page">
        <QueryErrorMessage
          query={q}
          error={error}
          valueSearchChanges={{ from: null, to: null, range: null, over: null, upTo: null }}
        />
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
    <div ref={pageRef} class="page traces" onScroll={saveSoon}>
      <Overview
        histogram={histogram}
        isStale={chart.isStale}
        criteria={criteria}
        scope={scope}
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
          <ListHeader
            criteria={scope}
            search={search}
            refresh={refresh}
            pinnedAtMs={scope === criteria ? null : (visit.start?.atMs ?? null)}
          />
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
                onOpen: saveNow,
              };
              return listedSpan === null ? (
                <TraceRow key={traceId} trace={trace} latencyRank={latencyRanks.get(traceId)} {...rowProps} />
              ) : (
                <SpanRow key={`${traceId} ${listedSpan.span.spanId}`} listedSpan={listedSpan} {...rowProps} />
              );
            })}
          </ol>
          {error === null ? (
            <ListFooter
              search={search}
              rowCount={rows.length}
              note={describeUncountedTraces({ criteria, histogram, search })}
            />
          ) : null}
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

interface ListFooterProps {
  readonly search: SearchState | null;
  readonly rowCount: number;
  readonly note: string;
}

function ListFooter({ search, rowCount, note }: ListFooterProps) {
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
        {describeSearchCoverage(search, rowCount, settings.value.zone)} {note}
        {hasExpiredGap(trailer) ? <GapsLink /> : null}
      </span>{' '}
      {isArchiveNext || trailer.next === null ? null : <button onClick={loadNextPage}>Load more</button>}{' '}
      {isArchiveNext || (defersArchive(criteria) && hasArchivedGap(trailer)) ? (
        <ArchiveSearchButton criteria={criteria} />
      ) : null}{' '}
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
  onOpen,
}: RowProps & { readonly listedSpan: ListedSpan }) {
  const { service, name, startNs, durationNs, failed: hasFailed } = listedSpan.span;
  const spanDurationNs = Number(durationNs);
  return (
    <li class={isMarked ? 'marked' : ''} aria-current={isCurrent || undefined}>
      <a href={buildSpanLink(listedSpan)} onClick={() => onOpen?.(getRowId({ trace: listedSpan.trace, listedSpan }))}>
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
