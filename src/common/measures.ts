/** The measures of an aggregation, such as `count` or `p99(payment.cents)`, and their syntax (docs/explore.md). */
import { badRequest } from './errors.ts';

const plainKinds = ['count', 'errors', 'rate', 'error_rate', 'traces', 'cost'] as const;
const numericKinds = ['sum', 'avg', 'min', 'max'] as const;

/** The operand for a span's duration in nanoseconds. An attribute with this name must be quoted. */
export const durationOperand = 'duration';

/** An operand is written like a grouping key. */
export type SpanMeasure =
  | { readonly kind: (typeof plainKinds)[number] }
  | { readonly kind: (typeof numericKinds)[number] | 'distinct'; readonly operand: string }
  | { readonly kind: 'percentile'; readonly operand: string; readonly percent: number };

/** `ratio` is a fraction from 0 to 1, and `number` has the unit of the measured attribute. */
export const measureUnits = ['count', 'per-second', 'ratio', 'nanoseconds', 'number'] as const;
export type MeasureUnit = (typeof measureUnits)[number];

export const measureSyntax =
  'count, errors, rate, error_rate, traces, cost (of model calls), distinct(KEY), sum(X), avg(X), min(X), max(X) or a percentile such as p99(X), where X is duration or a numeric attribute';

/** A numeric measure without an operand, such as `p99`, measures the duration. Throws `bad-request`. */
export function parseMeasure(text: string): SpanMeasure {
  const [, spelling = '', argument = ''] = /^([\w.]+)(?:\((.*)\))?$/s.exec(text.trim()) ?? [];
  const [name, key] = [spelling.toLowerCase(), argument.trim()];
  const plainKind = plainKinds.find((kind) => kind === name);
  if (plainKind !== undefined && key === '') return { kind: plainKind };
  const operand = key === '' ? durationOperand : key;
  // Otherwise, `sum(a),sum(b)` would measure an attribute named `a),sum(b`.
  if (/^(?:"(?:[^"\\]|\\.)+"|[^"(),]+)$/s.test(operand)) {
    if (name === 'distinct' && operand !== durationOperand) return { kind: name, operand };
    const numericKind = numericKinds.find((kind) => kind === name);
    if (numericKind !== undefined) return { kind: numericKind, operand };
    if (/^p\d{1,2}(?:\.\d{1,4})?$/.test(name)) return { kind: 'percentile', operand, percent: Number(name.slice(1)) };
  }
  throw badRequest(`invalid measure ${JSON.stringify(text.slice(0, 64))}: use ${measureSyntax}`);
}

/** Returns the canonical spelling, which always includes the operand. */
export function formatMeasure(measure: SpanMeasure): string {
  const name = measure.kind === 'percentile' ? `p${measure.percent}` : measure.kind;
  return 'operand' in measure ? `${name}(${measure.operand})` : name;
}

/** Whether a measure, given by its canonical name, has the digits of its inputs, as opposed to a quotient. */
export const isAmount = (name: string): boolean => /^(?:cost$|(?:sum|min|max|p[\d.]+)\()/.test(name);

export function getMeasureUnit(measure: SpanMeasure): MeasureUnit {
  if (measure.kind === 'rate') return 'per-second';
  if (measure.kind === 'error_rate') return 'ratio';
  if (measure.kind === 'cost') return 'number';
  if (!('operand' in measure) || measure.kind === 'distinct') return 'count';
  return measure.operand === durationOperand ? 'nanoseconds' : 'number';
}
