/**
 * Evaluates the conditions that depend on who sent the log records of a span (rule S6 in docs/protocol.md).
 *
 * A condition that tests the writer is evaluated once per writer, and its attribute and text tests then see only what
 * that writer sent. Negated attribute and text tests always see everything, so that an exclusion is never weakened.
 */
import type { JoinedRecord } from '../../otlp/logs/record-joiner.ts';
import { readWriter } from '../../otlp/provenance.ts';
import { SpanFields } from '../../otlp/span-fields.ts';
import type { BlockScope } from '../../store/blocks/scope-table.ts';
import type { LeafCondition, SpanCondition } from '../language/query.ts';
import { isPlaceholderTest, readsRecordScope, toRecordCondition } from '../language/record-condition.ts';
import type { ScopePredicate } from './condition-kinds.ts';

interface JoinedInput {
  readonly scope: BlockScope;
  readonly bytes: Uint8Array;
  readonly fields: SpanFields;
  readonly records: readonly JoinedRecord[];
}

/** What one writer contributed to a joined span. */
interface Contribution {
  readonly writerScope: BlockScope;
  readonly includesSpan: boolean;
  readonly records: readonly JoinedRecord[];
}

type ContributionTest = (span: JoinedInput, contribution: Contribution) => boolean;
type LeafCompiler = (leaf: LeafCondition) => (scope: BlockScope) => ReturnType<ScopePredicate>;

const emptyScope: BlockScope = { resourceBytes: new Uint8Array(0), scopeBytes: new Uint8Array(0) };

function hasNode(condition: SpanCondition, predicate: (node: SpanCondition) => boolean): boolean {
  const stack = [condition];
  for (let node = stack.pop(); node !== undefined; node = stack.pop()) {
    if (predicate(node)) return true;
    if ('operands' in node) for (const operand of [node.operands].flat()) stack.push(operand);
  }
  return false;
}

/** If not, the bytes and the scope of a joined span decide the condition. */
export const dependsOnRecordOrigins = (condition: SpanCondition): boolean =>
  hasNode(condition, (node) => node.kind === 'writer' || readsRecordScope(node));

/** The result takes `canSpanMatch`, which is false for a placeholder that only another writer's records can match. */
export function compileJoinedMatcher(
  condition: SpanCondition,
  compileLeaf: LeafCompiler,
): (span: JoinedInput, canSpanMatch: boolean) => boolean {
  const matches = compileTest(condition, false, compileLeaf);
  const contributes = compileTest(toRecordCondition(condition) ?? { kind: 'or', operands: [] }, false, compileLeaf);
  const testsWriter = hasNode(condition, ({ kind }) => kind === 'writer');
  return (span, canSpanMatch) => {
    const { scope } = span;
    const spanWriter = readWriter(scope);
    const recordsByWriter = Map.groupBy(span.records, ({ origin }) => (testsWriter ? origin.writer : spanWriter));
    const own = { writerScope: scope, includesSpan: true, records: recordsByWriter.get(spanWriter) ?? [] };
    if (canSpanMatch && matches(span, own)) return true;
    recordsByWriter.delete(spanWriter);
    return recordsByWriter.values().some((records) => {
      const other = { writerScope: (records[0] as JoinedRecord).origin.scope, includesSpan: false, records };
      return contributes(span, other) && matches(span, other);
    });
  };
}

function compileTest(condition: SpanCondition, isNegated: boolean, compileLeaf: LeafCompiler): ContributionTest {
  switch (condition.kind) {
    case 'and':
    case 'or': {
      const tests = condition.operands.map((operand) => compileTest(operand, isNegated, compileLeaf));
      return condition.kind === 'and'
        ? (span, contribution) => tests.every((test) => test(span, contribution))
        : (span, contribution) => tests.some((test) => test(span, contribution));
    }
    case 'not': {
      const test = compileTest(condition.operands, !isNegated, compileLeaf);
      return (span, contribution) => !test(span, contribution);
    }
    case 'predicate': {
      const test = compileTest(condition.operands, isNegated, compileLeaf);
      return (span, contribution) => test(span, contribution) && condition.passes(span.scope, span.bytes, span.fields);
    }
    default:
      return compileLeafTest(condition, isNegated, compileLeaf(condition));
  }
}

function compileLeafTest(leaf: LeafCondition, isNegated: boolean, bind: ReturnType<LeafCompiler>): ContributionTest {
  const matches = (scope: BlockScope, bytes: Uint8Array, fields: SpanFields): boolean => {
    const result = bind(scope);
    return typeof result === 'boolean' ? result : result.matches(bytes, fields);
  };
  if (leaf.kind === 'writer') return (_, { writerScope }) => bind(writerScope) === true;
  const readsScopes = readsRecordScope(leaf);
  if (isPlaceholderTest(leaf) || !(readsScopes || leaf.kind === 'attribute' || leaf.kind === 'text'))
    return ({ scope, bytes, fields }) => matches(scope, bytes, fields);
  const hasMatchingScope = (records: readonly JoinedRecord[]): boolean =>
    readsScopes && records.some(({ origin }) => bind(origin.scope) === true);
  const partFields = new SpanFields();
  return (span, { includesSpan, records }) => {
    const { scope, bytes, fields } = span;
    if (isNegated || (includesSpan && records.length === span.records.length))
      return matches(scope, bytes, fields) || hasMatchingScope(span.records);
    const matchesPart = (partScope: BlockScope, start: number, end: number): boolean => {
      partFields.read(bytes, start, end);
      return matches(partScope, bytes, partFields);
    };
    return (
      (includesSpan && matchesPart(scope, 0, (span.records[0] as JoinedRecord).start)) ||
      hasMatchingScope(records) ||
      records.some(({ start, end }) => matchesPart(emptyScope, start, end))
    );
  };
}
