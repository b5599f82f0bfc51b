/**
 * The AST of a TraceQL query, which parse.ts builds from a string.
 *
 * An expression is evaluated on one span. A stage transforms the spansets of one trace into new spansets.
 */
import type { Pattern } from '../language/pattern.ts';
import type { TimeRangeNs } from '../time/time-range.ts';

/** The scope of an attribute. An unscoped attribute ('') is looked up on the span first, and then on its resource. */
export type AttributeLevel = '' | 'span' | 'resource' | 'event' | 'link' | 'instrumentation';

/** Attributes have the type `any`. Statuses and kinds are keywords such as `error`. */
export type ValueType = 'string' | 'int' | 'float' | 'bool' | 'duration' | 'status' | 'kind' | 'nil' | 'any';

/** Integers and durations (in ns) are bigints, and doubles are numbers. A missing `TraceqlValue` is undefined. */
export type Scalar = string | bigint | number | boolean;
export type TraceqlValue = Scalar | readonly Scalar[] | undefined;

/** A response cannot distinguish an array of one element from that element, so both belong to one group. */
export const toGroupValue = (value: TraceqlValue): TraceqlValue =>
  typeof value === 'object' && value.length === 1 ? value[0] : value;

/** Returns a key for grouping. Values of different types have different keys, as do arrays of such values. */
export function toValueKey(value: TraceqlValue): string {
  const group = toGroupValue(value);
  return `${typeof group} ${typeof group === 'object' ? JSON.stringify(group.map(toValueKey)) : String(group)}`;
}

export type AttributeField = {
  readonly kind: 'attribute';
  readonly level: AttributeLevel;
  readonly name: string;
  readonly type: 'any';
};
export type IntrinsicField = { readonly kind: 'intrinsic'; readonly name: IntrinsicName; readonly type: ValueType };
/** A named value of a span or its trace. */
export type TraceqlField = AttributeField | IntrinsicField;
export type Constant = { readonly kind: 'constant'; readonly value: Scalar; readonly type: ValueType };

export type CompareOperator = '=' | '!=' | '<' | '<=' | '>' | '>=';
export type ArithmeticOperator = '+' | '-' | '*' | '/' | '%' | '^';

export type Expression =
  | TraceqlField
  | Constant
  /** `exists` is `x != nil`, and `missing` is `x = nil`. */
  | { readonly kind: 'exists' | 'missing' | 'not' | 'minus'; readonly operand: Expression; readonly type: ValueType }
  | {
      readonly kind: 'compare';
      readonly operator: CompareOperator;
      readonly left: Expression;
      readonly right: Expression;
      readonly type: 'bool';
    }
  /** `=~`, or `!~` if `isNegated`. The pattern must match the whole string. */
  | {
      readonly kind: 'match';
      readonly operand: Expression;
      readonly pattern: AnchoredPattern;
      readonly isNegated: boolean;
      readonly type: 'bool';
    }
  | { readonly kind: 'and' | 'or'; readonly left: Expression; readonly right: Expression; readonly type: 'bool' }
  | {
      readonly kind: 'arithmetic';
      readonly operator: ArithmeticOperator;
      readonly left: Expression;
      readonly right: Expression;
      readonly type: ValueType;
    };

export interface AnchoredPattern {
  /** All strings that the pattern matches, or null if it is not a plain list of literals. */
  readonly literals: ReadonlySet<string> | null;
  readonly source: string;
  readonly compiled: Pattern;
}

/**
 * A structural operator. It selects the spans of the right side that are related to a span of the left side. With the
 * prefix `!` it selects the unrelated ones instead, and with the prefix `&` the related spans of both sides.
 */
export interface Relation {
  readonly operator: '>' | '<' | '>>' | '<<' | '~';
  readonly selects: 'right' | 'unmatched' | 'both';
}

export type Stage =
  | { readonly kind: 'filter'; readonly expression: Expression }
  /** `both` is `&&` between spansets, and `either` is `||`. */
  | { readonly kind: 'both' | 'either'; readonly left: Stage; readonly right: Stage }
  | { readonly kind: 'related'; readonly relation: Relation; readonly left: Stage; readonly right: Stage }
  | { readonly kind: 'pipeline'; readonly stages: readonly Stage[] }
  | { readonly kind: 'by'; readonly expression: Expression }
  | { readonly kind: 'select'; readonly fields: readonly TraceqlField[] }
  /** Merges all spansets into one. */
  | { readonly kind: 'coalesce' }
  | {
      readonly kind: 'aggregate';
      readonly fn: 'count' | 'avg' | 'min' | 'max' | 'sum';
      /** Null for `count`. */
      readonly expression: Expression | null;
      readonly operator: CompareOperator;
      readonly value: bigint | number;
    };

/** The filter `{}`. */
export const allSpansStage = {
  kind: 'filter',
  expression: { kind: 'constant', value: true, type: 'bool' },
} as const satisfies Stage;

export const metricFunctions = [
  'rate',
  'count_over_time',
  'min_over_time',
  'max_over_time',
  'sum_over_time',
  'avg_over_time',
  'quantile_over_time',
  'histogram_over_time',
] as const;

