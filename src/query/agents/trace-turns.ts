/**
 * Summarizes the AI agent turn in each trace that a search returns: the user's prompt, any failure, and the cost.
 * Traces without agent calls are recognized by their attributes and skipped without being decoded.
 */
import type { TurnOverview } from '../../common/api-types.ts';
import { type AgentEvent, readAgentEvents } from '../../otlp/agents/agent-events.ts';
import { type CallMetadata, readCallMetadata, readGenAiCall } from '../../otlp/agents/call.ts';
import { isRecordScope } from '../../otlp/logs/stored-record.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import { hasFailed, describeFailure } from '../../otlp/span-outcome.ts';
import { buildCallCondition, usageReportCondition } from '../language/agent-keywords.ts';
import { compileSpanCondition } from '../filter/span-matcher.ts';
import {
  type CallSpan,
  type CallCostEstimator,
  decodeCallMetadata,
  findTraceCalls,
  isBillable,
  priceCall,
  toCallSpan,
} from './trace-calls.ts';
import type { SpanSlice } from '../spans/span-slice.ts';
import { decodeStoredSpan } from '../traceql/span-decoder.ts';

const spansPerYield = 64;
/** Larger traces would take too long, and are skipped. */
const maxSpansPerTrace = 5_000;
/**
 * Limits on the spans that are decoded to find the prompt. Each call repeats the conversation history, so the first few
 * calls contain the prompt. Very large spans are too slow to decode.
 */
const [maxPromptSpans, maxPromptSpanBytes] = [4, 1024 * 1024];
const maxExcerptCharacters = 300;

const callMatcher = compileSpanCondition({ kind: 'or', operands: [usageReportCondition, buildCallCondition('tool')] });

/** A call of a model, a tool or an agent. Its messages are decoded from `slice` on demand. */
interface AgentCall {
  readonly slice: SpanSlice;
  readonly startNs: bigint;
  readonly metadata: CallMetadata;
  /** Null if the call succeeded. */
  readonly error: string | null;
}

export class TurnCollector {
  readonly #estimateCost: CallCostEstimator;
  readonly #turns = new Map<string, TurnOverview>();
  readonly #fields = new SpanFields();

  constructor(estimateCost: CallCostEstimator) {
    this.#estimateCost = estimateCost;
  }

  /** The `visit` callback of `SearchOptions`. */
  readonly visit = (traceId: string, spans: readonly SpanSlice[]): Iterable<void, void> =>
    this.#collect(traceId, spans);

