/**
 * Reconstructs the steps of an agent conversation from its traces. Every model call repeats the whole message history,
 * so a step contains only the new messages. Steps also record where the history was rewritten, because that invalidates
 * the provider's prompt cache.
 */
import { statusCode } from '../constants.ts';
import type { AttributeValue, DecodedSpan } from '../read-trace.ts';
import { walkTree } from '../span-tree.ts';
import { readAgentEvents } from './agent-events.ts';
import { type GenAiCall, type GenAiSpan, readGenAiCall, type TokenCounts, type ToolUse } from './call.ts';
import { type ConversationStep, createEmptyStep, mergeToolUse, type MutableStep } from './conversation-step.ts';
import { readEvaluations, type ReportedEvaluation } from './evaluations.ts';
import { type LocatedEvent, mergeEventSteps, type SpanStep } from './event-steps.ts';
import type { ChatMessage, MessagePart } from './messages.ts';
import { findModelCalls, type ReportingSpan, sumTokens } from './model-calls.ts';
import { readRecordedUsage } from './recorded-calls.ts';

export type TracedSpan = GenAiSpan &
  Pick<
    DecodedSpan,
    'spanId' | 'parentSpanId' | 'startTimeUnixNano' | 'endTimeUnixNano' | 'droppedAttributesCount' | 'status'
  >;

export type { ConversationStep };

export interface TraceSteps {
  readonly steps: readonly ConversationStep[];
  /** The total for the trace. Tokens that several spans report count once. */
  readonly tokens: TokenCounts;
  /** The first conversation ID on any span. Null if there is none. */
  readonly conversation: string | null;
  /** True if an SDK dropped attributes, so messages may be missing. */
  readonly isPartial: boolean;
}

/** A span as seen during the depth-first traversal. */
interface VisitedSpan extends ReportingSpan {
  readonly step: MutableStep | null;
  /** The step to which the tokens of this span are attributed. */
  readonly owner: MutableStep | null;
  readonly evaluations: readonly ReportedEvaluation[];
}

/** The state that a span inherits from its ancestors. */
interface AncestorContext {
  readonly agents: readonly string[];
  readonly conversation: string;
  /** The nearest enclosing model or tool call. Null if there is none, or if an agent span is nearer. */
  readonly enclosingStep: MutableStep | null;
  /** The nearest enclosing tool call, and the depth of the deepest failed span under it (-1 if there is none). */
  readonly tool: { readonly step: MutableStep; deepestFailureDepth: number } | null;
}

const rootContext: AncestorContext = { agents: [], conversation: '', enclosingStep: null, tool: null };
/**
 * Maximum length of an agent path. For deeply recursive agents, the path keeps only the outermost agents and the acting
 * one.
 */
const maxAgentDepth = 16;
/**
 * Maximum number of concurrent message histories per agent. For example, an agent may keep a separate history for
 * generating titles.
 */
const maxHistories = 4;

/**
 * The input and output messages of a call. Only hashes are kept, because each of many agents can have a history of
 * several MB.
 */
interface MessageHistory {
  readonly hashes: readonly number[];
  /** The number of leading messages that were input. */
  readonly inputCount: number;
}

/** Stateful reader for the traces of one conversation, which must be passed oldest first. */
export class ConversationReader {
  /**
   * Keyed by conversation, agent path and enclosing tool call, because a sub-agent starts a new history on each
   * invocation.
   */
  readonly #histories = new Map<string, MessageHistory[]>();
  /** Model steps whose own span has no messages. Nested spans supply them, up to the first response. */
  readonly #stepsAwaitingMessages = new WeakSet<MutableStep>();

