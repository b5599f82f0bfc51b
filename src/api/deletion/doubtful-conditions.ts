/**
 * Rejects the condition of a deletion if it probably does not mean what its author intended, or can never match. A
 * search shows such a mistake in its results, but a deletion would remove too much, or report that nothing is left.
 *
 * These checks read only the text. service/deletion/condition-checks.ts has those that depend on the stored data.
 */
import { badRequest } from '../../common/errors.ts';
import { formatSpanQuery } from '../../query/language/format-query.ts';
import { isIdentifier, splitIdentifierList } from '../../query/language/identifier-list.ts';
import { quoteQueryString } from '../../query/language/keywords.ts';
import { tokenizeQuery } from '../../query/language/lexer.ts';
import { parseQuery } from '../../query/language/parse-query.ts';
import { listPatternIntegers } from '../../query/language/pattern.ts';
import {
  escapeBackslashes,
  QuerySource,
  type SourceRange,
  type ValueToken,
} from '../../query/language/query-source.ts';
import { listConjuncts, type SpanCondition, type TraceCondition } from '../../query/language/query.ts';
import { listTraceConjuncts } from '../../service/alerts/alert-rule.ts';
import { listTraceConstraints } from '../alerts/warnings/logic-warnings.ts';
import { findMistakenName, rangePattern } from '../alerts/warnings/name-warnings.ts';
import { canMatchAll, listLiterals } from '../alerts/warnings/satisfiability.ts';

/** A term with a value, such as `user.id=4711`. */
interface Term extends SourceRange {
  readonly condition: SpanCondition;
  /** The source of the key and the operator, such as `user.id=`. */
  readonly prefix: string;
  readonly value: ValueToken;
  /** The source of the value, with its quotes or slashes. */
  readonly source: string;
}

interface Doubt {
  /** It quotes no value, because a value can identify a person. */
  readonly message: string;
  /** Replaces the term. Null if there is no good guess. */
  readonly spelling: string | null;
}

const exactValueAdvice = 'To delete by exactly this value, write it as ="VALUE" in --values-file';

