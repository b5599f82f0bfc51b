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
import { listSignedTests } from './condition-checks.ts';
import { createGap } from './gaps.ts';
import { type DeletionCriteria, type DeletionSearchService, findExampleTraces } from './traces-to-delete.ts';

/** A longer key or value is shortened, which keeps the pattern within its size limit. */
const maxLiteralLength = 64;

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

/** Finds the spans that have `key` inside a JSON string. */
export interface JsonProbe {
  readonly key: string;
  /** False if the string may be in any attribute. */
  readonly hasHolder: boolean;
  /** Selects the spans in which the key has any value. If there are none, a long list of values costs one search. */
  readonly anyValue: SpanCondition;
  /** One condition for each test of the key. */
  readonly tests: readonly SpanCondition[];
}

export function listJsonProbes(condition: TraceCondition): JsonProbe[] {
  const positiveTests = listSignedTests(condition).flatMap(({ test, isPositive }) =>
    isPositive && test.kind === 'attribute' && test.key !== null ? [{ key: test.key, test: test.test }] : [],
  );
  return [...Map.groupBy(positiveTests, ({ key }) => key)].flatMap(([key, attributeTests]) => {
    const toProbe = (
      members: readonly (readonly [string | null, string])[],
      tests: readonly ValueTest[],
    ): JsonProbe[] => {
      const matchMembers = (test: ValueTest): SpanCondition => ({
        kind: 'or',
        operands: members.map(([holder, name]) => ({
          kind: 'attribute',
          key: holder,
          test: { kind: 'pattern', pattern: buildMemberPattern(name, test) },
        })),
      });
      if (members.length === 0 || tests.length === 0) return [];
      const hasHolder = members.every(([holder]) => holder !== null);
      return [{ key, hasHolder, anyValue: matchMembers({ kind: 'exists' }), tests: tests.map(matchMembers) }];
    };
    const lastPart = key.slice(key.lastIndexOf('.') + 1);
    // The rest of the name is either one member, or a path through nested objects.
    const inHolders = listMapNames(key).flatMap((holder) =>
      Array.from(new Set([key.slice(holder.length + 1), lastPart]), (name) => [holder, name] as const),
    );
    const tests = attributeTests.map(({ test }) => test);
    const equalities = tests.filter(({ kind }) => kind === 'equals');
    return [...toProbe(inHolders, tests), ...toProbe([[null, key]], equalities)];
  });
}

export function createJsonStringGap(key: string, spans: SpanCondition, traceId: string): DeletionGap {
  const message = `${key} also occurs inside a JSON string, which the condition does not read, for example in trace ${traceId}. To select such traces, use: ${formatSpanQuery(spans)}`;
  return createGap('json-string', [key], message);
}

/** Resolves with a gap for each key that is in a JSON string of a trace that the deletion does not select. */
export async function findJsonStringGaps(
  searches: DeletionSearchService,
  { query, time }: DeletionCriteria,
  signal: AbortSignal,
): Promise<DeletionGap[]> {
  const findTrace = async ({ hasHolder }: JsonProbe, spans: SpanCondition): Promise<string | undefined> => {
    const traces: TraceCondition = { kind: 'and', operands: [{ kind: 'some', spans }, negateQuery(query.traces)] };
    if (hasHolder) return (await findExampleTraces(searches, { traces, time }, signal))[0];
    // No index narrows a search of all attributes, so it covers only the newest spans.
    const request = { query: { traces, lastMs: null }, time, limit: 1, after: null, timeBudgetMs: limits.searchWorkMs };
    signal.throwIfAborted();
    return (await searches.readPage(request, null)).traces[0]?.traceId;
  };
  const gaps = new Map<string, DeletionGap>();
  for (const probe of listJsonProbes(query.traces)) {
    if (gaps.has(probe.key)) continue;
    if (probe.tests.length > 1 && (await findTrace(probe, probe.anyValue)) === undefined) continue;
    for (const spans of probe.tests) {
      const traceId = await findTrace(probe, spans);
      if (traceId === undefined) continue;
      gaps.set(probe.key, createJsonStringGap(probe.key, spans, traceId));
      break;
    }
  }
  return [...gaps.values()];
}
