/**
 * Finds the traces that the cells may misjudge in a deletion, because a failover has stored a span in several of them.
 * Each copy is then joined to only some of the span's log records, and no placeholder reveals that.
 *
 * A record can only make a test true (rule S6 in docs/protocol.md), which leaves two errors. A copy matches although a
 * record in another cell meets a negated test. Or no copy matches, because each meets only some of the required tests.
 * The cost follows the number of matches and the most selective test, not the size of the cells.
 */
import { limits } from '../../common/limits.ts';
import { findAgentKeyword } from '../../query/language/agent-keywords.ts';
import { everySpan, type SpanCondition } from '../../query/language/query.ts';
import { toRecordCondition } from '../../query/language/record-condition.ts';
import { formatCondition } from './cell-conditions.ts';

/** Searches all cells in the time range of the deletion. */
type SearchTraces = (
  where: string,
) => AsyncGenerator<{ readonly cell: string; readonly traceIds: readonly string[] }, void, void>;

/** For each trace, a cell in which a search has found it. */
type CellsByTrace = ReadonlyMap<string, string>;

/** A generator that yields whenever a cell has responded. */
type Progress<Result> = AsyncGenerator<void, Result, void>;

const maxRacedSearches = 4;
const charactersPerTraceId = 'trace: or '.length + 32;

export const canDuplicatesChangeMatches = (condition: SpanCondition): boolean =>
  listRecordTests(condition, true).length > 0 || countRequiredTests(condition) > 1;

/** Returns the traces that must be evaluated as a whole. `matches` are those that the cells have selected. */
export async function* findDisputedTraces(
  condition: SpanCondition,
  matches: CellsByTrace,
  search: SearchTraces,
): Progress<string[]> {
  const selectCopies = (tests: SpanCondition[]): SpanCondition => ({
    kind: 'and',
    operands: [relaxRecordTests(condition, null) ?? [], { kind: 'or' as const, operands: tests }].flat(),
  });
  const negatedTests = listRecordTests(condition, true);
  const falseMatches =
    negatedTests.length === 0 ? [] : yield* findInOtherCells(matches, selectCopies(negatedTests), search);
  const testCount = countRequiredTests(condition);
  if (testCount < 2) return falseMatches;
  const variants = Array.from(
    { length: Math.min(testCount, maxRacedSearches) },
    (_, n) => relaxRecordTests(condition, n) ?? everySpan,
  );
  const nearMatches = yield* findSmallestResult(variants, search);
  for (const traceId of matches.keys()) nearMatches.delete(traceId);
  return [
    ...falseMatches,
    ...(yield* findInOtherCells(nearMatches, selectCopies(listRecordTests(condition, false)), search)),
  ];
}

async function* findInOtherCells(
  traces: CellsByTrace,
  condition: SpanCondition,
  search: SearchTraces,
): Progress<string[]> {
  const halfQuery = limits.queryCharactersMax / 2;
  // Without the condition, more traces are disputed, which is safe. It is measured as JSON, to fit in the request body.
  const filters = Buffer.byteLength(JSON.stringify(formatCondition(condition))) < halfQuery / 2 ? [condition] : [];
  const batchSize = Math.floor(halfQuery / charactersPerTraceId);
  const ids = Array.from(traces.keys(), (id): SpanCondition => ({ kind: 'trace-id', id }));
  const foundIds = new Set<string>();
  for (let offset = 0; offset < ids.length; offset += batchSize) {
    const batch: SpanCondition = { kind: 'or', operands: ids.slice(offset, offset + batchSize) };
    for await (const { cell, traceIds } of search(formatCondition({ kind: 'and', operands: [batch, ...filters] }))) {
      for (const traceId of traceIds) if (traces.get(traceId) !== cell) foundIds.add(traceId);
      yield;
    }
  }
  return [...foundIds];
}

/** Always advances the search that has found the fewest traces, until one is complete. */
async function* findSmallestResult(
  conditions: readonly SpanCondition[],
  search: SearchTraces,
): Progress<Map<string, string>> {
  const searches = Array.from(new Set(conditions.map(formatCondition)), (where) => ({
    pages: search(where),
    traces: new Map<string, string>(),
  }));
  try {
    for (;;) {
      const { pages, traces } = searches.reduce((a, b) => (b.traces.size < a.traces.size ? b : a));
      const { done, value } = await pages.next();
      if (done === true) return traces;
      for (const traceId of value.traceIds) traces.set(traceId, value.cell);
      yield;
    }
  } finally {
    await Promise.all(searches.map(({ pages }) => pages.return()));
  }
}

type Junction = Extract<SpanCondition, { readonly operands: readonly unknown[] }>;

/** An agent keyword counts as one test, because its expansion can exceed the limits of a query. */
const asJunction = (condition: SpanCondition): Junction | null =>
  (condition.kind === 'and' || condition.kind === 'or') && findAgentKeyword(condition) === null ? condition : null;

/** Lists the tests that a log record can meet: either the negated ones, or the others. */
function listRecordTests(condition: SpanCondition, isNegated: boolean): SpanCondition[] {
  if (condition.kind === 'not') return listRecordTests(condition.operands, !isNegated);
  const junction = asJunction(condition);
  if (junction !== null) return junction.operands.flatMap((operand) => listRecordTests(operand, isNegated));
  return isNegated || toRecordCondition(condition) === null ? [] : [condition];
}

/** Returns the largest number of log records that a match can require. */
function countRequiredTests(condition: SpanCondition, isNegated = false): number {
  if (condition.kind === 'not') return countRequiredTests(condition.operands, !isNegated);
  const junction = asJunction(condition);
  if (junction === null) return listRecordTests(condition, isNegated).length;
  const counts = junction.operands.map((operand) => countRequiredTests(operand, isNegated));
  return (junction.kind === 'and') === isNegated ? Math.max(0, ...counts) : counts.reduce((a, b) => a + b, 0);
}

/**
 * Weakens a condition, so that a span that meets it with all its records meets the result with at most one of them.
 * `variant` selects the record test that each conjunction keeps, and null keeps none. Returns null for "every span".
 */
export function relaxRecordTests(
  condition: SpanCondition,
  variant: number | null,
  isNegated = false,
): SpanCondition | null {
  if (condition.kind === 'not') return relaxRecordTests(condition.operands, variant, !isNegated);
  const junction = asJunction(condition);
  if (junction === null) {
    if (toRecordCondition(condition) !== null && (isNegated || variant === null)) return null;
    return isNegated ? { kind: 'not', operands: condition } : condition;
  }
  const isDisjunction = (junction.kind === 'and') === isNegated;
  const candidates = junction.operands.filter((operand) => countRequiredTests(operand, isNegated) > 0);
  const keptOperand = candidates[(variant ?? 0) % candidates.length];
  const operands = junction.operands.flatMap(
    (operand) => relaxRecordTests(operand, isDisjunction || operand === keptOperand ? variant : null, isNegated) ?? [],
  );
  if (isDisjunction) return operands.length < junction.operands.length ? null : { kind: 'or', operands };
  return operands.length === 0 ? null : { kind: 'and', operands };
}
