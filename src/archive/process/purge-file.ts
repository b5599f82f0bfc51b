/**
 * Rewrites an archive file under a new name, without its deleted traces. All other spans keep their exact bytes. The
 * old file stays until the log lists the new one.
 *
 * The new file gets a fresh hash, which would hide any corruption in the source. The source must therefore match the
 * hash in the log, or the hash that an operator accepted.
 */
import { openAsBlob } from 'node:fs';
import { open, rm } from 'node:fs/promises';
import { toError } from '../../common/errors.ts';
import { computeFingerprint, type Fingerprint } from '../../store/blocks/fingerprint.ts';
import { toTraceSet } from '../../store/tombstone-set.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import type { AcceptedContents, PurgeTask } from '../archive-worker.ts';
import { listSkippedFiles } from '../../common/archive-faults.ts';
import {
  getContentKind,
  toPurgedName,
  toParquetKey,
  parseHeldTrace,
  parseHeldTraceId,
  toHeldCopyName,
  withoutHeldTrace,
} from '../file-name.ts';
import { FilterReader } from '../filter-file.ts';
import { readMerkleLeaves } from './merkle-leaves.ts';
import { writeParquetFile, type WrittenFile } from './parquet/file-writer.ts';
import { storeFile } from './range-writer.ts';
import { readStoredSpans } from './parquet/stored-spans.ts';
import { toFilterObject, toParquetObject, type VerifyingReader } from './object-store/verifying-reader.ts';

/** Implements `ArchiveWorker.purge`. The same file and trace IDs produce the same bytes. */
export async function purgeFile(verifyingReader: VerifyingReader, task: PurgeTask): Promise<readonly ArchivedFile[]> {
  const { file, deletedTraces, cleanTo: purgedThrough, accepted } = task;
  const { store } = verifyingReader;
  const kind = getContentKind(file.name);
  const [sourcePath, path] = [await store.createTempPath(), await store.createTempPath()];
  try {
    const sourceExists = await downloadSource(verifyingReader, task, sourcePath);
    const spanBatches = sourceExists
      ? readStoredSpans(await openAsBlob(sourcePath), toTraceSet(deletedTraces), kind)
      : null;
    const writtenFile =
      spanBatches &&
      (await writeParquetFile(path, spanBatches, { kind }).catch((error: unknown) => {
        throw new Error(`failed to rewrite archive file ${toParquetKey(file.name)}: ${toError(error).message}`);
      }));
    if (accepted !== undefined) await requireHeldTraces(verifyingReader, file, accepted, writtenFile);
    if (writtenFile === null) return [];
    if (writtenFile.spans === file.spans && accepted === undefined) return [file];
    // Keep the original Merkle leaves, so that a span that was altered before an operator accepted the file cannot get
    // a valid inclusion proof.
    const leaves = await readMerkleLeaves(verifyingReader, file).catch(ignoreLostFilter);
    const fileMetadata = { ...file, name: buildNextRevisionName(task), cleanTo: purgedThrough };
    return [await storeFile(store, fileMetadata, { path, written: { ...writtenFile, leaves } })];
  } finally {
    for (const tempPath of [sourcePath, path]) await rm(tempPath, { force: true });
  }
}

/** Downloads the file to be purged to `path`. Returns false if it does not exist and its loss was accepted. */
async function downloadSource(
  verifyingReader: VerifyingReader,
  { file, accepted }: PurgeTask,
  path: string,
): Promise<boolean> {
  const object = toParquetObject(file);
  const localFile = await open(path, 'wx');
  const append = (chunk: Uint8Array): Promise<void> => localFile.writeFile(chunk);
  try {
    if (accepted === undefined) {
      await verifyingReader.streamVerified(object, append);
      return true;
    }
    const checksum = await verifyingReader.streamUnverified(object.key, append);
    if ((checksum?.sha256 ?? null) !== accepted.sha256)
      throw new Error(`archive file ${object.key} has changed since it was inspected: inspect it again`);
    return checksum !== null;
  } finally {
    await localFile.close();
  }
}

/** Returns the file name of the next revision. A copy made for a legal hold keeps its trace ID and tenant suffix. */
function buildNextRevisionName({ file: { name }, cleanTo: purgedThrough }: PurgeTask): string {
  const trace = parseHeldTrace(name);
  const nextName = toPurgedName(withoutHeldTrace(name), purgedThrough);
  return trace === null ? nextName : toHeldCopyName(nextName, trace.traceId, trace.tenant);
}

/**
 * Returns null if the error reports a permanently lost filter, which must not block a deletion. Rethrows for a filter
 * that is in cold storage or unreadable, because it may become available again.
 */
function ignoreLostFilter(error: unknown): null {
  const [fault] = listSkippedFiles(error);
  if (fault === undefined || fault.problem === 'cold' || fault.problem === 'unreadable') throw error;
  return null;
}

/**
 * Rejects if the new file lacks a held trace that the original contained, according to the original's filter or name.
 */
async function requireHeldTraces(
  verifyingReader: VerifyingReader,
  file: ArchivedFile,
  { heldTraceIds }: AcceptedContents,
  writtenFile: WrittenFile | null,
): Promise<void> {
  if (heldTraceIds.length === 0) return;
  const listTraces = (filter: Uint8Array | null): ReadonlySet<Fingerprint> =>
    new Set(filter && new FilterReader(filter, 'filter file').listTraces().map(([fingerprint]) => fingerprint));
  const originalTraces = listTraces(await verifyingReader.readAll(toFilterObject(file)).catch(ignoreLostFilter));
  const remainingTraces = listTraces(writtenFile?.filter ?? null);
  const lostTraceId = heldTraceIds.find((traceId) => {
    const fingerprint = computeFingerprint(Buffer.from(traceId, 'hex'));
    return (
      (originalTraces.has(fingerprint) || parseHeldTraceId(file.name) === traceId) && !remainingTraces.has(fingerprint)
    );
  });
  if (lostTraceId !== undefined)
    throw new Error(
      `held trace ${lostTraceId} is no longer in archive file ${toParquetKey(file.name)}: restore the file from a copy, or release the hold first`,
    );
}
