/**
 * A trace as a turn of a conversation, in texts and numbers alone, so it can be sent as JSON or between the threads of a browser.
 * Times are ns as decimal digits. Maps and lists are written as JSON, with all digits of their numbers.
 */
import type { FoundTrace } from '../../common/http-answers.ts';
import type { AttributeValue, DecodedSpan } from '../read-trace.ts';
import { computeDurationNs, hasFailed, describeFailure } from '../span-outcome.ts';
import { formatValueAsJson } from '../format-value.ts';
import type { ToolUse } from './call.ts';
import type { Step, TracedSpan, TraceSteps } from './conversation.ts';
import type { Message, Part } from './messages.ts';

/** null: there is no value. */
type Text = string | null;

export interface Turn extends Omit<TraceSteps, 'steps'> {
  /** Empty: the trace has no call of a model or a tool. */
  readonly steps: readonly TurnStep[];
}

/** The answer of `GET /api/v1/turns`: traces as turns of a conversation, the oldest first. */
export interface TurnsAnswer {
  readonly turns: readonly (FoundTrace & Turn)[];
  /** `after` of the next request; null: there are no more. */
  readonly next: string | null;
  /** The time was up before the oldest traces were surely found. */
  readonly truncated: boolean;
}

export interface TurnStep extends Omit<Step, 'said' | 'tool' | 'failedBelow'> {
  readonly startNs: string;
  readonly durationNs: string;
  /** Why the span failed; null: it did not. */
  readonly error: string | null;
  readonly said: readonly Message<Text>[];
  readonly tool: ToolUse<Text> | null;
  readonly failedBelow: FailedCall | null;
}

/** A span in which a failure below a tool began. */
export interface FailedCall {
  readonly spanId: string;
  readonly service: string;
  readonly name: string;
  readonly error: string;
}

export type TurnSpan = TracedSpan & { readonly resource: Pick<DecodedSpan['resource'], 'serviceName'> };

/** `spans`: those that the steps were made of. Each step can be long, so they come one by one. */
export function* turnSteps(spans: readonly TurnSpan[], steps: readonly Step[]): Generator<TurnStep, void, void> {
  const byId = new Map(spans.map((span) => [span.spanId, span]));
  for (const step of steps) {
    const span = byId.get(step.spanId);
    if (span !== undefined) yield stepOf(step, span, byId.get(step.failedBelow ?? ''));
  }
}

function stepOf({ said, tool, ...step }: Step, span: TurnSpan, failed: TurnSpan | undefined): TurnStep {
  return {
    ...step,
    startNs: String(span.startTimeUnixNano),
    durationNs: String(computeDurationNs(span)),
    error: hasFailed(span) ? describeFailure(span) : null,
    said: inTexts(said),
    tool: tool && { ...tool, args: textOf(tool.args), result: textOf(tool.result) },
    failedBelow: failed === undefined ? null : failedCall(failed),
  };
}

export const inTexts = (messages: readonly Message[]): Message<Text>[] =>
  messages.map(({ role, parts }) => ({ role, parts: parts.map(partOf) }));

const failedCall = (span: TurnSpan): FailedCall => ({
  spanId: span.spanId,
  service: span.resource.serviceName,
  name: span.name,
  error: describeFailure(span),
});

function partOf(part: Part): Part<Text> {
  if (part.kind === 'call') return { ...part, args: textOf(part.args) };
  return part.kind === 'result' || part.kind === 'other' ? { ...part, value: textOf(part.value) } : part;
}

const textOf = (value: AttributeValue): Text =>
  value === null || typeof value === 'string' ? value : formatValueAsJson(value);
