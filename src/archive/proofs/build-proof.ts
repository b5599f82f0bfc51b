/** Builds the inclusion proof of a trace from the archive files and the `archive` entries that list them. */
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { defaultTenant } from '../../common/tenants.ts';
import { noSpanLimits } from '../../otlp/span-limits.ts';
import { walkExportSync } from '../../otlp/walk.ts';
import { invariant } from '../../raft/invariant.ts';
import { type ArchivedFile, decodeArchiveRecord, type DigestRun } from '../../store/log/archive-record.ts';
import type { EntrySource, JournalHistory, PayloadReader } from '../../store/log/journal-snapshot.ts';
import type { FileFault } from '../../common/archive-faults.ts';
import { type ArchiveReader, type TraceLocation, UnindexedFilesError } from '../archive-reader.ts';
import { isHeldByOtherTenant, toParquetKey } from '../file-name.ts';
import { getAddedFiles } from '../live-files.ts';
import { parseObjectKey } from '../sweep.ts';
import { selectTenantSpans } from '../tenant-spans.ts';
import { computeChainHash, listDigestsFrom } from './digest-chain.ts';
import { type FileWithTree, hasTree, proveSummary, summarizeFiles } from './entry-digest.ts';
import { type LeafInclusion, readLeafOrigin } from './leaf-origin.ts';
import { buildInclusionPath, findLeafIndex } from './merkle-tree.ts';
import { collectIdentities, type TraceIdentities } from './proof-coverage.ts';
import { hashScope, hashScopeSpans, hashSpan, computeTraceLeaf, type ProofScope } from './trace-leaves.ts';
import { encodeProof, type TraceProof } from './trace-proof.ts';

export type ProofReader = Pick<ArchiveReader, 'locateTrace' | 'readTrace' | 'readLeaves'>;
type ProofPart = TraceProof['parts'][number];
type LocatedPart = LeafInclusion & Pick<ProofPart, 'scopes'>;

/** One version of the journal, with its digests. */
export interface DigestedJournal {
  readonly history: JournalHistory;
  readonly runs: readonly DigestRun[];
  readonly readPayload: PayloadReader;
}

export interface ProofSources {
  readonly files: readonly ArchivedFile[];
  readonly journal: DigestedJournal;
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
  { files, journal, reader }: ProofSources,
  tenant = defaultTenant,
): Promise<ProofResult> {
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
    const part = { ...(await findLeaf(reader, { file, traceId, scopes }, journal.history)), scopes };
    // Two files with the same spans, for example after a retried export, have the same tree.
    if (!locatedParts.some(({ root }) => root === part.root)) locatedParts.push(part);
    provenMessages.push(...messages);
  }
  const proof =
    locatedParts.length === 0 ? null : { traceId: Buffer.from(traceId), ...(await buildChain(journal, locatedParts)) };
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
  history: JournalHistory,
): Promise<LeafInclusion> {
  const expectedLeaf = computeTraceLeaf(traceId, scopes.flatMap(hashScopeSpans));
  const leaves = Buffer.from((await reader.readLeaves(file)) ?? []);
  const leaf = findLeafIndex(leaves, expectedLeaf);
  const origin = leaf === 0 ? readLeafOrigin(leaves) : null;
  // A restored cluster can adopt the copy of a held trace without ever having listed the original file.
  if (origin && findFirstListing(history, origin.root) !== null) return origin;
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
async function buildChain(
  { history, runs, readPayload }: DigestedJournal,
  locatedParts: readonly LocatedPart[],
): Promise<Omit<TraceProof, 'traceId'>> {
  const parts: ProofPart[] = [];
  const disclosedPayloads = new Map<number, string>();
  for (const { root, ...part } of locatedParts) {
    const source = findFirstListing(history, root);
    invariant(source !== null, 'the journal must list the tree of every live file');
    const payload = await readPayload(source);
    const fileIndex = summarizeFiles(decodeArchiveRecord(payload)).findIndex((file) => file.root === root);
    const summary = proveSummary(payload, fileIndex);
    if (summary === null) disclosedPayloads.set(source.position, Buffer.from(payload).toString());
    parts.push({ ...part, entry: source.position, file: fileIndex, ...(summary && { summary }) });
  }
  const start = Math.min(...parts.map(({ entry }) => entry));
  return {
    before: { entries: start, hash: computeChainHash(runs, start) },
    chain: listDigestsFrom(runs, start).map((digest, offset) => disclosedPayloads.get(start + offset) ?? digest),
    parts: parts.map((part) => ({ ...part, entry: part.entry - start })),
  };
}

function findFirstListing({ entries, sources }: JournalHistory, root: string): EntrySource | null {
  const offset = entries.findIndex(
    (entry, n) => sources[n] !== null && getAddedFiles(entry).some(({ tree }) => tree?.root === root),
  );
  return sources[offset] ?? null;
}
