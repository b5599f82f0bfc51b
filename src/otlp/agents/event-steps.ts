/**
 * Merges the log records of Codex and Claude Code (agent-events.ts) with the steps that the spans of a trace describe.
 * A record completes the step of the same call if there is one, and otherwise becomes a step of its own.
 */
import type { AgentEvent } from './agent-events.ts';
import { createEmptyStep, mergeToolUse, type MutableStep } from './conversation-step.ts';
import type { ChatMessage } from './messages.ts';

export interface TimedStep {
  readonly step: MutableStep;
  readonly startNs: bigint;
}

export interface SpanStep extends TimedStep {
  /** Claude Code's ID of a model call. */
  readonly requestId: string | null;
}

/** An event, and the span that it belongs to. */
export interface LocatedEvent {
  readonly event: AgentEvent;
  readonly spanId: string;
  readonly spanStartNs: bigint;
  readonly agents: readonly string[];
}

/** Returns all steps. Steps from spans keep their order, and steps from events are inserted by start time. */
export function mergeEventSteps(spanSteps: readonly SpanStep[], events: readonly LocatedEvent[]): MutableStep[] {
  if (events.length === 0) return spanSteps.map(({ step }) => step);
  const matcher = new StepMatcher(spanSteps);
  const eventSteps: TimedStep[] = [];
  for (const { event, step, startNs } of events.map(toEventStep).toSorted(compareStartTimes))
    if (!matcher.tryMerge(event, step)) eventSteps.push({ step, startNs });
  const steps: MutableStep[] = [];
  const pendingSteps = eventSteps.toReversed();
  for (const { step, startNs } of spanSteps) {
    for (let next = pendingSteps.at(-1); next !== undefined && next.startNs <= startNs; next = pendingSteps.at(-1)) {
      steps.push(next.step);
      pendingSteps.pop();
    }
    steps.push(step);
  }
  return [...steps, ...pendingSteps.toReversed().map(({ step }) => step)];
}

const compareStartTimes = (a: TimedStep, b: TimedStep): number => Number(a.startNs - b.startNs);

function toEventStep({ event, spanId, spanStartNs, agents }: LocatedEvent): TimedStep & { readonly event: AgentEvent } {
  const endNs = event.endNs ?? spanStartNs;
  const startNs = endNs > event.durationNs ? endNs - event.durationNs : endNs;
  const step = createEmptyStep(spanId, agents, event.kind === 'response' ? event.model : null);
  step.record = { startTimeUnixNano: startNs, endTimeUnixNano: endNs };
  if (event.kind === 'tool' && event.error !== null) step.recordError = event.error;
  if (event.kind === 'tool') step.tool = event.tool;
  else
    step.said = [{ role: event.kind === 'prompt' ? 'user' : 'assistant', parts: [{ kind: 'text', text: event.text }] }];
  return { event, step, startNs };
}

const listTexts = (messages: readonly ChatMessage[], role: string): string[] =>
  messages.flatMap((message) =>
    message.role === role ? message.parts.flatMap((part) => (part.kind === 'text' ? part.text : [])) : [],
  );

/** Finds the step that an event repeats or completes. */
class StepMatcher {
  readonly #prompts: ReadonlySet<string>;
  readonly #byRequestId = new Map<string | null, MutableStep>();
  readonly #byCallId = new Map<string | null, MutableStep>();
  /** The tool calls without an ID, by tool name, last call first. */
  readonly #anonymousCalls: ReadonlyMap<string | undefined, MutableStep[]>;

  constructor(spanSteps: readonly SpanStep[]) {
    const steps = spanSteps.map(({ step }) => step);
    this.#prompts = new Set(steps.flatMap(({ said }) => listTexts(said, 'user')));
    for (const { step, requestId } of spanSteps) {
      if (step.tool === null && requestId !== null) this.#byRequestId.set(requestId, step);
      if (step.tool !== null && step.tool.id !== null) this.#byCallId.set(step.tool.id, step);
    }
    const anonymousCalls = steps.filter(({ tool }) => tool?.id === null).toReversed();
    this.#anonymousCalls = Map.groupBy(anonymousCalls, ({ tool }) => tool?.name);
  }

  /** Adds the content of `eventStep` to an existing step. Returns false if there is none. */
  tryMerge(event: AgentEvent, eventStep: MutableStep): boolean {
    if (event.kind === 'prompt') return this.#prompts.has(event.text);
    if (event.kind === 'response') {
      const step = this.#byRequestId.get(event.requestId);
      if (step !== undefined && !listTexts(step.said, 'assistant').includes(event.text))
        step.said = [...step.said, ...eventStep.said];
      return step !== undefined;
    }
    const { id, name } = event.tool;
    const step = this.#byCallId.get(id) ?? this.#anonymousCalls.get(name)?.pop();
    if (id !== null) this.#byCallId.set(id, step ?? eventStep);
    if (!step?.tool) return false;
    step.tool = mergeToolUse(step.tool, event.tool);
    // The span of a failed call does not always have an error status.
    if (event.error !== null) step.recordError ??= event.error;
    return true;
  }
}
