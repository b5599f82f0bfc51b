/** Redaction rules in the form that the cluster records, with a fingerprint in place of the hash key. */
import { hmacSha256 } from '../../platform/digest.ts';
import type { RedactionRules } from './redaction-rules.ts';

const fingerprintLabel = Buffer.from('quorate redaction key fingerprint');
const fingerprintBytes = 8;

const normalizeNames = (names: readonly string[] = []): string[] => [...new Set(names)].toSorted();

/** Flags that differ only in the order of their names have the same description. */
export function describeRedaction(
  rules: RedactionRules | null,
): Required<Omit<RedactionRules, 'hashKey'>> & { readonly keyFingerprint: string | null } {
  const digest = rules !== null && rules.hash.length > 0 ? hmacSha256(rules.hashKey, fingerprintLabel) : null;
  return {
    remove: normalizeNames(rules?.remove),
    hash: normalizeNames(rules?.hash),
    keep: normalizeNames(rules?.keep),
    cards: rules?.cards ?? false,
    prompts: rules?.prompts ?? false,
    keyFingerprint: digest && Buffer.from(digest).toString('hex', 0, fingerprintBytes),
  };
}
