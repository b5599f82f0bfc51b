/**
 * Evaluates a condition on the columns of a segment, without assembling its spans. Each distinct value is tested once,
 * by the same matcher that tests whole spans. The result for a span is `no`, `yes`, or `maybe` if the columns cannot
 * decide; `no` and `yes` are always correct (rule S1 in docs/protocol.md).
 */
import { KiB } from '../../common/units.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import { isRecordScope, withoutRecordMarker } from '../../otlp/logs/stored-record.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { WaitingJob } from '../../platform/waiting-job.ts';
import { computeFingerprint } from '../../store/blocks/fingerprint.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { FieldBuffer } from '../../store/packs/field-buffer.ts';
import { mayContainSubstring, mayHoldAttribute, type PackColumn } from '../../store/packs/pack-column.ts';
import { scopeLevel, verbatimLevel } from '../../store/packs/pack-constants.ts';
import { defineClassColumn, mergeProjections, type SpanProjection } from '../../store/segments/class-column.ts';
import { defineTextColumn, durationColumn, readScopes, traceColumn } from '../../store/segments/columns.ts';
import type { SegmentReader } from '../../store/segments/segment.ts';
import { combineOperands, everySpan, type LeafCondition, type SpanCondition } from '../language/query.ts';
import { ClassEvaluator } from './class-evaluator.ts';
import { getConditionHandler, type ResidualPredicate } from './condition-kinds.ts';
import {
  combineVerdicts,
  expandClassVerdicts,
  expandValueVerdicts,
  maybe,
  negateVerdicts,
  no,
  type SlotVerdicts,
  yes,
} from './slot-verdicts.ts';
import { compileSpanCondition, type ScopeMatcher } from './span-matcher.ts';
import { SubstringFinder } from './substring-finder.ts';
import { applyComparison } from './value-predicates.ts';

/** Computes a verdict for each span of a segment. Throws like `SegmentReader.read`. */
export type SegmentSelector = (reader: SegmentReader) => WaitingJob<SlotVerdicts>;

/** Low, because matching a pattern can be slow even for a single value. */
const testsPerYield = 32;

/** Throws a PatternError if the condition has an invalid or oversized pattern. */
export function compileSegmentSelector(condition: SpanCondition): SegmentSelector {
  const projection = findProjection(condition);
  if (projection !== null) return compileClassTest(condition, projection);
  switch (condition.kind) {
    case 'and':
    case 'or': {
      // Operands that read the same fields are tested together, in one pass over the slots.
      const groups = Map.groupBy(flattenOperands(condition.operands, condition.kind), (operand) => {
        const operandProjection = findProjection(operand);
        return operandProjection === null ? operand : JSON.stringify(operandProjection);
      });
      const operands = Array.from(groups, ([key, group]) =>
        typeof key === 'string' ? combineOperands(condition.kind, group) : key,
      );
      // Scopes come first, because they can decide a whole segment without reading a column.
      const sorted = operands.toSorted((a, b) => Number(readsOnlyScopes(b)) - Number(readsOnlyScopes(a)));
      return combineSelectors(sorted.map(compileSegmentSelector), condition.kind);
    }
    case 'not': {
      const select = compileSegmentSelector(condition.operands);
      return function* (reader) {
        return negateVerdicts(yield* select(reader));
      };
    }
    case 'predicate': {
      const selectCandidates = compileSegmentSelector(condition.operands);
      if (condition.projection === undefined) return withoutCertainty(selectCandidates);
      return combineSelectors([selectCandidates, compileSegmentSelector({ ...condition, operands: everySpan })], 'and');
    }
    default:
      return compileLeaf(condition);
  }
}

/** Selects the spans whose scope passes a test. */
export function compileScopeSelector(allowsScope: (scope: BlockScope) => boolean): SegmentSelector {
  const isAllowed = memoizeByScope(allowsScope);
  const classColumn = defineClassColumn({});
  return function* (reader) {
    const scopes = yield* readScopes(reader);
    const scopeVerdicts = scopes.map((scope) => (isAllowed(scope) ? yes : no));
    if (!scopeVerdicts.includes(yes)) return no;
    if (!scopeVerdicts.includes(no)) return yes;
    const classes = yield* reader.read(classColumn);
    return expandClassVerdicts(
      classes,
      Uint8Array.from(classes.scopeNumbers, (scope) => scopeVerdicts[scope] as number),
    );
  };
}

