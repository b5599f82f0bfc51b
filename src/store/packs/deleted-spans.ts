/** Checks a pack for deleted traces without rebuilding its blocks. */
import { readTenant } from '../../otlp/provenance.ts';
import type { Fingerprint } from '../blocks/fingerprint.ts';
import type { TombstoneSet } from '../tombstone-set.ts';
import type { Pack } from './pack.ts';

/**
 * Matches on both fingerprint and tenant. Otherwise, deleting a trace would disable direct reads of any pack in which
 * another tenant uses the same trace ID.
 */
export function mayHaveDeletedSpans(pack: Pack, tombstones: TombstoneSet): boolean {
  const { fingerprints } = pack;
  if (!fingerprints.some((fingerprint) => tombstones.hasFingerprint(fingerprint as Fingerprint))) return false;
  const deletedIdsByScope = pack.scopes.map((scope) => tombstones.forTenant(readTenant(scope)));
  return pack.rows.rowTrace.some(
    (trace, row) =>
      deletedIdsByScope[pack.assembler.getScopeNumber(row)]?.hasFingerprint(fingerprints[trace] as Fingerprint) ===
      true,
  );
}
