/**
 * A redaction stamp records what redaction may have changed in the spans of one resource of an export (rule C10 in
 * docs/protocol.md). It is stored in the resource (../provenance.ts), so it follows the spans into packs, backups, the
 * archive and other clusters, and a deletion need not infer the past from a node's current flags.
 *
 * A stamp is a set of facts, encoded as `r1:FACTFACT….`. A fact is a capital letter, followed by the lowercase hex
 * digest of a name if it concerns one. Testing for a fact is therefore a substring search, in SQL too, and the letter
 * alone tests for any fact of its kind.
 */
import { crc32 } from '../../platform/digest.ts';
import { computeRedactionHash, type RedactionRules } from './redaction-rules.ts';
import { readRedactionStamp, withRedactionStamp } from '../provenance.ts';
import type { Scope } from '../walk.ts';

export const factKinds = {
  /** A rule of `--redact`. */
  removeRule: 'R',
  /** A rule of `--redact-hash`. */
  hashRule: 'H',
  /** The fingerprint of the key of all hashes. Absent if they have different or unknown keys. */
  hashKey: 'K',
  /** `--redact-prompts` was set. */
  prompts: 'P',
  /** A rule that exempts attributes from `--redact-prompts`. */
  keepRule: 'A',
  /** A card number was masked. */
  maskedCard: 'C',
  /** The attribute lost data although no rule has its name, as a map does when an entry is removed. */
  removedPart: 'N',
  /** An entry of the attribute was hashed. */
  hashedPart: 'E',
  /** The attribute had a map that was replaced by a single hash, or was an entry of such a map. */
  hashedMap: 'M',
  /** The attribute had a value that already looked like a hash, and was hashed again. */
  rehashed: 'D',
} as const;

type RuleKind = 'removeRule' | 'hashRule' | 'keepRule';
/** The facts that depend on the spans, and not only on the rules. */
export type EffectKind = 'removedPart' | 'hashedPart' | 'hashedMap' | 'rehashed';

/** Holds for a stamp that has one of `facts`, and none of `unless`. */
export interface StampTest {
  readonly facts: readonly string[];
  readonly unless?: readonly string[];
}

export const stampPrefix = 'r1:';
/** Stands for every attribute in an effect. */
export const anyName = '*';
/** Longer wildcard rules are shortened, which bounds the number of rules that can cover a name. */
const maxPrefixLength = 64;
const maxStampLength = 16_384;

const digestName = (name: string): string => crc32(Buffer.from(name)).toString(16).padStart(8, '0');
const toRuleFact = (kind: RuleKind, rule: string): string => factKinds[kind] + digestName(rule);

/** The digest is short, because the keys of a removed map can be sensitive. A collision only adds uncertainty. */
export const toEffectFact = (kind: EffectKind, name: string): string => factKinds[kind] + digestName(name).slice(0, 4);

export const toKeyFact = (hashKey: Uint8Array): string =>
  factKinds.hashKey + computeRedactionHash(hashKey, Buffer.from('quorate redaction stamp'));

/** Returns the facts of all rules that would cover one of the attributes. Null stands for any attribute. */
export function listCoveringRuleFacts(kind: RuleKind, keys: readonly string[] | null): string[] {
  const listRules = (key: string): string[] => [
    key,
    ...Array.from({ length: Math.min(key.length, maxPrefixLength) }, (_, last) => `${key.slice(0, last + 1)}*`),
  ];
  return keys?.flatMap(listRules).map((rule) => toRuleFact(kind, rule)) ?? [factKinds[kind]];
}

/** Returns the facts that record this effect on one of the attributes. Null stands for any attribute. */
export const listEffectFacts = (kind: EffectKind, keys: readonly string[] | null): string[] =>
  keys?.flatMap((key) => [toEffectFact(kind, key), toEffectFact(kind, anyName)]) ?? [factKinds[kind]];

/** Redaction rules whose key may be unknown. */
export type StampRules = Omit<RedactionRules, 'hashKey'> & { readonly hashKey: Uint8Array | null };

export function listRuleFacts({ remove, hash, hashKey, prompts, keep = [] }: StampRules): string[] {
  const shorten = (rule: string): string =>
    rule.endsWith('*') && rule.length > maxPrefixLength ? `${rule.slice(0, maxPrefixLength)}*` : rule;
  return [
    ...remove.map((rule) => toRuleFact('removeRule', shorten(rule))),
    ...hash.map((rule) => toRuleFact('hashRule', shorten(rule))),
    ...(hash.length > 0 && hashKey !== null ? [toKeyFact(hashKey)] : []),
    // Shortening these rules would overstate what was kept.
    ...(prompts ? [factKinds.prompts, ...[...keep, ...hash].map((rule) => toRuleFact('keepRule', rule))] : []),
  ];
}

export const encodeStamp = (facts: Iterable<string>): string =>
  `${stampPrefix}${[...new Set(facts)].toSorted().join('')}.`;

export const matchesStamp = (stamp: string, { facts, unless = [] }: StampTest): boolean =>
  facts.some((fact) => stamp.includes(fact)) && !unless.some((fact) => stamp.includes(fact));

/**
 * Returns the stamp of spans that arrived with `sourceStamp`, as they do in an import, and were then redacted as
 * `ownStamp` describes. A client can forge `sourceStamp`, so it may add uncertainty but never remove any. An empty
 * string means no stamp.
 */
export function mergeStamps(sourceStamp: string, ownStamp: string): string {
  if (!sourceStamp.startsWith(stampPrefix) || sourceStamp.length > maxStampLength) return ownStamp;
  const stamps = [sourceStamp, ownStamp];
  const isSharedByAllWith = (kind: string, fact: string): boolean =>
    stamps.every((stamp) => !stamp.includes(kind) || stamp.includes(fact));
  return encodeStamp(
    (stamps.join(' ').match(/[A-Z][\da-f]{0,16}/g) ?? []).filter((fact) => {
      if (fact.startsWith(factKinds.hashKey)) return isSharedByAllWith(factKinds.hashRule, fact);
      return !fact.startsWith(factKinds.keepRule) || isSharedByAllWith(factKinds.prompts, fact);
    }),
  );
}

/**
 * Stamps the resources of `scopes`, which come from `withProvenance`. `sourceScopes` are the same scopes as they
 * arrived, and `ownStamps` is empty if this node does not redact.
 */
export function stampScopes(
  scopes: readonly Scope[],
  sourceScopes: readonly Scope[],
  ownStamps: readonly string[],
): readonly Scope[] {
  if (ownStamps.length === 0 && sourceScopes.every((scope) => readRedactionStamp(scope) === '')) return scopes;
  let resourceBytes: Uint8Array = new Uint8Array(0);
  return scopes.map((scope, index) => {
    if (scope.resourceBytes !== scopes[index - 1]?.resourceBytes) {
      const stamp = mergeStamps(readRedactionStamp(sourceScopes[index] as Scope), ownStamps[index] ?? '');
      resourceBytes = withRedactionStamp(scope.resourceBytes, stamp);
    }
    return { resourceBytes, scopeBytes: scope.scopeBytes };
  });
}
