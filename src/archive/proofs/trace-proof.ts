/**
 * The file format of a trace's inclusion proof, which can be verified without a node. The first line has a checksum of
 * the rest, so that any modified byte is detected. The rest is JSON with:
 *
 * - the trace's distinct spans in each archive file, and the path from their leaf to the root of that file's Merkle
 *   tree
 * - the chain of `archive` entries, from the first one that lists such a root to the latest. Entries that are not
 *   needed appear only as hashes.
 *
 * In version 2, which only clusters with tenants produce, a file's summary can replace its entry (entry-digest.ts).
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import { fullSha256 } from '../../platform/digest.ts';
import { decodeArchiveRecord } from '../../store/log/archive-record.ts';
import { validateFields } from '../../store/record.ts';
import { list, optional, type Read, type Reader, shape, ShapeError, string, wholeNumber } from '../../store/shape.ts';
import { extendChainHash, type NumberedCheckpoint } from './checkpoint.ts';
import { type FileSummary, isSummaryInEntry, summarizeFiles } from './entry-digest.ts';
import { merkleHashSizeBytes, computeRootFromPath } from './merkle-tree.ts';
import { hashScopeSpans, computeTraceLeaf, type ProofScope } from './trace-leaves.ts';

const createBytesReader =
  (encoding: 'hex' | 'base64', length: number | null = null): Reader<Buffer> =>
  (value) => {
    const bytes = Buffer.from(string(value), encoding);
    if (bytes.toString(encoding) !== value || (length !== null && bytes.length !== length))
      throw new ShapeError(`must be ${length === null ? '' : `${length} bytes of `}${encoding} data`);
    return bytes;
  };
const hash = createBytesReader('hex', merkleHashSizeBytes);
const readBase64 = createBytesReader('base64');

const proofShape = shape({
  traceId: createBytesReader('hex', traceIdBytes),
  /** The number of entries that precede `chain`, and the chain hash after them. */
  before: shape({ entries: wholeNumber, hash }),
  /** Each element is the payload of an entry, or only its hash. */
  chain: list((value: unknown): string | Buffer => (/^[\da-f]{64}$/.test(string(value)) ? hash(value) : string(value))),
  parts: list(
    shape({
      /** `entry` is an index into `chain`, and `file` an index into that entry's files with a tree. */
      entry: wholeNumber,
      file: wholeNumber,
      /** Present if `chain` has only the digest of that entry. */
      summary: optional(
        shape({
          epoch: string,
          root: string,
          leaves: wholeNumber,
          firstMs: wholeNumber,
          lastMs: wholeNumber,
          files: wholeNumber,
          path: list(hash),
        }),
      ),
      /** The position of the trace's leaf in the file's Merkle tree, and the leaf's inclusion path. */
      leaf: wholeNumber,
      path: list(hash),
      scopes: list(shape({ resource: readBase64, scope: readBase64, spans: list(readBase64) })),
    }),
  ),
});
export type TraceProof = Read<typeof proofShape>;

const formatHeader = ({ parts }: TraceProof, body: string): string =>
  `quorate-proof ${parts.some(({ summary }) => summary !== undefined) ? 2 : 1} ${computeChecksum(body)}`;
const computeChecksum = (body: string): string => fullSha256(Buffer.from(body)).toString('hex');
const encodePath = (path: readonly Buffer[]): string[] => path.map((sibling) => sibling.toString('hex'));

export function encodeProof(proof: TraceProof): string {
  const encodeScope = ({ resource, scope, spans }: ProofScope) => ({
    resource: resource.toString('base64'),
    scope: scope.toString('base64'),
    spans: spans.map((span) => span.toString('base64')),
  });
  const body = JSON.stringify({
    traceId: proof.traceId.toString('hex'),
    before: { entries: proof.before.entries, hash: proof.before.hash.toString('hex') },
    chain: proof.chain.map((link) => (typeof link === 'string' ? link : link.toString('hex'))),
    parts: proof.parts.map((part) => ({
      ...part,
      ...(part.summary && { summary: { ...part.summary, path: encodePath(part.summary.path) } }),
      path: encodePath(part.path),
      scopes: part.scopes.map(encodeScope),
    })),
  });
  return `${formatHeader(proof, body)}\n${body}\n`;
}

