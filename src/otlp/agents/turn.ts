/**
 * A trace as one turn of a conversation, in a form that can be sent as JSON or between browser threads. Times are
 * nanoseconds as decimal strings. Maps and lists are JSON strings, in which integers keep all their digits.
 */
import type { TraceOverview } from '../../common/api-types.ts';
import type { AttributeValue, DecodedSpan } from '../read-trace.ts';
import { computeDurationNs, hasFailed, describeFailure } from '../span-outcome.ts';
import { formatValueAsJson } from '../format-value.ts';
import type { ToolUse } from './call.ts';
import { applyStepRecords } from './conversation-step.ts';
import type { ConversationStep, TracedSpan, TraceSteps } from './conversation.ts';
import type { ChatMessage, MessagePart } from './messages.ts';

/** Null if there is no value. */
type SerializedValue = string | null;

export interface Turn extends Omit<TraceSteps, 'steps'> {
  /** Empty if the trace has no model or tool call. */
  readonly steps: readonly TurnStep[];
}

/** The response of `GET /api/v1/turns`, oldest turn first. */
export interface TurnsResponse {
  readonly gaps?: readonly string[];
  readonly turns: readonly (TraceOverview & Turn)[];
  /** The `after` parameter for the next page. Null on the last page. */
  readonly next: string | null;
  /** True if the search timed out or reached its result limit, so traces may be missing. */
  readonly truncated: boolean;
  /** Present if part of the time range has expired. The archive is not searched. */
  readonly expired?: true;
}

export interface TurnStep extends Omit<ConversationStep, 'said' | 'tool' | 'failedBelow' | 'record' | 'recordError'> {
  readonly startNs: string;
  readonly durationNs: string;
  /** The failure message. Null if the span succeeded. */
  readonly error: string | null;
  /** The messages added since the previous model call, followed by the response. */
  readonly said: readonly ChatMessage<SerializedValue>[];
  readonly tool: ToolUse<SerializedValue> | null;
  readonly failedBelow: FailedCall | null;
}

/** The span in which a failure under a tool call originated. */
export interface FailedCall {
  readonly spanId: string;
  readonly service: string;
  readonly name: string;
  readonly error: string;
}

export type TurnSpan = TracedSpan & { readonly resource: Pick<DecodedSpan['resource'], 'serviceName'> };

/** `spans` are the spans from which `steps` were read. Converts lazily, because each step can be large. */
export function* toTurnSteps(
  spans: readonly TurnSpan[],
  steps: readonly ConversationStep[],
): Generator<TurnStep, void, void> {
  const spansById = new Map(spans.map((span) => [span.spanId, span]));
  for (const step of steps) {
    const span = spansById.get(step.spanId);
    if (span !== undefined) yield toTurnStep(step, span, spansById.get(step.failedBelow ?? ''));
  }
}

function toTurnStep(
  conversationStep: ConversationStep,
  enclosingSpan: TurnSpan,
  failedSpan: TurnSpan | undefined,
): TurnStep {
  const { said: messages, tool, record: _record, recordError: _recordError, ...step } = conversationStep;
  const span = applyStepRecords(enclosingSpan, conversationStep);
  return {
    ...step,
    startNs: String(span.startTimeUnixNano),
    durationNs: String(computeDurationNs(span)),
    error: hasFailed(span) ? describeFailure(span) : null,
    said: serializeMessages(messages),
    tool: tool && { ...tool, args: serializeValue(tool.args), result: serializeValue(tool.result) },
    failedBelow: failedSpan === undefined ? null : toFailedCall(failedSpan),
  };
}

export const serializeMessages = (messages: readonly ChatMessage[]): ChatMessage<SerializedValue>[] =>
  messages.map(({ role, parts }) => ({ role, parts: parts.map(serializePart) }));

const toFailedCall = (span: TurnSpan): FailedCall => ({
  spanId: span.spanId,
  service: span.resource.serviceName,
  name: span.name,
  error: describeFailure(span),
});

function serializePart(part: MessagePart): MessagePart<SerializedValue> {
  if (part.kind === 'call') return { ...part, args: serializeValue(part.args) };
  return part.kind === 'result' || part.kind === 'other' ? { ...part, value: serializeValue(part.value) } : part;
}

const serializeValue = (value: AttributeValue): SerializedValue =>
  value === null || typeof value === 'string' ? value : formatValueAsJson(value);
