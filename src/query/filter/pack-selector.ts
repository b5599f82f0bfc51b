/**
 * Evaluates a condition on the columns of a pack, without assembling its spans. Each distinct value is tested once, by
 * the same matcher that tests whole spans. The result for a span is `no`, `yes`, or `maybe` if the columns cannot
 * decide; `no` and `yes` are always correct (rule S1 in docs/protocol.md).
 */
import { KiB } from '../../common/units.ts';
import { spanIdBytes, traceIdBytes } from '../../otlp/constants.ts';
import { isRecordScope, withoutRecordMarker } from '../../otlp/logs/stored-record.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import { FieldBuffer } from '../../store/packs/field-buffer.ts';
import type { PackColumn } from '../../store/packs/pack-column.ts';
import { scopeLevel, verbatimLevel } from '../../store/packs/pack-constants.ts';
import type { Pack } from '../../store/packs/pack.ts';
import { mayHoldAttribute, noClass, SpanClasses, type SpanProjection } from '../../store/packs/span-classes.ts';
import type { LeafCondition, SpanCondition } from '../language/query.ts';
import { type ColumnAccess, getConditionHandler, type ResidualPredicate } from './condition-kinds.ts';
import {
  combineVerdicts,
  expandValueVerdicts,
  maybe,
  negateVerdicts,
  no,
  type SlotVerdicts,
  withVerbatimUndecided,
  yes,
} from './slot-verdicts.ts';
import { compileSpanCondition, type ScopeMatcher } from './span-matcher.ts';

/** Computes a verdict for each span of a pack. Throws a `CorruptionError` if the pack is malformed. */
export type PackSelector = (pack: Pack) => Generator<void, SlotVerdicts, void>;

/** Low, because matching a pattern can be slow even for a single value. */
const testsPerYield = 32;

/** Throws a PatternError if the condition has an invalid or oversized pattern. */
export function compilePackSelector(condition: SpanCondition): PackSelector {
  switch (condition.kind) {
    case 'and':
    case 'or':
      return compileOperands(condition.operands.map(compilePackSelector), condition.kind);
    case 'not': {
      const select = compilePackSelector(condition.operands);
      return function* (pack) {
        return negateVerdicts(yield* select(pack));
      };
    }
    case 'predicate':
      return compilePredicate(condition);
    default:
      return compileLeaf(condition);
  }
}

/** Whether the columns decide the condition for all spans that are not stored verbatim. */
export function isDecidedByColumns(condition: SpanCondition): boolean {
  if (condition.kind === 'predicate')
    return condition.projection !== undefined && isDecidedByColumns(condition.operands);
  if (condition.kind === 'not') return isDecidedByColumns(condition.operands);
  if ('operands' in condition) return condition.operands.every(isDecidedByColumns);
  return condition.kind !== 'text' && !hasPrefixLimit(condition);
}

function compileOperands(selectors: readonly PackSelector[], operator: 'and' | 'or'): PackSelector {
  const [identity, shortCircuit] = operator === 'and' ? [yes, no] : [no, yes];
  return function* (pack) {
    let verdicts: SlotVerdicts = identity;
    for (const select of selectors) {
      verdicts = combineVerdicts(verdicts, yield* select(pack), operator);
      if (verdicts === shortCircuit) break;
      // Each operand can iterate over all rows, and a query can have over a thousand operands.
      yield;
    }
    return verdicts;
  };
}

function compilePredicate({
  operands,
  passes,
  projection,
}: SpanCondition & { readonly kind: 'predicate' }): PackSelector {
  const selectCandidates = compilePackSelector(operands);
  return function* (pack) {
    const candidates = yield* selectCandidates(pack);
    if (candidates === no || projection === undefined) return combineVerdicts(candidates, maybe, 'and');
    const verdicts = yield* testClasses(pack, { projection, candidates, readsScope: true }, passes);
    return combineVerdicts(candidates, verdicts, 'and');
  };
}

/**
 * A pattern with a prefix limit tests only the start of a long value, and calls `onUndecided` if that is not enough.
 * Because of this side effect, it must run only on the spans that a scan visits, not on every value of a column.
 */
const hasPrefixLimit = (condition: LeafCondition): boolean =>
  'test' in condition && condition.test.kind === 'pattern' && condition.test.prefixLimit !== undefined;

function compileLeaf(condition: LeafCondition): PackSelector {
  const { columnAccess, requiredSubstring = null } = getConditionHandler(condition);
  const necessaryCondition = toNecessaryCondition(condition);
  const matcher = compileSpanCondition(necessaryCondition);
  const isExact = isDecidedByColumns(condition);
  return function* (pack) {
    const scopeMatchers: ScopeMatcher[] = [];
    for (const scope of pack.scopes) {
      // A log record matches a condition only if its own content contributes to the match. That rule applies to the
      // whole condition, so strip the record marker to keep `forScope` from applying it to this leaf.
      scopeMatchers.push(matcher.forScope(isRecordScope(scope) ? withoutRecordMarker(scope) : scope));
      if (scopeMatchers.length % testsPerYield === 0) yield;
    }
    // `some` means that the scope alone does not decide the condition. The remaining test is the same for all such
    // scopes, so use the first.
    const residual = scopeMatchers.find(({ verdict }) => verdict === 'some');
    let verdicts = selectScopes(
      pack,
      Uint8Array.from(scopeMatchers, ({ verdict }) => (verdict === 'all' ? yes : no)),
    );
    if (residual !== undefined)
      verdicts = combineVerdicts(verdicts, yield* selectSpans(pack, columnAccess, residual, requiredSubstring), 'or');
    return isExact ? verdicts : combineVerdicts(verdicts, maybe, 'and');
  };
}

