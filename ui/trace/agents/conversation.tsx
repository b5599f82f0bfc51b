/** The conversation view: the messages and tool calls of the agents in a trace, step by step. */
import './conversation.css';
import './speaker.css';
import type { ComponentChildren } from 'preact';
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { pluralize, formatDuration } from '../../format.ts';
import { useShortcuts } from '../../shortcuts.ts';
import { showToast } from '../../shell/clipboard.ts';
import type { VisualizationProps } from '../waterfall-view.tsx';
import { noIndex, findSpanById, type Trace } from '../trace.ts';
import { emptySearchMessage } from '../trace-state.ts';
import { compileFilter } from '../values/filter.ts';
import type { AgentRun } from './agent-run.ts';
import { findStepForSpan, getEnclosingTools } from './step-lookup.ts';
import { ContentView, type MessageFeatures } from './content-view.tsx';

export interface ConversationPanelProps extends VisualizationProps {
  /** Extra content that is fetched from the server, and so is absent from saved traces. */
  readonly header?: ComponentChildren;
  readonly features?: MessageFeatures;
}

export function ConversationPanel(props: ConversationPanelProps) {
  const { run, loaded } = props.state;
  const trace = loaded.value?.trace;
  return run.value == null || trace === undefined ? null : <StepList {...props} run={run.value} trace={trace} />;
}

interface StepListProps extends ConversationPanelProps {
  readonly run: AgentRun;
  readonly trace: Trace;
}

function StepList({ state, onLeave, header, features, run, trace }: StepListProps) {
  const { steps } = run;
  const containerRef = useRef<HTMLDivElement>(null);
  /** The tool steps whose nested steps are visible. */
  const [expandedSteps, setExpandedSteps] = useState<ReadonlySet<number>>(new Set());
  const stepsByParent = useMemo(
    () => Map.groupBy(steps.keys(), (stepIndex) => steps[stepIndex]?.inside ?? noIndex),
    [steps],
  );
  const selectedSpan = state.selectedSpan.value;
  const currentStep = useMemo(() => findStepForSpan(run, trace, selectedSpan), [run, trace, selectedSpan]);
  const searchText = state.searchText.value;
  const pattern = useMemo(() => compileFilter(searchText), [searchText]);
  const selectSpanId = (spanId = ''): void => state.select(findSpanById(trace, spanId));
  // Expand the ancestors of the selected step, even if it belongs to a subagent.
  useEffect(
    () => setExpandedSteps((previous) => new Set([...previous, ...getEnclosingTools(run, currentStep)])),
    [run, currentStep],
  );
  const isShown = (stepIndex: number): boolean =>
    getEnclosingTools(run, stepIndex).every((tool) => expandedSteps.has(tool));
  useEffect(
    () => containerRef.current?.querySelector('[aria-current]')?.scrollIntoView({ block: 'nearest' }),
    [currentStep, isShown(currentStep)],
  );
  useEffect(() => {
    const { current: list } = containerRef;
    const handleClick = ({ target }: MouseEvent): void => {
      // Clicking a control or selecting text must not select the step.
      const isControlClick = !(target instanceof Element) || target.closest('button, a') !== null;
      if (isControlClick || getSelection()?.isCollapsed === false) return;
      const step = target.closest<HTMLElement>('.step');
      if (step !== null) selectSpanId(step.dataset['span']);
    };
    list?.addEventListener('click', handleClick);
    return () => list?.removeEventListener('click', handleClick);
  }, [state, trace]);

  const toggleStep = (stepIndex: number): void => {
    const nextExpandedSteps = new Set(expandedSteps);
    if (!nextExpandedSteps.delete(stepIndex)) nextExpandedSteps.add(stepIndex);
    setExpandedSteps(nextExpandedSteps);
  };
  const selectStep = (stepIndex = noIndex): void => selectSpanId(steps[stepIndex]?.spanId);
  const moveSelection = (delta: number): void => {
    const visibleSteps = [...steps.keys()].filter(isShown);
    const position = visibleSteps.findLastIndex((stepIndex) => stepIndex <= currentStep) + delta;
    selectStep(visibleSteps[Math.min(Math.max(position, 0), visibleSteps.length - 1)]);
  };
  const selectNextMatch = (delta: 1 | -1): void => {
    const matchingSteps = [...steps.keys()].filter((stepIndex) => pattern?.test(JSON.stringify(steps[stepIndex])));
    if (matchingSteps.length === 0)
      showToast(searchText === '' ? emptySearchMessage : `No message contains “${searchText}”.`);
    // Wrap around at either end.
    else if (delta === 1) selectStep(matchingSteps.find((stepIndex) => stepIndex > currentStep) ?? matchingSteps[0]);
    else selectStep(matchingSteps.findLast((stepIndex) => stepIndex < currentStep) ?? matchingSteps.at(-1));
  };
  useShortcuts({
    nextRow: () => moveSelection(1),
    previousRow: () => moveSelection(-1),
    first: () => moveSelection(-Infinity),
    last: () => moveSelection(Infinity),
    open: () => toggleStep(currentStep),
    nextMatch: () => selectNextMatch(1),
    previousMatch: () => selectNextMatch(-1),
    selectNextError: () => state.selectNextError(1),
    previousError: () => state.selectNextError(-1),
    back: () => (selectedSpan === noIndex ? onLeave() : state.select(noIndex)),
  });

  const renderSteps = (parentStep: number) => (
    <ol>
      {stepsByParent.get(parentStep)?.map((stepIndex) => {
        const { spanId = '', lines = [] } = steps[stepIndex] ?? {};
        const startNs = trace.startNs[findSpanById(trace, spanId)] ?? 0;
        const childCount = stepsByParent.get(stepIndex)?.length ?? 0;
        return (
          <li key={stepIndex} class="step" data-span={spanId} aria-current={stepIndex === currentStep || undefined}>
            <button class="bare when" title="Show span details" onClick={() => selectSpanId(spanId)}>
              +{startNs === 0 ? '0 s' : formatDuration(startNs)}
            </button>
            {lines.map(({ who, said, numbers }, index) => (
              <div key={index} class="line" data-speaker={who}>
                {who === '' ? null : <bdi class="speaker">{who}</bdi>}
                <div class="what">
                  {said.map((content, contentIndex) => (
                    <ContentView
                      key={contentIndex}
                      content={content}
                      pattern={pattern}
                      select={selectSpanId}
                      features={features}
                    />
                  ))}
                </div>
                <span class="numbers">{numbers}</span>
              </div>
            ))}
            {childCount === 0 ? null : (
              <>
                <button
                  class="fold what"
                  aria-expanded={expandedSteps.has(stepIndex)}
                  onClick={() => toggleStep(stepIndex)}
                >
                  {pluralize(childCount, 'subagent step')}
                </button>
                {expandedSteps.has(stepIndex) ? renderSteps(stepIndex) : null}
              </>
            )}
          </li>
        );
      })}
    </ol>
  );
  return (
    <div ref={containerRef} class="conversation" role="region" aria-label="Conversation">
      {header}
      {run.notes.map((note) => (
        <p key={note} class="warn">
          {note}
        </p>
      ))}
      {renderSteps(noIndex)}
    </div>
  );
}
