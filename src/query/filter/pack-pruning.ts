/**
 * Rules out whole packs by the value filters and number ranges of their scan indexes. Like pruning.ts, it has false
 * positives, but never false negatives (rules S1 and P8 in docs/protocol.md).
 */
import { eventNameKey } from '../../otlp/constants.ts';
import { listMapNames } from '../../otlp/map-entries.ts';
import {
  getFilterSection,
  hashNumber,
  hashString,
  mayContainHash,
  mayHaveNumberIn,
} from '../../store/segments/pack-values.ts';
import { numberRangesSection, type SectionId } from '../../store/segments/scan-index-format.ts';
import type { SpanCondition, ValueTest } from '../language/query.ts';
import { parseDecimal } from './value-predicates.ts';

export interface PackPruner {
  /** The distinct sections that `mayMatch` needs. */
  readonly sections: readonly SectionId[];
  /** `getSection` returns null if a section is unavailable. */
  readonly mayMatch: (getSection: (id: SectionId) => Uint8Array | null) => boolean;
}

/** Returns null if the condition cannot rule out any pack. */
export function compilePackPruner(condition: SpanCondition): PackPruner | null {
  if (condition.kind === 'predicate') return compilePackPruner(condition.operands);
  if (condition.kind === 'and' || condition.kind === 'or')
    return combinePruners(condition.operands.map(compilePackPruner), condition.kind);
  // The index has neither the names of events, nor the entries of a body that is a JSON string.
  if (condition.kind !== 'attribute' || condition.key === eventNameKey || condition.entry !== undefined) return null;
  return compileValuePruner(condition.key, condition.test);
}

function combinePruners(operands: readonly (PackPruner | null)[], operator: 'and' | 'or'): PackPruner | null {
  const pruners = operands.filter((pruner) => pruner !== null);
  if (pruners.length === 0 || (operator === 'or' && pruners.length < operands.length)) return null;
  return {
    sections: [...new Set(pruners.flatMap(({ sections }) => sections))],
    mayMatch: (getSection) =>
      operator === 'and'
        ? pruners.every(({ mayMatch }) => mayMatch(getSection))
        : pruners.some(({ mayMatch }) => mayMatch(getSection)),
  };
}

function compileValuePruner(key: string | null, test: ValueTest): PackPruner | null {
  if (test.kind === 'compare') {
    const bound = Number(test.value);
    const range = test.operator.startsWith('<') ? { min: -Infinity, max: bound } : { min: bound, max: Infinity };
    // The numbers in a map are in the range of its attribute.
    const keyHashes = key === null ? [null] : [key, ...listMapNames(key)].map((name) => hashString(Buffer.from(name)));
    return testSection(numberRangesSection, (ranges) => keyHashes.some((hash) => mayHaveNumberIn(ranges, hash, range)));
  }
  if (test.kind !== 'equals') return null;
  const { text, isString } = test;
  // Booleans are not in the filter.
  if (!isString && (text === 'true' || text === 'false')) return null;
  const number = isString ? Number.NaN : parseDecimal(text);
  const hashes = [hashString(Buffer.from(text)), ...(Number.isNaN(number) ? [] : [hashNumber(number)])];
  const probes = hashes.map((hash) => testSection(getFilterSection(hash), (shard) => mayContainHash(shard, hash)));
  return combinePruners(probes, 'or');
}

const testSection = (id: SectionId, mayMatch: (section: Uint8Array) => boolean): PackPruner => ({
  sections: [id],
  mayMatch(getSection) {
    const section = getSection(id);
    return section === null || mayMatch(section);
  },
});
