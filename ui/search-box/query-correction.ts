/** Turns bare words in a query into conditions, based on the stored data: `acme` becomes `tenant.id=acme`. */
import { getCachedJson } from './request-cache.ts';
import { buildValueQuery } from './value-search.ts';
import type { ApiResponse } from '../../src/api/v1/client-types.ts';

type ConditionMatch = ApiResponse<'suggestConditions'>['conditions'][number];
export type ConditionLookup = (text: string) => Promise<readonly ConditionMatch[]>;

/** Returns the conditions that the text could stand for, best match first. */
export const fetchMatchingConditions: ConditionLookup = async (text) =>
  (
    await getCachedJson<{ conditions: readonly ConditionMatch[] }>(
      `/api/v1/conditions?limit=200&text=${encodeURIComponent(text)}`,
    )
  ).conditions;

const maxQueries = 3;
/** Operation names can contain spaces, so consecutive words are also looked up as a phrase. */
const maxPhraseWords = 4;
const wordPattern = /(?:"(?:\\.|[^"\\])*"?|[^\s"])+/g;
const validConditionPattern =
  /^[-!]?(?:(?:error|root|or|OR)$|(?:service|operation|name|kind|status|last|trace|version|to|text|tool|model|agent|conversation):|[^:]*[=<>])/;

/** Whether a rejected query has no conditions at all. One colon suggests a misspelled field, but more suggest a URN or URL. */
export function isPlainText(query: string): boolean {
  // Text can contain parentheses, as a phone number does.
  const words = query.replaceAll(/[()]/g, ' ').match(wordPattern);
  return (
    !/[{}]/.test(query) &&
    words?.every((word) => !validConditionPattern.test(word)) === true &&
    (!query.includes(':') || /^"[^"]*"$|^\S*:(?:\/\/|\S*:)\S*$/.test(query))
  );
}

/** Returns the query for plain text: the service or operation with exactly this name, or else any attribute's value. */
export async function resolvePlainText(
  text: string,
  lookup: ConditionLookup = fetchMatchingConditions,
): Promise<string> {
  const matches = await lookup(text.replaceAll('"', '')).catch(() => []);
  const name = matches.find(({ isExact, condition }) => isExact && /^(?:service|operation):/.test(condition));
  return name?.condition ?? buildValueQuery(text);
}

/**
 * Returns corrected queries, most likely first. Empty if a word matches nothing, or the query has parentheses or
 * braces.
 */
export async function suggestQueries(
  query: string,
  lookup: ConditionLookup = fetchMatchingConditions,
): Promise<string[]> {
  const tokens = query.match(wordPattern) ?? [];
  if (/[(){}]/.test(query)) return [];
  let queries = [''];
  for (let index = 0; index < tokens.length;) {
    const { conditions, wordCount } = await correctWord(tokens, index, lookup);
    queries = queries
      .flatMap((prefix) => conditions.map((condition) => `${prefix} ${condition}`.trim()))
      .slice(0, maxQueries);
    index += wordCount;
  }
  return queries;
}

interface Correction {
  readonly conditions: readonly string[];
  /** Number of words that the condition replaces. */
  readonly wordCount: number;
}

async function correctWord(tokens: readonly string[], index: number, lookup: ConditionLookup): Promise<Correction> {
  const word = tokens[index] ?? '';
  if (validConditionPattern.test(word)) return { conditions: [word], wordCount: 1 };
  const [, negation = '', field = '', value = ''] = /^([-!]?)(?:([^:"]+):)?(.*)$/s.exec(word) ?? [];
  const nextConditionOffset = tokens
    .slice(index + 1)
    .findIndex((token) => validConditionPattern.test(token) || token.includes(':'));
  const bareWords = [
    value,
    ...tokens.slice(index + 1, nextConditionOffset === -1 ? undefined : index + 1 + nextConditionOffset),
  ].slice(0, maxPhraseWords);
  for (let wordCount = bareWords.length; wordCount > 0; wordCount -= 1) {
    const matches = await lookup(bareWords.slice(0, wordCount).join(' ').replaceAll('"', ''));
    const exactMatches = matches.filter(({ isExact }) => isExact);
    const candidates = wordCount === 1 && exactMatches.length === 0 && field === '' ? matches : exactMatches;
    // For `tenant:acme`, prefer `tenant.id` over other attributes with the same value.
    const fieldMatches = candidates.filter(({ condition }) => condition.startsWith(field));
    const conditions = (fieldMatches.length > 0 ? fieldMatches : candidates).map(
      ({ condition }) => negation + condition,
    );
    if (conditions.length > 0) return { conditions, wordCount };
  }
  return { conditions: [], wordCount: 1 };
}
