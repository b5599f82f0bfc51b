/**
 * Prepares the text of a setting for its parser. Removes the quotes and comments that environment files and YAML leave
 * in a value, as far as the setting's kind allows, and reports text that could have been meant differently.
 */

/** The part of a setting's definition that determines how its text is read. */
export interface SettingSyntax {
  /** Whether the value is one token or path, a list of items, or free text in which punctuation is significant. */
  readonly kind: 'scalar' | 'list' | 'text';
  /** The form of the value in usage text, such as `HOST:PORT`. Empty for a boolean flag. */
  readonly placeholder: string;
  /** Marks free text as a search query. `#12` starts a comment there, unlike in the ticket `case #12`. */
  readonly isQuery?: boolean;
}

const quotedPattern = /^(?:"([^"]*)"|'([^']*)'|[\u2018-\u201F]([^\u2018-\u201F]*)[\u2018-\u201F])$/s;
/** Matches a quoted list item, as in `"a","b"` or `n1="host:1",n2="host:2"`. */
const quotedItemPattern = /(?<=^|[,=])\s*(["'])([^"',]*)\1\s*(?=,|$)/g;
const quotedWithCommentPattern = /^("[^"]*"|'[^']*')\s+#[^\n]*$/;
/** Each pattern captures the part of a line that precedes a comment. A `#` inside quotes does not start one. */
const commentPatterns = {
  default: /^((?:"[^"]*"|'[^']*'|[^"'])*?)\s+#.*$/s,
  // A line with quotes is left to the query parser.
  query: /^([^"'#]*?)\s+#.*$/s,
  text: /^([^"']*?)\s+#\s.*$/s,
};

/**
 * Strips surrounding quotes and whitespace from a value. `docker run --env-file` and YAML lists keep quotes, and
 * Windows adds line endings and byte order marks.
 */
function stripOuterQuotes(rawText: string): string {
  const text = rawText.trim();
  const [, ...groups] = quotedPattern.exec(text) ?? [];
  const unquoted = groups.find((group) => group !== undefined);
  return unquoted === undefined ? text : stripOuterQuotes(unquoted);
}

/** Strips the quotes around a value and, unless it is free text, around its items. */
export function stripQuotes(rawText: string, { kind }: SettingSyntax): string {
  const text = stripOuterQuotes(rawText);
  return kind === 'text' ? text : text.replaceAll(quotedItemPattern, '$2');
}

/**
 * Strips the comments that Docker's environment files and YAML blocks leave in a variable. `isAmbiguous` is true if one
 * of them could also be part of the value, as in `case # 12` or `card #,password`.
 */
export function stripComments(
  rawText: string,
  { kind, isQuery = false }: SettingSyntax,
): { readonly text: string; readonly isAmbiguous: boolean } {
  const pattern = commentPatterns[isQuery ? 'query' : kind === 'text' ? 'text' : 'default'];
  const trimmed = rawText
    .trim()
    .replaceAll(/\r(?!\n)/g, '\n')
    .replace(quotedWithCommentPattern, '$1');
  // Unquote a multi-line value first. Otherwise, the unmatched quote on its first or last line can prevent that line's
  // comment from being stripped.
  const allLines = (kind !== 'text' && trimmed.includes('\n') ? stripOuterQuotes(trimmed) : trimmed).split('\n');
  const lines = allLines.filter((line) => allLines.length === 1 || !/^\s*#/.test(line));
  const text = lines.map((line) => line.replace(pattern, '$1')).join('\n');
  if (kind === 'text') return { text, isAmbiguous: text !== trimmed };
  const comments = lines.map((line) => line.slice(line.replace(pattern, '$1').length).trim());
  return {
    text,
    isAmbiguous: comments.some((comment) => /^#(?!\s)/.test(comment) || (kind === 'list' && comment.includes(','))),
  };
}

/** Mistakes that a scalar's parser accepts, by placeholder. Paths and URLs, for example, may contain any character. */
const scalarMistakes: readonly (readonly [placeholder: RegExp, text: RegExp, warning: string])[] = [
  [
    /FILE|DIR|URL|PATTERN|SUBJECT|KEY/,
    /[,;|\t\r\n\uFF0C]|\s(?:\/|\w+:\/\/)/,
    'looks like a list, but is used as a single value',
  ],
  [/FILE|DIR|URL|PATTERN|KEY/, /(?:^|\s)#/, 'contains a "#", which is used as part of the value and not as a comment'],
  [/FILE|DIR|URL|PATTERN|SUBJECT/, /^~|\$[{(A-Z]/, 'is used literally: "~" and variables are not expanded'],
  [/FILE|DIR/, /\*/, 'is used literally: wildcards are not expanded'],
  [
    /FILE|DIR/,
    /^(?:true|false|yes|no|on|off|none|null|stdout|stderr|-)$|^(?:\w+|[\w.-]+@[\w.-]+):(?!\/\/)|^["']/i,
    'is used as a relative path. If that is intended, start it with ./',
  ],
  [/URL|KEY/, /\w \w/, 'contains a space, but is used as a single value'],
  [/PATTERN/, /^\^|\$$|[\s?\\]/, 'is matched literally, except for *'],
  [/AGE/, /\d\s*([a-z]+)\b.*\d\s*\1\b/is, 'looks like a list, but its durations are added up'],
];

/** Returns warnings about a valid value, in the form of `Setting.diagnose`. */
export const diagnoseScalar = (text: string, { kind, placeholder }: SettingSyntax): string[] =>
  scalarMistakes
    .filter(([placeholders, pattern]) => kind === 'scalar' && placeholders.test(placeholder) && pattern.test(text))
    .map(([, , warning]) => warning);

/**
 * Converts a config file value to flag syntax. Returns null if the value leaves the setting unset, and undefined if its
 * type does not fit the setting.
 */
export function jsonToSettingText(value: unknown, setting: SettingSyntax): string | null | undefined {
  const { kind, placeholder } = setting;
  const isBoolean = placeholder === '';
  if (typeof value === 'string') return stripQuotes(value, setting);
  if (typeof value === 'number') return String(value);
  // A setting that accepts `off` is on by default, so treating false as unset would do the opposite of what was meant.
  if (typeof value === 'boolean' && placeholder.endsWith('|off')) return String(value);
  if (value === null || (value === false && !isBoolean)) return null;
  if (typeof value === 'boolean') return isBoolean ? String(value) : undefined;
  const parts = Array.isArray(value)
    ? (value as unknown[])
    : Object.entries(value as object).flatMap(([name, nested]) =>
        [nested].flat().map((item) => `${name}=${String(item)}`),
      );
  const isList = Array.isArray(value) ? kind === 'list' : placeholder.startsWith('ID=');
  const areAllScalars = parts.every(
    (part) => ['string', 'number'].includes(typeof part) && !String(part).includes(','),
  );
  return isList && areAllScalars ? parts.map((part) => stripQuotes(String(part), setting)).join(',') : undefined;
}
