/** The page for one trace: a summary of where its time went, a visualization, and the details of the selected span. */
import './trace.css';
import type { ComponentChildren, ComponentType } from 'preact';
import { useMemo } from 'preact/hooks';
import { replaceParameters, currentLocation } from '../router.ts';
import { pluralize, formatCount, formatDuration, formatTime } from '../format.ts';
import { useShortcuts } from '../shortcuts.ts';
import { settings } from '../settings.ts';
import { CopyButton } from '../shared/copy-button.tsx';
import { DetailRow } from './detail-row.tsx';
import type { DetailsPanelProps } from './details-panel.tsx';
import type { LiveFeatures } from './live-features.ts';
import type { AnalyzedTrace } from './worker-protocol.ts';
import { usePrintLayout } from './print.tsx';
import { type VisualizationProps, WaterfallView } from './waterfall-view.tsx';
import type { SpanFilter, TraceState } from './trace-state.ts';
import { noIndex } from './trace.ts';
import { summarizeFailure } from './failure-cause.ts';
import { formatTraceDuration, summarizeBottleneck, summarizeCompleteness } from './trace-summary.ts';
import { nsPerMs } from '../../src/common/units.ts';

export interface TraceViewerProps extends VisualizationProps {
  readonly loaded: AnalyzedTrace;
  /** Buttons that act on the whole trace. */
  readonly actions?: ComponentChildren;
  /** The alternatives to the waterfall, which a node loads lazily. */
  readonly views: Readonly<Record<Exclude<ViewMode, 'rows'>, ComponentType<VisualizationProps>>>;
  readonly details: ComponentType<DetailsPanelProps>;
  readonly liveFeatures?: LiveFeatures;
}

/** `rows`, the waterfall, is the default and has no URL parameter. */
type ViewMode = 'rows' | 'flame' | 'conversation' | 'events';

function getViewMode(): ViewMode {
  const { view, as } = currentLocation.value.parameters;
  if (view === 'conversation' || view === 'events') return view;
  return as === 'flame' ? as : 'rows';
}

/** Switches to the given mode, or back to the waterfall if that mode is already active. */
function toggleViewMode(targetMode: ViewMode): void {
  const nextMode = getViewMode() === targetMode ? 'rows' : targetMode;
  replaceParameters({
    view: nextMode === 'conversation' || nextMode === 'events' ? nextMode : null,
    as: nextMode === 'flame' ? nextMode : null,
  });
}

export function TraceViewer({
  state,
  loaded,
  actions,
  views,
  details: Details,
  liveFeatures,
  onLeave,
}: TraceViewerProps) {
  usePrintLayout(state);
  const mode = getViewMode();
  useShortcuts({
    flame: () => toggleViewMode('flame'),
    events: () => toggleViewMode('events'),
    ...(state.run.value != null || mode === 'conversation'
      ? { conversation: () => toggleViewMode('conversation') }
      : {}),
  });
  const Visualization = mode === 'rows' ? WaterfallView : views[mode];
  return (
    <>
      <TraceHeader loaded={loaded} state={state} actions={actions} liveFeatures={liveFeatures} />
      <div class="trace">
        <Visualization state={state} onLeave={onLeave} Minimap={liveFeatures?.Minimap} />
        <Details state={state} loaded={loaded} />
      </div>
    </>
  );
}

interface TraceHeaderProps extends Pick<TraceViewerProps, 'loaded' | 'state' | 'actions'> {
  readonly liveFeatures: LiveFeatures | undefined;
}

function TraceHeader({ loaded, state, actions, liveFeatures }: TraceHeaderProps) {
  const { trace, source, isComplete, failure } = loaded;
  const bottleneck = useMemo(() => summarizeBottleneck(trace, loaded.path), [loaded]);
  const completeness = summarizeCompleteness(trace, source, isComplete, settings.value.zone);
  const errorCount = useMemo(() => countFlags(trace.isError), [trace]);
  const run = state.run.value;
  const mode = getViewMode();
  const eventCount = trace.eventLevel.length;
  const hasConversation = run != null || mode === 'conversation';
  const renderModeButton = (targetMode: ViewMode, label: string, title?: string) => (
    <button aria-pressed={mode === targetMode} title={title} onClick={() => toggleViewMode(targetMode)}>
      {label}
    </button>
  );
  return (
    <header class="trace-head">
      <div class="trace-title">
        <h1>
          <bdi>{loaded.title}</bdi>
        </h1>
        {actions}
      </div>
      <TraceFacts state={state} loaded={loaded} errorCount={errorCount} />
      {failure === null ? null : (
        <p class="sentence">
          <span class="error">✕</span> {summarizeFailure(trace, failure)}{' '}
          <button class="bare" onClick={() => state.select(failure.span)}>
            Show error
          </button>
        </p>
      )}
      <p class="sentence">
        {isComplete ? bottleneck.text : 'Loading the rest of the trace…'}{' '}
        {bottleneck.span === noIndex || !isComplete ? null : (
          <button class="bare" onClick={() => state.select(bottleneck.span)}>
            Show {bottleneck.callCount > 1 ? 'first call' : 'span'}
          </button>
        )}
      </p>
      {run == null ? null : (
        <p class="sentence">
          {run.sentence}{' '}
          {run.conversation === null || liveFeatures === undefined ? null : (
            <a href={liveFeatures.buildConversationLink(run.conversation)}>View all turns</a>
          )}
        </p>
      )}
      <div class="tools">
        <div class="toolbar">
          <div class="segmented" role="group" aria-label="View">
            {renderModeButton('rows', 'Waterfall')}
            {renderModeButton('flame', 'Flame graph', 'Shortcut: v')}
            {eventCount > 0 || mode === 'events'
              ? renderModeButton('events', `Events (${formatCount(eventCount)})`, 'Shortcut: o')
              : null}
            {hasConversation ? renderModeButton('conversation', 'Conversation', 'Shortcut: r') : null}
          </div>
          {mode === 'conversation' || mode === 'events' ? null : (
            <SpanFilters state={state} hasErrors={errorCount > 0} />
          )}
        </div>
        <p class={completeness.severity === 'good' ? 'quiet' : 'warn'}>
          <span class={completeness.severity}>{completeness.severity === 'good' ? '✓' : '⚠'}</span> {completeness.text}
        </p>
      </div>
    </header>
  );
}

