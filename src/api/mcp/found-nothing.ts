/**
 * What to say if nothing was found. An agent believes each sentence: so it says which time was searched, which names do not exist, and
 * what else to ask.
 */
import { findNearestName } from '../../common/nearest-name.ts';
import { hourMs, nsPerMs } from '../../common/units.ts';
import { allCalls } from '../../query/analysis/agent-usage.ts';
import { type AgentKeyword, findAgentKeyword } from '../../query/language/agent-keywords.ts';
import { formatQuery } from '../../query/language/format-query.ts';
import { formatQueryDuration } from '../../query/language/format-value.ts';
import type { Query, SpanCondition, TraceCondition } from '../../query/language/query.ts';
import { byService } from '../../query/aggregate/call-rates.ts';
import { createSingleStep } from '../../query/scan/time-steps.ts';
import type { TraceReads } from '../../service/trace-store.ts';
import { quoted } from './outline.ts';

/** Names that are looked up, and that an answer lists. */
const namesMax = 3;
const listedMax = 8;

/** `the last 1h` */
export const timeOf = ({ lastMs }: Pick<Query, 'lastMs'>): string =>
  `the last ${formatQueryDuration(BigInt(lastMs ?? hourMs) * nsPerMs)}`;

/** Sentences that follow "nothing was found". */
export async function whyNothing(reads: TraceReads, query: Query, nowMs: number): Promise<string[]> {
  const unknown: string[] = [];
  for (const name of namesIn(query.traces).slice(0, namesMax)) {
    const message = await unknownName(reads, name, { lastMs: query.lastMs ?? hourMs, nowMs });
    if (message !== null) unknown.push(message);
  }
  if (unknown.length > 0) return unknown;
  const apart = onDifferentSpans(query);
  return [
    ...(apart === null ? [] : [`Conditions side by side had to hold for one span. For different spans, ask: ${apart}`]),
    `Add a longer time, such as last:${query.lastMs === null ? '7d' : '30d'}, or leave out a condition.`,
  ];
}

export interface AskedName {
  readonly word: 'service' | AgentKeyword;
  readonly text: string;
}

/** null: there is such a name, or nobody knows. */
export async function unknownName(
  reads: TraceReads,
  { word, text }: AskedName,
  time: { readonly lastMs: number; readonly nowMs: number },
): Promise<string | null> {
  const { names, isAll } = await (word === 'service' ? servicesIn(reads, time) : namesOfCalls(reads, word, time));
  if (names.includes(text)) return null;
  const near = nearOf(text, names);
  if (near === undefined && !isAll) return null;
  const missing = `${isAll ? `In ${timeOf(time)}, there is no` : 'Not found so far:'} ${word} ${quoted(text)}.`;
  if (near !== undefined) return `${missing} Did you mean ${word}:${quoted(near)}?`;
  const others = `${names.slice(0, listedMax).map(quoted).join(', ')}${names.length > listedMax ? ' and others' : ''}`;
  return names.length === 0 ? missing : `${missing} There are ${others}.`;
}

interface KnownNames {
  readonly names: readonly string[];
  readonly isAll: boolean;
}
type Time = Parameters<typeof unknownName>[2];

async function servicesIn({ statistics }: TraceReads, { lastMs, nowMs }: Time): Promise<KnownNames> {
  const { result } = await statistics.callRates(null, createSingleStep(nowMs - lastMs, nowMs), byService);
  return { names: result.series.map(({ name }) => name), isAll: result.summarisedFrom === null && !result.more };
}

async function namesOfCalls({ searches }: TraceReads, by: AgentKeyword, { lastMs, nowMs }: Time): Promise<KnownNames> {
  const asked = { calls: allCalls, steps: createSingleStep(nowMs - lastMs, nowMs), by, estimateCost: () => null };
  const { usage, searchedToNs, hasMore } = await searches.usage(asked, null);
  return {
    names: [...new Set(usage.flatMap(({ value }) => value ?? []))],
    isAll: searchedToNs === null && !hasMore,
  };
}

/** Long ids are often cut. */
const nearOf = (text: string, known: readonly string[]): string | undefined =>
  (text.length >= 3 ? known.find((one) => one.startsWith(text)) : undefined) ?? findNearestName(text, known);

/** Names that a trace must have. */
function namesIn(query: TraceCondition): AskedName[] {
  if (query.kind === 'some') return namesOf(query.spans);
  return query.kind === 'and' ? query.of.flatMap(namesIn) : [];
}

function namesOf(spans: SpanCondition): AskedName[] {
  const word = findAgentKeyword(spans);
  if (word !== null) return word.test.kind === 'equals' ? [{ word: word.keyword, text: word.test.text }] : [];
  if (spans.kind === 'service' && spans.test.kind === 'equals') return [{ word: 'service', text: spans.test.text }];
  return spans.kind === 'and' ? spans.of.flatMap(namesOf) : [];
}

/** The same query with each condition on a span of its own; null: it is so already. */
function onDifferentSpans({ traces, lastMs }: Query): string | null {
  const parts = traces.kind === 'and' ? traces.of : [traces];
  const of = parts.flatMap((part): readonly TraceCondition[] =>
    part.kind === 'some' && part.spans.kind === 'and' && part.spans.of.length > 1
      ? part.spans.of.map((spans) => ({ kind: 'some', spans }))
      : [part],
  );
  return of.length === parts.length ? null : formatQuery({ traces: { kind: 'and', of }, lastMs });
}
