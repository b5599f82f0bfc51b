/**
 * Rewrites an archive file under a new name, without its deleted traces. All other spans keep their exact bytes. The
 * old file stays until the log lists the new one.
 *
 * The new file gets a valid hash, so its source must be trusted: it must have either the hash in the log, or the one
 * that an operator accepted.
 */
import { openAsBlob } from 'node:fs';
import { open, rm } from 'node:fs/promises';
import { toError } from '../../common/errors.ts';
import { computeFingerprint } from '../../store/blocks/fingerprint.ts';
import { toTraceSet } from '../../store/tombstone-set.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import type { AcceptedContents, PurgeTask } from '../archive-worker.ts';
import { listSkippedFiles } from '../../common/archive-faults.ts';
import { toPurgedName, spansKey, parseHeldTraceId } from '../file-name.ts';
import { FilterReader } from '../filter-file.ts';
import { readMerkleLeaves } from './merkle-leaves.ts';
import { writeParquetFile, type WrittenFile } from './parquet/file-writer.ts';
import { storeFile } from './range-writer.ts';
import { readStoredSpans } from './parquet/stored-spans.ts';
import { toFilterObject, toSpansObject, type VerifiedFiles } from './object-store/verified-files.ts';

/** See `ArchiveWorker.purge`. The same file and trace IDs produce the same bytes. */
export async function purgeFile(files: VerifiedFiles, task: PurgeTask): Promise<readonly ArchivedFile[]> {
  const { file, traceIds, cleanTo, accepted } = task;
  const { store } = files;
  const [sourcePath, path] = [await store.createTempPath(), await store.createTempPath()];
  try {
    const exists = await downloadSource(files, task, sourcePath);
    const written = !exists
      ? null
      : await writeParquetFile(path, readStoredSpans(await openAsBlob(sourcePath), toTraceSet(traceIds))).catch(
          (error: unknown) => {
            throw new Error(`archive file ${spansKey(file.name)} could not be rewritten: ${toError(error).message}`);
          },
        );
    if (accepted !== undefined) await requireHeldTraces(files, file, accepted, written);
    if (written === null) return [];
    if (written.spans === file.spans && accepted === undefined) return [file];
    // The old Merkle tree is kept, so a span that was altered in an accepted file can never be proven.
    const leaves = await readMerkleLeaves(files, file).catch(nullIfLost);
    const record = { ...file, name: buildNextName(task), cleanTo };
    return [await storeFile(store, record, { path, written: { ...written, leaves } })];
  } finally {
    for (const tempPath of [sourcePath, path]) await rm(tempPath, { force: true });
  }
}

/** Returns false if the file does not exist and its loss was accepted. */
async function downloadSource(files: VerifiedFiles, { file, accepted }: PurgeTask, path: string): Promise<boolean> {
  const object = toSpansObject(file);
  const copy = await open(path, 'wx');
  const append = (chunk: Uint8Array): Promise<void> => copy.writeFile(chunk);
  try {
    if (accepted === undefined) {
      await files.copy(object, append);
      return true;
    }
    const checksum = await files.download(object.key, append);
    if ((checksum?.sha256 ?? null) !== accepted.sha256)
      throw new Error(`archive file ${object.key} has changed since it was inspected: inspect it again`);
    return checksum !== null;
  } finally {
    await copy.close();
  }
}

/** Increases the revision. In the name of a held copy, the trace ID stays at the end. */
function buildNextName({ file: { name }, cleanTo }: PurgeTask): string {
  const traceId = parseHeldTraceId(name);
  return traceId === null
    ? toPurgedName(name, cleanTo)
    : `${toPurgedName(name.slice(0, -traceId.length - 1), cleanTo)}-${traceId}`;
}

/**
 * A permanently lost filter does not block a deletion. A cold or unreadable one does, because it may become available
 * again.
 */
function nullIfLost(error: unknown): null {
  const [fault] = listSkippedFiles(error);
  if (fault === undefined || fault.problem === 'cold' || fault.problem === 'unreadable') throw error;
  return null;
}

/**
 * Rejects if the new file lacks a held trace that the original contained, according to the original's filter or name.
 */
async function requireHeldTraces(
  files: VerifiedFiles,
  file: ArchivedFile,
  { heldTraceIds }: AcceptedContents,
  written: WrittenFile | null,
): Promise<void> {
  if (heldTraceIds.length === 0) return;
  const listTraces = (filter: Uint8Array | null | undefined): ReadonlySet<unknown> =>
    new Set(
      filter == null ? [] : Array.from(new FilterReader(filter, 'a filter').traces(), ([fingerprint]) => fingerprint),
    );
  const before = listTraces(await files.readAll(toFilterObject(file)).catch(nullIfLost));
  const after = listTraces(written?.filter);
  const lost = heldTraceIds.find((traceId) => {
    const fingerprint = computeFingerprint(Buffer.from(traceId, 'hex'));
    return (before.has(fingerprint) || parseHeldTraceId(file.name) === traceId) && !after.has(fingerprint);
  });
  if (lost !== undefined)
    throw new Error(
      `held trace ${lost} is no longer in archive file ${spansKey(file.name)}: restore the file from a copy, or release the hold first`,
    );
}
