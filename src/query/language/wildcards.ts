/** Converts the wildcards and anchored patterns of other tools to native patterns that match the same strings. */
import { formatStringTest } from './format-value.ts';

export const escapePattern = (text: string): string => text.replaceAll(/[\\^$.+*?()[\]{}|]/g, String.raw`\$&`);

/**
 * Returns the native pattern for one that must match the whole string, and whose dots also match line breaks, as in
 * TraceQL and PromQL. Native patterns are unanchored, and their dots stop at line breaks.
 */
export function anchorPattern(source: string): string {
  const [, leading = '', body = '', trailing = ''] = /^(\.\*(?!\?))?((?:\\.|.)*?)(\.\*)?$/s.exec(source) ?? [];
  const pattern = source.replaceAll(/\\./gs, '').includes('|')
    ? `^(?:${source})$`
    : `${leading === '' ? '^' : ''}${body}${trailing === '' ? '$' : ''}`;
  return pattern.replaceAll(/\\./gs, '').includes('.') ? `(?s)${pattern}` : pattern;
}

export const formatPattern = (pattern: string): string => formatStringTest({ kind: 'pattern', pattern });

/** Formats a value in which `*` stands for any text. */
export const formatWildcardPattern = (text: string): string =>
  formatPattern(anchorPattern(text.split(/\*+/).map(escapePattern).join('.*')));
