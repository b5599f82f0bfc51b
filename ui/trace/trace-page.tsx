/** The page for one trace: a summary of where its time went, a visualization, and the details of the selected span. */
import './trace.css';
import type { ComponentChildren, ComponentType } from 'preact';
import { useMemo } from 'preact/hooks';
import { replaceParameters, currentLocation, formatUrl } from '../router.ts';
import { formatQueryValue } from '../search-box/query-syntax.ts';
import { pluralize, formatDuration, formatTime } from '../format.ts';
import { useShortcuts } from '../shortcuts.ts';
import { settings } from '../settings.ts';
import { DetailsPanel } from './details-panel.tsx';
import type { LiveFeatures } from './live-features.ts';
import type { AnalyzedTrace } from './worker-protocol.ts';
import { usePrintLayout } from './print.tsx';
import { type VisualizationProps, WaterfallView } from './waterfall-view.tsx';
import type { SpanFilter } from './trace-state.ts';
import { findMainRoot, getSpanName, noIndex } from './trace.ts';
import { summarizeFailure } from './failure-cause.ts';
import { formatTraceDurations, summarizeBottleneck, summarizeCompleteness } from './trace-summary.ts';
import { nsPerMs } from '../../src/common/units.ts';

export interface TraceViewerProps extends VisualizationProps {
  readonly loaded: AnalyzedTrace;
  /** Buttons that act on the whole trace. */
  readonly actions?: ComponentChildren;
  /** The conversation view, for traces with AI agents. */
  readonly conversation: ComponentType<VisualizationProps>;
  readonly liveFeatures?: LiveFeatures;
}

/** `rows`, the waterfall, is the default and has no URL parameter. */
type ViewMode = 'rows' | 'flame' | 'conversation';

function getViewMode(): ViewMode {
  const { view, as } = currentLocation.value.parameters;
  if (view === 'conversation') return view;
  return as === 'flame' ? as : 'rows';
}

/** Switches to the given mode, or back to the waterfall if that mode is already active. */
function toggleViewMode(targetMode: ViewMode): void {
  const nextMode = getViewMode() === targetMode ? 'rows' : targetMode;
  replaceParameters({
    view: nextMode === 'conversation' ? nextMode : null,
    as: nextMode === 'flame' ? nextMode : null,
  });
}

export function TraceViewer({ state, loaded, actions, conversation, liveFeatures, onLeave }: TraceViewerProps) {
  usePrintLayout(state);
  const mode = getViewMode();
  useShortcuts({
    ...(liveFeatures === undefined ? {} : { flame: () => toggleViewMode('flame') }),
    ...(state.run.value != null || mode === 'conversation'
      ? { conversation: () => toggleViewMode('conversation') }
      : {}),
  });
  const Visualization = { rows: WaterfallView, flame: liveFeatures?.Flame ?? WaterfallView, conversation }[mode];
  return (
    <>
      <TraceHeader loaded={loaded} state={state} actions={actions} hasFlame={liveFeatures !== undefined} />
      <div class="trace">
        <Visualization state={state} onLeave={onLeave} />
        <DetailsPanel state={state} loaded={loaded} liveFeatures={liveFeatures} />
      </div>
    </>
  );
}

interface TraceHeaderProps extends Pick<TraceViewerProps, 'loaded' | 'state' | 'actions'> {
  readonly hasFlame: boolean;
}

