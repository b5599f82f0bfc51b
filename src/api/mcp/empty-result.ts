/**
 * Explains an empty result. An agent interprets a response literally, so the explanation states which time range was
 * searched, which names do not exist, and what to try next.
 */
import { isPermanentGap } from '../../common/gaps.ts';
import { findNearestName } from '../../common/nearest-name.ts';
import { hourMs } from '../../common/units.ts';
import { allCalls } from '../../query/agents/agent-usage.ts';
import { type AgentKeyword, findAgentKeyword } from '../../query/language/agent-keywords.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import type { Query, SpanCondition, TraceCondition } from '../../query/language/query.ts';
import { serviceGrouping } from '../../query/statistics/call-rates.ts';
import { createSingleStep } from '../../query/time/time-steps.ts';
import type { TraceReadApi } from '../../service/trace-store.ts';
import { describeLookback } from './lookback.ts';
import { quoteName } from './outline.ts';

/** Maximum number of a query's names to look up, and of alternatives to list for an unknown name. */
const maxLookups = 3;
const maxAlternatives = 8;

/** Returns the sentences that follow the "no match" message. */
export async function explainEmptyResult(reads: TraceReadApi, query: Query, nowMs: number): Promise<string[]> {
  const messages: string[] = [];
  for (const name of collectRequiredNames(query.traces).slice(0, maxLookups)) {
    const message = await explainUnknownName(reads, name, { lastMs: query.lastMs ?? hourMs, nowMs });
    if (message !== null) messages.push(message);
  }
  if (messages.length > 0) return messages;
  const relaxedQuery = splitAcrossSpans(query);
  return [
    ...(relaxedQuery === null
      ? []
      : [`All conditions had to match the same span. To let them match different spans, use: ${relaxedQuery}`]),
    `Widen the time range, for example with last:${query.lastMs === null ? '7d' : '30d'}, or remove a condition.`,
  ];
}

export interface NameReference {
  readonly keyword: 'service' | AgentKeyword;
  readonly text: string;
}

/**
 * Reports that a name does not exist, and suggests alternatives. Returns null if the name exists, or if the listing is
 * incomplete and has no similar name.
 */
export async function explainUnknownName(
  reads: TraceReadApi,
  { keyword, text }: NameReference,
  lookback: Lookback,
): Promise<string | null> {
  const { names, isComplete } = await (keyword === 'service'
    ? listServiceNames(reads, lookback)
    : listCallNames(reads, keyword, lookback));
  if (names.includes(text)) return null;
  const similarName = findSimilarName(text, names);
  if (similarName === undefined && !isComplete) return null;
  const notFoundMessage = `No ${keyword} ${quoteName(text)} found ${isComplete ? `in ${describeLookback(lookback)}` : 'so far'}.`;
  if (similarName !== undefined) return `${notFoundMessage} Did you mean ${keyword}:${quoteName(similarName)}?`;
  const alternatives = `${names.slice(0, maxAlternatives).map(quoteName).join(', ')}${names.length > maxAlternatives ? ' and others' : ''}`;
  return names.length === 0 ? notFoundMessage : `${notFoundMessage} Known values: ${alternatives}.`;
}

interface KnownNames {
  readonly names: readonly string[];
  readonly isComplete: boolean;
}

/** The time range of `lastMs` that ends at `nowMs`. */
type Lookback = { readonly lastMs: number; readonly nowMs: number };

async function listServiceNames({ statistics }: TraceReadApi, { lastMs, nowMs }: Lookback): Promise<KnownNames> {
  const { result, gaps } = await statistics.listSeries(null, createSingleStep(nowMs - lastMs, nowMs), serviceGrouping);
  return {
    names: result.series.map(({ name }) => name),
    isComplete: result.summarisedFrom === null && !result.more && gaps.every(isPermanentGap),
  };
}

async function listCallNames(
  { searches }: TraceReadApi,
  groupKey: AgentKeyword,
  { lastMs, nowMs }: Lookback,
): Promise<KnownNames> {
  const steps = createSingleStep(nowMs - lastMs, nowMs);
  const request = { calls: allCalls, steps, by: groupKey, estimateCost: () => null };
  const { usage, searchedToNs, hasMore, gaps } = await searches.aggregateUsage(request, null);
  return {
    names: [...new Set(usage.flatMap(({ value }) => value ?? []))],
    isComplete: searchedToNs === null && !hasMore && gaps.every(isPermanentGap),
  };
}

/** Tries a prefix match first, because long IDs are often truncated. */
const findSimilarName = (text: string, names: readonly string[]): string | undefined =>
  (text.length >= 3 ? names.find((name) => name.startsWith(text)) : undefined) ?? findNearestName(text, names);

/** Returns the names that a matching trace must contain, such as those of services, agents and tools. */
function collectRequiredNames(condition: TraceCondition): NameReference[] {
  if (condition.kind === 'some') return collectSpanNames(condition.spans);
  return condition.kind === 'and' ? condition.operands.flatMap(collectRequiredNames) : [];
}

function collectSpanNames(spans: SpanCondition): NameReference[] {
  const match = findAgentKeyword(spans);
  if (match !== null) return match.test.kind === 'equals' ? [{ keyword: match.keyword, text: match.test.text }] : [];
  if (spans.kind === 'service' && spans.test.kind === 'equals') return [{ keyword: 'service', text: spans.test.text }];
  return spans.kind === 'and' ? spans.operands.flatMap(collectSpanNames) : [];
}

/** Rewrites the query so that each condition may match a different span. Returns null if that is already the case. */
function splitAcrossSpans({ traces, lastMs }: Query): string | null {
  const conditions = traces.kind === 'and' ? traces.operands : [traces];
  const splitConditions = conditions.flatMap((condition): readonly TraceCondition[] =>
    condition.kind === 'some' && condition.spans.kind === 'and' && condition.spans.operands.length > 1
      ? condition.spans.operands.map((spans) => ({ kind: 'some', spans }))
      : [condition],
  );
  return splitConditions.length === conditions.length
    ? null
    : formatQuery({ traces: { kind: 'and', operands: splitConditions }, lastMs });
}