export interface Metric {
  readonly kind: (typeof metricFunctions)[number];
  /** Null for `rate` and `count_over_time`. */
  readonly measuredField: TraceqlField | null;
  /** The arguments of `quantile_over_time`, from 0 to 1. */
  readonly quantiles: readonly number[];
  readonly groupByFields: readonly TraceqlField[];
  /** Applied to the resulting series in order. */
  readonly seriesFilters: readonly SeriesFilter[];
  /** `with(extrapolate=true)`: also estimates the spans that a sampler dropped. */
  readonly isExtrapolated: boolean;
}

/** Arithmetic on two parenthesized metrics, or on a metric and a number. */
export interface Calculation {
  readonly kind: 'calculation';
  readonly operator: ArithmeticOperator;
  readonly left: MetricOperand | bigint | number;
  readonly right: MetricOperand | bigint | number;
  readonly seriesFilters: readonly SeriesFilter[];
}

export interface MetricOperand {
  readonly spans: Stage;
  readonly metric: Metric | Calculation;
}

/** `compare()`: contrasts the attributes of the selected spans with those of all others. */
export interface CompareMetric {
  readonly kind: 'compare';
  readonly selection: Expression;
  /** Maximum number of values per attribute in the response. */
  readonly maxValues: number;
  /** Restricts the selection to spans that start in this range, unless null. */
  readonly time: TimeRangeNs | null;
}

export type SeriesFilter =
  /** Keeps the series with the highest or lowest values at each step. */
  | { readonly kind: 'topk' | 'bottomk'; readonly count: number }
  | { readonly kind: 'compare'; readonly operator: CompareOperator; readonly value: number };

export interface TraceqlQuery {
  /** For a calculation, this stage selects all spans, because each of its metrics has a stage of its own. */
  readonly spans: Stage;
  readonly metric: Metric | CompareMetric | Calculation | null;
  /** `with(most_recent=true)` */
  readonly isMostRecent: boolean;
  /** `with(exemplars=N)`. `false` is 0. */
  readonly exemplarCount?: number;
}

/** The type of each intrinsic field. */
export const intrinsics = {
  duration: 'duration',
  name: 'string',
  status: 'status',
  statusMessage: 'string',
  kind: 'kind',
  rootName: 'string',
  rootServiceName: 'string',
  traceDuration: 'duration',
  nestedSetLeft: 'int',
  nestedSetRight: 'int',
  nestedSetParent: 'int',
  'trace:id': 'string',
  'span:id': 'string',
  'span:parentID': 'string',
  'span:childCount': 'int',
  'event:name': 'string',
  'event:timeSinceStart': 'duration',
  'link:traceID': 'string',
  'link:spanID': 'string',
  'instrumentation:name': 'string',
  'instrumentation:version': 'string',
} as const satisfies Readonly<Record<string, ValueType>>;
export type IntrinsicName = keyof typeof intrinsics;

export const intrinsicAliases: Readonly<Record<string, IntrinsicName>> = {
  'span:name': 'name',
  'span:duration': 'duration',
  'span:status': 'status',
  'span:statusMessage': 'statusMessage',
  'span:kind': 'kind',
  'trace:duration': 'traceDuration',
  'trace:rootName': 'rootName',
  'trace:rootService': 'rootServiceName',
};

const traceLevelIntrinsics: ReadonlySet<string> = new Set([
  'rootName',
  'rootServiceName',
  'traceDuration',
  'span:childCount',
  'nestedSetLeft',
  'nestedSetRight',
  'nestedSetParent',
] satisfies IntrinsicName[]);

export const isField = (expression: Expression): expression is TraceqlField =>
  expression.kind === 'attribute' || expression.kind === 'intrinsic';

export const formatField = (field: TraceqlField): string =>
  field.kind === 'attribute' ? `${field.level}.${field.name}` : field.name;

/** Whether evaluating the field requires the whole trace. */
export const isTraceLevelField = (field: TraceqlField): boolean =>
  field.kind === 'intrinsic' && traceLevelIntrinsics.has(field.name);

/** Returns `event` or `link` for a field at that level, otherwise null. */
export function getEventOrLinkLevel({ kind, name, ...field }: TraceqlField): 'event' | 'link' | null {
  const level = kind === 'attribute' ? (field as AttributeField).level : name.split(':')[0];
  return level === 'event' || level === 'link' ? level : null;
}

/** Returns all fields in an expression, from left to right. */
export function listFields(expression: Expression): TraceqlField[] {
  const fields: TraceqlField[] = [];
  const stack = [expression];
  for (let node = stack.pop(); node !== undefined; node = stack.pop()) {
    if ('operand' in node) stack.push(node.operand);
    else if ('left' in node) stack.push(node.right, node.left);
    else if (node.kind !== 'constant') fields.push(node);
  }
  return fields;
}

export interface FieldComparison {
  readonly field: TraceqlField;
  readonly operator: CompareOperator;
  readonly value: Scalar;
}

const mirroredOperators = { '=': '=', '!=': '!=', '<': '>', '<=': '>=', '>': '<', '>=': '<=' } as const;

/**
 * Normalizes a comparison between a field and a constant, so that the field is on the left. Returns null for any other
 * expression.
 */
export function asFieldComparison(expression: Expression): FieldComparison | null {
  if (expression.kind !== 'compare') return null;
  const { left, right, operator } = expression;
  if (isField(left) && right.kind === 'constant') return { field: left, operator, value: right.value };
  if (isField(right) && left.kind === 'constant')
    return { field: right, operator: mirroredOperators[operator], value: left.value };
  return null;
}
