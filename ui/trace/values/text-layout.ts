/** Chooses a layout for a string: prose, SQL with one clause per line, or a stack trace. */

export type TextLayout = 'prose' | 'sql' | 'frames';

/** Bounds the cost of detection and formatting. */
const maxAnalyzedChars = 10_000;

const stackFramePattern = /\n\s+(?:at |File ")|\n#\d+ |\n.*\.\w+:\d+.*\n(?:.*\n)?.*\.\w+:\d+/;
const leadingComment = String.raw`^\s*(?:/\*(?:(?!\*/)[^])*\*/\s*)?`;
const statementStart = String.raw`(?:SELECT\b[^]*\bFROM|INSERT\s+INTO|UPDATE\b[^]*\bSET|DELETE\s+FROM|MERGE\s+INTO|WITH\b[^]*\bAS\s*\()`;
/** Matches only all-uppercase or all-lowercase keywords, because prose starts with a single capital letter. */
const sqlPatterns = [
  statementStart,
  statementStart.replaceAll(/(?<!\\)[A-Z]+/g, (keyword) => keyword.toLowerCase()),
].map((start) => new RegExp(leadingComment + start));

export function detectLayout(key: string, text: string): TextLayout {
  const prefix = text.slice(0, maxAnalyzedChars);
  if (/stack_?trace/i.test(key) || stackFramePattern.test(prefix.slice(0, 2_000))) return 'frames';
  return sqlPatterns.some((pattern) => pattern.test(prefix)) ? 'sql' : 'prose';
}

/**
 * Matches strings and comments, which are left unchanged, as well as parentheses and the keywords that start a line.
 */
const sqlTokenPattern = new RegExp(
  [
    String.raw`'(?:[^'\\]|\\.)*'|"[^"]*"|\x60[^\x60]*\x60|--.*|/\*[^]*?\*/|[()]`,
    String.raw`(?<!\s)\s+(?<condition>(?<!\bBETWEEN\s+\S+\s+)AND|OR)\b`,
    String.raw`(?<!\s)\s*\b(?<clause>SELECT|(?<!\b(?:DELETE|DISTINCT)\s+)FROM|(?:(?:LEFT|RIGHT|FULL|INNER|CROSS|NATURAL)\s+)?(?:OUTER\s+)?JOIN|WHERE|(?:GROUP|ORDER)\s+BY|HAVING|LIMIT|UNION|EXCEPT|INTERSECT|VALUES|SET|RETURNING|ON\s+(?:CONFLICT|DUPLICATE))\b`,
  ].join('|'),
  'gi',
);
const subqueryPattern = /\(\s*(?:SELECT|WITH)\b/iy;
const maxUnformattedLength = 60;

/** Puts each clause on its own line, unless the statement already has line breaks. */
export function formatSql(text: string): string {
  if (text.length <= maxUnformattedLength || text.length > maxAnalyzedChars || text.trim().includes('\n')) return text;
  /** For each open parenthesis, whether it starts a subquery. */
  const openParentheses: boolean[] = [];
  return text
    .replaceAll(sqlTokenPattern, (token, ...rest) => {
      // `rest` ends with the match offset, the input string and the named groups.
      const { condition, clause } = rest.at(-1) as { readonly condition?: string; readonly clause?: string };
      if (token === '(') {
        subqueryPattern.lastIndex = rest.at(-3) as number;
        openParentheses.push(subqueryPattern.test(text));
      } else if (token === ')') openParentheses.pop();
      const keyword = condition ?? clause;
      if (keyword === undefined || openParentheses.at(-1) === false) return token;
      const depth = openParentheses.filter((isSubquery) => isSubquery).length;
      return `\n${'  '.repeat(depth + (condition === undefined ? 0 : 1))}${keyword}`;
    })
    .trim();
}
