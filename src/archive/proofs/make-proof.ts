/** Makes the proof of a trace from the files of the archive and the `archive` entries that name them. */
import { fullSha256 } from '../../platform/digest.ts';
import { QuorateError } from '../../common/errors.ts';
import { limits } from '../../common/limits.ts';
import { readTrace } from '../../otlp/read-trace.ts';
import { noSpanLimits } from '../../otlp/span-limits.ts';
import { walkExportSync } from '../../otlp/walk.ts';
import { type ArchivedFile, decodeArchiveRecord } from '../../store/log/archive-record.ts';
import type { FileFault } from '../../common/archive-faults.ts';
import { type ArchiveReader, UnindexedFilesError } from '../archive-reader.ts';
import { spansKey } from '../file-name.ts';
import { chainBegin, chainHash } from './checkpoint.ts';
import { hashBytes, pathOf } from './hash-tree.ts';
import { scopeHash, spanHash, traceLeaf } from './trace-leaves.ts';
import { encodeProof, type TraceProof } from './trace-proof.ts';
import { type FileWithTree, hasTree, treesIn } from './trees-in.ts';

export type ProofReader = Pick<ArchiveReader, 'locateTrace' | 'readTrace' | 'readLeaves'>;
type Part = TraceProof['parts'][number];
type FoundPart = Omit<Part, 'entry' | 'file'> & { readonly of: FileWithTree };

export interface ProvenArchive {
  readonly files: readonly ArchivedFile[];
  /** Of all `archive` entries, the oldest first. */
  readonly payloads: readonly Uint8Array[];
  readonly reader: ProofReader;
}

export interface MadeProof {
  /** null: no file with a hash tree has the trace. */
  readonly proof: string | null;
  /** Of the spans that it has. */
  readonly spanIds: ReadonlySet<string>;
  /** A file without a hash tree has some spans of the trace. */
  readonly lacksTree: boolean;
  /** Files whose traces are unknown because of a fault, so they may have more spans. */
  readonly skippedFiles: readonly FileFault[];
}

export async function makeProof(traceId: Uint8Array, { files, payloads, reader }: ProvenArchive): Promise<MadeProof> {
  const found: FoundPart[] = [];
  const spanIds = new Set<string>();
  let [bytes, lacksTree] = [0, false];
  const { locations, faults: skippedFiles } = await reader.locateTrace(traceId, files).then(
    (all) => ({ locations: all, faults: [] }),
    (error: unknown) => {
      if (error instanceof UnindexedFilesError && error.faults.length > 0) return error;
      throw error;
    },
  );
  for (const { file, groups } of locations) {
    const messages = await reader.readTrace(traceId, [{ file, groups }]);
    // Another trace can have the same fingerprint.
    if (messages.length === 0) continue;
    if (!hasTree(file)) {
      lacksTree = true;
      continue;
    }
    bytes += messages.reduce((sum, { length }) => sum + length, 0);
    if (bytes > limits.lookupBytesMax) throw new QuorateError('too-large', 'this trace is too large for a proof');
    const scopes = messages.flatMap(scopesIn);
    const part = { ...(await placeIn(reader, { file, traceId, scopes })), scopes, of: file };
    // Two files with the same spans, as after a retried export, have the same tree.
    if (!found.some(({ of }) => of.tree.root === file.tree.root)) found.push(part);
    for (const { spanId } of messages.flatMap(readTrace)) spanIds.add(spanId);
  }
  const proof = found.length === 0 ? null : { traceId: Buffer.from(traceId), ...chainWith(payloads, found) };
  return { proof: proof && encodeProof(proof), spanIds, lacksTree, skippedFiles };
}

/** A span that was stored twice is listed once. */
function scopesIn(message: Uint8Array): Part['scopes'][number][] {
  const { spanCount, scopes, spans } = walkExportSync(message, noSpanLimits);
  const found = scopes.map(({ resourceBytes, scopeBytes }) => ({
    resource: Buffer.from(resourceBytes),
    scope: Buffer.from(scopeBytes),
    spans: [] as Buffer[],
  }));
  const seen = new Set<string>();
  const hashes = scopes.map(scopeHash);
  for (let row = 0; row < spanCount; row += 1) {
    const scope = spans.scope[row] as number;
    const span = Buffer.from(message.subarray(spans.start[row], spans.end[row]));
    const hash = spanHash(hashes[scope] as Buffer, span).toString('hex');
    if (!seen.has(hash)) found[scope]?.spans.push(span);
    seen.add(hash);
  }
  return found;
}

/** The leaf of the trace in the tree of the file. */
async function placeIn(
  reader: ProofReader,
  { file, traceId, scopes }: { readonly file: FileWithTree; readonly traceId: Uint8Array } & Pick<Part, 'scopes'>,
): Promise<Pick<Part, 'leaf' | 'path'>> {
  const hashes = scopes.flatMap(({ resource, scope, spans }) => {
    const ofScope = scopeHash({ resourceBytes: resource, scopeBytes: scope });
    return spans.map((span) => spanHash(ofScope, span));
  });
  const own = traceLeaf(traceId, hashes);
  const leaves = Buffer.from((await reader.readLeaves(file)) ?? []);
  for (let leaf = 0; hashBytes * leaf < leaves.length; leaf += 1)
    if (own.equals(leaves.subarray(hashBytes * leaf, hashBytes * (leaf + 1))))
      return { leaf, path: pathOf(leaves, leaf).map((hash) => Buffer.from(hash)) };
  throw new QuorateError(
    'conflict',
    `this trace cannot be proven: its spans in archive file ${spansKey(file.name)} differ from those that were archived, because the file was rewritten by hand`,
  );
}

/** The entries from the first that names one of these trees. A file that was written again has the tree of the first one. */
function chainWith(payloads: readonly Uint8Array[], found: readonly FoundPart[]): Omit<TraceProof, 'traceId'> {
  const records = payloads.map(decodeArchiveRecord);
  const parts = found.map(({ of, ...part }) => {
    const fileIn = (record: (typeof records)[number]): number =>
      treesIn(record).findIndex(({ tree }) => tree.root === of.tree.root);
    const entry = records.findIndex((record) => fileIn(record) >= 0);
    return { ...part, entry, file: fileIn(records[entry] as (typeof records)[number]) };
  });
  const first = Math.min(...parts.map(({ entry }) => entry));
  const named = new Set(parts.map(({ entry }) => entry));
  const hashes = payloads.map((payload) => fullSha256(payload));
  return {
    before: { entries: first, hash: hashes.slice(0, first).reduce(chainHash, chainBegin) },
    chain: payloads.flatMap((payload, at) =>
      at < first ? [] : [named.has(at) ? Buffer.from(payload).toString() : (hashes[at] as Buffer)],
    ),
    parts: parts.map((part) => ({ ...part, entry: part.entry - first })),
  };
}
