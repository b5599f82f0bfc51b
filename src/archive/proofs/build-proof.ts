/** Builds the inclusion proof of a trace from the archive files and the `archive` entries that list them. */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { defaultTenant } from '../../common/tenants.ts';
import { noSpanLimits } from '../../otlp/span-limits.ts';
import { walkExportSync } from '../../otlp/walk.ts';
import { type ArchivedFile, type ArchiveRecord, decodeArchiveRecord } from '../../store/log/archive-record.ts';
import type { FileFault } from '../../common/archive-faults.ts';
import { type ArchiveReader, type TraceLocation, UnindexedFilesError } from '../archive-reader.ts';
import { isHeldByOtherTenant, toParquetKey } from '../file-name.ts';
import { parseObjectKey } from '../sweep.ts';
import { selectTenantSpans } from '../tenant-spans.ts';
import { initialChainHash, extendChainHash } from './checkpoint.ts';
import { computeEntryDigest, type FileWithTree, hasTree, proveSummary, summarizeFiles } from './entry-digest.ts';
import { type LeafInclusion, readLeafOrigin } from './leaf-origin.ts';
import { buildInclusionPath, findLeafIndex } from './merkle-tree.ts';
import { collectIdentities, type TraceIdentities } from './proof-coverage.ts';
import { hashScope, hashScopeSpans, hashSpan, computeTraceLeaf, type ProofScope } from './trace-leaves.ts';
import { encodeProof, type TraceProof } from './trace-proof.ts';

export type ProofReader = Pick<ArchiveReader, 'locateTrace' | 'readTrace' | 'readLeaves'>;
type ProofPart = TraceProof['parts'][number];
type LocatedPart = LeafInclusion & Pick<ProofPart, 'scopes'>;

export interface ProofSources {
  readonly files: readonly ArchivedFile[];
  /** The payloads of all `archive` entries, oldest first. */
  readonly payloads: readonly Uint8Array[];
  readonly reader: ProofReader;
}

/** A proof, with the identities of the spans and log records that it covers. */
export interface ProofResult extends TraceIdentities {
  /** Null if no file with a Merkle tree contains the trace. */
  readonly proof: string | null;
  /** Whether some spans or log records of the trace are in a file without a Merkle tree. */
  readonly hasSpansWithoutTree: boolean;
  /** Faulty files that could not be indexed, and so may contain more spans. */
  readonly skippedFiles: readonly FileFault[];
}

/** Builds the proof of one tenant's trace. Ignores other tenants' spans with the same trace ID. */
export async function buildProof(
  traceId: Uint8Array,
  { files, payloads, reader }: ProofSources,
  tenant = defaultTenant,
): Promise<ProofResult> {
  const archiveRecords = payloads.map(decodeArchiveRecord);
  const locatedParts: LocatedPart[] = [];
  const provenMessages: Uint8Array[] = [];
  let [totalBytes, hasSpansWithoutTree] = [0, false];
  const { locations, faults: skippedFiles } = await locateTenantTrace(traceId, tenant, { files, reader });
  for (const { file, groups } of locations) {
    const messages = selectTenantSpans(await reader.readTrace(traceId, [{ file, groups }]), tenant);
    // Another trace has the same fingerprint, or another tenant has the same trace ID.
    if (messages.length === 0) continue;
    if (!hasTree(file)) {
      hasSpansWithoutTree = true;
      continue;
    }
    totalBytes += messages.reduce((sum, { length }) => sum + length, 0);
    if (totalBytes > limits.lookupBytesMax) throw new QuorateError('too-large', 'this trace is too large for a proof');
    const scopes = messages.flatMap(groupSpansByScope);
    const part = { ...(await findLeaf(reader, { file, traceId, scopes }, archiveRecords)), scopes };
    // Two files with the same spans, for example after a retried export, have the same tree.
    if (!locatedParts.some(({ root }) => root === part.root)) locatedParts.push(part);
    provenMessages.push(...messages);
  }
  const proof =
    locatedParts.length === 0
      ? null
      : { traceId: Buffer.from(traceId), ...buildChain(payloads, archiveRecords, locatedParts) };
  return {
    proof: proof && encodeProof(proof),
    ...collectIdentities(provenMessages),
    hasSpansWithoutTree,
    skippedFiles,
  };
}

/**
 * Locates the trace, ignoring files that were copied for other tenants' legal holds. Reporting a fault in such a file
 * would reveal that the hold exists.
 */
