/**
 * Masks the values in a query for the audit log, where an identifier would outlive the deletion of its traces. One
 * scanner serves all syntaxes, including invalid queries: Quorate's, TraceQL, and the tags of Jaeger and Zipkin. It keeps
 * only what it recognizes as a key, an operator or punctuation, so that text it misreads is masked.
 */

export const maskedValue = '***';

/** An unclosed quote extends to the end. */
const quoted = String.raw`"(?:[^"\\]|\\.)*"?|'(?:[^'\\]|\\.)*'?|\x60[^\x60]*\x60?`;
const unquoted = String.raw`(?:${quoted}|[)}]+(?=[^\s)}])|[^\s)}])+`;
const key = String.raw`\.?[a-z_][\w.-]*|"[a-z_][\w.-]*"`;
const tokenPattern = new RegExp(
  [
    String.raw`(?<key>${key})(?<operator>\s*(?:[!<>]?=~?|!~|[:<>])\s*)(?<value>${quoted}|/(?:[^/\\]|\\.)*/[^\s)}]*|${unquoted})`,
    String.raw`(?<syntax>[\s(){},|&!<>~-]+|(?:and|or|not|error|root)(?=[\s)}]|$))`,
    quoted,
    unquoted,
  ].join('|'),
  'gis',
);

/** Their values identify no person, and other parameters of the audit log have them too. */
const keysWithPublicValues: ReadonlySet<string> = new Set(['service', 'trace', 'last']);

/** Converts `service:shop user.id=4711` to `service:shop user.id=***`. */
export function maskQuery(query: string): string {
  const tokens = query.matchAll(tokenPattern).map(({ 0: token, groups = {} }) => {
    const { key: name, operator, value = '', syntax } = groups;
    if (name === undefined) return syntax ?? maskedValue;
    const isPublic = operator === ':' && keysWithPublicValues.has(name) && /^[\w.-]+$/.test(value);
    return isPublic ? token : `${name}${operator}${maskedValue}`;
  });
  return tokens.toArray().join('');
}
