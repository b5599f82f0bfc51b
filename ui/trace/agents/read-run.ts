/** Reads what agents said and did in a trace. This runs beside the page, because the messages can have many MB. */
import { readCall } from '../../../src/otlp/agents/call.ts';
import { Conversation, type Step, type TraceSteps } from '../../../src/otlp/agents/conversation.ts';
import type { Message } from '../../../src/otlp/agents/messages.ts';
import { inTexts, type TurnSpan, turnSteps } from '../../../src/otlp/agents/turn.ts';
import type { SpanColumns } from '../span-columns.ts';
import { none } from '../trace.ts';
import type { AgentRun } from './agent-run.ts';
import { agentSpans, hasAgents } from './agent-spans.ts';
import { runSentence } from './run-words.ts';
import { linesOf } from './step-lines.ts';

/** null: no agent called a model or a tool. */
export function readRun(columns: SpanColumns, bytesMost: number): AgentRun | null {
  if (!hasAgents(columns)) return null;
  const { spans, left } = agentSpans(columns, bytesMost);
  const told = finished(new Conversation().reading(spans));
  const { steps, tokens, conversation } = told;
  if (steps.length === 0) return null;
  const byId = new Map(spans.map((span) => [span.spanId, span]));
  const tools = new Map(steps.flatMap(({ spanId, tool }, place) => (tool === null ? [] : [[spanId, place]])));
  let acting: string | undefined;
  /** null: the same one goes on, or it is the first. */
  const nextAgent = ({ agents }: Pick<Step, 'agents'>): string | null => {
    const [last, now] = [acting, agents.at(-1)];
    acting = now ?? last;
    return last === undefined || now === undefined || now === last ? null : now;
  };
  const ran = new Set(steps.flatMap(({ tool }) => tool?.id ?? []));
  return {
    sentence: runSentence(steps, tokens),
    conversation,
    notes: notesOn(told),
    left,
    steps: Array.from(turnSteps(spans, steps), (step, at) => {
      const above = toolAround(step.spanId, byId, tools);
      // Steps come after the tool that they ran in. Only spans that are each other's parents say otherwise.
      const inside = above < at ? above : none;
      const before = step.earlier === 0 ? [] : inTexts(earlierIn(byId.get(step.spanId), step.earlier));
      return {
        spanId: step.spanId,
        inside,
        lines: linesOf(step, { before, next: inside === none && step.tool === null ? nextAgent(step) : null, ran }),
      };
    }),
  };
}

function finished<Result>(job: Generator<void, Result, void>): Result {
  for (;;) {
    const { done, value } = job.next();
    if (done === true) return value;
  }
}

function notesOn({ steps, isPartial }: TraceSteps): string[] {
  const asked = steps.filter(({ model }) => model !== null);
  const isSilent = asked.length > 0 && asked.every(({ said }) => said.length === 0);
  return [
    ...(isSilent
      ? [
          'The calls of models came without messages. Many SDKs send them only if they are told to: those of OpenTelemetry by OTEL_INSTRUMENTATION_GENAI_CAPTURE_MESSAGE_CONTENT=SPAN_ONLY.',
        ]
      : []),
    ...(isPartial ? ['The SDK has left out attributes, so messages may be missing.'] : []),
  ];
}

/** The place of the nearest tool above the span, or `none`. */
function toolAround(spanId: string, byId: ReadonlyMap<string, TurnSpan>, tools: ReadonlyMap<string, number>): number {
  // Damaged spans can be their own parents.
  const seen = new Set([spanId]);
  for (let id = byId.get(spanId)?.parentSpanId; id !== undefined && !seen.has(id); id = byId.get(id)?.parentSpanId) {
    const place = tools.get(id);
    if (place !== undefined) return place;
    seen.add(id);
  }
  return none;
}

/** The first messages of a call. Instructions are no part of a turn. */
const earlierIn = (span: TurnSpan | undefined, count: number): readonly Message[] =>
  (span === undefined ? [] : (readCall(span)?.input ?? [])).filter(({ role }) => role !== 'system').slice(0, count);
