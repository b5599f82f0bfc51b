/**
 * Checks the condition of a deletion against the stored data, where a search can only warn: a doubt either proves to be
 * harmless, or keeps the deletion from succeeding.
 */
import type { DeletionGap } from '../../common/api-types.ts';
import { badRequest } from '../../common/errors.ts';
import { canEqualNonString } from '../../query/filter/value-predicates.ts';
import { compileStringTest } from '../../query/filter/string-predicates.ts';
import { formatSpanQuery } from '../../query/language/format-query.ts';
import { listPatternIntegers, mayMatchAlphabet } from '../../query/language/pattern.ts';
import {
  combineOperands,
  everySpan,
  type LeafCondition,
  matchAttribute,
  negateIf,
  type SpanCondition,
  type TraceCondition,
} from '../../query/language/query.ts';
import { includePlaceholderSpans } from '../../query/language/record-condition.ts';
import { allTime } from '../../query/time/time-range.ts';
import { createGap } from './gaps.ts';
import { type DeletionCriteria, type DeletionSearchService, findExampleTraces } from './traces-to-delete.ts';

/** A test is positive if it can select a trace by passing. */
interface SignedTest {
  readonly test: LeafCondition;
  readonly isPositive: boolean;
}

export function listSignedTests(condition: TraceCondition | SpanCondition, isPositive = true): SignedTest[] {
  if ('spans' in condition) return listSignedTests(condition.spans, isPositive !== (condition.kind === 'none'));
  if (!('operands' in condition)) return [{ test: condition, isPositive }];
  return [condition.operands]
    .flat()
    .flatMap((operand) => listSignedTests(operand, isPositive !== (condition.kind === 'not')));
}

/** Selects the spans that a test of strings ignores, although their number or boolean may read the same. */
interface TypeProbe {
  readonly key: string;
  readonly spans: SpanCondition;
  /** The values to test without quotes instead, or null if they cannot be listed. */
  readonly values: readonly string[] | null;
}

const matchAnyType = (key: string, texts: readonly string[]): SpanCondition =>
  combineOperands(
    'or',
    texts.map((text) => matchAttribute(key, { kind: 'equals', text, isString: false })),
  );

export const listTypeProbes = (traces: TraceCondition): TypeProbe[] =>
  listSignedTests(traces).flatMap(({ test: condition }): TypeProbe[] => {
    if (condition.kind !== 'attribute' || condition.key === null) return [];
    const { key, test } = condition;
    const toProbe = (operands: readonly SpanCondition[], values: TypeProbe['values']): TypeProbe[] => {
      const lacksString = negateIf(true, matchAttribute(key, { kind: 'prefix', text: '' }));
      const spans: SpanCondition = { kind: 'and', operands: [combineOperands('or', operands), lacksString] };
      return operands.length === 0 ? [] : [{ key, spans, values }];
    };
    if (test.kind === 'equals')
      return test.isString && canEqualNonString(test.text)
        ? toProbe([matchAnyType(key, [test.text])], [test.text])
        : [];
    if (test.kind !== 'pattern') return [];
    const matches = compileStringTest(test);
    const booleans = ['true', 'false'].filter((text) => matches(Buffer.from(text), 0, text.length));
    const numbers = mayMatchAlphabet(test.pattern, '-.0123456789')
      ? (['<', '>='] as const).map((operator) => matchAttribute(key, { kind: 'compare', operator, value: 0 }))
      : [];
    return toProbe(
      [...numbers, ...booleans.map((text) => matchAnyType(key, [text]))],
      numbers.length === 0 ? booleans : listPatternIntegers(test.pattern),
    );
  });

/** Rejects with `bad-request` if a pattern or a quoted value tests an attribute that holds numbers or booleans. */
export async function rejectTypeMismatches(
  searches: DeletionSearchService,
  { query, time }: DeletionCriteria,
  signal: AbortSignal,
): Promise<void> {
  for (const { key, spans, values } of listTypeProbes(query.traces)) {
    const [traceId] = await findExampleTraces(searches, { traces: { kind: 'some', spans }, time }, signal);
    if (traceId === undefined) continue;
    const advice =
      values === null
        ? `use unquoted values, a comparison such as ${key}>=4700, or a prefix such as ${key}=47*`
        : `write ${formatSpanQuery(matchAnyType(key, values))}`;
    throw badRequest(
      `nothing was deleted, because a pattern or a quoted value matches only strings, but ${key} holds a number or a boolean in trace ${traceId}: ${advice}`,
    );
  }
}

/**
 * `listWarnings` returns why the settings admit no data that meets a condition, as for a misspelled service. Such a
 * warning is harmless if the data was stored under earlier settings. Otherwise this resolves with a gap, or rejects with
 * `bad-request` if the test is negated, because it would then exclude nothing.
 */
export async function findAbsentSourceGaps(
  searches: DeletionSearchService,
  { query }: DeletionCriteria,
  listWarnings: (traces: TraceCondition) => readonly string[],
  signal: AbortSignal,
): Promise<DeletionGap[]> {
  const gaps: DeletionGap[] = [];
  const checkedWarnings = new Set<string>();
  for (const { test, isPositive } of [{ test: everySpan, isPositive: true }, ...listSignedTests(query.traces)]) {
    // The warning about an attribute does not depend on its value.
    const spans: SpanCondition = test.kind === 'attribute' ? { ...test, test: { kind: 'exists' } } : test;
    const warning = listWarnings({ kind: 'some', spans }).find((text) => !checkedWarnings.has(`${isPositive} ${text}`));
    if (warning === undefined) continue;
    checkedWarnings.add(`${isPositive} ${warning}`);
    // This warning is about the tenant, and every test repeats it.
    if (test === everySpan) checkedWarnings.add(`false ${warning}`);
    const traces = includePlaceholderSpans({ kind: 'some', spans });
    if ((await findExampleTraces(searches, { traces, time: allTime }, signal)).length > 0) continue;
    if (!isPositive) throw badRequest(`nothing was deleted, because a negated test would exclude no trace. ${warning}`);
    gaps.push(createGap('absent-source', [], `${warning} No such data is stored, so check the condition.`));
  }
  return gaps;
}