  /** Yields after each span. */
  *readSteps(spans: readonly TracedSpan[]): Generator<void, TraceSteps, void> {
    const contexts: AncestorContext[] = [];
    const visitedSpans: VisitedSpan[] = [];
    const toolCalls = new ToolCallTracker();
    const spanSteps: SpanStep[] = [];
    const agentEvents: LocatedEvent[] = [];
    let isPartial = false;
    let conversation: string | null = null;
    for (const { span, depth } of walkTree(spans, ({ startTimeUnixNano }) => startTimeUnixNano)) {
      const parent = depth === 0 ? rootContext : (contexts[depth - 1] ?? rootContext);
      const call = readGenAiCall(span);
      const step = call === null ? null : this.#createStep(span, call, parent, toolCalls);
      const context = call === null ? parent : createChildContext(parent, span, call, step);
      contexts[depth] = context;
      const { spanId, name, startTimeUnixNano: startNs, endTimeUnixNano: endNs } = span;
      const recordedUsage = readRecordedUsage(span);
      if (step !== null)
        spanSteps.push({ step, startNs, requestId: recordedUsage.requestId ?? call?.responseId ?? null });
      for (const event of readAgentEvents(span.events))
        agentEvents.push({ event, spanId, spanStartNs: startNs, agents: context.agents });
      // Evaluation events can be on any span, but evaluation attributes are read only from GenAI spans.
      const evaluations = readEvaluations(call === null ? { ...span, attributes: [] } : span);
      // Drop the messages, which can be large.
      const metadata = call && { ...call, tool: null, input: [], output: [] };
      const enclosingModelStep = parent.enclosingStep?.tool === null ? parent.enclosingStep : null;
      visitedSpans.push({
        ...recordedUsage,
        name,
        startNs,
        endNs,
        depth,
        metadata,
        step,
        owner: step ?? enclosingModelStep,
        evaluations,
      });
      conversation ??= call?.conversation ?? null;
      isPartial ||= call !== null && span.droppedAttributesCount > 0;
      if (
        step === null &&
        parent.tool !== null &&
        span.status.code === statusCode.error &&
        depth > parent.tool.deepestFailureDepth
      ) {
        parent.tool.deepestFailureDepth = depth;
        parent.tool.step.failedBelow = span.spanId;
      }
      yield;
    }
    attachEvaluations(visitedSpans);
    const modelCalls = findModelCalls(visitedSpans);
    for (const [step, stepCalls] of Map.groupBy(modelCalls, ({ spans: [span] }) => span.owner))
      if (step !== null) step.tokens = sumTokens(stepCalls);
    conversation ??= agentEvents.find(({ event }) => event.conversation !== null)?.event.conversation ?? null;
    return { steps: mergeEventSteps(spanSteps, agentEvents), tokens: sumTokens(modelCalls), conversation, isPartial };
  }

  #createStep(
    span: TracedSpan,
    call: GenAiCall,
    parent: AncestorContext,
    toolCalls: ToolCallTracker,
  ): MutableStep | null {
    const { enclosingStep } = parent;
    const step = createEmptyStep(span.spanId, getAgentPath(parent, span, call), call.model);
    if (call.tool !== null) {
      // Both the client and the server of a tool can report the same call.
      if (enclosingStep?.tool?.name === call.tool.name) {
        enclosingStep.tool = mergeToolUse(enclosingStep.tool, call.tool);
        return null;
      }
      step.tool = call.tool;
      toolCalls.recordExecution(step);
      return step;
    }
    // An agent span becomes a step only if it carries the user's prompt itself.
    if (call.kind === 'agent') return call.input.length === 0 ? null : { ...step, said: call.input };
    if (call.kind !== 'model') return null;
    // A model span inside another one is the same call, reported by a second library.
    const outerStep = enclosingStep?.tool === null ? enclosingStep : null;
    if (outerStep !== null && !this.#stepsAwaitingMessages.has(outerStep)) return null;
    const conversation = call.conversation ?? parent.conversation;
    const delta = this.#diffHistory(call, [conversation, ...step.agents, parent.tool?.step.spanId].join('\n'));
    toolCalls.recordRequests(call.output);
    const target = outerStep ?? step;
    target.said = [...target.said, ...toolCalls.extractResults(delta.said), ...call.output];
    target.earlier ||= delta.earlier;
    target.rewritten ??= delta.rewritten;
    if (call.output.length > 0) this.#stepsAwaitingMessages.delete(target);
    else if (call.input.length === 0) this.#stepsAwaitingMessages.add(target);
    return outerStep === null ? step : null;
  }

  /**
   * Returns the input messages that are new since the previous call with the same history (`said`), the number of
   * omitted messages from earlier turns (`earlier`), and where the history was altered (`rewritten`).
   */
  #diffHistory(
    { input, output }: GenAiCall,
    historyKey: string,
  ): Pick<ConversationStep, 'said' | 'earlier' | 'rewritten'> {
    if (input.length === 0) return { said: [], earlier: 0, rewritten: null };
    const hashes = input.map(hashMessage);
    const histories = this.#histories.get(historyKey) ?? [];
    const history = histories.toSorted(
      (a, b) => commonPrefixLength(b.hashes, hashes) - commonPrefixLength(a.hashes, hashes),
    )[0];
    const commonCount = history === undefined ? 0 : commonPrefixLength(history.hashes, hashes);
    // Ignore the first message: system instructions can change with each call, for example to include the time.
    const isSameHistory =
      commonCount > 0 || (history !== undefined && commonPrefixLength(history.hashes.slice(1), hashes.slice(1)) > 0);
    const updatedHistory = { hashes: [...hashes, ...output.map(hashMessage)], inputCount: hashes.length };
    this.#histories.set(
      historyKey,
      [updatedHistory, ...histories.filter((other) => other !== history || !isSameHistory)].slice(0, maxHistories),
    );
    if (history === undefined || !isSameHistory) return extractLastTurn(input);
    const newMessages = input.slice(commonCount);
    if (commonCount >= history.inputCount) return { said: newMessages, earlier: 0, rewritten: null };
    const seenHashes = new Set(history.hashes);
    return {
      said: newMessages.filter(
        (_, index) => index === newMessages.length - 1 || !seenHashes.has(hashes[commonCount + index] as number),
      ),
      earlier: 0,
      rewritten: { kept: commonCount, of: history.hashes.length },
    };
  }
}

