/** Formats conditions in the query language (docs/search.md). */

/** Keywords that must be quoted when used as attribute keys. */
export const reservedWords: ReadonlySet<string> = new Set([
  'service',
  'operation',
  'name',
  'kind',
  'status',
  'error',
  'root',
  'trace',
  'last',
  'or',
]);

/** The values of `kind:`, other than `unspecified`. */
export const spanKinds = ['server', 'client', 'producer', 'consumer', 'internal'];

export const quoteQueryString = (text: string): string =>
  `"${text
    .replaceAll(/["\\]/g, String.raw`\$&`)
    .replaceAll('\n', String.raw`\n`)
    .replaceAll('\r', String.raw`\r`)
    .replaceAll('\t', String.raw`\t`)}"`;

/** Quotes the value if it would otherwise be parsed differently. */
export const formatQueryValue = (value: string): string =>
  /^[\w.-]+(?:[/][\w.-]+)*$/.test(value) ? value : quoteQueryString(value);

export const formatQueryKey = (key: string): string =>
  /^[A-Za-z_][\w.-]*$/.test(key) && !reservedWords.has(key.toLowerCase()) && !isKeyAlias(key)
    ? key
    : quoteQueryString(key);

/** Converts a key in query syntax to a group key, in which `version` and `to` are fields unless they are quoted. */
export const toGroupKey = (queryKey: string): string => queryKey.replace(/^(?:version|to)$/, '"$&"');

/** Whether the unquoted key also stands for a field or another key: see src/query/language/keywords.ts. */
const isKeyAlias = (key: string): boolean =>
  /^(?:resource|span|event|link|instrumentation|attributes|tags)\./.test(key) ||
  (key !== 'service.name' &&
    /^(?:otel)?(?:(?:service|svc|operation|span|op)name|span(?:kind|status)|statuscode|traceid|haserror)$/i.test(
      key.replaceAll(/[._-]/g, ''),
    ));

/** Returns `key=value`. If `isString` is set, a value that resembles a number or a boolean is quoted. */
export function formatAttributeCondition(key: string, value: string, isString: boolean): string {
  const isNumberOrBoolean = /^[-+.\d]/.test(value) || /^(?:true|false)$/.test(value);
  return `${formatQueryKey(key)}=${isString && isNumberOrBoolean ? quoteQueryString(value) : formatQueryValue(value)}`;
}

const escapes: Readonly<Record<string, string>> = { n: '\n', r: '\r', t: '\t' };

/** The inverse of `quoteQueryString`. Returns unquoted text unchanged. */
export function unquoteQueryString(text: string): string {
  const content = /^"(.*)"$/s.exec(text)?.[1];
  return content?.replaceAll(/\\(.)/gs, (_, letter: string) => escapes[letter] ?? letter) ?? text;
}

/** Matches quoted strings and regular expressions. A quote inside a word, as in `O'Brien`, does not start a string. */
export const literalPattern =
  /(?<![^\s:=({-])(?:"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*')|(?<=[:=])\/(?:\\.|[^\\/])*(?<![:=])\/(?![^\s)}])/g;

/** A term includes its literals, which can contain whitespace. */
const tokenPattern = new RegExp(`(?:${literalPattern.source}|\\S)+|\\s+`, 'g');

/** Splits a query into terms and the whitespace between them. Joining the tokens restores the query. */
export const splitQuery = (query: string): string[] => query.match(tokenPattern) ?? [];

/** Whether the query contains the `or` operator at any depth. */
export const hasAlternatives = (query: string): boolean =>
  splitQuery(query).some((token) => /(?:^|[)}])or(?:$|[({])/i.test(token));

/** The word before the caret, and its offset in the query. */
export interface PartialWord {
  readonly from: number;
  readonly text: string;
}

/** A quoted string can contain spaces. Parentheses and braces start a new word. */
export function getWordBeforeCaret(query: string, caret: number): PartialWord {
  // Scan from the start, because only that distinguishes opening quotes from closing ones.
  const tokens = query.slice(0, caret).matchAll(/((?:"(?:\\.|[^"\\])*"?|[^\s"(){}])+)|[\s(){}]/g);
  const text = [...tokens].at(-1)?.[1] ?? '';
  const negationLength = /^[-!]/.test(text) ? 1 : 0;
  return { from: caret - text.length + negationLength, text: text.slice(negationLength) };
}
