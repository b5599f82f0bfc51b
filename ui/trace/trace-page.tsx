/** A trace as people look at it: where its time went, in words and as a waterfall, and everything that a selected span says. */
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
import type { LoadedTrace } from './worker-protocol.ts';
import { usePrinter } from './printed.tsx';
import { type DrawingProps, RowsView } from './rows-view.tsx';
import type { Filter } from './state.ts';
import { mainRoot, nameOf, none } from './trace.ts';
import { failureSentence } from './what-failed.ts';
import { lengthTexts, waitSentence, wholeSentence } from './words.ts';
import { nsPerMs } from '../../src/common/units.ts';

export interface TracePageProps extends DrawingProps {
  readonly opened: LoadedTrace;
  /** What people can do with the whole trace. */
  readonly actions?: ComponentChildren;
  /** What agents said and did, for the traces that have some. */
  readonly conversation: ComponentType<DrawingProps>;
  readonly live?: LiveFeatures;
}

/** The ways in which a trace is shown. `rows` has no parameter in the address. */
type Look = 'rows' | 'flame' | 'conversation';

function lookNow(): Look {
  const { view, as } = currentLocation.value.parameters;
  if (view === 'conversation') return view;
  return as === 'flame' ? as : 'rows';
}

/** Shows the trace so, or as rows if that is done already. */
function toggleLook(wanted: Look): void {
  const next = lookNow() === wanted ? 'rows' : wanted;
  replaceParameters({ view: next === 'conversation' ? next : null, as: next === 'flame' ? next : null });
}

export function TracePage({ state, opened, actions, conversation, live, leave }: TracePageProps) {
  usePrinter(state);
  const look = lookNow();
  useShortcuts({
    ...(live === undefined ? {} : { flame: () => toggleLook('flame') }),
    ...(state.run.value != null || look === 'conversation' ? { conversation: () => toggleLook('conversation') } : {}),
  });
  const Drawing = { rows: RowsView, flame: live?.Flame ?? RowsView, conversation }[look];
  return (
    <>
      <Head opened={opened} state={state} actions={actions} hasFlame={live !== undefined} />
      <div class="trace">
        <Drawing state={state} leave={leave} />
        <DetailsPanel state={state} loaded={opened} liveFeatures={live} />
      </div>
    </>
  );
}

interface HeadProps extends Pick<TracePageProps, 'opened' | 'state' | 'actions'> {
  readonly hasFlame: boolean;
}

function Head({ opened, state, actions, hasFlame }: HeadProps) {
  const { trace, source, isComplete, failure } = opened;
  const { zone } = settings.value;
  const wait = useMemo(() => waitSentence(trace, opened.path), [opened]);
  const whole = wholeSentence(trace, source, isComplete, zone);
  const errors = useMemo(() => trace.isError.reduce((sum, one) => sum + one, 0), [trace]);
  const matches = useMemo(() => state.matches.value?.reduce((sum, one) => sum + one, 0) ?? 0, [state.matches.value]);
  const services = useMemo(() => new Set(trace.service).size, [trace]);
  const root = mainRoot(trace);
  const clocks = state.clocks.value;
  const run = state.run.value;
  const look = lookNow();
  const hasConversation = run != null || look === 'conversation';
  const lookButton = (wanted: Look, words: string, key: string) => (
    <button aria-pressed={look === wanted} onClick={() => toggleLook(wanted)}>
      {words} {key === '' ? null : <kbd aria-hidden="true">{key}</kbd>}
    </button>
  );
  const filter = (name: Filter, words: string, key: string) => (
    <button aria-pressed={state.filter.value === name} onClick={() => state.toggleFilter(name)}>
      {words} {key === '' ? null : <kbd aria-hidden="true">{key}</kbd>}
    </button>
  );
  return (
    <header class="trace-head">
      <div class="facts">
        <h1>
          <bdi>{root === none ? 'Empty trace' : nameOf(trace, root)}</bdi>
        </h1>
        {lengthTexts(trace).map((text) => (
          <span key={text}>{text}</span>
        ))}
        <span>{pluralize(trace.count, 'span')}</span>
        <span>{pluralize(services, 'service')}</span>
        {errors === 0 ? (
          <span>no errors</span>
        ) : (
          <button
            class="bare error"
            title="Go to what made the trace fail, then to the next error"
            onClick={() => state.nextError(1)}
          >
            ✕ {pluralize(errors, 'error')} <kbd aria-hidden="true">e</kbd>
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
          <span class="error">✕</span> {failureSentence(trace, failure)}{' '}
          <button class="bare" onClick={() => state.select(failure.span)}>
            Show it
          </button>
        </p>
      )}
      <p class="sentence">
        {isComplete ? wait.text : 'Reading the rest of the trace'}{' '}
        {wait.span === none || !isComplete ? null : (
          <button class="bare" onClick={() => state.select(wait.span)}>
            Show {wait.calls > 1 ? 'the first' : 'it'}
          </button>
        )}
      </p>
      {run == null ? null : (
        <p class="sentence">
          {run.sentence}{' '}
          {look === 'conversation' ? null : (
            <button class="bare" onClick={() => toggleLook('conversation')}>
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
        <p class={whole.mood === 'good' ? 'quiet' : 'warn'}>
          <span class={whole.mood}>{whole.mood === 'good' ? '✓' : '!'}</span> {whole.text}
        </p>
        {look === 'conversation' ? null : (
          <div role="group" aria-label="What is shown">
            {state.find.value === ''
              ? null
              : filter('matches', `only the ${pluralize(matches, 'match', 'matches')}`, 'm')}
            {errors === 0 ? null : filter('errors', 'only errors', '')}
            {filter('path', 'only where the time went', 'c')}
            <button aria-pressed={state.isGrouped.value} onClick={() => state.toggleGroups()}>
              repeated calls as one row <kbd aria-hidden="true">g</kbd>
            </button>
            {clocks === null || clocks.calls === 0 ? null : (
              <button
                aria-pressed={state.isAligned.value}
                title={`${pluralize(clocks.calls, 'call')} did not fit into the time of the parent, by up to ${formatDuration(clocks.maxNs)}`}
                onClick={() => state.toggleTimes()}
              >
                clocks differ: align the times <kbd aria-hidden="true">t</kbd>
              </button>
            )}
            {state.isZoomed.value ? (
              <button onClick={() => state.showRange(state.whole)}>
                whole time <kbd aria-hidden="true">0</kbd>
              </button>
            ) : null}
          </div>
        )}
        <div role="group" aria-label="How it is shown">
          {hasConversation ? lookButton('rows', 'waterfall', '') : null}
          {hasFlame ? lookButton('flame', 'flame graph', 'v') : null}
          {hasConversation ? lookButton('conversation', 'conversation', 'r') : null}
        </div>
      </div>
    </header>
  );
}