/** Whether the columns decide the condition for all spans. */
export function isDecidedByColumns(condition: SpanCondition): boolean {
  if (condition.kind === 'predicate')
    return condition.projection !== undefined && isDecidedByColumns(condition.operands);
  if (condition.kind === 'not') return isDecidedByColumns(condition.operands);
  if ('operands' in condition) return condition.operands.every(isDecidedByColumns);
  return condition.kind !== 'text' && !hasPrefixLimit(condition);
}

export function combineSelectors(selectors: readonly SegmentSelector[], operator: 'and' | 'or'): SegmentSelector {
  const [identity, shortCircuit] = operator === 'and' ? [yes, no] : [no, yes];
  return function* (reader) {
    let verdicts: SlotVerdicts = identity;
    for (const select of selectors) {
      verdicts = combineVerdicts(verdicts, yield* select(reader), operator);
      if (verdicts === shortCircuit) break;
      // Each operand can iterate over all slots, and a query can have over a thousand operands.
      yield;
    }
    return verdicts;
  };
}

/** Turns `yes` into `maybe`. */
const withoutCertainty = (select: SegmentSelector): SegmentSelector =>
  function* (reader) {
    return combineVerdicts(yield* select(reader), maybe, 'and');
  };

function flattenOperands(operands: readonly SpanCondition[], kind: 'and' | 'or'): SpanCondition[] {
  const [flattened, stack] = [[] as SpanCondition[], operands.toReversed()];
  for (let operand = stack.pop(); operand !== undefined; operand = stack.pop())
    if (operand.kind === kind) stack.push(...operand.operands.toReversed());
    else flattened.push(operand);
  return flattened;
}

/**
 * A pattern with a prefix limit tests only the start of a long value, and calls `onUndecided` if that is not enough.
 * Because of this side effect, it must run only on the spans that a scan visits, not on every value of a column.
 */
const hasPrefixLimit = (condition: LeafCondition): boolean =>
  'test' in condition && condition.test.kind === 'pattern' && condition.test.prefixLimit !== undefined;

const scopeProjection = mergeProjections([]);
const projections = new WeakMap<SpanCondition, Required<SpanProjection> | null>();

/**
 * Returns the fields that decide a condition, if one class column suffices. Operands that read different fields are
 * tested separately, because the classes of their combination would multiply, and no other query would share them.
 */
function findProjection(condition: SpanCondition): Required<SpanProjection> | null {
  let projection = projections.get(condition);
  if (projection === undefined) projections.set(condition, (projection = computeProjection(condition)));
  return projection;
}

function computeProjection(condition: SpanCondition): Required<SpanProjection> | null {
  if (!('operands' in condition)) {
    const { projection } = getConditionHandler(condition);
    return projection === null || hasPrefixLimit(condition) ? null : mergeProjections([projection]);
  }
  const operands =
    condition.kind === 'not' || condition.kind === 'predicate'
      ? [condition.operands]
      : flattenOperands(condition.operands, condition.kind);
  const parts = operands.map(findProjection);
  if (condition.kind === 'predicate') {
    const [operandPart = null] = parts;
    if (condition.projection === undefined || operandPart === null) return null;
    const ownPart = mergeProjections([condition.projection]);
    return isSameProjection(mergeProjections([ownPart, operandPart]), ownPart) ? ownPart : null;
  }
  const [firstPart = scopeProjection] = parts;
  return parts.every((part) => part !== null && firstPart !== null && isSameProjection(part, firstPart))
    ? firstPart
    : null;
}

function readsOnlyScopes(condition: SpanCondition): boolean {
  const projection = findProjection(condition);
  return projection !== null && isSameProjection(projection, scopeProjection);
}

const isSameProjection = (a: SpanProjection, b: SpanProjection): boolean => JSON.stringify(a) === JSON.stringify(b);

