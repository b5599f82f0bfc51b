/** Generates the backup that one-minute runs against a nearly idle cluster would have written, in any layout. */
import {
  type BackupLayout,
  createBackupKey,
  createBackupState,
  describeObject,
  encodeManifest,
  encodePage,
  type ListedFile,
  type ListedPage,
  manifestKey,
  toBackupFilterKey,
} from '../../src/backup/manifest.ts';
import { TraceFilterBuilder } from '../../src/backup/trace-filter.ts';
import { limits } from '../../src/common/limits.ts';
import { minuteMs } from '../../src/common/units.ts';
import { createVoterConfiguration } from '../../src/raft/configuration.ts';
import { asIndex, asReplicaId, asTerm, emptyLog } from '../../src/raft/types.ts';
import { formatBackupFileName } from '../../src/recovery/backup-file.ts';
import { encodeEntry, getPosition, hashPayload, sealEntry } from '../../src/store/log/entry.ts';
import { encodeLogStreamHeader } from '../../src/store/log/log-stream.ts';
import { encodeJsonRecord } from '../../src/store/record.ts';

export interface SyntheticBackupOptions {
  readonly fileCount: number;
  readonly layout: BackupLayout;
  /** Writes the format of 1.0.0. */
  readonly isLegacy: boolean;
  readonly put: (key: string, bytes: Buffer) => void;
}

/** File n has entry n, and the last one ends now. Returns that file, from which a restore creates a matching node. */
export function writeSyntheticBackup({ fileCount, layout, isLegacy, put }: SyntheticBackupOptions): {
  name: string;
  bytes: Buffer;
} {
  const [clusterId, payload, startMs] = ['ab'.repeat(16), new Uint8Array(0), Date.now() - fileCount * minuteMs];
  const fixedFields = {
    clusterId,
    configuration: createVoterConfiguration([asReplicaId('n1#aa')]),
    configurationIndex: asIndex(0),
    formatLevel: 11,
  };
  const [pages, filesPerPage] = [[] as ListedPage[], limits.backupFilesPerPage];
  let [position, files, lastFile] = [emptyLog, [] as ListedFile[], { name: '', bytes: Buffer.alloc(0) }];
  const createKey = (name: string): string => {
    const key = createBackupKey(layout, pages.length + 1, position.index, name);
    return isLegacy ? key.replace(/\/\d+\//, '/') : key;
  };
  for (let index = 1; index <= fileCount; index += 1) {
    if (files.length === filesPerPage && !isLegacy) {
      const [key, bytes] = [createKey('page'), Buffer.from(encodePage(files))];
      put(key, bytes);
      const range = { first: index - filesPerPage, last: index - 1, endTimeMs: files.at(-1)?.endTimeMs ?? 0 };
      pages.push({
        id: pages.length + 1,
        checkDueMs: 0,
        damagedCount: 0,
        object: describeObject(key, bytes),
        fileCount: filesPerPage,
        ...range,
      });
      files = [];
    }
    const timeMs = startMs + index * minuteMs;
    const header = encodeLogStreamHeader({ ...fixedFields, position, timeMs: timeMs - minuteMs });
    const entry = sealEntry({
      index: asIndex(index),
      term: asTerm(1),
      kind: 'noop',
      timeMs,
      previousHash: position.hash,
      payload,
      payloadHash: hashPayload(payload),
    });
    position = getPosition(entry);
    const name = formatBackupFileName({ first: entry.index, last: entry.index, hash: entry.hash });
    const [key, bytes] = [createKey(name), Buffer.concat([header, encodeEntry(entry)])];
    put(key, bytes);
    if (!isLegacy || layout === 'bucket')
      put(toBackupFilterKey(key), Buffer.from(new TraceFilterBuilder().finish(key)));
    files.push({ ...describeObject(key, bytes), endTimeMs: timeMs, hasFilter: true, hasTrim: false });
    lastFile = { name, bytes };
  }
  if (!isLegacy) {
    const state = {
      ...createBackupState(layout),
      generation: fileCount,
      end: position,
      clusterId,
      startMs,
      listsThrough: fileCount,
    };
    const openPage = { id: pages.length + 1, checkDueMs: 0, damagedCount: 0, files };
    put(manifestKey, Buffer.from(encodeManifest({ ...state, pages, openPage })));
  } else if (layout === 'bucket') {
    const logs = files.map(({ key, bytes, sha256, endTimeMs }) => ({ key, bytes, sha256, endTimeMs, purgedParts: 0 }));
    const lists = { deletions: null, deletionsAtMs: 0, completedParts: 0, archive: null };
    put(manifestKey, Buffer.from(encodeJsonRecord({ format: 1, generation: fileCount, logs, ...lists })));
  }
  return lastFile;
}
