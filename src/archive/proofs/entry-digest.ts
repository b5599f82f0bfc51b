/**
 * The digest that represents an `archive` entry in the checkpoint hash chain.
 *
 * Without tenants, it is the SHA-256 of the payload, and a proof includes the payload. With tenants, the payload can
 * reveal the retention rules and held traces of other tenants, and with `--archive-rules`, their queries. The digest is
 * then the root of a Merkle tree whose leaves are the payload's hash and one summary per provable file, so that a proof needs to include only one summary.
 *
 * The two forms are domain-separated: a payload is JSON, whereas the input of a Merkle hash starts with byte 0 or 1.
 */
import { fullSha256 } from '../../platform/digest.ts';
import { type ArchivedFile, type ArchiveRecord, decodeArchiveRecord } from '../../store/log/archive-record.ts';
import { buildInclusionPath, buildMerkleTree, computeRootFromPath, hashLeaf } from './merkle-tree.ts';

/** A provable file: one that has a Merkle tree. */
export type FileWithTree = ArchivedFile & { readonly tree: NonNullable<ArchivedFile['tree']> };

export const hasTree = (file: ArchivedFile): file is FileWithTree => file.tree !== undefined;

/** All that verification needs to know about an archive file. */
export interface FileSummary {
  /** The cluster epoch of the `archive` entry that added the file. */
  readonly epoch: string;
  /** The root of the file's Merkle tree, in hex. */
  readonly root: string;
  /** The number of leaves in that tree. */
  readonly leaves: number;
  /** The timestamps of the file's first and last log entries. */
  readonly firstMs: number;
  readonly lastMs: number;
}

/** A summary, with the evidence that an entry's digest covers it. */
export interface ProvenSummary extends FileSummary {
  /** The number of provable files in the entry. */
  readonly files: number;
  /** The Merkle inclusion path from the summary to the entry's digest. */
  readonly path: readonly Buffer[];
}

/** Returns the summaries of the provable files that an entry adds. */
export function summarizeFiles(record: ArchiveRecord): readonly FileSummary[] {
  // An `expire` record adds files too: copies of the traces that are under a legal hold.
  const files = 'files' in record ? record.files : 'held' in record ? record.held : [];
  return files.filter(hasTree).map(({ tree, firstMs, lastMs }) => ({ epoch: record.epoch, ...tree, firstMs, lastMs }));
}

const hashSummary = ({ epoch, root, leaves, firstMs, lastMs }: FileSummary): Buffer =>
  hashLeaf(Buffer.from(JSON.stringify([epoch, root, leaves, firstMs, lastMs])));

/** Returns null if the entry's digest is the hash of its payload. */
function computeEntryLeaves(payload: Uint8Array, record: ArchiveRecord): Buffer | null {
  if (record.settings.hasTenants !== true && record.settings.queryRules === undefined) return null;
  return Buffer.concat([hashLeaf(fullSha256(payload)), ...summarizeFiles(record).map(hashSummary)]);
}

export function computeEntryDigest(payload: Uint8Array, record = decodeArchiveRecord(payload)): Buffer {
  const leaves = computeEntryLeaves(payload, record);
  return leaves === null ? fullSha256(payload) : Buffer.from(buildMerkleTree(leaves).root, 'hex');
}

/**
 * `fileIndex` is an index into the entry's provable files. Returns null if a proof must include the payload instead.
 */
export function proveSummary(payload: Uint8Array, fileIndex: number): ProvenSummary | null {
  const record = decodeArchiveRecord(payload);
  const leaves = computeEntryLeaves(payload, record);
  if (leaves === null) return null;
  const summaries = summarizeFiles(record);
  const path = buildInclusionPath(leaves, 1 + fileIndex).map((hash) => Buffer.from(hash));
  return { ...(summaries[fileIndex] as FileSummary), files: summaries.length, path };
}

export function isSummaryInEntry(summary: ProvenSummary, fileIndex: number, entryDigest: Buffer): boolean {
  const { files, path } = summary;
  const root = computeRootFromPath(hashSummary(summary), { leafIndex: 1 + fileIndex, count: 1 + files, path });
  return root !== null && entryDigest.equals(root);
}