function TraceHeader({ loaded, state, actions, hasFlame }: TraceHeaderProps) {
  const { trace, source, isComplete, failure } = loaded;
  const { zone } = settings.value;
  const bottleneck = useMemo(() => summarizeBottleneck(trace, loaded.path), [loaded]);
  const completeness = summarizeCompleteness(trace, source, isComplete, zone);
  const errorCount = useMemo(() => trace.isError.reduce((sum, flag) => sum + flag, 0), [trace]);
  const matchCount = useMemo(
    () => state.matches.value?.reduce((sum, flag) => sum + flag, 0) ?? 0,
    [state.matches.value],
  );
  const serviceCount = useMemo(() => new Set(trace.service).size, [trace]);
  const root = findMainRoot(trace);
  const skew = state.skew.value;
  const run = state.run.value;
  const mode = getViewMode();
  const hasConversation = run != null || mode === 'conversation';
  const renderModeButton = (targetMode: ViewMode, label: string, key: string) => (
    <button aria-pressed={mode === targetMode} onClick={() => toggleViewMode(targetMode)}>
      {label} {key === '' ? null : <kbd aria-hidden="true">{key}</kbd>}
    </button>
  );
  const renderFilterButton = (name: SpanFilter, label: string, key: string) => (
    <button aria-pressed={state.filter.value === name} onClick={() => state.toggleFilter(name)}>
      {label} {key === '' ? null : <kbd aria-hidden="true">{key}</kbd>}
    </button>
  );
  return (
    <header class="trace-head">
      <div class="facts">
        <h1>
          <bdi>{root === noIndex ? 'Empty trace' : getSpanName(trace, root)}</bdi>
        </h1>
        {formatTraceDurations(trace).map((text) => (
          <span key={text}>{text}</span>
        ))}
        <span>{pluralize(trace.count, 'span')}</span>
        <span>{pluralize(serviceCount, 'service')}</span>
        {errorCount === 0 ? (
          <span>no errors</span>
        ) : (
          <button
            class="bare error"
            title="Go to what made the trace fail, then to the next error"
            onClick={() => state.selectNextError(1)}
          >
            ✕ {pluralize(errorCount, 'error')} <kbd aria-hidden="true">e</kbd>
          </button>
        )}
        <span>
          {formatTime(Number(trace.originNs / nsPerMs), zone, { date: true })}
          {zone === 'utc' ? ' UTC' : ''}
        </span>
        {actions}
      </div>
      {failure === null ? null : (
        <p class="sentence">
          <span class="error">✕</span> {summarizeFailure(trace, failure)}{' '}
          <button class="bare" onClick={() => state.select(failure.span)}>
            Show it
          </button>
        </p>
      )}
      <p class="sentence">
        {isComplete ? bottleneck.text : 'Reading the rest of the trace'}{' '}
        {bottleneck.span === noIndex || !isComplete ? null : (
          <button class="bare" onClick={() => state.select(bottleneck.span)}>
            Show {bottleneck.callCount > 1 ? 'the first' : 'it'}
          </button>
        )}
      </p>
      {run == null ? null : (
        <p class="sentence">
          {run.sentence}{' '}
          {mode === 'conversation' ? null : (
            <button class="bare" onClick={() => toggleViewMode('conversation')}>
              Read what was said
            </button>
          )}{' '}
          {run.conversation === null ? null : (
            <a
              href={formatUrl({
                path: '/ui/story',
                parameters: { q: `conversation:${formatQueryValue(run.conversation)}` },
              })}
            >
              Whole conversation
            </a>
          )}
        </p>
      )}
      <div class="tools">
        <p class={completeness.severity === 'good' ? 'quiet' : 'warn'}>
          <span class={completeness.severity}>{completeness.severity === 'good' ? '✓' : '!'}</span> {completeness.text}
        </p>
        {mode === 'conversation' ? null : (
          <div role="group" aria-label="What is shown">
            {state.searchText.value === ''
              ? null
              : renderFilterButton('matches', `only the ${pluralize(matchCount, 'match', 'matches')}`, 'm')}
            {errorCount === 0 ? null : renderFilterButton('errors', 'only errors', '')}
            {renderFilterButton('path', 'only where the time went', 'c')}
            <button aria-pressed={state.isGrouped.value} onClick={() => state.toggleGroups()}>
              repeated calls as one row <kbd aria-hidden="true">g</kbd>
            </button>
            {skew === null || skew.callCount === 0 ? null : (
              <button
                aria-pressed={state.isSkewAdjusted.value}
                title={`${pluralize(skew.callCount, 'call')} did not fit into the time of the parent, by up to ${formatDuration(skew.maxNs)}`}
                onClick={() => state.toggleSkew()}
              >
                clocks differ: align the times <kbd aria-hidden="true">t</kbd>
              </button>
            )}
            {state.isZoomed.value ? (
              <button onClick={() => state.showRange(state.fullRange)}>
                whole time <kbd aria-hidden="true">0</kbd>
              </button>
            ) : null}
          </div>
        )}
        <div role="group" aria-label="How it is shown">
          {hasConversation ? renderModeButton('rows', 'waterfall', '') : null}
          {hasFlame ? renderModeButton('flame', 'flame graph', 'v') : null}
          {hasConversation ? renderModeButton('conversation', 'conversation', 'r') : null}
        </div>
      </div>
    </header>
  );
}
