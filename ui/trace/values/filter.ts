/** The filter of the details panel: a case-insensitive search that also matches JSON-escaped forms of the input. */
import type { JsonIndex } from './json-index.ts';

/** Returns null for empty input. The pattern has no capturing groups. */
export function compileFilter(input: string): RegExp | null {
  const term = input.trim().replaceAll(/\\+/g, '\\');
  return term === '' ? null : new RegExp(term.split('').map(toCharacterPattern).join(''), 'i');
}

/**
 * JSON nested in JSON can have long runs of backslashes. The lookbehind matches each run only from its start, which
 * avoids quadratic time.
 */
const leadingBackslash = String.raw`(?<!\\)\\`;

function toCharacterPattern(codeUnit: string): string {
  if (codeUnit === '\\') return `${leadingBackslash}+`;
  if (/["/]/.test(codeUnit)) return `${leadingBackslash}*${codeUnit}`;
  if (codeUnit < '\u0080') return codeUnit.replace(/[$()*+.?[\]^{|}]/, String.raw`\$&`);
  const hexCodes = [codeUnit.toLowerCase(), codeUnit.toUpperCase()].map((variant) =>
    variant.charCodeAt(0).toString(16).padStart(4, '0'),
  );
  return `(?:${codeUnit}|${leadingBackslash}+u(?:${hexCodes.join('|')}))`;
}

export interface JsonMatches {
  /** The matching nodes and their ancestors. */
  readonly visible: ReadonlySet<number>;
  /** The nodes to expand, so that the first matches are visible. */
  readonly open: ReadonlySet<number>;
}

const maxExpandedMatches = 50;

/** Returns null if nothing matches. */
export function findJsonMatches(json: JsonIndex, pattern: RegExp): JsonMatches | null {
  const visibleNodes = new Set<number>();
  const openNodes = new Set<number>();
  let matchCount = 0;
  for (const match of json.findMatches(pattern)) {
    matchCount += 1;
    if (!json.hasChildren(match) && matchCount <= maxExpandedMatches) openNodes.add(match);
    for (let node = match; node !== -1 && !visibleNodes.has(node); node = json.getParent(node)) {
      visibleNodes.add(node);
      if (node !== match && matchCount <= maxExpandedMatches) openNodes.add(node);
    }
  }
  return matchCount === 0 ? null : { visible: visibleNodes, open: openNodes };
}
