/** Converts a query to groups in braces, so that it can be combined with other groups. */
import { hasAlternatives, splitQuery } from '../../search-box/query-syntax.ts';

/**
 * Gives `agent:`, `conversation:` and `said:` their own groups, as the server does for a query without braces. A query
 * with `or`, parentheses or regular expressions needs the full parser, and so remains one group.
 */
export function addBraces(q: string): string {
  const terms = splitQuery(q).filter((token) => token.trim() !== '');
  if (terms.some((term) => /^\(*!?\{/.test(term))) return hasAlternatives(q) ? `(${q})` : q;
  if (hasAlternatives(q) || terms.some((term) => /^-?\(|^[^"']*[:=]\/.*\/$/.test(term))) return `{${q}}`;
  const spanTerms: string[] = [];
  const traceGroups: string[] = [];
  for (const term of terms)
    if (/^trace[<>]/.test(term)) traceGroups.push(term);
    else if (!/^-?(?:agent|conversation|said(?:\.\w+)?):/.test(term)) spanTerms.push(term);
    else traceGroups.push(term.startsWith('-') ? `!{${term.slice(1)}}` : `{${term}}`);
  return (spanTerms.length === 0 ? traceGroups : [`{${spanTerms.join(' ')}}`, ...traceGroups]).join(' ');
}
