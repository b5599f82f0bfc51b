/** Checks that accepting a modified or lost archive file takes nothing from a held trace (rule J10). */
import { openAsBlob } from 'node:fs';
import { computeFingerprint } from '../../store/blocks/fingerprint.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import { formatTenantSuffix, getHoldTenant, type HeldTrace } from '../../store/log/hold-list.ts';
import type { AcceptedContents } from '../archive-worker.ts';
import { getContentKind, parseHeldTraceId, toParquetKey } from '../file-name.ts';
import { FilterReader } from '../filter-file.ts';
import { groupSpansByScope } from '../proofs/build-proof.ts';
import { findLeafIndex } from '../proofs/merkle-tree.ts';
import { computeTraceLeaf, hashScopeSpans } from '../proofs/trace-leaves.ts';
import { selectTenantSpans } from '../tenant-spans.ts';
import { ignoreLostFilter, readMerkleLeaves } from './merkle-leaves.ts';
import { toFilterObject, type VerifyingReader } from './verifying-reader.ts';
import { readTraceFromFile } from './parquet/read-trace.ts';

/** The local file that is about to replace the accepted one. */
interface Replacement {
  readonly path: string;
  readonly filter: Uint8Array;
}

/**
 * Rejects unless every held trace that the file may have contained is provably unchanged. The original rows are gone,
 * so the only evidence is the filter, which has no tenants, and the Merkle tree.
 */
export async function requireHeldTraces(
  verifyingReader: VerifyingReader,
  file: ArchivedFile,
  { sha256, heldTraces }: AcceptedContents,
  replacement: Replacement | null,
): Promise<void> {
  if (heldTraces.length === 0 || sha256 === file.sha256) return;
  const filter = await verifyingReader.readAll(toFilterObject(file)).catch(ignoreLostFilter);
  const fingerprints = filter && new Set(new FilterReader(filter, 'filter file').listTraces().map(([value]) => value));
  const leaves = await readMerkleLeaves(verifyingReader, file).catch(ignoreLostFilter);
  for (const trace of heldTraces) {
    const { traceId } = trace;
    if (fingerprints?.has(computeFingerprint(Buffer.from(traceId, 'hex'))) === false) continue;
    if ((parseHeldTraceId(file.name) ?? traceId) !== traceId) continue;
    if (leaves && replacement && findLeafIndex(leaves, await computeLeaf(file, replacement, trace)) >= 0) continue;
    throw new Error(
      `held trace ${traceId}${formatTenantSuffix(trace)} may be missing or altered in archive file ${toParquetKey(file.name)}: restore the file from a copy, or add --accept-loss`,
    );
  }
}

async function computeLeaf(file: ArchivedFile, { path, filter }: Replacement, trace: HeldTrace): Promise<Buffer> {
  const traceId = Buffer.from(trace.traceId, 'hex');
  const blob = await openAsBlob(path);
  const bytes = { byteLength: blob.size, slice: (start: number, end?: number) => blob.slice(start, end).arrayBuffer() };
  const spanHashes: Buffer[][] = [];
  for (const group of new FilterReader(filter, 'filter file').findGroupsWithTrace(computeFingerprint(traceId))) {
    const message = await readTraceFromFile(bytes, traceId, [group], getContentKind(file.name));
    const messages = selectTenantSpans(message === null ? [] : [message], getHoldTenant(trace));
    spanHashes.push(messages.flatMap(groupSpansByScope).flatMap(hashScopeSpans));
  }
  return computeTraceLeaf(traceId, spanHashes.flat());
}
