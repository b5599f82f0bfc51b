/** Finds the attribute tests that probably mean something else, and so would match nothing without an explanation. */
import { mayMatchAlphabet } from '../../../query/language/pattern.ts';
import type { TraceCondition, ValueTest } from '../../../query/language/query.ts';
import { listQueryLiterals } from './rule-inputs.ts';

/** Bounds the work for a generated query. */
const maxCheckedTests = 100;
/** Unix times in seconds have been larger than this since 2001. */
const minTimestamp = 1e9;

/** Captures both bounds of a range such as `500..599`. */
export const rangePattern = /^(-?[\d.]*\d)\.\.(-?\d[\d.]*)$/;

const listAttributeTests = (traces: TraceCondition): { readonly key: string; readonly test: ValueTest }[] =>
  listQueryLiterals(traces)
    .flatMap(({ condition }) =>
      condition.kind === 'attribute' && condition.key !== null ? { key: condition.key, test: condition.test } : [],
    )
    .slice(0, maxCheckedTests);

export const listQueryNameWarnings = (traces: TraceCondition): string[] =>
  listAttributeTests(traces).flatMap(({ key, test }) => checkTest(key.slice(0, 128), test) ?? []);

function checkTest(key: string, test: ValueTest): string | null {
  const comparison = `compare it, as in \`${key}>=500 ${key}<600\``;
  if (test.kind === 'pattern' && isNumberPattern(test.pattern))
    return `A pattern tests only strings. If ${key} is a number, ${comparison}, or use a prefix, as in \`${key}=5*\`.`;
  if (test.kind === 'equals' && rangePattern.test(test.text))
    return `\`..\` is not a range, so the query tests ${key} for that exact text. If it is a number, ${comparison}.`;
  return findMistakenName(key, test);
}

/** Returns a message if the key looks like the name of a field in another language. */
export function findMistakenName(key: string, test: ValueTest): string | null {
  if (key === 'duration' && test.kind === 'compare')
    return 'The query tests an attribute named duration. To test the duration of spans, omit the name, as in `>500ms`.';
  if ((key === 'start' || key === 'end') && isTimeTest(test))
    return `The query tests an attribute named ${key}. To select spans by time, use the time range.`;
  if (key.startsWith('root.'))
    return `The query tests an attribute named ${key}. To test the root span, put \`root\` and the condition in their own braces, as in \`{root user.id=4711}\`.`;
  return null;
}

/** Whether the pattern has digits and no letters, and can match an integer. */
const isNumberPattern = (pattern: string): boolean =>
  /\d|\\d/.test(pattern) &&
  !/\p{L}/u.test(pattern.replaceAll(/\\d|\(\?[a-z]+\)/g, '')) &&
  mayMatchAlphabet(pattern, '-0123456789');

const isTimeTest = (test: ValueTest): boolean =>
  test.kind === 'compare' ? test.value >= minTimestamp : 'text' in test && /^\d{4}-\d\d-\d\d/.test(test.text);
