/** Summarizes an agent turn: the user's question, the tool calls, and the answer. */
import type { TokenCounts } from '../../../src/otlp/agents/call.ts';
import type { Evaluation } from '../../../src/otlp/agents/evaluations.ts';
import type { TurnStep, TurnsResponse } from '../../../src/otlp/agents/turn.ts';
import { pluralize, formatDuration, truncateMiddle } from '../../format.ts';

export type StoryTrace = TurnsResponse['turns'][number];

export interface ToolCallSummary {
  readonly spanId: string;
  readonly name: string;
  readonly error: string | null;
  readonly count: number;
}

export interface TurnSummary {
  /** Empty if the SDK does not capture message content. */
  readonly question: string;
  /** Consecutive calls of the same tool with the same outcome are merged. */
  readonly tools: readonly ToolCallSummary[];
  readonly answer: string;
  /** The error of the last model call, or null if it succeeded. */
  readonly modelError: string | null;
  readonly evaluations: readonly Evaluation[];
  /** The first rewrite of the message history in this turn, or null if there was none. */
  readonly rewritten: TurnStep['rewritten'];
}

export function summarizeTurn({ steps }: Pick<StoryTrace, 'steps'>): TurnSummary {
  const getTexts = ({ said: messages }: TurnStep, role: string): string[] =>
    messages
      .filter((message) => message.role === role)
      .map(({ parts }) => parts.flatMap((part) => (part.kind === 'text' ? part.text : [])).join('\n'))
      .filter((text) => text !== '');
  const questionStep = steps.find((step) => getTexts(step, 'user').length > 0);
  const answerStep = steps.findLast((step) => getTexts(step, 'assistant').length > 0);
  return {
    // Take the last user message, because a summary of earlier turns can precede it.
    question: questionStep === undefined ? '' : (getTexts(questionStep, 'user').at(-1) ?? ''),
    tools: summarizeToolCalls(steps),
    answer: answerStep === undefined ? '' : (getTexts(answerStep, 'assistant').at(-1) ?? ''),
    modelError: steps.findLast(({ tool }) => tool === null)?.error ?? null,
    evaluations: steps.flatMap(({ evaluations }) => evaluations),
    rewritten: steps.find(({ rewritten }) => rewritten !== null)?.rewritten ?? null,
  };
}

function summarizeToolCalls(steps: readonly TurnStep[]): ToolCallSummary[] {
  const tools: ToolCallSummary[] = [];
  for (const { spanId, tool, error } of steps) {
    if (tool === null) continue;
    const previousCall = tools.at(-1);
    if (previousCall?.name === tool.name && previousCall.error === error)
      tools[tools.length - 1] = { ...previousCall, count: previousCall.count + 1 };
    else tools.push({ spanId, name: tool.name, error, count: 1 });
  }
  return tools;
}

/** Returns the range from the first start to the last end, in ns since the epoch. */
export function getTimeRange(traces: readonly Pick<StoryTrace, 'startNs' | 'durationNs'>[]): {
  readonly from: string;
  readonly to: string;
} {
  const intervals = traces.map(
    ({ startNs, durationNs }) => [BigInt(startNs), BigInt(startNs) + BigInt(durationNs)] as const,
  );
  const from = intervals.reduce((min, [start]) => (start < min ? start : min), intervals[0]?.[0] ?? 0n);
  const to = intervals.reduce((max, [, end]) => (end > max ? end : max), from);
  return { from: `${from}`, to: `${to + 1n}` };
}

/**
 * Returns `4 turns with support over 1 min 34 s. 1 tool call failed.` If `hasMore` is set, later traces have not
 * been loaded.
 */
export function summarizeStory(traces: readonly StoryTrace[], hasMore = false): string {
  const turns = traces.filter(isTurn);
  const { from, to } = getTimeRange(traces);
  const prefix = hasMore ? 'The first ' : '';
  const duration = formatDuration(Number(BigInt(to) - BigInt(from)));
  if (turns.length === 0) return `${prefix}${pluralize(traces.length, 'trace')} over ${duration}, oldest first.`;
  const toolErrorCount = turns
    .flatMap(({ steps }) => steps)
    .filter(({ tool, error }) => tool !== null && error !== null).length;
  const modelErrorCount = turns.filter((turn) => summarizeTurn(turn).modelError !== null).length;
  const failures = [
    ...(modelErrorCount === 0 ? [] : [`${pluralize(modelErrorCount, 'turn')} ended in a model error`]),
    ...(toolErrorCount === 0 ? [] : [`${pluralize(toolErrorCount, 'tool call')} failed`]),
  ];
  const agents = [...new Set(turns.flatMap(({ steps }) => steps[0]?.agents[0] ?? []))];
  const agentLabel =
    agents.length > 1 ? pluralize(agents.length, 'agent') : truncateMiddle(agents[0] ?? 'an agent', 40);
  const failureSentence = failures.length === 0 ? '' : ` ${failures.join(', and ')}.`;
  return `${prefix}${pluralize(turns.length, 'turn')} with ${agentLabel} over ${duration}.${failureSentence}`;
}

/** Whether an agent called a model or a tool in the trace. */
export const isTurn = ({ steps }: Pick<StoryTrace, 'steps'>): boolean => steps.length > 0;

export const sumStoryTokens = (traces: readonly StoryTrace[]): TokenCounts => ({
  read: traces.reduce((sum, { tokens }) => sum + tokens.read, 0),
  cached: traces.reduce((sum, { tokens }) => sum + tokens.cached, 0),
  written: traces.reduce((sum, { tokens }) => sum + tokens.written, 0),
});
