/**
 * The requests of a backup other than for log entries. Trimming drops the deletions and the archive journal from the Raft
 * log, so the log files of a backup may lack them.
 */
import type { ApiResponse } from '../../api/v1/client-types.ts';
import type { BackupStatus } from '../../common/api-types.ts';
import { toError } from '../../common/errors.ts';
import { pluralize } from '../../common/format.ts';
import { minuteMs } from '../../common/units.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import type { LogIndex } from '../../raft/types.ts';
import { decodeMarkerSnapshot } from '../../store/index/marker-snapshot.ts';
import type { BackupReport } from '../../store/log/backup-record.ts';
import type { BaseRecord } from '../../store/log/base-record.ts';
import {
  decodeDeletionUpdate,
  type DeletionList,
  encodeDeletions,
  formatDeletionCursor,
} from '../../store/log/deletion-list.ts';
import { readLogStream } from '../../store/log/log-stream.ts';
import { fetchJson, fetchResponse, hasErrorCode, reportSkippedCells } from '../client/fetch-json.ts';
import { fetchLinearizableOrStale } from '../client/linearizable-read.ts';
import { LogDownload } from '../client/log-download.ts';
import { CommandError, printWarning } from '../command.ts';
import { writeFileAtomically } from '../files.ts';

const download = (url: string, path: string) => fetchResponse(url, path, { accept: 'application/octet-stream' });

export interface FetchedDeletions {
  readonly list: DeletionList;
  /** False if the node could not confirm that it is up to date, or a gateway skipped cells. */
  readonly isCurrent: boolean;
}

/** Keeps the cluster's list of deletions between requests, and downloads only its new parts. */
export class DeletionFetcher {
  #parts: DeletionList['parts'] = [];

  /** Returns the whole list. `consequence` appears in the warning if the node cannot confirm that it is up to date. */
  async fetch(url: string, consequence: string): Promise<FetchedDeletions> {
    const lastPart = this.#parts.at(-1);
    const request = async (path: string, isLinearizable: boolean) => {
      // The response has the whole list if the node does not know the cursor.
      const cursor =
        lastPart === undefined ? '' : `${isLinearizable ? '&' : '?'}after=${formatDeletionCursor(lastPart)}`;
      return { ...(await download(url, path + cursor)), isLinearizable };
    };
    const response = await fetchLinearizableOrStale('/api/v1/deletions/traces', request, consequence);
    const isCurrent = reportSkippedCells(response.headers).length === 0 && response.isLinearizable;
    const { isIncrement, parts, ...header } = decodeDeletionUpdate(response.body, `the list of deletions from ${url}`);
    this.#parts = isIncrement === true ? this.#parts.concat(parts) : parts;
    return { list: { ...header, parts: this.#parts }, isCurrent };
  }
}

/** Returns no bytes if there is no archive. */
export const fetchArchiveJournal = async (url: string, isLinearizable: boolean): Promise<Uint8Array> =>
  (await download(url, `/api/v1/cluster/archive/journal${isLinearizable ? '?consistency=linearizable' : ''}`)).body;

/** A large index takes a while to compute them. */
export async function fetchExpiryMarkers(
  url: string,
): Promise<{ readonly through: LogIndex; readonly bytes: Uint8Array }> {
  const options = { accept: 'application/octet-stream', idleTimeoutMs: 2 * minuteMs };
  const { body } = await fetchResponse(url, '/api/v1/log/markers', options);
  return { through: decodeMarkerSnapshot(body, `the markers from ${url}`).through, bytes: body };
}

/** Returns the base of the node's log. Every download starts with it, so a token needs no further role. */
export async function fetchLogBase(url: string): Promise<BaseRecord> {
  const { chunks } = new LogDownload(url, null);
  try {
    return (await readLogStream(chunks)).base;
  } finally {
    await chunks.return();
  }
}

const backupsPath = '/api/v1/backups';

export async function reportBackup(
  url: string,
  report: BackupReport & { readonly hasNewData: boolean },
): Promise<void> {
  await fetchJson(url, backupsPath, { body: report }).catch((error: unknown) => {
    const message = `failed to report this backup to the cluster, so deletions may not account for it: ${toError(error).message}`;
    // A job that backs up to a new directory every night must keep working.
    if (hasErrorCode(error, 'too-large')) printWarning(message);
    else throw new CommandError(message, { cause: error });
  });
}

export const fetchBackups = async (url: string): Promise<ApiResponse<'listBackups'>['backups']> =>
  ((await fetchJson(url, backupsPath)) as ApiResponse<'listBackups'>).backups;

export const forgetBackup = (
  url: string,
  { id, destination = '' }: Pick<BackupStatus, 'id' | 'destination'>,
): Promise<unknown> =>
  fetchJson(url, `${backupsPath}/${id}?destination=${encodeURIComponent(destination)}`, { method: 'DELETE' });

/** Implements `quorate deletions --export`. */
export async function exportDeletions(url: string, path: string): Promise<void> {
  const { list } = await new DeletionFetcher().fetch(url, 'the file may lack recent deletions');
  await writeFileAtomically(path, encodeDeletions(list)).catch((error: unknown) => {
    throw new CommandError(`failed to write the --export file ${path}: ${toError(error).message}`);
  });
  const traceCount = list.parts.reduce((sum, { traceIds }) => sum + traceIds.length / traceIdBytes, 0);
  process.stdout.write(`Wrote ${pluralize(traceCount, 'deleted trace ID')} to ${path}.\n`);
}
