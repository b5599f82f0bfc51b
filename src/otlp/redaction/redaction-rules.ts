/**
 * The redaction flags of a node, and predicates for what the flags may have removed from stored spans. A search or
 * deletion cannot find a trace by data that was removed, so an empty result is conclusive only if these predicates
 * return false.
 */
import { hmacSha256 } from '../../platform/digest.ts';
import { AttributeNames } from '../attribute-names.ts';
import { isAllowedString, isAllowedSpanName, getAllowedStringKind } from './genai-allowlist.ts';

export interface RedactionRules {
  /** Names of attributes that are removed. `user.*` means all names that begin with `user.`. */
  readonly remove: readonly string[];
  /** Names of attributes whose values are replaced by a keyed hash. */
  readonly hash: readonly string[];
  /** All nodes need the same key, so that a value has the same hash on each of them. */
  readonly hashKey: Uint8Array;
  /** Whether card numbers are masked in all strings. */
  readonly cards: boolean;
  /** Whether GenAI spans and all log records are reduced to their metadata (genai-filter.ts). */
  readonly prompts: boolean;
  /** Names of attributes that `prompts` keeps in addition to its allowlist. */
  readonly keep?: readonly string[];
}

/**
 * Returns the attributes that `--redact-prompts` does not remove. The attributes in `hash` are hashed afterward, so
 * their text is still not stored.
 */
export const getExemptNames = ({ hash, keep = [] }: RedactionRules): AttributeNames =>
  new AttributeNames([...keep, ...hash]);

export const hashDigits = 16;

/** Returns the hex digits that `--redact-hash` stores in place of a value. */
export const computeRedactionHash = (hashKey: Uint8Array, text: Uint8Array): string =>
  hmacSha256(hashKey, text).toHex().slice(0, hashDigits);

/**
 * Whether the attribute may have been removed from a span. Hashing and card masking do not count as removal.
 *
 * @param key null for any attribute.
 * @param text The value, if it is known: even an allowlisted attribute is removed if its value is too long.
 */
export function mayRemoveAttribute(rules: RedactionRules, key: string | null, text?: string): boolean {
  if (key === null) return mayRemoveText(rules);
  const name = Buffer.from(key);
  if (new AttributeNames(rules.remove).has(name)) return true;
  if (!rules.prompts || getExemptNames(rules).has(name)) return false;
  const allowedKind = getAllowedStringKind(name);
  return allowedKind === null || (text !== undefined && !isAllowedString(allowedKind, Buffer.from(text)));
}

/** Whether text may have been removed that a full-text search would otherwise find. */
export const mayRemoveText = ({ remove, prompts }: RedactionRules): boolean => prompts || remove.length > 0;

/** Whether redaction may have replaced this span name, or any span name if none is given. */
export const mayReplaceSpanName = ({ prompts }: RedactionRules, name?: string): boolean =>
  prompts && (name === undefined || !isAllowedSpanName(Buffer.from(name)));
