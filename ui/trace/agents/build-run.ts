/** Builds the agent transcript of a trace. Runs in the worker, because the messages can total many megabytes. */
import { readGenAiCall } from '../../../src/otlp/agents/call.ts';
import { ConversationReader, type ConversationStep, type TraceSteps } from '../../../src/otlp/agents/conversation.ts';
import type { ChatMessage } from '../../../src/otlp/agents/messages.ts';
import { serializeMessages, type TurnSpan, toTurnSteps } from '../../../src/otlp/agents/turn.ts';
import type { SpanColumnTable } from '../span-columns.ts';
import { noIndex } from '../trace.ts';
import type { AgentRun } from './agent-run.ts';
import { decodeAgentSpans, hasAgentCalls } from './agent-spans.ts';
import { summarizeRun } from './run-summary.ts';
import { buildStepLines } from './step-lines.ts';

/** Returns null if the trace has no model or tool calls. */
export function buildAgentRun(columns: SpanColumnTable, maxBytes: number): AgentRun | null {
  if (!hasAgentCalls(columns)) return null;
  const { spans, unreadCount } = decodeAgentSpans(columns, maxBytes);
  const traceSteps = runToCompletion(new ConversationReader().readSteps(spans));
  const { steps, tokens, conversation } = traceSteps;
  if (steps.length === 0) return null;
  const spansById = new Map(spans.map((span) => [span.spanId, span]));
  const toolStepBySpanId = new Map(
    // Skip tool calls known only from a log record. Their `spanId` is the span that emitted the record, whose children
    // did not run inside the tool.
    steps.flatMap(({ spanId, tool, record }, stepIndex) =>
      tool === null || record !== undefined ? [] : [[spanId, stepIndex]],
    ),
  );
  let activeAgent: string | undefined;
  /** Returns the step's agent if it differs from the previous step's agent, and otherwise null. */
  const detectHandoff = ({ agents }: Pick<ConversationStep, 'agents'>): string | null => {
    const [previousAgent, currentAgent] = [activeAgent, agents.at(-1)];
    activeAgent = currentAgent ?? previousAgent;
    return previousAgent === undefined || currentAgent === undefined || currentAgent === previousAgent
      ? null
      : currentAgent;
  };
  const executedCallIds = new Set(steps.flatMap(({ tool }) => tool?.id ?? []));
  return {
    sentence: `${unreadCount > 0 ? 'In the part loaded so far: ' : ''}${summarizeRun(steps.filter(isCall), tokens)}`,
    conversation,
    notes: getWarnings(traceSteps),
    left: unreadCount,
    steps: Array.from(toTurnSteps(spans, steps), (step, index) => {
      const enclosingTool = findEnclosingTool(step.spanId, spansById, toolStepBySpanId);
      // A step always follows its enclosing tool, unless the parent links form a cycle.
      const parentStep = enclosingTool < index ? enclosingTool : noIndex;
      const history =
        step.earlier === 0 ? [] : serializeMessages(getEarlierMessages(spansById.get(step.spanId), step.earlier));
      return {
        spanId: step.spanId,
        inside: parentStep,
        lines: buildStepLines(step, {
          history,
          handoffTo: parentStep === noIndex && step.tool === null ? detectHandoff(step) : null,
          executedCallIds,
        }),
      };
    }),
  };
}

/** Returns false for a step that only carries the user's prompt, which some SDKs record on the agent's span. */
const isCall = ({ model, tool, said }: ConversationStep): boolean =>
  model !== null || tool !== null || said.length === 0 || said.some(({ role }) => role === 'assistant');

/** Runs a time-sliced generator without pausing, because a worker has no other work to yield to. */
export function runToCompletion<Result>(generator: Generator<void, Result, void>): Result {
  for (;;) {
    const { done, value } = generator.next();
    if (done === true) return value;
  }
}

function getWarnings({ steps, isPartial }: TraceSteps): string[] {
  const modelCalls = steps.filter(({ model }) => model !== null);
  const hasNoMessages = modelCalls.length > 0 && modelCalls.every(({ said }) => said.length === 0);
  return [
    ...(hasNoMessages
      ? [
          'These model calls have no message content. Many SDKs capture it only on request: for OpenTelemetry, set OTEL_INSTRUMENTATION_GENAI_CAPTURE_MESSAGE_CONTENT=SPAN_ONLY.',
        ]
      : []),
    ...(isPartial ? ['The SDK dropped attributes, so messages may be missing.'] : []),
  ];
}

/** Returns the step index of the span's nearest tool ancestor, or `noIndex`. */
function findEnclosingTool(
  spanId: string,
  spansById: ReadonlyMap<string, TurnSpan>,
  toolStepBySpanId: ReadonlyMap<string, number>,
): number {
  // Malformed spans can be their own ancestors.
  const visitedSpanIds = new Set([spanId]);
  for (
    let ancestorId = spansById.get(spanId)?.parentSpanId;
    ancestorId !== undefined && !visitedSpanIds.has(ancestorId);
    ancestorId = spansById.get(ancestorId)?.parentSpanId
  ) {
    const stepIndex = toolStepBySpanId.get(ancestorId);
    if (stepIndex !== undefined) return stepIndex;
    visitedSpanIds.add(ancestorId);
  }
  return noIndex;
}

/** Returns the first `count` input messages of a call, excluding system instructions. */
const getEarlierMessages = (span: TurnSpan | undefined, count: number): readonly ChatMessage[] =>
  (span === undefined ? [] : (readGenAiCall(span)?.input ?? []))
    .filter(({ role }) => role !== 'system')
    .slice(0, count);