function memoizeByScope<Result>(compute: (scope: BlockScope) => Result): (scope: BlockScope) => Result {
  const results = new WeakMap<BlockScope, Result>();
  return (scope) => {
    let result = results.get(scope);
    if (result === undefined) results.set(scope, (result = compute(scope)));
    return result;
  };
}

function compileScopeMatchers(condition: SpanCondition): (scope: BlockScope) => ScopeMatcher {
  const matcher = compileSpanCondition(condition);
  // A log record matches a condition only if its own content contributes to the match. That rule applies to the whole
  // condition, so strip the record marker to keep `forScope` from applying it to this part.
  return memoizeByScope((scope) => matcher.forScope(isRecordScope(scope) ? withoutRecordMarker(scope) : scope));
}

function* listScopeMatchers(
  scopes: readonly BlockScope[],
  getMatcher: (scope: BlockScope) => ScopeMatcher,
): Generator<void, ScopeMatcher[], void> {
  const matchers: ScopeMatcher[] = [];
  for (const scope of scopes) if (matchers.push(getMatcher(scope)) % testsPerYield === 0) yield;
  return matchers;
}

/** Tests one partial span of each class. */
function compileClassTest(condition: SpanCondition, projection: Required<SpanProjection>): SegmentSelector {
  const getMatcher = compileScopeMatchers(condition);
  const classColumn = defineClassColumn(projection);
  const textColumns = projection.attributeKeys.map(defineTextColumn);
  const isCheap = !('operands' in condition || ('test' in condition && condition.test.kind === 'pattern'));
  const evaluator = new ClassEvaluator((scope, bytes, fields) => getMatcher(scope).matches(bytes, fields), { isCheap });
  const classesPerYield = isCheap ? 32 * testsPerYield : testsPerYield;
  return function* (reader) {
    const scopes = yield* readScopes(reader);
    const matchers = yield* listScopeMatchers(scopes, getMatcher);
    if (matchers.every(({ verdict }) => verdict === 'none')) return no;
    if (matchers.every(({ verdict }) => verdict === 'all')) return yes;
    const { requiredSubstring } = matchers.find(({ verdict }) => verdict !== 'none') as ScopeMatcher;
    if (
      requiredSubstring !== null &&
      textColumns.length > 0 &&
      matchers.every((matcher) => matcher.verdict === 'none' || matcher.requiredSubstring === requiredSubstring)
    ) {
      let mayMatch = false;
      for (const column of textColumns) mayMatch ||= mayContainSubstring(yield* reader.read(column), requiredSubstring);
      if (!mayMatch) return no;
    }
    const classes = yield* reader.read(classColumn);
    const { classCount, scopeNumbers, offsets } = classes;
    const classVerdicts = new Uint8Array(classCount);
    const substringFinder = new SubstringFinder(classes.spans);
    const range = { start: 0, end: 0 };
    for (let spanClass = 0, testCount = 0; spanClass < classCount; spanClass += 1) {
      const matcher = matchers[scopeNumbers[spanClass] as number] as ScopeMatcher;
      if (matcher.verdict !== 'some') {
        classVerdicts[spanClass] = matcher.verdict === 'all' ? yes : no;
        continue;
      }
      range.start = offsets[spanClass] as number;
      range.end = offsets[spanClass + 1] as number;
      if (matcher.requiredSubstring !== null && !substringFinder.contains(matcher.requiredSubstring, range)) continue;
      if (evaluator.evaluate(scopes, classes, spanClass)) classVerdicts[spanClass] = yes;
      testCount += 1;
      if (testCount % classesPerYield === 0) yield;
    }
    return expandClassVerdicts(classes, classVerdicts);
  };
}

/** Compiles a leaf that no class column decides. */
function compileLeaf(condition: LeafCondition): SegmentSelector {
  if (hasPrefixLimit(condition))
    return withoutCertainty(
      compileSegmentSelector(condition.kind === 'attribute' ? { ...condition, test: { kind: 'exists' } } : everySpan),
    );
  if (condition.kind === 'duration') return compileDurationTest(condition);
  if (condition.kind === 'trace-id') return compileTraceTest(Buffer.from(condition.id, 'hex'));
  if (condition.kind !== 'text') return compileValueTest(condition);
  return withoutCertainty(compileValueTest({ kind: 'text', text: condition.text }));
}