/** Throws if the file is not an intact proof. */
export function decodeProof(contents: string): TraceProof {
  const headerEnd = contents.indexOf('\n');
  const body = contents.slice(headerEnd + 1).trimEnd();
  if (!/^quorate-proof [12]/.test(contents)) throw new Error('it is not a trace proof');
  const header = contents.slice(0, headerEnd).trimEnd();
  // Verify the checksum first, because a truncated body is not valid JSON.
  const proof = header.endsWith(computeChecksum(body)) ? validateFields(proofShape, JSON.parse(body), 'proof') : null;
  if (proof === null || header !== formatHeader(proof, body)) throw new Error('it has been modified or truncated');
  return proof;
}

/** The proven spans from one archive file, and the first checkpoint that covers the file, or null if none does. */
export interface ProvenPart {
  /** The epoch of the cluster that archived the spans. */
  readonly epoch: string;
  /** The epochs of all clusters whose checkpoints cover the spans. */
  readonly checkpointEpochs: readonly string[];
  readonly scopes: readonly ProofScope[];
  readonly checkpoint: NumberedCheckpoint | null;
  /** The times of the file's first and last entry, between which the spans were stored. */
  readonly firstMs: number;
  readonly lastMs: number;
}

/** Throws if the proof is inconsistent, or contradicts a checkpoint. */
export function verifyProof(
  { traceId, before: chainPrefix, chain, parts }: TraceProof,
  checkpoints: readonly NumberedCheckpoint[],
): readonly ProvenPart[] {
  const chainHashes = [chainPrefix.hash];
  for (const entry of chain) {
    const entryDigest = typeof entry === 'string' ? fullSha256(Buffer.from(entry)) : entry;
    chainHashes.push(extendChainHash(chainHashes.at(-1) as Buffer, entryDigest));
  }
  if (parts.length === 0) throw new Error('it contains no spans');
  const seenRoots = new Set<string>();
  return parts.map((part) => {
    const { entry, leaf: leafIndex, path, scopes } = part;
    const provenFile = findProvenFile(chain, part);
    const spanHashes = scopes.flatMap(hashScopeSpans);
    const leaf = computeTraceLeaf(traceId, spanHashes);
    const root = provenFile && computeRootFromPath(leaf, { leafIndex, count: provenFile.leaves, path });
    if (!provenFile || !root || root.toHex() !== provenFile.root)
      throw new Error('the trace does not match the archived trace');
    // A leaf covers only distinct spans, so a duplicated span or part would otherwise verify as an additional one.
    if (
      new Set(spanHashes.map((span) => span.toString('hex'))).size < spanHashes.length ||
      seenRoots.has(provenFile.root)
    )
      throw new Error('it lists a span more than once');
    seenRoots.add(provenFile.root);
    const getChainHash = (entryCount: number): string | undefined =>
      chainHashes[entryCount - chainPrefix.entries]?.toString('hex');
    for (const { epoch, entries, hash: expectedHash, line } of checkpoints)
      if (epoch === provenFile.epoch && (getChainHash(entries) ?? expectedHash) !== expectedHash)
        throw new Error(
          `the archive history does not match the checkpoint on line ${line}: either the archive was altered, or the cluster was restored to an earlier state`,
        );
    // Accept checkpoints of any cluster, because a restored or recovered one continues the chain under a new epoch.
    const coveringCheckpoints = checkpoints.filter(
      (candidate) =>
        candidate.entries > chainPrefix.entries + entry && getChainHash(candidate.entries) === candidate.hash,
    );
    const [checkpoint = null] = coveringCheckpoints.toSorted((a, b) => a.entries - b.entries || a.timeMs - b.timeMs);
    const checkpointEpochs = [...new Set(coveringCheckpoints.map(({ epoch }) => epoch))];
    const { firstMs, lastMs } = provenFile;
    return { epoch: provenFile.epoch, checkpointEpochs, scopes, checkpoint, firstMs, lastMs };
  });
}

/** Returns the file that a part refers to, or undefined if the entry in the chain does not list it. */
function findProvenFile(
  chain: TraceProof['chain'],
  { entry, file: fileIndex, summary }: TraceProof['parts'][number],
): FileSummary | undefined {
  const link = chain[entry];
  if (typeof link === 'string') return summarizeFiles(decodeArchiveRecord(Buffer.from(link)))[fileIndex];
  if (link === undefined || summary === undefined)
    throw new Error('it does not identify the archive file that contains the trace');
  return isSummaryInEntry(summary, fileIndex, link) ? summary : undefined;
}
