/** Determines whether a query is restricted to a single service. */
import { hasAlternatives } from '../../search-box/query-syntax.ts';

const quotedPattern = /"(?:\\.|[^"\\])*"|'(?:\\.|[^'\\])*'/g;
/** Matches only positive conditions, not `-service:cart`. Negated groups are removed beforehand. */
const serviceConditionPattern = /(?<![^\s{(])service[:=](?<value>[^\s(){}]+)/g;

/** Returns null if the query names no service or several, or only excludes services. */
export function extractSingleService(query: string): string | null {
  // Mask quoted strings, so that their content is not parsed as conditions.
  const literals: string[] = [];
  const maskedQuery = query.replaceAll(quotedPattern, (text) => `"${literals.push(text) - 1}"`);
  // Ignore alternatives such as `(kind:server or root)`, which do not change the service.
  const simplifiedQuery = maskedQuery
    .replaceAll(/\((?![^()]*service[:=])[^()]*\)/g, ' ')
    .replaceAll(/!\{[^}]*\}/g, ' ');
  if (hasAlternatives(simplifiedQuery) || simplifiedQuery.includes('-(')) return null;
  const values = new Set(
    Array.from(simplifiedQuery.matchAll(serviceConditionPattern), ({ groups }) => groups?.['value'] ?? ''),
  );
  const [value = '', ...otherValues] = values;
  if (otherValues.length > 0 || value === '' || /^\/|\*$/.test(value)) return null;
  const [, literalIndex] = /^"(\d+)"$/.exec(value) ?? [];
  if (literalIndex === undefined) return value;
  return (literals[Number(literalIndex)] ?? '').slice(1, -1).replaceAll(/\\(["'\\])/g, '$1');
}
