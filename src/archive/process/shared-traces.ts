/** Finds the traces that an archive file has in common with other files. */
import { type Fingerprint, FingerprintTable } from '../../store/blocks/fingerprint.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import { formatHeldTraceKey, type HeldTrace } from '../../store/log/hold-list.ts';
import { createLookupReader } from './file-reader.ts';
import type { VerifyingReader } from './verifying-reader.ts';

/**
 * Implements `ArchiveWorker.findSharedTraces`. The filters have neither full IDs nor tenants, so their matches are
 * confirmed in the Parquet files. Files without a match are not downloaded.
 */
export async function findSharedTraces(
  verifyingReader: VerifyingReader,
  file: ArchivedFile,
  otherFiles: readonly ArchivedFile[],
): Promise<readonly (readonly HeldTrace[])[]> {
  const reader = createLookupReader(verifyingReader);
  const ownFilter = await reader.readFilter(file);
  const ownFingerprints = new FingerprintTable();
  for (const [fingerprint] of ownFilter.listTraces()) ownFingerprints.add(fingerprint);
  const tracesByFile: HeldTrace[][] = [];
  for (const otherFile of otherFiles) {
    const otherFilter = await reader.readFilter(otherFile);
    const matches = new Set<Fingerprint>();
    for (const [fingerprint] of otherFilter.listTraces())
      if (ownFingerprints.find(fingerprint) >= 0) matches.add(fingerprint);
    const ownKeys = new Set((await reader.identifyTraces(file, ownFilter, matches)).map(formatHeldTraceKey));
    const otherTraces = await reader.identifyTraces(otherFile, otherFilter, matches);
    tracesByFile.push(otherTraces.filter((trace) => ownKeys.has(formatHeldTraceKey(trace))));
  }
  return tracesByFile;
}
