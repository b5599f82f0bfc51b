/** Lists the events and log records of all spans in chronological order. Selecting one opens its span's details. */
import './event-list.css';
import { useLayoutEffect, useMemo, useRef, useState } from 'preact/hooks';
import { formatCount, formatDuration, pluralize } from '../../format.ts';
import { currentLocation, replaceParameters } from '../../router.ts';
import { EmptyState } from '../../shared/layout.tsx';
import { SegmentedControl } from '../../shared/segmented-control.tsx';
import { useRequest } from '../../shared/use-request.ts';
import { useRowShortcuts } from '../../shortcuts.ts';
import type { SpanDetails } from '../span-details.ts';
import type { TraceState } from '../trace-state.ts';
import { getServiceName, getSpanName, noIndex } from '../trace.ts';
import { useScene } from '../use-scene.ts';
import type { VisualizationProps } from '../waterfall-view.tsx';
import { eventLevels } from './event-columns.ts';
import { type EventRow, type EventSummary, listEventRows, summarizeEvent } from './event-rows.ts';

const pageSize = 200;
const levelOptions = [
  { value: 'info', label: 'All' },
  { value: 'warning', label: 'Warnings', title: 'Warnings, errors and exceptions' },
  { value: 'error', label: 'Errors', title: 'Errors and exceptions' },
] as const;
/** Indexed by level. */
const badgeTones = ['', 'warn', 'error', 'error'];

export function EventList({ state }: VisualizationProps) {
  const scene = useScene(state);
  const matches = state.matches.value;
  const level = levelOptions.find(({ value }) => value === currentLocation.value.parameters['level'])?.value ?? 'info';
  const allRows = useMemo(() => (scene === null ? [] : listEventRows(scene.trace)), [scene?.trace]);
  const rows = useMemo(
    () => allRows.filter((row) => row.level >= eventLevels[level] && matches?.[row.span] !== 0),
    [allRows, level, matches],
  );
  // The current row determines the page. It is highlighted only while its span is selected.
  const [currentRow, setCurrentRow] = useState<EventRow | undefined>(undefined);
  const cursor = currentRow === undefined ? noIndex : rows.indexOf(currentRow);
  const pageStart = pageSize * Math.floor(Math.max(0, cursor) / pageSize);
  const pageRows = rows.slice(pageStart, pageStart + pageSize);
  const { value: summaries } = useRequest(JSON.stringify(pageRows), () => loadSummaries(state, pageRows));
  const listRef = useRef<HTMLOListElement>(null);
  useLayoutEffect(() => {
    listRef.current?.children[cursor - pageStart]?.scrollIntoView({ block: 'nearest' });
  }, [cursor, summaries]);
  const select = (position: number): void => {
    const row = rows[Math.max(0, Math.min(position, rows.length - 1))];
    setCurrentRow(row);
    if (row !== undefined) state.select(row.span);
  };
  const showWaterfall = (): void => replaceParameters({ view: null, level: null });
  useRowShortcuts(cursor, select, {
    open: showWaterfall,
    nextMatch: () => select(cursor + 1),
    previousMatch: () => select(cursor - 1),
    back: () => (state.selectedSpan.peek() === noIndex ? showWaterfall() : state.select(noIndex)),
  });
  if (scene === null) return null;
  const { trace, colors } = scene;
  return (
    <section class="event-list" aria-label="Events and log records">
      <div class="toolbar">
        <SegmentedControl<string>
          label="Minimum severity"
          options={levelOptions}
          value={level}
          onChange={(value) => replaceParameters({ level: value === 'info' ? null : value })}
        />
        <span class="quiet">
          {rows.length > pageSize
            ? `${formatCount(pageStart + 1)} to ${formatCount(pageStart + pageRows.length)} of `
            : ''}
          {pluralize(rows.length, 'event')}
          {matches === null ? '' : ' in matching spans'}
        </span>
        {rows.length > pageSize ? (
          <>
            <button disabled={pageStart === 0} onClick={() => setCurrentRow(rows[pageStart - pageSize])}>
              Earlier
            </button>
            <button
              disabled={pageStart + pageSize >= rows.length}
              onClick={() => setCurrentRow(rows[pageStart + pageSize])}
            >
              Later
            </button>
          </>
        ) : null}
      </div>
      {rows.length > 0 ? null : state.loaded.value?.isComplete === true ? (
        <EmptyState title={allRows.length > 0 ? 'No events match the filter' : 'The loaded spans have no events'} />
      ) : (
        <EmptyState title="The trace has not been loaded completely" />
      )}
      <ol ref={listRef}>
        {summaries?.map(({ span, timeNs, level: rowLevel, label, message, attributes }, index) => (
          <li key={index}>
            <button
              aria-current={pageStart + index === cursor && span === state.selectedSpan.value}
              onClick={() => select(pageStart + index)}
            >
              <span class="quiet number">
                {timeNs < 0 ? '−' : '+'}
                {formatDuration(Math.abs(timeNs))}
              </span>{' '}
              <span class={`badge ${badgeTones[rowLevel]}`}>{label}</span>{' '}
              <span class="event-source truncate">
                <i class="swatch" style={{ background: colors[trace.service[span] as number] }} />
                <bdi class="quiet">{getServiceName(trace, span)}</bdi> <bdi>{getSpanName(trace, span)}</bdi>
              </span>{' '}
              <span class="event-message">
                <bdi>{message}</bdi> <bdi class="quiet">{attributes}</bdi>
              </span>
            </button>
          </li>
        ))}
      </ol>
    </section>
  );
}

/** Decodes each span once, however many of the rows belong to it. */
async function loadSummaries({ reader }: TraceState, rows: readonly EventRow[]): Promise<(EventRow & EventSummary)[]> {
  const spans = [...new Set(rows.map(({ span }) => span))];
  const detailsBySpan = new Map<number, SpanDetails>(
    await Promise.all(spans.map(async (span) => [span, await reader.getDetails(span)] as const)),
  );
  return rows.flatMap((row) => {
    const event = detailsBySpan.get(row.span)?.events[row.index];
    return event === undefined ? [] : { ...row, ...summarizeEvent(event) };
  });
}
