/**
 * Reads format 1 of a bucket's manifest, which lists all log files itself. After months, parsing it at once would take
 * a gigabyte, so each page is parsed from its part of the JSON text when it is needed.
 */
import { limits } from '../common/limits.ts';
import { parseJson, validateFields, verifyChecksum } from '../store/record.ts';
import { list, nullable, shape, string, wholeNumber } from '../store/shape.ts';
import { CorruptionError } from '../store/storage-errors.ts';
import { createPage, FileCatalog, type Page, toCatalogFile } from './file-catalog.ts';
import { type BackupState, createBackupState, listedObject } from './manifest.ts';
import { setPurgedParts } from './purge-progress.ts';

const formatPrefix = '{"format":1,';
const logsPrefix = '"logs":[';

const headerReader = shape({
  generation: wholeNumber,
  deletions: nullable(listedObject),
  deletionsAtMs: wholeNumber,
  completedParts: wholeNumber,
  archive: nullable(listedObject),
});
const logsReader = list(
  shape({ key: string, bytes: wholeNumber, sha256: string, endTimeMs: wholeNumber, purgedParts: wholeNumber }),
);

/** Returns null if the manifest has another format. Throws `CorruptionError`. */
export function decodeLegacyManifest(
  record: Uint8Array,
  location: string,
): { readonly state: BackupState; readonly catalog: FileCatalog } | null {
  const body = verifyChecksum(record, location);
  const text = Buffer.from(body.buffer, body.byteOffset, body.length);
  if (text.toString('latin1', 0, formatPrefix.length) !== formatPrefix) return null;
  // No string in the manifest contains a bracket or a brace.
  const logsStart = text.indexOf(logsPrefix) + logsPrefix.length;
  const logsEnd = text.indexOf(']', logsStart);
  if (logsStart < logsPrefix.length || logsEnd < 0) throw new CorruptionError(location, 'it lists no log files');
  const headerText = Buffer.concat([text.subarray(0, logsStart), text.subarray(logsEnd)]);
  let state = {
    ...createBackupState('bucket'),
    ...validateFields(headerReader, parseJson(headerText, location), location),
  };
  const pages: Page[] = [];
  for (let start = logsStart; start < logsEnd;) {
    let end = start;
    for (let count = 0; count < limits.backupFilesPerPage && end < logsEnd; count += 1)
      end = text.indexOf('}', end) + 1;
    const items = text.subarray(start, end);
    const parseLogs = () =>
      validateFields(logsReader, parseJson(Buffer.from(`[${items.toString()}]`), location), location);
    for (const log of parseLogs()) {
      const file = toCatalogFile({ ...log, hasFilter: true });
      // Each manifest of that format was written after its lists had been fetched.
      const fields = { end: { index: file.last, hash: file.hash }, listsThrough: file.last };
      state = { ...state, ...fields, purged: setPurgedParts(state.purged, file, log.purgedParts) };
    }
    pages.push(
      createPage(pages.length + 1, () => parseLogs().map((log) => toCatalogFile({ ...log, hasFilter: true }))),
    );
    start = end + 1;
  }
  return { state, catalog: new FileCatalog(pages) };
}