function compileDurationTest({ operator, ns }: LeafCondition & { readonly kind: 'duration' }): SegmentSelector {
  const thresholdNs = Number(ns);
  // Durations from 2^53 ns (104 days) on are rounded, which matters only if the threshold is that long too.
  const isExact = Number.isSafeInteger(thresholdNs);
  const [ifShorter, ifEqual, ifLonger] = [-1, 0, 1].map((sign) =>
    !isExact && sign >= 0 ? maybe : applyComparison(sign, operator, 0) ? yes : no,
  ) as [number, number, number];
  const limitNs = Math.min(thresholdNs, 2 ** 53);
  return function* (reader) {
    const { durationsNs } = yield* reader.read(durationColumn);
    const verdicts = new Uint8Array(durationsNs.length);
    for (let slot = 0; slot < verdicts.length; slot += 1) {
      const durationNs = durationsNs[slot] as number;
      verdicts[slot] = durationNs < limitNs ? ifShorter : durationNs > limitNs ? ifLonger : ifEqual;
    }
    return verdicts;
  };
}

function compileTraceTest(traceId: Buffer): SegmentSelector {
  const fingerprint = computeFingerprint(traceId);
  return function* (reader) {
    if (!(yield* reader.read(traceColumn)).fingerprints.includes(fingerprint)) return no;
    const pack = yield* reader.openPack();
    const { rowCount, rowSlot, rowTrace } = pack.rows;
    const verdicts = new Uint8Array(rowCount);
    for (const row of pack.findRows(fingerprint, { start: 0, end: rowCount })) {
      const offset = traceIdBytes * (rowTrace[row] as number);
      if (traceId.compare(pack.traceIds, offset, offset + traceIdBytes) === 0) verdicts[rowSlot[row] as number] = yes;
    }
    return verdicts;
  };
}

const allTextColumn = defineTextColumn(null);

/** Tests each value of any attribute or, for a full-text search, of any field, as if it were a span's only field. */
function compileValueTest(condition: LeafCondition): SegmentSelector {
  const { requiredSubstring = null } = getConditionHandler(condition);
  const getMatcher = compileScopeMatchers(condition);
  const selectByScope = compileScopeSelector((scope) => getMatcher(scope).verdict === 'all');
  const isRelevant = (column: PackColumn): boolean =>
    (condition.kind === 'text'
      ? column.level !== scopeLevel
      : column.level === verbatimLevel || mayHoldAttribute(column, null)) &&
    (requiredSubstring === null || column.mayContain(requiredSubstring));
  return function* (reader) {
    const scopes = yield* readScopes(reader);
    // The remaining test is the same for all scopes that do not decide the condition.
    const residual = (yield* listScopeMatchers(scopes, getMatcher)).find(({ verdict }) => verdict === 'some');
    const scopeVerdicts = yield* selectByScope(reader);
    if (residual === undefined) return scopeVerdicts;
    if (requiredSubstring !== null && !mayContainSubstring(yield* reader.read(allTextColumn), requiredSubstring))
      return scopeVerdicts;
    const pack = yield* reader.openPack();
    const valueVerdicts: (Uint8Array | null)[] = [];
    for (const column of pack.columns)
      valueVerdicts.push(isRelevant(column) ? yield* testValues(column, residual) : null);
    return combineVerdicts(scopeVerdicts, expandValueVerdicts(pack, valueVerdicts), 'or');
  };
}

/** Returns null if no value matches. */
function* testValues(column: PackColumn, residual: ResidualPredicate): Generator<void, Uint8Array | null, void> {
  const [buffer, fields] = [new FieldBuffer(KiB), new SpanFields()];
  let verdicts: Uint8Array | null = null;
  for (let valueNumber = 0; valueNumber < column.valueCount; valueNumber += 1) {
    buffer.length = 0;
    column.writePartialSpan(valueNumber, buffer);
    fields.read(buffer.bytes, 0, buffer.length);
    if (residual.matches(buffer.bytes, fields)) (verdicts ??= new Uint8Array(column.valueCount))[valueNumber] = yes;
    if (valueNumber % testsPerYield === testsPerYield - 1) yield;
  }
  return verdicts;
}
