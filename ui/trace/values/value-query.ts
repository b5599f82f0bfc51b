/**
 * Builds queries for spans with the same attribute value. Queries have a length limit, so long values match by prefix.
 */
import { formatAttributeCondition, formatQueryKey, quoteQueryString } from '../../search-box/query-syntax.ts';
import type { DisplayAttribute } from '../span-details.ts';
import type { JsonIndex } from './json-index.ts';

const maxValueChars = 400;
/** Regular expressions are slower, and limited to 1,024 characters per query. */
const maxPatternChars = 60;
/** Maximum number of leaves of a map or array to match. */
const maxConditions = 4;

export function buildValueQuery(key: string, text: string, isString: boolean): string {
  if (text.length <= maxValueChars) return formatAttributeCondition(key, text, isString);
  return `${formatQueryKey(key)}=${quoteQueryString(text.slice(0, maxValueChars).replace(/[\uD800-\uDBFF]$/, ''))}*`;
}

/**
 * Builds a query for a node within an attribute. Search matches the elements of maps and arrays directly, but treats
 * JSON in a string as plain text, which needs a regular expression. `depth` is the number of enclosing JSON strings.
 */
export function buildJsonNodeQuery(
  { key, isString }: DisplayAttribute,
  json: JsonIndex,
  node: number,
  depth: number,
): string {
  if (!isString && depth === 0) {
    // No condition matches null or an empty map or array.
    const leaves = json.getLeaves(node, maxConditions).filter((leaf) => !/[n[{]/.test(json.getFirstChar(leaf)));
    const conditions = leaves.map((leaf) => buildValueQuery(key, json.getText(leaf), json.getFirstChar(leaf) === '"'));
    return conditions.length === 0 ? `${formatQueryKey(key)}=*` : conditions.join(' ');
  }
  let source = json.getEntrySource(node, maxPatternChars).replace(/\\(?:u[\da-fA-F]{0,3})?$/, '');
  for (let level = 0; level < depth; level += 1) source = JSON.stringify(source).slice(1, -1);
  const isLiteral = /[-+.\w]/.test(json.getFirstChar(node));
  // A slash after `=` or `:` does not end a pattern that contains spaces, so a final one of these is escaped too.
  const pattern = source.replaceAll(/[\\^$.+*?()[\]{}|/]|[=:]$/g, String.raw`\$&`);
  return `${formatQueryKey(key)}=/${pattern}${isLiteral ? String.raw`\b` : ''}/`;
}
