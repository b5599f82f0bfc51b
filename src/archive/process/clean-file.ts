/**
 * Writes a file of the archive again without deleted traces, under a new name. The old file stays until the log names the new one. All other
 * spans keep their bytes.
 *
 * The new file gets a valid hash, so its source must be trusted: it has the hash in the log, or the one that an operator accepted.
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
import { leavesOf } from './file-leaves.ts';
import { writeFile, type WrittenFile } from './parquet/file-writer.ts';
import { storeFile } from './range-writer.ts';
import { storedSpans } from './parquet/stored-spans.ts';
import { filterObject, spansObject, type VerifiedFiles } from './object-store/verified-files.ts';

/** See `ArchiveWorker.clean`. The same file and traces give the same bytes. */
export async function cleanFile(files: VerifiedFiles, task: PurgeTask): Promise<readonly ArchivedFile[]> {
  const { file, traceIds, cleanTo, accepted } = task;
  const { place } = files;
  const [source, path] = [await place.draft(), await place.draft()];
  try {
    const exists = await downloadSource(files, task, source);
    const written = !exists
      ? null
      : await writeFile(path, storedSpans(await openAsBlob(source), toTraceSet(traceIds))).catch((error: unknown) => {
          throw new Error(`archive file ${spansKey(file.name)} could not be rewritten: ${toError(error).message}`);
        });
    if (accepted !== undefined) await requireHeldTraces(files, file, accepted, written);
    if (written === null) return [];
    if (written.spans === file.spans && accepted === undefined) return [file];
    // The old tree is kept, so a span that was altered in an accepted file can never be proven.
    const leaves = await leavesOf(files, file).catch(nullIfLost);
    const clean = { ...file, name: nextName(task), cleanTo };
    return [await storeFile(place, clean, { path, written: { ...written, leaves } })];
  } finally {
    for (const draft of [source, path]) await rm(draft, { force: true });
  }
}

/** Returns false if the file does not exist and its loss was accepted. */
async function downloadSource(files: VerifiedFiles, { file, accepted }: PurgeTask, path: string): Promise<boolean> {
  const object = spansObject(file);
  const copy = await open(path, 'wx');
  const append = (piece: Uint8Array): Promise<void> => copy.writeFile(piece);
  try {
    if (accepted === undefined) {
      await files.copy(object, append);
      return true;
    }
    const found = await files.download(object.key, append);
    if ((found?.sha256 ?? null) !== accepted.sha256)
      throw new Error(`archive file ${object.key} has changed since it was inspected: inspect it again`);
    return found !== null;
  } finally {
    await copy.close();
  }
}

/** The trace ID stays at the end of the name of a held copy. */
function nextName({ file: { name }, cleanTo }: PurgeTask): string {
  const traceId = parseHeldTraceId(name);
  return traceId === null
    ? toPurgedName(name, cleanTo)
    : `${toPurgedName(name.slice(0, -traceId.length - 1), cleanTo)}-${traceId}`;
}

/** A filter that is lost for good does not stop a deletion. One that is in cold storage or unreadable can come back. */
function nullIfLost(error: unknown): null {
  const [fault] = listSkippedFiles(error);
  if (fault === undefined || fault.problem === 'cold' || fault.problem === 'unreadable') throw error;
  return null;
}

/** Rejects if a held trace was in the original file, as far as its filter or its name shows, and is not in the new one. */
async function requireHeldTraces(
  files: VerifiedFiles,
  file: ArchivedFile,
  { heldTraceIds }: AcceptedContents,
  written: WrittenFile | null,
): Promise<void> {
  if (heldTraceIds.length === 0) return;
  const tracesIn = (filter: Uint8Array | null | undefined): ReadonlySet<unknown> =>
    new Set(filter == null ? [] : Array.from(new FilterReader(filter, 'a filter').traces(), ([trace]) => trace));
  const before = tracesIn(await files.readWhole(filterObject(file)).catch(nullIfLost));
  const after = tracesIn(written?.filter);
  const lost = heldTraceIds.find((traceId) => {
    const trace = computeFingerprint(Buffer.from(traceId, 'hex'));
    return (before.has(trace) || parseHeldTraceId(file.name) === traceId) && !after.has(trace);
  });
  if (lost !== undefined)
    throw new Error(
      `held trace ${lost} is no longer in archive file ${spansKey(file.name)}: restore the file from a copy, or release the hold first`,
    );
}
