/**
 * A file that proves a trace without a node. Its first line has a checksum of the rest, so that no changed byte stays unnoticed. The rest is JSON:
 *
 * - the distinct spans of the trace in each file of the archive, and the path from their leaf to the root of its hash tree
 * - the chain of `archive` entries, from the first one that names such a root to the newest. Entries that are not needed are only hashes.
 */
import { traceIdBytes } from '../../otlp/constants.ts';
import { fullSha256 } from '../../platform/digest.ts';
import { decodeArchiveRecord } from '../../store/log/archive-record.ts';
import { readFields } from '../../store/record.ts';
import { list, type Read, type Reader, shape, ShapeError, string, wholeNumber } from '../../store/shape.ts';
import { chainHash, type CheckpointAt } from './checkpoint.ts';
import { hashBytes, rootWith } from './hash-tree.ts';
import { treesIn } from './trees-in.ts';
import { scopeHash, spanHash, traceLeaf } from './trace-leaves.ts';

const bytesIn =
  (encoding: 'hex' | 'base64', length: number | null = null): Reader<Buffer> =>
  (value) => {
    const bytes = Buffer.from(string(value), encoding);
    if (bytes.toString(encoding) !== value || (length !== null && bytes.length !== length))
      throw new ShapeError(`is not ${length ?? 'some'} bytes as ${encoding}`);
    return bytes;
  };
const hash = bytesIn('hex', hashBytes);
const some = bytesIn('base64');

const proofShape = shape({
  traceId: bytesIn('hex', traceIdBytes),
  /** How many entries are before those of `chain`, and the hash of the chain there. */
  before: shape({ entries: wholeNumber, hash }),
  /** The payload of an entry, or only its hash. */
  chain: list((value: unknown): string | Buffer => (/^[\da-f]{64}$/.test(string(value)) ? hash(value) : string(value))),
  parts: list(
    shape({
      /** The number of its entry in `chain`, and of its file among those of the entry. */
      entry: wholeNumber,
      file: wholeNumber,
      leaf: wholeNumber,
      path: list(hash),
      scopes: list(shape({ resource: some, scope: some, spans: list(some) })),
    }),
  ),
});
export type TraceProof = Read<typeof proofShape>;

const title = 'quorate-proof 1';

export function encodeProof(proof: TraceProof): string {
  const scopes = ({ resource, scope, spans }: TraceProof['parts'][number]['scopes'][number]) => ({
    resource: resource.toString('base64'),
    scope: scope.toString('base64'),
    spans: spans.map((span) => span.toString('base64')),
  });
  const body = JSON.stringify({
    traceId: proof.traceId.toString('hex'),
    before: { entries: proof.before.entries, hash: proof.before.hash.toString('hex') },
    chain: proof.chain.map((one) => (typeof one === 'string' ? one : one.toString('hex'))),
    parts: proof.parts.map((part) => ({
      ...part,
      path: part.path.map((one) => one.toString('hex')),
      scopes: part.scopes.map(scopes),
    })),
  });
  return `${title} ${fullSha256(Buffer.from(body)).toString('hex')}\n${body}\n`;
}

/** Throws an error with a sentence. */
export function decodeProof(file: string): TraceProof {
  const end = file.indexOf('\n');
  const body = file.slice(end + 1).trimEnd();
  if (!file.startsWith(title)) throw new Error('it is no proof of a trace');
  if (file.slice(0, end).trimEnd() !== `${title} ${fullSha256(Buffer.from(body)).toString('hex')}`)
    throw new Error('it was changed or cut');
  return readFields(proofShape, JSON.parse(body), 'a proof');
}

/** Spans that were in one file of the archive, and the first checkpoint that names it; null: none does. */
export interface ProvenPart {
  /** Of the cluster that archived them. */
  readonly epoch: string;
  /** Of all clusters whose checkpoints cover them. */
  readonly checkpointEpochs: readonly string[];
  readonly scopes: TraceProof['parts'][number]['scopes'];
  readonly checkpoint: CheckpointAt | null;
  /** When its spans were stored: the first and the last entry of the file. */
  readonly firstMs: number;
  readonly lastMs: number;
}

/** Throws an error with a sentence if anything does not fit together. */
export function verifyProof(
  { traceId, before, chain, parts }: TraceProof,
  checkpoints: readonly CheckpointAt[],
): readonly ProvenPart[] {
  const hashes = [before.hash];
  for (const entry of chain)
    hashes.push(
      chainHash(hashes.at(-1) ?? before.hash, typeof entry === 'string' ? fullSha256(Buffer.from(entry)) : entry),
    );
  if (parts.length === 0) throw new Error('it has no spans');
  const trees = new Set<string>();
  return parts.map(({ entry, file, leaf, path, scopes }) => {
    const payload = chain[entry];
    if (typeof payload !== 'string') throw new Error('it does not say which file of the archive has the trace');
    const record = decodeArchiveRecord(Buffer.from(payload));
    const found = treesIn(record)[file];
    const spans = scopes.flatMap(({ resource, scope, spans: own }) => {
      const ofScope = scopeHash({ resourceBytes: resource, scopeBytes: scope });
      return own.map((span) => spanHash(ofScope, span));
    });
    const root = found && rootWith(traceLeaf(traceId, spans), { at: leaf, count: found.tree.leaves, path });
    if (!found || !root || Buffer.from(root).toString('hex') !== found.tree.root)
      throw new Error('the trace is not the one that the archive has');
    // A leaf covers the distinct spans, so a repeated span or part would otherwise pass as a second one.
    if (new Set(spans.map((span) => span.toString('hex'))).size < spans.length || trees.has(found.tree.root))
      throw new Error('it lists a span more than once');
    trees.add(found.tree.root);
    const hashAt = (entries: number): string | undefined => hashes[entries - before.entries]?.toString('hex');
    for (const { epoch, entries, hash: expected, line } of checkpoints)
      if (epoch === record.epoch && (hashAt(entries) ?? expected) !== expected)
        throw new Error(
          `the archive was another one at the checkpoint in line ${line}, either because it was altered or because the cluster was restored to an earlier state`,
        );
    // Of any cluster, because one that was restored or recovered continues the chain under a new epoch.
    const names = checkpoints.filter((one) => one.entries > before.entries + entry && hashAt(one.entries) === one.hash);
    const [checkpoint = null] = names.toSorted((a, b) => a.entries - b.entries || a.timeMs - b.timeMs);
    const checkpointEpochs = [...new Set(names.map(({ epoch }) => epoch))];
    return { epoch: record.epoch, checkpointEpochs, scopes, checkpoint, firstMs: found.firstMs, lastMs: found.lastMs };
  });
}