const countFlags = (flags: Uint8Array | null): number => flags?.reduce((sum, flag) => sum + flag, 0) ?? 0;

interface TraceFactsProps extends Pick<TraceViewerProps, 'loaded' | 'state'> {
  readonly errorCount: number;
}

function TraceFacts({ state, loaded: { trace, isComplete }, errorCount }: TraceFactsProps) {
  const exceptionCount = useMemo(() => trace.exceptionCount.reduce((sum, count) => sum + count, 0), [trace]);
  const { zone } = settings.value;
  const serviceCount = useMemo(
    () => new Set(trace.service.filter((_, span) => trace.isPlaceholder[span] === 0)).size,
    [trace],
  );
  return (
    <dl class="trace-facts">
      <DetailRow name="Trace ID">
        <code>{state.traceId}</code>
        <CopyButton text={state.traceId} label="trace ID" />
      </DetailRow>
      <DetailRow name="Started">
        {formatTime(Number(trace.originNs / nsPerMs), zone, { date: true })} {zone}
      </DetailRow>
      <DetailRow name="Duration">{formatTraceDuration(trace)}</DetailRow>
      <DetailRow name="Spans">{formatCount(trace.spanCount)}</DetailRow>
      <DetailRow name="Services">{formatCount(serviceCount)}</DetailRow>
      <DetailRow name="Errors">
        {errorCount === 0 ? (
          isComplete ? (
            0
          ) : (
            '…'
          )
        ) : (
          <button
            class="bare danger"
            aria-label={pluralize(errorCount, 'error')}
            title="Go to the next error (e)"
            onClick={() => state.selectNextError(1)}
          >
            ✕ {formatCount(errorCount)}
          </button>
        )}
      </DetailRow>
      {exceptionCount === 0 ? null : (
        <DetailRow name="Exceptions">
          <button
            class="bare danger"
            aria-label={pluralize(exceptionCount, 'exception')}
            title="Go to the next exception"
            onClick={() => state.selectNext(1, (span) => trace.exceptionCount[span] !== 0, 'span with an exception')}
          >
            ▲ {formatCount(exceptionCount)}
          </button>
        </DetailRow>
      )}
    </dl>
  );
}

function SpanFilters({ state, hasErrors }: { readonly state: TraceState; readonly hasErrors: boolean }) {
  const matchCount = useMemo(() => countFlags(state.matches.value), [state.matches.value]);
  const skew = state.skew.value;
  const renderFilterButton = (name: SpanFilter, label: string, title: string) => (
    <button aria-pressed={state.filter.value === name} title={title} onClick={() => state.toggleFilter(name)}>
      {label}
    </button>
  );
  return (
    <>
      {renderFilterButton(
        'path',
        'Critical path',
        'Show only the spans on the critical path, which are underlined (c)',
      )}
      {hasErrors ? renderFilterButton('errors', 'Errors only', 'Show only failed spans and their ancestors') : null}
      {state.searchText.value === ''
        ? null
        : renderFilterButton('matches', `Matches only (${formatCount(matchCount)})`, 'Shortcut: m')}
      <button aria-pressed={state.isGrouped.value} title="Shortcut: g" onClick={() => state.toggleGroups()}>
        Group repeated calls
      </button>
      {skew === null || skew.callCount === 0 ? null : (
        <button
          aria-pressed={state.isSkewAdjusted.value}
          title={`${pluralize(skew.callCount, 'span')} fell outside the parent span, by up to ${formatDuration(skew.maxNs)} (t)`}
          onClick={() => state.toggleSkew()}
        >
          Adjust clock skew
        </button>
      )}
      {state.isZoomed.value ? (
        <button class="ghost" title="Shortcut: 0" onClick={() => state.showRange(state.fullRange)}>
          Reset zoom
        </button>
      ) : null}
    </>
  );
}
