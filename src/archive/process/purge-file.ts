/**
 * Rewrites an archive file under a new name, without its deleted traces. All other spans keep their exact bytes. The
 * old file stays until the log lists the new one.
 *
 * The new file gets a fresh hash, which would hide any corruption in the source. The source must therefore match the
 * hash in the log, or the hash that an operator accepted.
 */
import { openAsBlob } from 'node:fs';
import { open, rm } from 'node:fs/promises';
import { ArchiveFileError } from '../../common/archive-faults.ts';
import { toError } from '../../common/errors.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import { computeFingerprint, type Fingerprint } from '../../store/blocks/fingerprint.ts';
import type { TraceSet } from '../../store/blocks/trace-removal.ts';
import { toHeldTraceSet, toTraceSet } from '../../store/tombstone-set.ts';
import type { ArchivedFile } from '../../store/log/archive-record.ts';
import type { PurgeTask } from '../archive-worker.ts';
import {
  getContentKind,
  toPurgedName,
  toParquetKey,
  parseHeldTrace,
  toHeldCopyName,
  withoutHeldTrace,
} from '../file-name.ts';
import { requireHeldTraces } from './accepted-holds.ts';
import { ignoreLostFilter, readMerkleLeaves } from './merkle-leaves.ts';
import { createLookupReader } from './file-reader.ts';
import { writeWithoutTraces } from './parquet/copied-groups.ts';
import { writeParquetFile, type WrittenFile } from './parquet/file-writer.ts';
import { storeFile } from './range-writer.ts';
import { readStoredSpans } from './parquet/stored-spans.ts';
import { toParquetObject, type VerifyingReader } from './verifying-reader.ts';

/** Implements `ArchiveWorker.purge`. The same file and trace IDs produce the same bytes. */
export async function purgeFile(verifyingReader: VerifyingReader, task: PurgeTask): Promise<readonly ArchivedFile[]> {
  const { file, retainedTraces, cleanTo: purgedThrough, accepted } = task;
  const { store } = verifyingReader;
  const [sourcePath, path] = [await store.createTempPath(), await store.createTempPath()];
  try {
    const sourceExists = await downloadSource(verifyingReader, task, sourcePath);
    const writtenFile = !sourceExists
      ? null
      : await writeRemainder(verifyingReader, task, await openAsBlob(sourcePath), path).catch((error: unknown) => {
          if (error instanceof ArchiveFileError) throw error;
          throw new Error(`failed to rewrite archive file ${toParquetKey(file.name)}: ${toError(error).message}`);
        });
    if (accepted !== undefined)
      await requireHeldTraces(verifyingReader, file, accepted, writtenFile && { path, filter: writtenFile.filter });
    if (writtenFile === null) return [];
    if (writtenFile.spans === file.spans && accepted === undefined && retainedTraces === undefined) return [file];
    // Keep the original Merkle leaves, so that a span that was altered before an operator accepted the file cannot get
    // a valid inclusion proof.
    const leaves = await readMerkleLeaves(verifyingReader, file).catch(ignoreLostFilter);
    const fileMetadata = { ...file, name: buildNextRevisionName(task), cleanTo: purgedThrough };
    const newFile = await storeFile(store, fileMetadata, { path, written: { ...writtenFile, leaves } });
    const { keepUntilMs, ruleMatches } = file;
    return [{ ...newFile, ...(keepUntilMs !== undefined && { keepUntilMs }), ...(ruleMatches && { ruleMatches }) }];
  } finally {
    for (const tempPath of [sourcePath, path]) await rm(tempPath, { force: true });
  }
}

async function writeRemainder(
  verifyingReader: VerifyingReader,
  task: PurgeTask,
  source: Blob,
  path: string,
): Promise<WrittenFile | null> {
  const { file, deletedTraces, retainedTraces, accepted } = task;
  const [kind, mode] = [getContentKind(file.name), verifyingReader.store.tempFileMode];
  const excludedTraces = selectExcludedTraces(task);
  // The filter does not describe accepted contents.
  const canCopyRowGroups = accepted === undefined && retainedTraces === undefined;
  if (canCopyRowGroups) {
    const filter = await createLookupReader(verifyingReader).readFilter(file);
    const fingerprints = new Set<Fingerprint>();
    for (const { traceIds } of deletedTraces)
      for (let offset = 0; offset < traceIds.length; offset += traceIdBytes)
        fingerprints.add(computeFingerprint(traceIds, offset));
    const written = await writeWithoutTraces(path, { source, filter, excludedTraces, fingerprints, kind, mode });
    if (written !== 'unsupported') return written;
  }
  const options = { kind, mode, omitsAttributeFilter: canCopyRowGroups };
  return writeParquetFile(path, readStoredSpans(source, excludedTraces, kind), options);
}

/** Downloads the file to be purged to `path`. Returns false if it does not exist and its loss was accepted. */
async function downloadSource(
  verifyingReader: VerifyingReader,
  { file, accepted }: PurgeTask,
  path: string,
): Promise<boolean> {
  const object = toParquetObject(file);
  const localFile = await open(path, 'wx', verifyingReader.store.tempFileMode);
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

function selectExcludedTraces({ deletedTraces, retainedTraces }: PurgeTask): Pick<TraceSet, 'has'> {
  const deleted = toTraceSet(deletedTraces);
  if (retainedTraces === undefined) return deleted;
  const retained = toHeldTraceSet(retainedTraces);
  return { has: (...trace) => deleted.has(...trace) || !retained.has(...trace) };
}
