/** The Explore view: any measures of the matching spans, by up to three keys, as charts above a table. */
import './explore.css';
import { useSignal } from '@preact/signals';
import { useLayoutEffect, useRef } from 'preact/hooks';
import { ApiError } from '../../api.ts';
import { type ChartCursor, toStepRange } from '../../charts/time-chart.tsx';
import { currentLocation, navigate, pushParameters, replaceLocation } from '../../router.ts';
import { DownloadStatus } from '../../shared/download.tsx';
import { ErrorMessage } from '../../shared/error-message.tsx';
import { Card, EmptyState, PageHeader } from '../../shared/layout.tsx';
import { PeriodButtons } from '../../shared/period-buttons.tsx';
import { buildTracesLink, copyPeriodLink, getPeriod } from '../../shared/period.ts';
import { QueryProgress } from '../../shared/query-progress.tsx';
import { useLongQuery } from '../../shared/use-long-query.ts';
import { useRequest } from '../../shared/use-request.ts';
import { settings } from '../../settings.ts';
import { useShortcuts } from '../../shortcuts.ts';
import { QueryErrorMessage } from '../traces/query-error.tsx';
import { openTraces, zoomIn } from './chart-actions.ts';
import { ChartPanel } from './chart-panel.tsx';
import { formatShift } from './comparison-period.ts';
import { convertGroupsLocation, parseExploreQuery } from './explore-query.ts';
import { buildExploreRows } from './explore-rows.ts';
import { type ExploreResult, fetchExploreResult } from './fetch-result.ts';
import { QueryBuilder } from './query-builder.tsx';
import { describeResult, ResultFootnotes, ResultSummary, ResultWarnings } from './result-notes.tsx';
import { ResultTable } from './result-table.tsx';
import { SavedChartsMenu } from './saved-charts.tsx';
import { fetchKnownAttributes, type KnownAttribute } from './term-suggestions.ts';
import { ManualLink } from '../../shared/manual-link.tsx';

export function GroupsRedirect() {
  useLayoutEffect(() => replaceLocation(convertGroupsLocation(currentLocation.peek())), []);
  return null;
}

export function ExploreView() {
  const query = parseExploreQuery(currentLocation.value);
  const period = getPeriod(currentLocation.value);
  const request = useLongQuery<ExploreResult>(
    JSON.stringify([query, period.key, settings.value.zone]),
    (control, onPartial) => fetchExploreResult(query, getPeriod(currentLocation.peek()), control, onPartial),
    { keepsPrevious: true, isIncomplete: ({ response }) => response.total.spans === 0 && period.last !== null },
  );
  const { value: result, error, isLoading, retry } = request;
  const attributes =
    useRequest(period.key, (signal) => fetchKnownAttributes(period, signal), { keepsPrevious: true }).value ?? [];
  useShortcuts({ resume: retry });
  const isFillingIn = request.isPartial && !request.isStale && request.progress !== null;
  const isSyntaxError = error instanceof ApiError && error.position !== null;
  return (
    <div class="page">
      <PageHeader
        title={result === null ? 'Explore' : describeResult(result)}
        actions={
          <>
            <ManualLink page="explore" class="button">
              Guide
            </ManualLink>
            <SavedChartsMenu />
            <PeriodButtons />
            <button class="icon" aria-label="Refresh" title="Refresh (r)" onClick={retry}>
              <svg width="14" height="14" fill="none" stroke="currentColor" stroke-width="1.4" aria-hidden="true">
                <path d="M12 8a5 5 0 1 1-1.2-4.3L12.3 5m.2-4v4.2H8.3" />
              </svg>
            </button>
          </>
        }
      >
        {result === null ? null : <ResultSummary {...result} />}
      </PageHeader>
      <DownloadStatus />
      <QueryBuilder query={query} attributes={attributes} />
      {error === null ? <QueryProgress queries={[request]} /> : null}
      {error !== null ? (
        isSyntaxError ? (
          <QueryErrorMessage query={query.q} error={error} />
        ) : (
          <ErrorMessage error={error} retry={retry}>
            {error instanceof ApiError && error.canEstimate ? (
              <button onClick={() => pushParameters({ estimate: 'true' })}>Show an estimate</button>
            ) : null}
          </ErrorMessage>
        )
      ) : result === null ? (
        <Card>
          <EmptyState title={request.isCancelled ? 'No result' : 'Running the query…'} />
        </Card>
      ) : (
        <div class="explore-result" aria-busy={isLoading && !isFillingIn}>
          <ResultWarnings {...result} />
          <ResultView result={result} attributes={attributes} />
        </div>
      )}
    </div>
  );
}

interface ResultViewProps {
  readonly result: ExploreResult;
  readonly attributes: readonly KnownAttribute[];
}

function ResultView({ result, attributes }: ResultViewProps) {
  const { query, response, range, stepCount, comparison } = result;
  const rows = buildExploreRows(result, currentLocation.value.parameters['sortKey']);
  const cursor = useSignal<ChartCursor | null>(null);
  const activeId = useSignal<string | null>(null);
  const bodyRef = useRef<HTMLTableSectionElement>(null);
  useLayoutEffect(() => void (cursor.value = null), [response]);
  const getActiveIndex = (): number => rows.findIndex(({ id }) => id === activeId.peek());
  const moveRow = (offset: number): void => {
    const index = Math.max(0, Math.min(rows.length - 1, getActiveIndex() + offset));
    activeId.value = rows[index]?.id ?? null;
    bodyRef.current?.children[index]?.scrollIntoView({ block: 'nearest' });
  };
  const moveCursor = (offset: number, isExtending = false): void => {
    const head = Math.max(0, Math.min(stepCount - 1, (cursor.peek()?.head ?? stepCount) + offset));
    cursor.value = { anchor: isExtending ? (cursor.peek()?.anchor ?? head) : head, head };
    // Enter must act on the cursor, and not on the button that was clicked last.
    if (document.activeElement instanceof HTMLElement) document.activeElement.blur();
  };
  useShortcuts({
    nextRow: () => moveRow(1),
    previousRow: () => moveRow(-1),
    earlier: () => moveCursor(-1),
    later: () => moveCursor(1),
    widen: (keyChord) => moveCursor(keyChord === 'Shift+ArrowLeft' ? -1 : 1, true),
    open: () => {
      const steps = cursor.value === null ? undefined : toStepRange(cursor.value);
      if (steps !== undefined && steps.to - steps.from > 1) zoomIn(result, steps);
      else openTraces(result, rows[getActiveIndex()]?.current ?? response.total, { steps });
    },
    back: () => {
      if (cursor.value === null) navigate(query.q === '' ? '/ui/' : buildTracesLink(query.q));
      else cursor.value = null;
    },
    copyLink: () =>
      copyPeriodLink(
        range.from,
        range.to,
        query.compare === 'previous' && comparison !== undefined ? { compare: formatShift(comparison.shift) } : {},
      ),
  });
  const isEmpty = response.total.spans === 0;
  return (
    <>
      <ChartPanel result={result} rows={rows} attributes={attributes} cursor={cursor} activeId={activeId} />
      {isEmpty ? (
        <Card>
          {response.isComplete ? (
            <EmptyState title="No spans match">Change the condition, or choose a longer time range.</EmptyState>
          ) : (
            <EmptyState title="The search is incomplete">Spans may match in the part that was not searched.</EmptyState>
          )}
        </Card>
      ) : (
        <>
          <ResultTable result={result} rows={rows} activeId={activeId} bodyRef={bodyRef} />
          <ResultFootnotes {...result} />
        </>
      )}
    </>
  );
}
