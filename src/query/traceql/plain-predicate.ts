/**
 * Describes a TraceQL test of one attribute to the operators, which then decide it for the *plain* values of spans: single
 * strings, integers and doubles (see vector/wasm/plain-values.ts). evaluate.ts defines the meaning of the test.
 */
import { encodeLiteral } from '../language/pattern.ts';
import type { SpanPredicate } from '../language/query.ts';
import type { PlainValueTest } from '../vector/value-test.ts';
import {
  no,
  numberCompared,
  textAlways,
  textByHost,
  textContains,
  textEquals,
  textNever,
  textPrefix,
  yes,
} from '../vector/vector-constants.ts';
import { findAnchoredPatternSubstring, parseSubstringPattern } from './anchored-pattern.ts';
import { compareScalars } from './arithmetic.ts';
import { type AnchoredPattern, asFieldComparison, type CompareOperator, type Expression, type Scalar } from './ast.ts';
import { findResidualExpression } from './translate.ts';

interface PlainAlternatives {
  /** A value must pass any of these. */
  readonly tests: readonly PlainValueTest[];
  /** If true, a value must instead be a string that passes none. */
  readonly isNegated: boolean;
}

export interface PlainPredicate extends PlainAlternatives {
  readonly key: string;
}

/** Each is a pass over the values. The host looks up the values in a longer list. */
const maxListedLiterals = 32;

/** Returns null if the predicate tests anything but one attribute against a constant. */
export function describePlainPredicate(passes: SpanPredicate): PlainPredicate | null {
  const expression = findResidualExpression(passes);
  if (expression === null) return null;
  const comparison = asFieldComparison(expression);
  const field = comparison?.field ?? ('operand' in expression ? expression.operand : null);
  // The attribute of a span takes precedence over that of its resource.
  if (field?.kind !== 'attribute' || (field.level !== 'span' && field.level !== '')) return null;
  const predicate = comparison ? describeComparison(comparison.operator, comparison.value) : describeUnary(expression);
  return predicate && { ...predicate, key: field.name };
}

const compareNumbers = (text: number, verdicts: readonly number[], limit = 0): PlainAlternatives => ({
  tests: [{ text, integer: numberCompared, double: numberCompared, limit, verdicts }],
  isNegated: false,
});

const noValue: PlainAlternatives = { tests: [{ text: textNever }], isNegated: false };

function describeUnary(expression: Expression): PlainAlternatives | null {
  switch (expression.kind) {
    case 'exists':
      return compareNumbers(textAlways, [yes, yes, yes, yes]);
    case 'missing':
      return noValue;
    case 'match':
      return { tests: describePattern(expression.pattern), isNegated: expression.isNegated };
    default:
      return null;
  }
}

function describeComparison(operator: CompareOperator, value: Scalar): PlainAlternatives | null {
  if (typeof value === 'boolean') return noValue;
  if (typeof value === 'string')
    return operator === '=' || operator === '!='
      ? { tests: [describeLiteral(textEquals, value)], isNegated: operator === '!=' }
      : null;
  if (typeof value === 'bigint' && !Number.isSafeInteger(Number(value))) return null;
  const verdicts = [-1, 0, 1, Number.NaN].map((sign) => (compareScalars(sign, operator, 0) ? yes : no));
  return compareNumbers(textNever, verdicts, Number(value));
}

function describeLiteral(text: number, literal: string): PlainValueTest {
  if (literal === '') return { text: text === textEquals ? textEquals : textAlways };
  const needle = encodeLiteral(literal);
  return needle === null ? { text: textByHost } : { text, needle, isNeedleRequired: true };
}

function describePattern(pattern: AnchoredPattern): PlainValueTest[] {
  const { literals, source } = pattern;
  if (literals !== null && literals.size <= maxListedLiterals)
    return Array.from(literals, (literal) => describeLiteral(textEquals, literal));
  const substring = parseSubstringPattern(source);
  if (substring !== null && (substring.method !== 'endsWith' || substring.literal === ''))
    return [describeLiteral(substring.method === 'includes' ? textContains : textPrefix, substring.literal)];
  const needle = findAnchoredPatternSubstring(pattern);
  return [{ text: textByHost, needle, isNeedleRequired: needle !== null }];
}
