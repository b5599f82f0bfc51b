/**
 * Rules out a whole run by its filters and number ranges. Like filter/pruning.ts, it has false positives, but never
 * false negatives (rules S1 and P8 in docs/protocol.md).
 */
import { eventNameKey } from '../../otlp/constants.ts';
import { listMapNames } from '../../otlp/map-entries.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import { hashNumber, hashString, hashWords } from '../../store/runs/run-value-filter.ts';
import { mayHaveNumberIn } from '../../store/runs/run-values.ts';
import { runColumns } from '../../store/segments/run-columns.ts';
import { parseDecimal } from '../filter/value-predicates.ts';
import type { SpanCondition, ValueTest } from '../language/query.ts';
import { flattenOperands } from './class-test.ts';
import type { RunReader } from './run-batch.ts';

/** Returns false if no span that the index covers meets the condition. */
export type RunPruner = (run: RunReader) => WaitingJob<boolean>;

/** Returns null if the condition cannot rule out any run. */
export function compileRunPruner(condition: SpanCondition): RunPruner | null {
  if (condition.kind === 'predicate') return compileRunPruner(condition.operands);
  if (condition.kind === 'and' || condition.kind === 'or')
    return combinePruners(flattenOperands(condition.operands, condition.kind).map(compileRunPruner), condition.kind);
  if (condition.kind === 'span-id') {
    const id = Buffer.from(condition.id, 'hex');
    return (run) => run.mayHaveHash(runColumns.spanIdFilter, hashWords(id.readInt32LE(0), id.readInt32LE(4)));
  }
  // The filter has neither the names of events, nor the entries of a body that is a JSON string.
  if (condition.kind !== 'attribute' || condition.key === eventNameKey || condition.entry !== undefined) return null;
  return compileValuePruner(condition.key, condition.test);
}

function combinePruners(operands: readonly (RunPruner | null)[], operator: 'and' | 'or'): RunPruner | null {
  const pruners = operands.filter((pruner) => pruner !== null);
  if (pruners.length === 0 || (operator === 'or' && pruners.length < operands.length)) return null;
  const decisive = operator === 'or';
  return function* (run) {
    for (const mayMatch of pruners) if ((yield* mayMatch(run)) === decisive) return decisive;
    return !decisive;
  };
}

function compileValuePruner(key: string | null, test: ValueTest): RunPruner | null {
  if (test.kind === 'compare') {
    const bound = Number(test.value);
    const range = test.operator.startsWith('<') ? { min: -Infinity, max: bound } : { min: bound, max: Infinity };
    // The numbers in a map are in the range of its attribute.
    const keyHashes = key === null ? [null] : [key, ...listMapNames(key)].map((name) => hashString(Buffer.from(name)));
    return function* (run) {
      const ranges = yield* run.readRunSection(runColumns.numberRanges);
      return ranges === null || keyHashes.some((hash) => mayHaveNumberIn(ranges, hash, range));
    };
  }
  if (test.kind !== 'equals') return null;
  const { text, isString } = test;
  // Booleans are not in the filter.
  if (!isString && (text === 'true' || text === 'false')) return null;
  const number = isString ? Number.NaN : parseDecimal(text);
  const hashes = [hashString(Buffer.from(text)), ...(Number.isNaN(number) ? [] : [hashNumber(number)])];
  return combinePruners(
    hashes.map((hash) => (run) => run.mayHaveHash(runColumns.valueFilter, hash)),
    'or',
  );
}
