/** Finds the traces that an archive file has in common with other files. */
import { computeFingerprint, type Fingerprint, FingerprintTable } from '../../store/blocks/fingerprint.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import { formatHeldTraceKey, type HeldTrace } from '../../store/log/hold-list.ts';
import type { ComparedFile } from '../archive-worker.ts';
import { createLookupReader } from './file-reader.ts';
import type { VerifyingReader } from './verifying-reader.ts';

const toFingerprint = ({ traceId }: HeldTrace): Fingerprint => computeFingerprint(Buffer.from(traceId, 'hex'));

/**
 * Implements `ArchiveWorker.findSharedTraces`. Fingerprints have neither full IDs nor tenants, so their matches are
 * confirmed in the Parquet files. A file is downloaded only if it may have a trace that no earlier one has, because a
 * client that reuses a trace ID has a match in every file.
 */
export async function findSharedTraces(
  verifyingReader: VerifyingReader,
  file: ArchivedFile,
  otherFiles: readonly ComparedFile[],
): Promise<readonly (readonly HeldTrace[])[]> {
  const reader = createLookupReader(verifyingReader);
  const ownFilter = await reader.readFilter(file);
  const ownFingerprints = new FingerprintTable();
  for (const [fingerprint] of ownFilter.listTraces()) ownFingerprints.add(fingerprint);
  const listMatches = async (otherFile: ArchivedFile): Promise<Fingerprint[]> =>
    (await reader.readFilter(otherFile))
      .listTraces()
      .map(([fingerprint]) => fingerprint)
      .filter((fingerprint) => ownFingerprints.find(fingerprint) >= 0)
      .toArray();
  const matchesByFile = new Map<ArchivedFile, readonly Fingerprint[]>();
  for (const other of otherFiles) matchesByFile.set(other.file, other.fingerprints ?? (await listMatches(other.file)));

  const ownTraces = await reader.identifyTraces(file, ownFilter, new Set([...matchesByFile.values()].flat()));
  const tracesByFingerprint = Map.groupBy(ownTraces, toFingerprint);
  const unconfirmedKeys = new Set(ownTraces.map(formatHeldTraceKey));
  const isUnconfirmed = (fingerprint: Fingerprint): boolean =>
    tracesByFingerprint.get(fingerprint)?.some((trace) => unconfirmedKeys.has(formatHeldTraceKey(trace))) === true;
  const tracesByFile: HeldTrace[][] = [];
  for (const [otherFile, matches] of matchesByFile) {
    const wanted = new Set(matches.filter(isUnconfirmed));
    const traces =
      wanted.size === 0 ? [] : await reader.identifyTraces(otherFile, await reader.readFilter(otherFile), wanted);
    tracesByFile.push(traces.filter((trace) => unconfirmedKeys.delete(formatHeldTraceKey(trace))));
  }
  return tracesByFile;
}
