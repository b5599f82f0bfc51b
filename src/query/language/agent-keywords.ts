/**
 * The keywords `tool:`, `model:`, `agent:` and `conversation:`. Each SDK uses different attribute names for these
 * values, so a keyword expands to an `or` over all of them. The expansion is pruned like any other attribute condition.
 */
import { isDeepStrictEqual } from 'node:util';
import { genAiKeys, callKindKeys } from '../../otlp/agents/genai-keys.ts';
import type { SpanCondition, ValueTest } from './query.ts';

export const agentKeywords = ['tool', 'model', 'agent', 'conversation'] as const;
export type AgentKeyword = (typeof agentKeywords)[number];
type KeywordTest = Exclude<ValueTest, { kind: 'compare' }>;

const matchAttribute = (key: string, test: ValueTest): SpanCondition => ({ kind: 'attribute', key, test });
const matchSpanType = (key: string, kind: string): SpanCondition =>
  matchAttribute(key, { kind: 'equals', text: kind, isString: true });

/** Generic name attributes, which apply only if another attribute identifies the kind of span. */
const kindSpecificConditions: Readonly<Record<AgentKeyword, (test: KeywordTest) => readonly SpanCondition[]>> = {
  tool: (test) => [
    {
      kind: 'and',
      operands: [matchSpanType('traceloop.span.kind', 'tool'), matchAttribute('traceloop.entity.name', test)],
    },
    // LangSmith puts the tool's name in the span name, which always exists.
    test.kind === 'exists'
      ? matchSpanType('langsmith.span.kind', 'tool')
      : { kind: 'and', operands: [matchSpanType('langsmith.span.kind', 'tool'), { kind: 'operation', test }] },
  ],
  agent: (test) => [
    {
      kind: 'and',
      operands: [matchSpanType('traceloop.span.kind', 'agent'), matchAttribute('traceloop.entity.name', test)],
    },
  ],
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
    ...[...genAiKeys.read, ...genAiKeys.uncached, ...genAiKeys.written].map((key) =>
      matchAttribute(key, { kind: 'exists' }),
    ),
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
