/**
 * The backups that a cluster knows (rule BK5 in docs/protocol.md). Each change stores the whole list, and the log
 * metadata carries the newest one across trims.
 *
 * The list is the payload of a `noop` entry.
 */
import type { BackupList, Entry, KnownBackup } from '../../raft/types.ts';
import { parseJson, validateFields } from '../record.ts';
import {
  boolean,
  list,
  logIndex,
  type Reader,
  type ReadersOf,
  shape,
  storedEntryRef,
  string,
  wholeNumber,
} from '../shape.ts';

/** What a run of `quorate backup` reports. The leader adds the other fields of a `KnownBackup`. */
export type BackupReport = Omit<KnownBackup, 'index' | 'atMs'>;

export const backupReportFields = {
  id: string,
  destination: string,
  host: string,
  first: wholeNumber,
  last: wholeNumber,
  startMs: wholeNumber,
  endMs: wholeNumber,
  purgedDeletion: wholeNumber,
  gaps: wholeNumber,
  isDiscontinued: boolean,
} satisfies ReadersOf<BackupReport>;

const knownBackups = list(shape({ ...backupReportFields, index: logIndex, atMs: wholeNumber }));
export const backupList: Reader<BackupList> = shape({ newest: storedEntryRef, items: knownBackups });

export const encodeBackupList = (items: readonly KnownBackup[]): Uint8Array => Buffer.from(JSON.stringify(items));

/** Throws `CorruptionError` if the payload is malformed. */
export function toBackupList({ index, hash, payload }: Entry): BackupList {
  const location = `backup entry ${index}`;
  return { newest: { index, hash }, items: validateFields(knownBackups, parseJson(payload, location), location) };
}
