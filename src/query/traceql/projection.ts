/**
 * Projects the spansets that a query found into the response. A span carries each attribute that the query refers to.
 * An attribute in a comparison is included only if that comparison holds for the span.
 */
import {
  containsAttribute,
  testScalar,
  createContextExpander,
  evaluateExpression,
  type EvalContext,
  createContext,
} from './evaluate.ts';
import { compileMatchNarrower } from './matched-events.ts';
import type { SpanSet, TypedAttribute } from './pipeline.ts';
import type { TreeSpan } from './span-tree.ts';
import {
  type Expression,
  type TraceqlField,
  listFields,
  type Stage,
  type TraceqlValue,
  isField,
  asFieldComparison,
} from './ast.ts';

export interface ProjectedSpan {
  /** 16 hex digits. */
  readonly spanId: string;
  /** Null unless the query refers to the name. */
  readonly name: string | null;
  readonly startNs: bigint;
  readonly durationNs: bigint;
  readonly attributes: readonly TypedAttribute[];
}

export interface ProjectedSpanSet {
  /** The earliest spans of the set. */
  readonly spans: readonly ProjectedSpan[];
  /** The total number of spans in the set. */
  readonly matched: number;
  readonly attributes: readonly TypedAttribute[];
}

interface FieldReference {
  readonly field: TraceqlField;
  /** The comparison in which the field occurs, if any. */
  readonly comparison: Expression | null;
}

/** The response has dedicated fields for these intrinsics. */
const dedicatedFields = ['duration', 'traceDuration', 'rootName', 'rootServiceName', 'trace:id', 'span:id'];
const spansPerYield = 64;

export function compileProjection(
  stage: Stage,
  maxSpansPerSet: number,
): (sets: readonly SpanSet[]) => Generator<void, ProjectedSpanSet[], void> {
  const references = listStageReferences(stage).filter(
    ({ field }) => field.kind === 'attribute' || !dedicatedFields.includes(field.name),
  );
  const projectedFields = references.map(({ field, comparison }) => ({
    field,
    comparison,
    expand: createContextExpander(comparison === null ? [field] : listFields(comparison)),
  }));
  const narrow = compileMatchNarrower(
    [stage],
    references.map(({ field }) => field),
  );
  const projectSpan = (treeSpan: TreeSpan): ProjectedSpan => {
    const context = narrow(createContext(treeSpan.slice, treeSpan));
    const { span } = context;
    const attributes = new Map<string, TypedAttribute>();
    for (const { field, comparison, expand } of projectedFields)
      for (const expanded of expand(context)) {
        const value = evaluateExpression(field, expanded);
        if (value === undefined || (comparison !== null && evaluateExpression(comparison, expanded) !== true)) continue;
        const key = `${resolveLevel(field, expanded)} ${field.name}`;
        if (attributes.has(key)) continue;
        const reportedValue = comparison === null ? value : selectMatchingElement(value, comparison);
        attributes.set(key, { name: field.name, value: reportedValue, type: field.type });
      }
    // The intrinsic `name`, whose level is empty, has its own field in the response.
    const hasName = attributes.delete(' name');
    return {
      spanId: span.spanId,
      name: hasName ? span.name : null,
      startNs: treeSpan.startNs,
      durationNs: treeSpan.endNs - treeSpan.startNs,
      attributes: [...attributes.values()],
    };
  };
  return function* (sets) {
    const results: ProjectedSpanSet[] = [];
    for (const { spans, attributes } of sets) {
      const earliestSpans = yield* selectEarliest(spans, maxSpansPerSet);
      results.push({ spans: earliestSpans.map(projectSpan), matched: spans.length, attributes });
      yield;
    }
    return results;
  };
}

/** Returns the level at which the value was found, or '' for an intrinsic. */
function resolveLevel(field: TraceqlField, { span }: EvalContext): string {
  if (field.kind !== 'attribute') return '';
  return field.level === '' && containsAttribute(span, field.name) ? 'span' : field.level || 'resource';
}

/** For an array, returns the first element for which the comparison holds. */
function selectMatchingElement(value: TraceqlValue, comparison: Expression): TraceqlValue {
  return typeof value === 'object' ? value.find((element) => testScalar(comparison, element)) : value;
}

function* selectEarliest(spans: readonly TreeSpan[], count: number): Generator<void, TreeSpan[], void> {
  const earliestSpans: TreeSpan[] = [];
  for (const [index, span] of spans.entries()) {
    if (index % spansPerYield === 0) yield;
    const last = earliestSpans.at(-1);
    if (earliestSpans.length >= count && last !== undefined && last.startNs <= span.startNs) continue;
    const position = earliestSpans.findIndex(({ startNs }) => startNs > span.startNs);
    earliestSpans.splice(position < 0 ? earliestSpans.length : position, 0, span);
    if (earliestSpans.length > count) earliestSpans.pop();
  }
  return earliestSpans;
}

function listStageReferences(stage: Stage): FieldReference[] {
  switch (stage.kind) {
    case 'filter':
    case 'by':
      return listExpressionReferences(stage.expression);
    case 'aggregate':
      return stage.expression === null ? [] : listExpressionReferences(stage.expression);
    case 'select':
      return stage.fields.map((field) => ({ field, comparison: null }));
    case 'pipeline':
      return stage.stages.flatMap(listStageReferences);
    case 'coalesce':
      return [];
    default:
      return [...listStageReferences(stage.left), ...listStageReferences(stage.right)];
  }
}

function listExpressionReferences(expression: Expression): FieldReference[] {
  const isComparison =
    expression.kind === 'match' ? isField(expression.operand) : asFieldComparison(expression) !== null;
  if (isComparison) return listFields(expression).map((field) => ({ field, comparison: expression }));
  if (expression.kind === 'and' || expression.kind === 'or')
    return [...listExpressionReferences(expression.left), ...listExpressionReferences(expression.right)];
  if (expression.kind === 'not') return listExpressionReferences(expression.operand);
  return listFields(expression).map((field) => ({ field, comparison: null }));
}
