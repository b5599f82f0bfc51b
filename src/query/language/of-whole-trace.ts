/**
 * `agent:`, `conversation:` and `said:` are about a whole trace. SDKs write the name of the agent, the id of the conversation and what
 * was said on some spans, and the tool or the failure is on another one. So without braces, each of these words is a group of its own:
 * `agent:support tool:pay_credit` is `{tool:pay_credit} {agent:support}`.
 */
import { agentWordOf } from './agent-words.ts';
import { opposite } from './counted-spans.ts';
import type { SpanCondition, TraceCondition } from './query.ts';

/** What conditions without braces ask for. Those about single spans come first, and hold for one span. */
export function withoutBraces(spans: SpanCondition): TraceCondition {
  if (isOfTrace(spans)) return traceWith(spans);
  if (isJoined(spans, 'or')) return anyOf(spans, spans.of.map(withoutBraces));
  if (!isJoined(spans, 'and')) return { kind: 'some', spans };
  const alone = spans.of.filter((one) => !isOfTrace(one));
  const [only] = alone;
  if (alone.length === spans.of.length) return { kind: 'some', spans };
  const ofSpan = alone.length === 1 && only !== undefined ? only : ({ kind: 'and', of: alone } as const);
  return { kind: 'and', of: [{ kind: 'some', spans: ofSpan }, ...spans.of.filter(isOfTrace).map(traceWith)] };
}

/** Whether it consists only of words about the whole trace. */
export function isOfTrace(spans: SpanCondition): boolean {
  const word = agentWordOf(spans)?.word;
  if (word !== undefined) return word === 'agent' || word === 'conversation';
  if (spans.kind === 'not') return isOfTrace(spans.of);
  if (spans.kind === 'text') return spans.by !== undefined;
  return (spans.kind === 'and' || spans.kind === 'or') && spans.of.length > 0 && spans.of.every(isOfTrace);
}

function traceWith(spans: SpanCondition): TraceCondition {
  if (spans.kind === 'not') return opposite(traceWith(spans.of));
  if (isJoined(spans, 'and')) return { kind: 'and', of: spans.of.map(traceWith) };
  return isJoined(spans, 'or') ? anyOf(spans, spans.of.map(traceWith)) : { kind: 'some', spans };
}

/** One group, if each choice is one. */
const anyOf = (spans: SpanCondition, choices: readonly TraceCondition[]): TraceCondition =>
  choices.every(({ kind }) => kind === 'some') ? { kind: 'some', spans } : { kind: 'or', of: choices };

/** A word such as `tool:` is an `or` of attributes, but one condition. */
const isJoined = <Kind extends 'and' | 'or'>(
  spans: SpanCondition,
  kind: Kind,
): spans is Extract<SpanCondition, { readonly of: readonly SpanCondition[] }> & { readonly kind: Kind } =>
  spans.kind === kind && agentWordOf(spans) === null;