function getAgentPath(
  { agents }: AncestorContext,
  { name }: TracedSpan,
  { kind, agent }: GenAiCall,
): readonly string[] {
  if (kind === 'agent') return [...agents.slice(0, maxAgentDepth - 1), agent ?? name];
  return agents.length === 0 && agent !== null ? [agent] : agents;
}

function createChildContext(
  parent: AncestorContext,
  span: TracedSpan,
  call: GenAiCall,
  step: MutableStep | null,
): AncestorContext {
  const context = { ...parent, conversation: call.conversation ?? parent.conversation };
  if (call.kind === 'agent') return { ...context, agents: getAgentPath(parent, span, call), enclosingStep: null };
  if (step === null) return context;
  return {
    ...context,
    enclosingStep: step,
    tool: step.tool === null ? parent.tool : { step, deepestFailureDepth: -1 },
  };
}

/**
 * Returns the system instructions and the messages from the last user prompt on. All others belong to earlier turns.
 */
export function extractLastTurn(
  input: readonly ChatMessage[],
): Pick<ConversationStep, 'said' | 'earlier' | 'rewritten'> {
  const promptIndex = input.findLastIndex(
    ({ role, parts }) => role === 'user' && parts.some(({ kind }) => kind === 'text'),
  );
  // A prompt can consist of several messages, such as a document and a question about it.
  const previousTurnEnd = input.findLastIndex(
    ({ role }, index) => index < promptIndex && role !== 'user' && role !== 'system',
  );
  const earlierMessages = input.slice(0, previousTurnEnd + 1);
  const instructions = earlierMessages.filter(({ role }) => role === 'system');
  return {
    said: [...instructions, ...input.slice(earlierMessages.length)],
    earlier: earlierMessages.length - instructions.length,
    rewritten: null,
  };
}

/**
 * Matches the tool calls that a model requested to the steps that ran them. Some senders omit the call ID, in which
 * case calls are matched by tool name and order.
 */
class ToolCallTracker {
  /** The IDs of requested calls that have not run yet, by tool name. */
  readonly #pendingIds = new Map<string, Set<string>>();
  readonly #stepsById = new Map<string, MutableStep>();

  recordRequests(response: readonly ChatMessage[]): void {
    for (const part of response.flatMap(({ parts }) => parts)) {
      if (part.kind !== 'call' || part.id === null) continue;
      const ids = this.#pendingIds.get(part.name) ?? new Set();
      this.#pendingIds.set(part.name, ids.add(part.id));
    }
  }

  recordExecution(step: MutableStep): void {
    const tool = step.tool as ToolUse;
    const pendingIds = this.#pendingIds.get(tool.name);
    const id = tool.id ?? pendingIds?.values().next().value ?? null;
    if (id === null) return;
    pendingIds?.delete(id);
    step.tool = { ...tool, id };
    this.#stepsById.set(id, step);
  }

