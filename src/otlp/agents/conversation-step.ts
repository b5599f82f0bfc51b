/** A step of an agent conversation, as conversation.ts reconstructs it. */
import { statusCode } from '../constants.ts';
import type { DecodedSpan } from '../read-trace.ts';
import { type SpanOutcomeFields, hasFailed } from '../span-outcome.ts';
import type { TokenCounts, ToolUse } from './call.ts';
import type { Evaluation } from './evaluations.ts';
import type { ChatMessage } from './messages.ts';

/** A model call or a tool call. Internal steps of frameworks are omitted. turn.ts converts it for the API. */
export interface ConversationStep {
  readonly spanId: string;
  /** The path from the outermost agent to the acting one. Empty if the SDK names no agent. */
  readonly agents: readonly string[];
  readonly model: string | null;
  /**
   * The messages added since the previous model call, followed by the response. A tool result is moved to the tool's
   * step, if there is one.
   */
  readonly said: readonly ChatMessage[];
  /** The number of omitted messages from earlier turns. */
  readonly earlier: number;
  /**
   * Set if the history of the previous call was altered. That history had `of` messages, and only the first `kept` of
   * them were resent unchanged.
   */
  readonly rewritten: { readonly kept: number; readonly of: number } | null;
  /** Null for a model call. */
  readonly tool: ToolUse | null;
  /** The tokens of this step alone. */
  readonly tokens: TokenCounts;
  /** The ID of the deepest failed span under this tool call. */
  readonly failedBelow: string | null;
  /** Evaluations of the response. An evaluation on an agent's span applies to that agent's last response. */
  readonly evaluations: readonly Evaluation[];
  /**
   * The start and end times of a step that comes from a log record and has no span of its own. `spanId` is then the
   * enclosing span, which other steps may share.
   */
  readonly record?: Pick<DecodedSpan, 'startTimeUnixNano' | 'endTimeUnixNano'>;
  /** The failure that a log record reports for a tool call. Empty if the record has no message. */
  readonly recordError?: string;
}

export type MutableStep = { -readonly [Key in keyof ConversationStep]: ConversationStep[Key] };

export const createEmptyStep = (spanId: string, agents: readonly string[], model: string | null): MutableStep => ({
  spanId,
  agents,
  model,
  tokens: { read: 0, cached: 0, written: 0 },
  said: [],
  earlier: 0,
  rewritten: null,
  tool: null,
  failedBelow: null,
  evaluations: [],
});

export const mergeToolUse = (existing: ToolUse, other: ToolUse): ToolUse => ({
  name: existing.name,
  id: existing.id ?? other.id,
  args: existing.args ?? other.args,
  result: existing.result ?? other.result,
});

/** Returns the span of a step, with the times and the outcome that log records report for the step. */
export function applyStepRecords<Span extends SpanOutcomeFields>(
  span: Span,
  { record, recordError }: Pick<ConversationStep, 'record' | 'recordError'>,
): Span {
  if (record === undefined && (recordError === undefined || hasFailed(span))) return span;
  const status = { code: recordError === undefined ? statusCode.unset : statusCode.error, message: recordError ?? '' };
  return { ...span, ...record, status, events: [] };
}
