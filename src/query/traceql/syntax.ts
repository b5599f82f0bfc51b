/**
 * A TraceQL query as a tree. `parse.ts` makes it from text.
 *
 * An expression is about one span. A stage takes sets of spans of one trace, and gives sets of spans.
 */
import type { Pattern } from '../language/pattern.ts';
import type { TimeRangeNs } from '../time-range.ts';

/** Where an attribute stands. '': on the span, or if the span has none, on its resource. */
export type Level = '' | 'span' | 'resource' | 'event' | 'link' | 'instrumentation';

/** `any`: what an attribute has. Statuses and kinds are words such as `error`. */
export type ValueType = 'string' | 'int' | 'float' | 'bool' | 'duration' | 'status' | 'kind' | 'nil' | 'any';

/** Integers and durations (ns) are bigint, doubles number; undefined: there is none. */
export type Scalar = string | bigint | number | boolean;
export type Value = Scalar | readonly Scalar[] | undefined;

export type Attribute = {
  readonly kind: 'attribute';
  readonly level: Level;
  readonly name: string;
  readonly type: 'any';
};
export type Intrinsic = { readonly kind: 'intrinsic'; readonly name: IntrinsicName; readonly type: ValueType };
/** What a span or its trace has under a name. */
export type Field = Attribute | Intrinsic;
export type Constant = { readonly kind: 'constant'; readonly value: Scalar; readonly type: ValueType };

export type CompareSign = '=' | '!=' | '<' | '<=' | '>' | '>=';
export type ArithmeticSign = '+' | '-' | '*' | '/' | '%' | '^';

export type Expression =
  | Field
  | Constant
  /** `x != nil`, and `x = nil`. */
  | { readonly kind: 'exists' | 'missing' | 'not' | 'minus'; readonly of: Expression; readonly type: ValueType }
  | {
      readonly kind: 'compare';
      readonly sign: CompareSign;
      readonly left: Expression;
      readonly right: Expression;
      readonly type: 'bool';
    }
  /** The pattern fits the whole text; or it does not, if `isDenied`. */
  | {
      readonly kind: 'match';
      readonly of: Expression;
      readonly pattern: TextPattern;
      readonly isDenied: boolean;
      readonly type: 'bool';
    }
  | { readonly kind: 'and' | 'or'; readonly left: Expression; readonly right: Expression; readonly type: 'bool' }
  | {
      readonly kind: 'arithmetic';
      readonly sign: ArithmeticSign;
      readonly left: Expression;
      readonly right: Expression;
      readonly type: ValueType;
    };

export interface TextPattern {
  /** The only texts that the pattern fits; null: there are too many to name. */
  readonly texts: ReadonlySet<string> | null;
  readonly source: string;
  readonly compiled: Pattern;
}

/** `!` before it: those of the right side without a match. `&`: those of both sides. */
export interface Relation {
  readonly sign: '>' | '<' | '>>' | '<<' | '~';
  readonly answers: 'right' | 'unmatched' | 'both';
}

export type Stage =
  | { readonly kind: 'filter'; readonly of: Expression }
  | { readonly kind: 'both' | 'either'; readonly left: Stage; readonly right: Stage }
  | { readonly kind: 'related'; readonly relation: Relation; readonly left: Stage; readonly right: Stage }
  | { readonly kind: 'pipeline'; readonly stages: readonly Stage[] }
  | { readonly kind: 'by'; readonly of: Expression }
  | { readonly kind: 'select'; readonly fields: readonly Field[] }
  /** Makes one set of all. */
  | { readonly kind: 'coalesce' }
  | {
      readonly kind: 'aggregate';
      readonly word: 'count' | 'avg' | 'min' | 'max' | 'sum';
      /** null for `count`. */
      readonly of: Expression | null;
      readonly sign: CompareSign;
      readonly value: bigint | number;
    };

