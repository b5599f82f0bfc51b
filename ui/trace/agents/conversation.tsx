/** What agents said and did in a trace, step by step. */
import './conversation.css';
import type { ComponentChildren } from 'preact';
import { useEffect, useMemo, useRef, useState } from 'preact/hooks';
import { pluralize, formatDuration } from '../../format.ts';
import { useShortcuts } from '../../shortcuts.ts';
import { showToast } from '../../shell/clipboard.ts';
import type { DrawingProps } from '../rows-view.tsx';
import { none, spanWithId, type Trace } from '../trace.ts';
import { patternOf } from '../values/filter.ts';
import type { AgentRun } from './agent-run.ts';
import { placeOf, toolsAround } from './places.ts';
import { SaidView } from './said-view.tsx';

export interface ConversationProps extends DrawingProps {
  /** What only a node knows. */
  readonly more?: ComponentChildren;
}

export function Conversation(props: ConversationProps) {
  const { run, opened } = props.state;
  const trace = opened.value?.trace;
  return run.value == null || trace === undefined ? null : <Steps {...props} run={run.value} trace={trace} />;
}

interface StepsProps extends ConversationProps {
  readonly run: AgentRun;
  readonly trace: Trace;
}

function Steps({ state, leave, more, run, trace }: StepsProps) {
  const { steps } = run;
  const element = useRef<HTMLDivElement>(null);
  /** Tools whose own steps are shown. */
  const [open, setOpen] = useState<ReadonlySet<number>>(new Set());
  const byTool = useMemo(() => Map.groupBy(steps.keys(), (place) => steps[place]?.inside ?? none), [steps]);
  const selected = state.selected.value;
  const current = useMemo(() => placeOf(run, trace, selected), [run, trace, selected]);
  const find = state.find.value;
  const pattern = useMemo(() => patternOf(find), [find]);
  const selectId = (spanId = ''): void => state.select(spanWithId(trace, spanId));
  // What is selected is shown, also inside of another agent.
  useEffect(() => setOpen((now) => new Set([...now, ...toolsAround(run, current)])), [run, current]);
  const isShown = (place: number): boolean => toolsAround(run, place).every((tool) => open.has(tool));
  useEffect(
    () => element.current?.querySelector('[aria-current]')?.scrollIntoView({ block: 'nearest' }),
    [current, isShown(current)],
  );
  useEffect(() => {
    const { current: list } = element;
    const choose = ({ target }: MouseEvent): void => {
      // Whoever uses something in the step, or selects its text, wants nothing else.
      const isUsed = !(target instanceof Element) || target.closest('button, a') !== null;
      if (isUsed || getSelection()?.isCollapsed === false) return;
      const step = target.closest<HTMLElement>('.step');
      if (step !== null) selectId(step.dataset['span']);
    };
    list?.addEventListener('click', choose);
    return () => list?.removeEventListener('click', choose);
  }, [state, trace]);

  const toggle = (place: number): void => {
    const next = new Set(open);
    if (!next.delete(place)) next.add(place);
    setOpen(next);
  };
  const select = (place = none): void => selectId(steps[place]?.spanId);
  const move = (by: number): void => {
    const shown = [...steps.keys()].filter(isShown);
    const at = shown.findLastIndex((place) => place <= current) + by;
    select(shown[Math.min(Math.max(at, 0), shown.length - 1)]);
  };
  const nextMatch = (by: 1 | -1): void => {
    const places = [...steps.keys()].filter((place) => pattern?.test(JSON.stringify(steps[place])));
    if (places.length === 0)
      showToast(find === '' ? 'Type something to find into the box first: /' : `Nobody said “${find}”.`);
    // It goes on from the other end.
    else if (by === 1) select(places.find((place) => place > current) ?? places[0]);
    else select(places.findLast((place) => place < current) ?? places.at(-1));
  };
  useShortcuts({
    down: () => move(1),
    rise: () => move(-1),
    first: () => move(-Infinity),
    last: () => move(Infinity),
    open: () => toggle(current),
    nextMatch: () => nextMatch(1),
    previousMatch: () => nextMatch(-1),
    nextError: () => state.nextError(1),
    previousError: () => state.nextError(-1),
    up: () => (selected === none ? leave() : state.select(none)),
  });

  const listOf = (inside: number) => (
    <ol>
      {byTool.get(inside)?.map((place) => {
        const { spanId = '', lines = [] } = steps[place] ?? {};
        const startNs = trace.startNs[spanWithId(trace, spanId)] ?? 0;
        const inner = byTool.get(place)?.length ?? 0;
        return (
          <li key={place} class="step" data-span={spanId} {...(place === current ? { 'aria-current': 'true' } : {})}>
            <button class="bare when" title="Show the span" onClick={() => selectId(spanId)}>
              {startNs === 0 ? '0 s' : formatDuration(startNs)}
            </button>
            {lines.map(({ who, said, numbers }, index) => (
              <div key={index} class="line">
                <b class="who">
                  <bdi>{who}</bdi>
                </b>
                <div class={said[0]?.kind === 'tool' ? 'what tool' : 'what'}>
                  {said.map((one, at) => (
                    <SaidView key={at} said={one} pattern={pattern} select={selectId} />
                  ))}
                </div>
                <span class="numbers">{numbers}</span>
              </div>
            ))}
            {inner === 0 ? null : (
              <>
                <button class="fold what" aria-expanded={open.has(place)} onClick={() => toggle(place)}>
                  {pluralize(inner, 'step')} of another agent
                </button>
                {open.has(place) ? listOf(place) : null}
              </>
            )}
          </li>
        );
      })}
    </ol>
  );
  return (
    <div ref={element} class="conversation" role="region" aria-label="Conversation">
      {more}
      {run.notes.map((note) => (
        <p key={note} class="warn">
          {note}
        </p>
      ))}
      {listOf(none)}
    </div>
  );
}
