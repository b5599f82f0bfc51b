/** Patterns of TraceQL. They fit whole texts. */
import { compilePattern, weighPattern } from '../language/pattern.ts';
import type { TextPattern } from './syntax.ts';

export const weighTextPattern = (source: string): number =>
  textsOf(source) === null ? weighPattern(`^(?:${source})$`) : 0;

/** Throws a PatternError. */
export function textPattern(source: string): TextPattern {
  const texts = textsOf(source);
  // A list of names can be long, and is no pattern that takes time.
  const compiled = compilePattern(texts === null ? `^(?:${source})$` : '^$');
  return { texts: texts === null ? null : new Set(texts), source, compiled };
}

/**
 * Grafana writes `a|b` or `(a|b)` for several names, with a backslash before special characters, and `{a,b}` for a variable with several
 * values.
 */
function textsOf(source: string): string[] | null {
  const [, values] = /^\{([^{},]+(?:,[^{},]+)+)\}$/.exec(source) ?? [];
  if (values !== undefined) return [source, ...values.split(',')];
  const texts: string[] = [];
  for (const part of source.replace(/^\(([^()?]*)\)$/, '$1').split('|')) {
    if (!/^(?:[^\\.+*?()[\]{}^$]|\\[^\w\s])*$/u.test(part)) return null;
    texts.push(part.replaceAll(/\\(.)/gu, '$1'));
  }
  return texts;
}

/** Only the beginning of a very long text is looked at (see pattern.ts). */
export function fits({ texts, compiled }: TextPattern, text: string): boolean {
  return texts === null ? compiled.test(text.slice(0, compiled.maxBytes)) : texts.has(text);
}
