/**
 * `tool:pay_credit`, `model:`, `agent:` and `conversation:`. Each SDK gives these facts another name, so a word stands for any of
 * them. It becomes an `or` of attributes, for which filters exclude blocks as for every other attribute.
 */
import { isDeepStrictEqual } from 'node:util';
import { factNames, kindNames } from '../../otlp/agents/names.ts';
import type { SpanCondition, ValueTest } from './query.ts';

export const agentWords = ['tool', 'model', 'agent', 'conversation'] as const;
export type AgentWord = (typeof agentWords)[number];
type WordTest = Exclude<ValueTest, { kind: 'compare' }>;

const has = (key: string, test: ValueTest): SpanCondition => ({ kind: 'attribute', key, test });
const isA = (key: string, kind: string): SpanCondition => has(key, { kind: 'equals', text: kind, isText: true });

/** Names that only count if another attribute says what the span is. */
const namedByKind: Readonly<Record<AgentWord, (test: WordTest) => readonly SpanCondition[]>> = {
  tool: (test) => [
    { kind: 'and', of: [isA('traceloop.span.kind', 'tool'), has('traceloop.entity.name', test)] },
    // LangSmith names the tool in the name of the span, which is always there.
    test.kind === 'exists'
      ? isA('langsmith.span.kind', 'tool')
      : { kind: 'and', of: [isA('langsmith.span.kind', 'tool'), { kind: 'operation', test }] },
  ],
  agent: (test) => [{ kind: 'and', of: [isA('traceloop.span.kind', 'agent'), has('traceloop.entity.name', test)] }],
  model: () => [],
  conversation: () => [],
};

export const agentCondition = (word: AgentWord, test: WordTest): SpanCondition => ({
  kind: 'or',
  of: [...factNames[word].map((key) => has(key, test)), ...namedByKind[word](test)],
});

/** Calls of a model, of a tool, or of an agent. Some other spans meet it, too, so `readFacts` decides. */
export const callsOf = (kind: 'model' | 'tool' | 'agent'): SpanCondition => ({
  kind: 'or',
  of: [
    ...kindNames.flatMap(([key, kinds]) =>
      Object.entries(kinds).flatMap(([name, its]) => (its === kind ? [isA(key, name)] : [])),
    ),
    ...(kind === 'tool' ? [agentCondition('tool', { kind: 'exists' })] : []),
  ],
});

/** Spans that may be a model call or report tokens. */
export const usageReports: SpanCondition = {
  kind: 'or',
  of: [
    callsOf('model'),
    ...[...factNames.read, ...factNames.uncached, ...factNames.written].map((key) => has(key, { kind: 'exists' })),
  ],
};

/** The word that stands for this condition, with its test; null if none does. */
export function agentWordOf(condition: SpanCondition): { readonly word: AgentWord; readonly test: WordTest } | null {
  const first = condition.kind === 'or' ? condition.of[0] : undefined;
  if (first?.kind !== 'attribute' || first.test.kind === 'compare') return null;
  const { key, test } = first;
  const word = agentWords.find((one) => factNames[one][0] === key);
  return word !== undefined && isDeepStrictEqual(condition, agentCondition(word, test)) ? { word, test } : null;
}
