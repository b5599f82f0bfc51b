/**
 * Finds citations of rules (docs/protocol.md), invariants (test/sim) and known bugs of other Raft implementations
 * (test/raft).
 */
export type CitedKind = 'rule' | 'invariant' | 'bug';

const namePattern = String.raw`(?:[a-z]|al|sp|gw|bk)\d+\b`;
/** Whitespace, which may include a line break inside a comment. */
const whitespacePattern = String.raw`\s+(?:(?:\*|//|#)\s+)?`;
const separatorPattern = String.raw`(?:,${whitespacePattern}|,?${whitespacePattern}(?:and|to|or)${whitespacePattern})`;

/** Returns the names in citations such as `rule A5`, `rules E1, E3 and F4` or `Bugs r4 to r6`. */
export function findCitedNames(kind: CitedKind, text: string): string[] {
  const lists = text.matchAll(
    new RegExp(String.raw`\b${kind}s?${whitespacePattern}(${namePattern}(?:${separatorPattern}${namePattern})*)`, 'gi'),
  );
  return [...lists].flatMap(([, list = '']) => list.match(new RegExp(namePattern, 'gi')) ?? []);
}