async function locateTenantTrace(
  traceId: Uint8Array,
  tenant: string,
  { files, reader }: Pick<ProofSources, 'files' | 'reader'>,
): Promise<{ readonly locations: readonly TraceLocation[]; readonly faults: readonly FileFault[] }> {
  // Filter after the lookup: the trace index treats any file that is not in `files` as expired, and may drop it.
  const { locations, faults } = await reader.locateTrace(traceId, files).then(
    (allLocations) => ({ locations: allLocations, faults: [] }),
    (error: unknown) => {
      if (error instanceof UnindexedFilesError && error.faults.length > 0) return error;
      throw error;
    },
  );
  const tenants = new Set([tenant]);
  return {
    locations: locations.filter(({ file }) => !isHeldByOtherTenant(file.name, tenants)),
    faults: faults.filter(({ name }) => !isHeldByOtherTenant(parseObjectKey(name) ?? name, tenants)),
  };
}

/** Groups the spans of a TracesData message by scope. A span that was stored twice is listed once. */
export function groupSpansByScope(message: Uint8Array): ProofScope[] {
  const { spanCount, scopes, spans } = walkExportSync(message, noSpanLimits);
  const scopeGroups = scopes.map(({ resourceBytes, scopeBytes }) => ({
    resource: Buffer.from(resourceBytes),
    scope: Buffer.from(scopeBytes),
    spans: [] as Buffer[],
  }));
  const seenHashes = new Set<string>();
  const scopeHashes = scopes.map(hashScope);
  for (let row = 0; row < spanCount; row += 1) {
    const scopeIndex = spans.scope[row] as number;
    const span = Buffer.from(message.subarray(spans.start[row], spans.end[row]));
    const hash = hashSpan(scopeHashes[scopeIndex] as Buffer, span).toString('hex');
    if (!seenHashes.has(hash)) scopeGroups[scopeIndex]?.spans.push(span);
    seenHashes.add(hash);
  }
  return scopeGroups;
}

/** Locates the trace's leaf in the oldest Merkle tree that the journal records for these spans. */
async function findLeaf(
  reader: ProofReader,
  { file, traceId, scopes }: { readonly file: FileWithTree; readonly traceId: Uint8Array } & Pick<ProofPart, 'scopes'>,
  archiveRecords: readonly ArchiveRecord[],
): Promise<LeafInclusion> {
  const expectedLeaf = computeTraceLeaf(traceId, scopes.flatMap(hashScopeSpans));
  const leaves = Buffer.from((await reader.readLeaves(file)) ?? []);
  const leaf = findLeafIndex(leaves, expectedLeaf);
  const origin = leaf === 0 ? readLeafOrigin(leaves) : null;
  // A restored cluster can adopt the copy of a held trace without ever having listed the original file.
  if (origin && archiveRecords.flatMap(summarizeFiles).some(({ root }) => root === origin.root)) return origin;
  if (leaf >= 0)
    return { root: file.tree.root, leaf, path: buildInclusionPath(leaves, leaf).map((hash) => Buffer.from(hash)) };
  throw new QuorateError(
    'conflict',
    `cannot build a proof for this trace: archive file ${toParquetKey(file.name)} was rewritten manually, and its rows differ from those originally archived`,
  );
}

/**
 * Builds the hash chain from the first entry that lists one of these trees. A rewritten file has the same tree as its
 * original.
 */
function buildChain(
  payloads: readonly Uint8Array[],
  archiveRecords: readonly ArchiveRecord[],
  locatedParts: readonly LocatedPart[],
): Omit<TraceProof, 'traceId'> {
  const parts = locatedParts.map(({ root, ...part }) => {
    const findFileIndex = (record: ArchiveRecord): number =>
      summarizeFiles(record).findIndex((file) => file.root === root);
    const entryPosition = archiveRecords.findIndex((record) => findFileIndex(record) >= 0);
    const fileIndex = findFileIndex(archiveRecords[entryPosition] as ArchiveRecord);
    const summary = proveSummary(payloads[entryPosition] as Uint8Array, fileIndex);
    return { ...part, entry: entryPosition, file: fileIndex, ...(summary && { summary }) };
  });
  const firstEntryPosition = Math.min(...parts.map(({ entry: entryPosition }) => entryPosition));
  const disclosedPositions = new Set(parts.flatMap(({ entry, summary }) => (summary === undefined ? [entry] : [])));
  const entryDigests = payloads.map((payload, index) => computeEntryDigest(payload, archiveRecords[index]));
  return {
    before: {
      entries: firstEntryPosition,
      hash: entryDigests.slice(0, firstEntryPosition).reduce(extendChainHash, initialChainHash),
    },
    chain: payloads.flatMap((payload, index) =>
      index < firstEntryPosition
        ? []
        : [disclosedPositions.has(index) ? Buffer.from(payload).toString() : (entryDigests[index] as Buffer)],
    ),
    parts: parts.map((part) => ({ ...part, entry: part.entry - firstEntryPosition })),
  };
}
