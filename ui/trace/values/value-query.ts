/** Queries for all spans that say the same. They are short enough for a query, so a long text is found by its beginning. */
import { formatAttributeCondition, formatQueryKey, quote } from '../../search-box/query-syntax.ts';
import type { Attribute } from '../span-details.ts';
import type { JsonText } from './json-text.ts';

const charactersMost = 400;
/** Patterns are slower, and may have 1,024 characters together. */
const patternMost = 60;
/** Of a map or list. */
const conditionsMost = 4;

export function textQuery(key: string, text: string, isText: boolean): string {
  if (text.length <= charactersMost) return formatAttributeCondition(key, text, isText);
  return `${formatQueryKey(key)}=${quote(text.slice(0, charactersMost).replace(/[\uD800-\uDBFF]$/, ''))}*`;
}

/**
 * For a value in an attribute. Searches look into maps and lists, and take a JSON text for a text: `depth` says in how many other
 * JSON texts it is.
 */
export function partQuery({ key, isString }: Attribute, json: JsonText, value: number, depth: number): string {
  if (!isString && depth === 0)
    return json
      .leavesOf(value, conditionsMost)
      .map((leaf) => textQuery(key, json.textOf(leaf), json.signOf(leaf) === '"'))
      .join(' ');
  let written = json.entryOf(value, patternMost).replace(/\\(?:u[\da-fA-F]{0,3})?$/, '');
  for (let outer = 0; outer < depth; outer += 1) written = JSON.stringify(written).slice(1, -1);
  const isWord = /[-+.\w]/.test(json.signOf(value));
  return `${formatQueryKey(key)}=/${written.replaceAll(/[\\^$.+*?()[\]{}|/]/g, String.raw`\$&`)}${isWord ? String.raw`\b` : ''}/`;
}
