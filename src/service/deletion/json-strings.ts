/**
 * A condition reaches into maps, but not into JSON that is stored as a string. These searches find the traces that a
 * deletion would miss for that reason, so that it reports them instead of claiming that nothing matches.
 */
import type { DeletionGap } from '../../common/api-types.ts';
import { limits } from '../../common/limits.ts';
import { listMapNames } from '../../otlp/map-entries.ts';
import { formatSpanQuery } from '../../query/language/format-query.ts';
import { negateQuery } from '../../query/language/query-rewrites.ts';
import type { SpanCondition, TraceCondition, ValueTest } from '../../query/language/query.ts';
import { createGap } from './gaps.ts';
import { type DeletionCriteria, type DeletionSearchService, readSearchPages } from './traces-to-delete.ts';

type AttributeTest = Extract<SpanCondition, { kind: 'attribute' }> & { readonly key: string };

/** Each of them costs up to two searches. */
const maxTests = 8;
/** A longer key or value is shortened, which keeps the pattern within its size limit. */
const maxLiteralLength = 64;

/** Lists the tests that can select a trace by passing. */
function listPositiveTests(condition: TraceCondition | SpanCondition, isNegated = false): AttributeTest[] {
  if ('spans' in condition) return listPositiveTests(condition.spans, isNegated !== (condition.kind === 'none'));
  if ('operands' in condition)
    return [condition.operands]
      .flat()
      .flatMap((operand) => listPositiveTests(operand, isNegated !== (condition.kind === 'not')));
  return condition.kind === 'attribute' && condition.key !== null && !isNegated
    ? [{ ...condition, key: condition.key }]
    : [];
}

const escapeLiteral = (text: string): string =>
  JSON.stringify(text.slice(0, maxLiteralLength).toWellFormed())
    .slice(1, -1)
    .replaceAll(/[\\^$.*+?()[\]{}|]/g, String.raw`\$&`);

/** Matches a member of a JSON object, also if the JSON is inside another JSON string. */
function buildMemberPattern(name: string, test: ValueTest): string {
  const member = String.raw`"${escapeLiteral(name)}${name.length > maxLiteralLength ? '[^"]*' : String.raw`\\?`}"\s*:`;
  if (test.kind !== 'equals' && test.kind !== 'prefix') return member;
  const isWhole = test.kind === 'equals' && test.text.length <= maxLiteralLength;
  return String.raw`${member}\s*(\[([^\]]*,)?\s*)?\\?"?${escapeLiteral(test.text)}${isWhole ? String.raw`[\\"\s,}\]]` : ''}`;
}

/** Selects the spans that have `key` inside a JSON string. */
export interface JsonProbe {
  readonly key: string;
  readonly spans: SpanCondition;
  /** False if the string may be in any attribute. */
  readonly hasHolder: boolean;
}

export const listJsonProbes = (condition: TraceCondition): JsonProbe[] =>
  listPositiveTests(condition)
    .slice(0, maxTests)
    .flatMap(({ key, test }): JsonProbe[] => {
      const matchMember = (holder: string | null, name: string): SpanCondition => ({
        kind: 'attribute',
        key: holder,
        test: { kind: 'pattern', pattern: buildMemberPattern(name, test) },
      });
      const lastPart = key.slice(key.lastIndexOf('.') + 1);
      // The rest of the name is either one member, or a path through nested objects.
      const inHolders = listMapNames(key).flatMap((holder) =>
        Array.from(new Set([key.slice(holder.length + 1), lastPart]), (name) => matchMember(holder, name)),
      );
      const toProbe = (operands: SpanCondition[], hasHolder: boolean): JsonProbe[] =>
        operands.length === 0 ? [] : [{ key, spans: { kind: 'or', operands }, hasHolder }];
      return [...toProbe(inHolders, true), ...toProbe(test.kind === 'equals' ? [matchMember(null, key)] : [], false)];
    });

export function createJsonStringGap({ key, spans }: JsonProbe, traceId: string): DeletionGap {
  const message = `${key} also occurs inside a JSON string, which the condition does not read, for example in trace ${traceId}. To select such traces, use: ${formatSpanQuery(spans)}`;
  return createGap('json-string', [key], message);
}

/** Resolves with a gap for each test whose key is in a JSON string of a trace that the deletion does not select. */
export async function findJsonStringGaps(
  searches: DeletionSearchService,
  { query, time }: DeletionCriteria,
  signal: AbortSignal,
): Promise<DeletionGap[]> {
  const toCriteria = (spans: SpanCondition): DeletionCriteria => {
    const operands = [{ kind: 'some', spans } as const, negateQuery(query.traces)];
    return { query: { traces: { kind: 'and', operands }, lastMs: null }, time };
  };
  const findTrace = async (spans: SpanCondition): Promise<string | undefined> => {
    for await (const { traces } of readSearchPages(searches, toCriteria(spans), signal, { limit: 1 }))
      if (traces.length > 0) return traces[0]?.traceId;
    return undefined;
  };
  // No index narrows a search of all attributes, so it covers only the newest spans.
  const findRecentTrace = async (spans: SpanCondition): Promise<string | undefined> => {
    const request = { ...toCriteria(spans), limit: 1, after: null, timeBudgetMs: limits.searchWorkMs };
    return (await searches.readPage(request, null)).traces[0]?.traceId;
  };
  const gaps = new Map<string, DeletionGap>();
  for (const probe of listJsonProbes(query.traces)) {
    if (gaps.has(probe.key)) continue;
    const traceId = await (probe.hasHolder ? findTrace : findRecentTrace)(probe.spans);
    if (traceId !== undefined) gaps.set(probe.key, createJsonStringGap(probe, traceId));
  }
  return [...gaps.values()];
}
