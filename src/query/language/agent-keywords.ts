/**
 * The keywords `tool:`, `model:`, `agent:` and `conversation:`. Each SDK uses different attribute names for these
 * values, so a keyword expands to an `or` over all of them. The expansion is pruned like any other attribute condition.
 */
import { isDeepStrictEqual } from 'node:util';
import { genAiKeys, callKindKeys } from '../../otlp/agents/genai-keys.ts';
import { codexInputKey, recordedModelKey } from '../../otlp/agents/recorded-calls.ts';
import { type SpanCondition, type ValueTest, matchAttribute } from './query.ts';
import { hasAttribute } from './record-condition.ts';

export const agentKeywords = ['tool', 'model', 'agent', 'conversation'] as const;
export type AgentKeyword = (typeof agentKeywords)[number];
type KeywordTest = Exclude<ValueTest, { kind: 'compare' }>;

const matchSpanType = (key: string, kind: string): SpanCondition =>
  matchAttribute(key, { kind: 'equals', text: kind, isString: true });

/** Traceloop uses one name attribute for all kinds of span, and records the kind in another. */
const matchTraceloopEntity = (kind: 'tool' | 'agent', test: KeywordTest): SpanCondition => ({
  kind: 'and',
  operands: [matchSpanType('traceloop.span.kind', kind), matchAttribute('traceloop.entity.name', test)],
});

/** Conditions on name fields that all kinds of span share. They apply only if another attribute identifies the kind. */
const kindSpecificConditions: Readonly<Record<AgentKeyword, (test: KeywordTest) => readonly SpanCondition[]>> = {
  tool: (test) => [
    matchTraceloopEntity('tool', test),
    // LangSmith puts the tool's name in the span name, which always exists.
    test.kind === 'exists'
      ? matchSpanType('langsmith.span.kind', 'tool')
      : { kind: 'and', operands: [matchSpanType('langsmith.span.kind', 'tool'), { kind: 'operation', test }] },
  ],
  agent: (test) => [matchTraceloopEntity('agent', test)],
  model: () => [],
  conversation: () => [],
};

export const buildAgentCondition = (keyword: AgentKeyword, test: KeywordTest): SpanCondition => ({
  kind: 'or',
  operands: [...genAiKeys[keyword].map((key) => matchAttribute(key, test)), ...kindSpecificConditions[keyword](test)],
});

/** Matches calls of a model, a tool or an agent. Has false positives, so confirm with `readCallMetadata`. */
export const buildCallCondition = (kind: 'model' | 'tool' | 'agent'): SpanCondition => ({
  kind: 'or',
  operands: [
    ...callKindKeys.flatMap(([key, kinds]) =>
      Object.entries(kinds).flatMap(([name, callKind]) => (callKind === kind ? [matchSpanType(key, name)] : [])),
    ),
    ...(kind === 'tool' ? [buildAgentCondition('tool', { kind: 'exists' })] : []),
  ],
});

/** Matches spans that may be model calls or may report token usage. */
export const usageReportCondition: SpanCondition = {
  kind: 'or',
  operands: [
    buildCallCondition('model'),
    ...[...genAiKeys.read, ...genAiKeys.uncached, ...genAiKeys.written, codexInputKey].map(hasAttribute),
  ],
};

/** The inverse of `buildAgentCondition`. Returns null if the condition is not the expansion of a keyword. */
export function findAgentKeyword(
  condition: SpanCondition,
): { readonly keyword: AgentKeyword; readonly test: KeywordTest } | null {
  const first = condition.kind === 'or' ? condition.operands[0] : undefined;
  if (first?.kind !== 'attribute' || first.test.kind === 'compare') return null;
  const { key, test } = first;
  const keyword = agentKeywords.find((candidate) => genAiKeys[candidate][0] === key);
  return keyword !== undefined && isDeepStrictEqual(condition, buildAgentCondition(keyword, test))
    ? { keyword, test }
    : null;
}

/** Relaxes a condition, so that `model:` also matches the spans whose usage records name the model. */
export function includeRecordedModels(condition: SpanCondition): SpanCondition {
  if (condition.kind !== 'and' && condition.kind !== 'or') return condition;
  const found = findAgentKeyword(condition);
  if (found === null) return { ...condition, operands: condition.operands.map(includeRecordedModels) };
  return found.keyword === 'model'
    ? { kind: 'or', operands: [condition, matchAttribute(recordedModelKey, found.test)] }
    : condition;
}