/** `where` must be a valid query. Throws `bad-request` with the details of a syntax error. */
export function rejectDoubtfulCondition(where: string): void {
  const source = new QuerySource(where, new Set());
  const tokens = tokenizeQuery(source);
  const terms = tokens.flatMap((token): Term[] => {
    if (token.kind !== 'spans' || token.value === null) return [];
    const { start, end, condition, value } = token;
    const prefix = where.slice(start, value.start);
    return [{ start, end, condition, value, prefix, source: where.slice(value.start, value.end) }];
  });
  const createError = ({ start, end }: SourceRange, message: string, suggestion: string | null): Error =>
    badRequest(`nothing was deleted, because ${message}`, {
      details: { position: start, length: end - start, suggestion },
    });
  const lookback = tokens.find(({ kind }) => kind === 'last');
  const [, count] =
    (lookback && /^last[:=]["']?([\d.]+)m["']?$/i.exec(where.slice(lookback.start, lookback.end))) ?? [];
  if (lookback !== undefined && count !== undefined)
    throw createError(
      lookback,
      `${count}m is ambiguous: use --from ${count}min for minutes, or --from ${count}mo for months`,
      null,
    );
  for (const term of terms) {
    const doubt = termChecks
      .values()
      .map((check) => check(term))
      .find((found) => found !== null);
    if (doubt !== undefined)
      throw createError(term, doubt.message, doubt.spelling && source.replaceRange(term, doubt.spelling));
  }
  const contradiction = findContradiction(parseQuery(where).traces);
  if (contradiction !== null)
    throw createError({ start: 0, end: where.length }, contradiction, suggestAlternatives(source, terms));
}

/** Tests one key for each of the values, which are in query syntax. */
function formatList({ prefix }: Term, values: readonly string[]): string {
  const terms = values.map((value) => prefix + value);
  return terms.length === 1 ? terms.join('') : `(${terms.join(prefix.endsWith('!=') ? ' ' : ' or ')})`;
}

const quoteUnlessPlain = (text: string): string =>
  /^[\p{L}\p{N}_.@+-]+\*?$/u.test(text) ? text : quoteQueryString(text);

function checkEscapes({ prefix, value, source }: Term): Doubt | null {
  const escapes = Array.from(source.matchAll(/\\(.)(?=(.?))/gs), ([, letter = '', next = '']) => letter + next);
  if (value.kind === 'pattern')
    return escapes.some((escape) => /^[afnrtv]\p{L}/u.test(escape))
      ? {
          message: String.raw`an escape such as \t in the pattern is a control character: write a backslash as \\, and a tab as \x09`,
          spelling: prefix + source.replaceAll(/\\./gs, (pair) => (/[afnrtv]/.test(pair) ? `\\${pair}` : pair)),
        }
      : null;
  if (!/^["']/.test(source) || !escapes.some((escape) => /^[nrt]/.test(escape))) return null;
  return {
    message: String.raw`\t, \n and \r in quotes are control characters: write a backslash as \\. To select a tab or a line break, put the character itself in the quotes`,
    spelling: prefix + escapeBackslashes(source),
  };
}

function checkList(term: Term): Doubt | null {
  const { kind, text, isQuoted } = term.value;
  // A path or a URL can contain any separator.
  if (kind === 'pattern' || kind === 'any' || /^\/|:\/|\?/.test(text)) return null;
  const content = text.replace(/^\[(.*)\]$|^\{(.*,.*)\}$/s, '$1$2');
  const parts = content
    .split(isQuoted ? /[\s,;]+/ : /[,;|\uff0c\uff1b\uff5c\u3001]/)
    .map((item) => item.replace(/^(["'])(.*)\1$/s, '$2'))
    .filter((item) => item !== '');
  // Quoted text, such as a name or a message, has separators of its own. So does a date with a time.
  const isList = isQuoted
    ? parts.length > 1 && /[,;\n]/.test(text) && parts.every(isIdentifier)
    : parts.length > 0 && parts[0] !== text;
  const identifiers = splitIdentifierList(content);
  const items = identifiers ?? (isList ? parts : null);
  if (items === null) return null;
  const values = items.map(quoteUnlessPlain);
  return {
    message: `the value looks like a list, but would be compared as a whole: join the conditions with \`or\`, or use --values-file. ${isQuoted || identifiers !== null ? exactValueAdvice : 'If it is one value, quote it'}`,
    spelling: formatList(term, kind === 'prefix' ? values.with(values.length - 1, `${values.at(-1)}*`) : values),
  };
}

function checkRange({ prefix, value }: Term): Doubt | null {
  const [, min, max] = (value.kind === 'text' && !value.isQuoted && rangePattern.exec(value.text)) || [];
  if (min === undefined) return null;
  const key = /^(.*[^!])=$/s.exec(prefix)?.[1];
  return {
    message: '`..` is not a range: use two comparisons. If it is part of the value, quote the value',
    spelling: key === undefined ? null : `(${key}>=${min} ${key}<=${max})`,
  };
}

function checkVariable({ value }: Term): Doubt | null {
  const isVariable = /^(?:\$[A-Za-z_]\w*|%\w\w\w+%)$|\$\{[^{}]+\}|\$\(\w+\)|\{\{.+\}\}/.test(value.text);
  return isVariable && value.kind !== 'pattern'
    ? { message: `the value contains a variable that was not expanded. ${exactValueAdvice}`, spelling: null }
    : null;
}

/** Copying from a document or a spreadsheet adds such characters. */
function checkPadding({ prefix, value }: Term): Doubt | null {
  const trimmed = value.text.replaceAll(/^[\s\p{Cf}]+|[\s\p{Cf}]+$/gu, '');
  if (value.kind !== 'text' || trimmed === value.text || /^(?:text|said[.\w]*):$/.test(prefix)) return null;
  return {
    message: 'the value starts or ends with a space or an invisible character: remove it, or match it with a pattern',
    spelling: prefix + quoteUnlessPlain(trimmed),
  };
}

/** A path that ends with a slash is read as a pattern, which matches any value that contains its text. */
function checkPath({ prefix, value, source }: Term): Doubt | null {
  if (value.kind !== 'pattern' || /[\\^$*+()[\]|]/.test(source)) return null;
  const holdsPaths = /(?:path|route|target|url|uri|dir|directory|folder)\W*$/i.test(prefix);
  if (!holdsPaths && !value.text.includes('/')) return null;
  return {
    message:
      'the value could be a path or a pattern: quote a path. To match a part of a value, start the pattern with `.*`',
    spelling: prefix + quoteQueryString(source),
  };
}

/** condition-checks.ts checks a named attribute for numbers, but nearly every span has a number in some attribute. */
function checkNumberPattern(term: Term): Doubt | null {
  const integers = term.prefix === '*=' && term.value.kind === 'pattern' ? listPatternIntegers(term.value.text) : null;
  return (
    integers && {
      message: 'a pattern tests only strings, and would miss numbers',
      spelling: formatList(term, integers),
    }
  );
}

function checkName({ condition, prefix }: Term): Doubt | null {
  // `key!=value` tests the value last.
  const literal = listLiterals(condition).at(-1);
  const attribute = literal?.condition.kind === 'attribute' ? literal.condition : null;
  if (attribute?.key == null || !prefix.startsWith(attribute.key)) return null;
  const advice = findMistakenName(attribute.key, attribute.test);
  if (advice === null) return null;
  const isRootKey = attribute.key.startsWith('root.') && condition.kind === 'attribute';
  return {
    message: `${advice.replace(/^The query/, 'the condition')} If you mean the attribute, quote its name`,
    spelling: isRootKey
      ? `(root ${formatSpanQuery({ ...attribute, key: attribute.key.slice('root.'.length) })})`
      : null,
  };
}

const termChecks = [
  checkEscapes,
  checkVariable,
  checkPath,
  checkRange,
  checkList,
  checkPadding,
  checkNumberPattern,
  checkName,
];

/** Also finds one in an alternative, which would select nothing, and in a negation, which would exclude nothing. */
function findContradiction(traces: TraceCondition): string | null {
  const listConjunctions = (condition: TraceCondition | SpanCondition): SpanCondition[] => {
    if ('spans' in condition) return [condition.spans, ...listConjunctions(condition.spans)];
    if (!('operands' in condition)) return [];
    const operands = [condition.operands].flat();
    const isSpanConjunction = (operand: TraceCondition | SpanCondition): operand is SpanCondition =>
      operand.kind === 'and' && !hasGroups(operand);
    return [...operands.filter(isSpanConjunction), ...operands.flatMap(listConjunctions)];
  };
  const conjunctions = listConjunctions(traces);
  if (conjunctions.some((spans) => !canMatchAll([spans])))
    return 'no span can meet all conditions that are separated by spaces: join them with `or`, or give each span its own braces';
  if (conjunctions.some((spans) => !canMatchAll([spans], { hasSingleValues: true })))
    return 'a span would need several values of one attribute: join the conditions with `or`. If the attribute is an array, give each condition its own braces';
  const conjuncts = listTraceConjuncts(traces);
  const groups = conjuncts.flatMap((conjunct) => (conjunct.kind === 'some' ? [conjunct.spans] : []));
  const traceIds = groups.flatMap((spans) => listConjuncts(spans).filter(({ kind }) => kind === 'trace-id'));
  if (!canMatchAll(traceIds)) return 'a trace has only one ID: join the conditions with `or`, or use --ids-file';
  const constraints = listTraceConstraints(traces);
  const durations = conjuncts.filter((conjunct) => conjunct.kind === 'duration');
  return !canMatchAll(durations) || groups.some((spans) => !canMatchAll([spans, ...constraints]))
    ? "no trace can match: a `!{...}` group or a condition on the trace's duration excludes what the rest requires"
    : null;
}

const hasGroups = (condition: TraceCondition | SpanCondition): boolean =>
  'spans' in condition || ('operands' in condition && [condition.operands].flat().some(hasGroups));

/** Joins adjacent tests of one key with `or`. Returns null if there are none. */
function suggestAlternatives(source: QuerySource, terms: readonly Term[]): string | null {
  const continues = (term: Term, previous: Term | undefined): boolean =>
    previous?.prefix === term.prefix &&
    /[^!<>][=:]$/.test(term.prefix) &&
    /^\s+$/.test(source.text.slice(previous.end, term.start));
  const runs: Term[][] = [];
  for (const [position, term] of terms.entries())
    if (continues(term, terms[position - 1])) runs.at(-1)?.push(term);
    else runs.push([term]);
  const suggestion = runs.reduceRight((text, [first, ...others]) => {
    const last = others.at(-1);
    if (first === undefined || last === undefined) return text;
    const values = [first, ...others].map((term) => term.source);
    return text.slice(0, first.start) + formatList(first, values) + text.slice(last.end);
  }, source.text);
  return suggestion === source.text ? null : suggestion;
}