  *#collect(traceId: string, spans: readonly SpanSlice[]): Generator<void, void, void> {
    if (spans.length > maxSpansPerTrace || !(yield* this.#hasCalls(spans))) return;
    const agentCalls: AgentCall[] = [];
    const tree: CallSpan<null>[] = [];
    const events: AgentEvent[] = [];
    for (const slice of spans) {
      const span = mayHavePromptRecord(slice) ? decodeStoredSpan(slice) : decodeCallMetadata(slice);
      for (const event of readAgentEvents(span.events)) events.push(event);
      const callSpan = toCallSpan(span, null);
      tree.push(callSpan);
      const { metadata, startNs } = callSpan;
      if (metadata !== null)
        agentCalls.push({ slice, metadata, startNs, error: hasFailed(span) ? describeFailure(span) : null });
      yield;
    }
    agentCalls.sort((a, b) => (a.startNs < b.startNs ? -1 : a.startNs > b.startNs ? 1 : 0));
    const turn = { ...(yield* extractPrompts(agentCalls)), ...this.#summarize(agentCalls, tree) };
    this.#turns.set(traceId, completeFromEvents(turn, events));
  }

  *#hasCalls(spans: readonly SpanSlice[]): Generator<void, boolean, void> {
    for (const [index, slice] of spans.entries()) {
      const { scope, bytes, start, end } = slice;
      if (index % spansPerYield === 0) yield;
      this.#fields.read(bytes, start, end);
      if (callMatcher.forScope(scope).matches(bytes, this.#fields)) return true;
      if (!isRecordScope(scope)) continue;
      const placeholder = decodeStoredSpan(slice);
      if (readCallMetadata(placeholder) !== null || readAgentEvents(placeholder.events).length > 0) return true;
      yield;
    }
    return false;
  }

  #summarize(agentCalls: readonly AgentCall[], tree: readonly CallSpan<null>[]): Omit<TurnOverview, 'asked' | 'first'> {
    const modelCalls = findTraceCalls(tree);
    const costs = modelCalls.flatMap((call) => priceCall(call, this.#estimateCost) ?? []);
    const unpricedCalls = modelCalls.filter(
      (call) => isBillable(call) && priceCall(call, this.#estimateCost) === null,
    ).length;
    const findFirst = (key: 'agent' | 'conversation'): string | null =>
      agentCalls.find(({ metadata }) => metadata[key] !== null)?.metadata[key] ?? null;
    return {
      agent: findFirst('agent'),
      conversation: findFirst('conversation'),
      failed: findFailure(agentCalls),
      tokens: modelCalls.reduce((sum, { tokens }) => sum + tokens.read + tokens.written, 0),
      cost: costs.length === 0 ? null : costs.reduce((sum, cost) => sum + cost, 0),
      ...(costs.length > 0 && unpricedCalls > 0 && { unpricedCalls }),
    };
  }

  /** Returns null if the trace has no agent calls or is too large. */
  get(traceId: string): TurnOverview | null {
    return this.#turns.get(traceId) ?? null;
  }
}

/** Returns the last (`asked`) and first user message in the input of the earliest call that has any. */
function* extractPrompts(
  agentCalls: readonly AgentCall[],
): Generator<void, Pick<TurnOverview, 'asked' | 'first'>, void> {
  const smallCalls = agentCalls.filter(({ slice: { start, end } }) => end - start <= maxPromptSpanBytes);
  for (const { slice } of smallCalls.filter(({ metadata }) => metadata.kind !== 'tool').slice(0, maxPromptSpans)) {
    const messages = (readGenAiCall(decodeStoredSpan(slice))?.input ?? [])
      .filter(({ role }) => role === 'user')
      .map(({ parts }) => parts.flatMap((part) => (part.kind === 'text' ? part.text : [])).join('\n'))
      .filter((text) => text.trim() !== '');
    yield;
    if (messages.length > 0) return { asked: toExcerpt(messages.at(-1)), first: toExcerpt(messages[0]) };
  }
  return { asked: null, first: null };
}

/** Whether the span may have a prompt's log record, which `decodeCallMetadata` would skip if it is long. */
const mayHavePromptRecord = ({ bytes, start, end }: SpanSlice): boolean =>
  end - start <= maxPromptSpanBytes && bytes.subarray(start, end).includes('.user_prompt');

/** Fills in missing fields from agent events. Codex and Claude Code report these fields only in log records. */
function completeFromEvents(turn: TurnOverview, events: readonly AgentEvent[]): TurnOverview {
  const sortedEvents = events.toSorted((a, b) => Number((a.endNs ?? 0n) - (b.endNs ?? 0n)));
  const [prompt = null] = sortedEvents.flatMap((event) => (event.kind === 'prompt' ? toExcerpt(event.text) : []));
  const [failure = null] = sortedEvents.flatMap((event) =>
    event.kind === 'tool' && event.error !== null
      ? { name: event.tool.name, error: toExcerpt(event.error || 'no message') }
      : [],
  );
  return {
    ...turn,
    asked: turn.asked ?? prompt,
    first: turn.first ?? prompt,
    conversation: turn.conversation ?? sortedEvents[0]?.conversation ?? null,
    failed: turn.failed ?? failure,
  };
}

const toExcerpt = (text = ''): string => text.slice(0, maxExcerptCharacters).toWellFormed();

/**
 * Returns the first failed tool call, or else the last model call if it failed. Earlier model failures are usually
 * retried.
 */
function findFailure(agentCalls: readonly AgentCall[]): TurnOverview['failed'] {
  const lastModelCall = agentCalls.findLast(({ metadata }) => metadata.kind === 'model');
  const failedCall =
    agentCalls.find(({ metadata, error }) => metadata.kind === 'tool' && error !== null) ?? lastModelCall;
  if (failedCall === undefined || failedCall.error === null) return null;
  return { name: failedCall.metadata.toolName ?? failedCall.metadata.model, error: toExcerpt(failedCall.error) };
}