const alwaysTrue: SpanCondition = { kind: 'and', operands: [] };

/** Returns a condition that the columns can test, and that every span meets if it meets `condition`. */
function toNecessaryCondition(condition: LeafCondition): SpanCondition {
  if (condition.kind === 'text') return { kind: 'text', text: condition.text };
  if (!hasPrefixLimit(condition)) return condition;
  return condition.kind === 'attribute' ? { ...condition, test: { kind: 'exists' } } : alwaysTrue;
}

export const selectAllowedScopes = (pack: Pack, allowsScope: (scope: BlockScope) => boolean): SlotVerdicts =>
  selectScopes(
    pack,
    Uint8Array.from(pack.scopes, (scope) => (allowsScope(scope) ? yes : no)),
  );

/** Gives each span the verdict of its scope. */
function selectScopes(pack: Pack, scopeVerdicts: Uint8Array): SlotVerdicts {
  if (!scopeVerdicts.includes(yes)) return no;
  if (!scopeVerdicts.includes(no)) return yes;
  const buffer = new FieldBuffer(KiB);
  const valueVerdicts = pack.columns.map((column) => {
    if (column.level !== scopeLevel) return null;
    return Uint8Array.from({ length: column.valueCount }, (_, valueNumber) => {
      buffer.length = 0;
      column.writeField(valueNumber, buffer);
      return scopeVerdicts[buffer.view.getUint32(0, true)] ?? pack.throwCorrupt('span references an unknown scope');
    });
  });
  return expandValueVerdicts(pack, valueVerdicts);
}

function* selectSpans(
  pack: Pack,
  access: ColumnAccess,
  residual: ResidualPredicate,
  requiredSubstring: Buffer | null,
): Generator<void, SlotVerdicts, void> {
  switch (access.kind) {
    case 'scope':
      return no;
    case 'row':
      return testRows(pack, access.field, residual);
    case 'projection': {
      const options = { projection: access.projection, candidates: yes, readsScope: false };
      return yield* testClasses(pack, options, (_, bytes, fields) => residual.matches(bytes, fields));
    }
    default: {
      const key = access.kind === 'attribute' && access.key !== null ? Buffer.from(access.key) : null;
      const isRelevant = (column: PackColumn): boolean =>
        (column.level === verbatimLevel ||
          (access.kind === 'attribute' ? mayHoldAttribute(column, key) : column.level !== scopeLevel)) &&
        (requiredSubstring === null || column.mayContain(requiredSubstring));
      const valueVerdicts: (Uint8Array | null)[] = [];
      for (const column of pack.columns)
        valueVerdicts.push(isRelevant(column) ? yield* testValues(column, residual) : null);
      return expandValueVerdicts(pack, valueVerdicts);
    }
  }
}

/** Tests each value of a column as if it were a span's only field. Returns null if none matches. */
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

interface ClassOptions {
  readonly projection: SpanProjection;
  /** Slots whose verdict is `no` are not tested, and get that verdict. */
  readonly candidates: SlotVerdicts;
  readonly readsScope: boolean;
}

/** Groups the spans into classes with equal values in the projection, and tests one span of each class. */
function* testClasses(
  pack: Pack,
  { projection, candidates, readsScope }: ClassOptions,
  test: (scope: BlockScope, bytes: Uint8Array, fields: SpanFields) => boolean,
): Generator<void, SlotVerdicts, void> {
  const classes = new SpanClasses(pack, projection, readsScope);
  const { slotClasses } = classes;
  const fields = new SpanFields();
  const verdicts = new Uint8Array(slotClasses.length);
  // A class is `maybe` until it has been tested.
  const classVerdicts = new Uint8Array(classes.classCount).fill(maybe);
  for (let slot = 0, testCount = 0; slot < slotClasses.length; slot += 1) {
    const spanClass = slotClasses[slot] as number;
    if (typeof candidates !== 'number' && candidates[slot] === no) continue;
    if (spanClass !== noClass && classVerdicts[spanClass] === maybe) {
      const { scopeNumber, bytes, start, end } = classes.createSample(spanClass);
      fields.read(bytes, start, end);
      classVerdicts[spanClass] = test(pack.scopes[scopeNumber] as BlockScope, bytes, fields) ? yes : no;
      testCount += 1;
      if (testCount % testsPerYield === 0) yield;
    }
    verdicts[slot] = spanClass === noClass ? maybe : (classVerdicts[spanClass] as number);
  }
  return verdicts;
}

/** Tests the times, parent ID or trace ID of each row, by pointing a `SpanFields` at the pack's arrays. */
function testRows(pack: Pack, field: 'times' | 'parent' | 'trace', residual: ResidualPredicate): SlotVerdicts {
  const { rowCount, rowSlot, rowParent, rowTrace, startTimes, endTimes } = pack.rows;
  const bytes = field === 'trace' ? pack.traceIds : pack.spanIds;
  const fields = new SpanFields();
  const verdicts = new Uint8Array(rowCount);
  for (let row = 0; row < rowCount; row += 1) {
    if (field === 'trace') fields.traceIdOffset = traceIdBytes * (rowTrace[row] as number);
    else if (field === 'parent') {
      fields.parentSpanIdOffset = spanIdBytes * (rowParent[row] as number);
      fields.parentSpanIdLength = rowParent[row] === -1 ? 0 : spanIdBytes;
    } else {
      fields.startLow = startTimes[2 * row] as number;
      fields.startHigh = startTimes[2 * row + 1] as number;
      fields.endLow = endTimes[2 * row] as number;
      fields.endHigh = endTimes[2 * row + 1] as number;
    }
    if (residual.matches(bytes, fields)) verdicts[rowSlot[row] as number] = yes;
  }
  return withVerbatimUndecided(pack, verdicts);
}