  /** Moves each tool result to the step that ran the tool, and returns the remaining messages. */
  extractResults(messages: readonly ChatMessage[]): ChatMessage[] {
    return messages.flatMap((message) => {
      const parts = message.parts.filter((part) => !this.#attachResult(part));
      return parts.length === 0 && message.parts.length > 0 ? [] : [{ ...message, parts }];
    });
  }

  #attachResult(part: MessagePart): boolean {
    const step = part.kind === 'result' && part.id !== null ? this.#stepsById.get(part.id) : undefined;
    if (part.kind !== 'result' || !step?.tool) return false;
    step.tool = { ...step.tool, result: step.tool.result ?? part.value };
    return true;
  }
}

/**
 * Attaches each evaluation to the response whose ID it names, or else to the last model response in the subtree of its
 * span.
 */
function attachEvaluations(visitedSpans: readonly VisitedSpan[]): void {
  const stepsByResponseId = new Map<string | null, MutableStep>();
  for (const { owner, metadata } of visitedSpans)
    if (owner?.tool === null && metadata?.responseId) stepsByResponseId.set(metadata.responseId, owner);
  const stepsWithResponseId = new Set(stepsByResponseId.values());
  for (const [index, { evaluations }] of visitedSpans.entries()) {
    const lastStep = evaluations.length === 0 ? null : findLastResponse(visitedSpans, index);
    // If an evaluation's response ID matches no step, use the last step only if that step has no response ID of its
    // own. Otherwise the evaluation belongs to another trace.
    const stepForUnknownId = lastStep !== null && stepsWithResponseId.has(lastStep) ? null : lastStep;
    const evaluationsByStep = Map.groupBy(evaluations, ({ responseId }) =>
      responseId === null ? lastStep : (stepsByResponseId.get(responseId) ?? stepForUnknownId),
    );
    for (const [step, reports] of evaluationsByStep)
      if (step !== null) step.evaluations = [...step.evaluations, ...reports.map(({ evaluation }) => evaluation)];
  }
}

/** Returns the last model response in the subtree of a span, or else the response that encloses the span. */
function findLastResponse(visitedSpans: readonly VisitedSpan[], index: number): MutableStep | null {
  const { depth, owner } = visitedSpans[index] as VisitedSpan;
  let responseStep = owner?.tool === null ? owner : null;
  for (let descendantIndex = index + 1; (visitedSpans[descendantIndex]?.depth ?? 0) > depth; descendantIndex += 1) {
    const step = visitedSpans[descendantIndex]?.step ?? null;
    if (step?.tool === null) responseStep = step;
  }
  return responseStep;
}

function commonPrefixLength(previous: readonly number[], current: readonly number[]): number {
  const mismatchIndex = previous.findIndex((hash, index) => hash !== current[index]);
  return mismatchIndex === -1 ? previous.length : mismatchIndex;
}

/** Ignores reasoning and call IDs, because senders omit them when they resend earlier responses. */
const hashMessage = ({ role, parts }: ChatMessage): number =>
  hashString(
    JSON.stringify([role, parts.filter(({ kind }) => kind !== 'thinking').map(getComparedValues)], canonicalReplacer),
  );

/** Returns a 52-bit hash, built from two FNV-1a-style halves. */
function hashString(text: string): number {
  let [low, high] = [0x811c_9dc5, 0x9e37_79b9];
  for (let index = 0; index < text.length; index += 1) {
    const codeUnit = text.charCodeAt(index);
    low = Math.imul(low ^ codeUnit, 0x0100_0193);
    high = Math.imul(high ^ codeUnit, 0x85eb_ca6b);
  }
  return (high >>> 12) * 2 ** 32 + (low >>> 0);
}

function getComparedValues(part: MessagePart): readonly AttributeValue[] {
  if (part.kind === 'call') return [part.name, part.args];
  if (part.kind === 'result') return ['', part.value];
  return part.kind === 'file' ? [part.source] : part.kind === 'other' ? [part.value] : [part.text];
}

const maxComparedBytes = 64;

function canonicalReplacer(_: string, value: unknown): unknown {
  if (typeof value === 'bigint') return String(value);
  if (value instanceof Uint8Array) return [value.length, ...value.subarray(0, maxComparedBytes)];
  return value instanceof Map
    ? [...(value as ReadonlyMap<string, AttributeValue>)].toSorted(([a], [b]) => (a < b ? -1 : 1))
    : value;
}