export const metricWords = [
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
  readonly word: (typeof metricWords)[number];
  /** null for `rate` and `count_over_time`. */
  readonly of: Field | null;
  /** Of `quantile_over_time`: from 0 to 1. */
  readonly quantiles: readonly number[];
  readonly by: readonly Field[];
  /** What is done with the series, one after the other. */
  readonly choices: readonly Choice[];
  /** `with(extrapolate=true)`: spans that a sampler dropped count, too. */
  readonly isExtrapolated: boolean;
}

/** Two metrics, each in parentheses, or a metric and a number, and a sign between them. */
export interface Calculation {
  readonly word: 'calculation';
  readonly sign: ArithmeticSign;
  readonly left: Operand | bigint | number;
  readonly right: Operand | bigint | number;
  readonly choices: readonly Choice[];
}

export interface Operand {
  readonly spans: Stage;
  readonly metric: Metric | Calculation;
}

/** `compare()`: what is different about the selected spans. */
export interface Comparison {
  readonly word: 'compare';
  readonly selection: Expression;
  /** Values of each attribute in the answer, at most. */
  readonly valuesMax: number;
  /** Only spans that start in this time are selected; null: all can be. */
  readonly time: TimeRangeNs | null;
}

export type Choice =
  /** The series with the highest or lowest values, at each step. */
  | { readonly kind: 'topk' | 'bottomk'; readonly count: number }
  | { readonly kind: 'compare'; readonly sign: CompareSign; readonly value: number };

export interface TraceqlQuery {
  /** Of a calculation: all, because each of its metrics has its own. */
  readonly spans: Stage;
  readonly metric: Metric | Comparison | Calculation | null;
  /** `with(most_recent=true)` */
  readonly isMostRecent: boolean;
}

/** By name: the type of its values. */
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

/** Other names of the same. */
export const aliases: Readonly<Record<string, IntrinsicName>> = {
  'span:name': 'name',
  'span:duration': 'duration',
  'span:status': 'status',
  'span:statusMessage': 'statusMessage',
  'span:kind': 'kind',
  'trace:duration': 'traceDuration',
  'trace:rootName': 'rootName',
  'trace:rootService': 'rootServiceName',
};

const ofWholeTrace: ReadonlySet<string> = new Set([
  'rootName',
  'rootServiceName',
  'traceDuration',
  'span:childCount',
  'nestedSetLeft',
  'nestedSetRight',
  'nestedSetParent',
] satisfies IntrinsicName[]);

/** Whether only the whole trace tells the value. */
export const isOfTrace = (field: Field): boolean => field.kind === 'intrinsic' && ofWholeTrace.has(field.name);

/** The event or link that a field is about; null: the span itself. */
export function eventOrLinkOf({ kind, name, ...field }: Field): 'event' | 'link' | null {
  const level = kind === 'attribute' ? (field as Attribute).level : name.split(':')[0];
  return level === 'event' || level === 'link' ? level : null;
}

/** All fields that an expression names, from left to right. */
export function fieldsIn(expression: Expression): Field[] {
  switch (expression.kind) {
    case 'attribute':
    case 'intrinsic':
      return [expression];
    case 'constant':
      return [];
    case 'exists':
    case 'missing':
    case 'not':
    case 'minus':
    case 'match':
      return fieldsIn(expression.of);
    default:
      return [...fieldsIn(expression.left), ...fieldsIn(expression.right)];
  }
}

export interface Compared {
  readonly field: Field;
  readonly sign: CompareSign;
  readonly value: Scalar;
}

const mirrored = { '=': '=', '!=': '!=', '<': '>', '<=': '>=', '>': '<', '>=': '<=' } as const;

/** A field on one side, and a constant on the other; null: the expression is something else. */
export function comparedIn(expression: Expression): Compared | null {
  if (expression.kind !== 'compare') return null;
  const { left, right, sign } = expression;
  if ((left.kind === 'attribute' || left.kind === 'intrinsic') && right.kind === 'constant')
    return { field: left, sign, value: right.value };
  if ((right.kind === 'attribute' || right.kind === 'intrinsic') && left.kind === 'constant')
    return { field: right, sign: mirrored[sign], value: left.value };
  return null;
}
