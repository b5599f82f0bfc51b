/**
 * Downloads a cluster's list of deletions and its archive journal. Trimming drops their entries from the Raft log, so
 * the log files of a backup may lack them.
 */
import { toError } from '../../common/errors.ts';
import { pluralize } from '../../common/format.ts';
import { traceIdBytes } from '../../otlp/constants.ts';
import {
  decodeDeletionUpdate,
  type DeletionList,
  encodeDeletions,
  formatDeletionCursor,
} from '../../store/log/deletion-list.ts';
import { fetchResponse, hasErrorCode, reportSkippedCells } from '../client/fetch-json.ts';
import { fetchLinearizableOrStale } from '../client/linearizable-read.ts';
import { downloadDeletionsAfter } from '../client/read-barrier.ts';
import { CommandError } from '../command.ts';
import { writeFileAtomically } from '../files.ts';

const download = (url: string, path: string) => fetchResponse(url, path, { accept: 'application/octet-stream' });

function ignoreUnknownRoute(error: unknown): null {
  if (hasErrorCode(error, 'no-such-path')) return null;
  throw error;
}

export interface FetchedDeletions {
  /** Null if the node's version does not support deletion. */
  readonly list: DeletionList | null;
  /** False if the node could not confirm that it is up to date, or a gateway skipped cells. */
  readonly isCurrent: boolean;
}

/** Keeps the cluster's list of deletions between requests, and downloads only its new parts. */
export class DeletionFetcher {
  #parts: DeletionList['parts'] = [];

  /** Returns the whole list. `consequence` appears in the warning if the node cannot confirm that it is up to date. */
  async fetch(url: string, consequence: string): Promise<FetchedDeletions> {
    const [stalePath, lastPart] = ['/api/v1/deletions/traces', this.#parts.at(-1)];
    const cursor = lastPart === undefined ? null : formatDeletionCursor(lastPart);
    const request = async (path: string) => ({
      ...(await downloadDeletionsAfter(url, path, cursor)),
      isStale: path === stalePath,
    });
    const response = await fetchLinearizableOrStale(stalePath, request, consequence).catch(ignoreUnknownRoute);
    if (response === null) return { list: null, isCurrent: true };
    const isCurrent = reportSkippedCells(response.headers).length === 0 && !response.isStale;
    const { isIncrement, parts, ...header } = decodeDeletionUpdate(response.body, `the list of deletions from ${url}`);
    this.#parts = isIncrement === true ? this.#parts.concat(parts) : parts;
    return { list: { ...header, parts: this.#parts }, isCurrent };
  }
}

/** Returns no bytes if there is no archive, and null if the node is too old to provide the journal. */
export const fetchArchiveJournal = (url: string, isLinearizable: boolean): Promise<Uint8Array | null> =>
  download(url, `/api/v1/cluster/archive/journal${isLinearizable ? '?consistency=linearizable' : ''}`).then(
    ({ body }) => body,
    ignoreUnknownRoute,
  );

/** Implements `quorate deletions --export`. */
export async function exportDeletions(url: string, path: string): Promise<void> {
  const { list } = await new DeletionFetcher().fetch(url, 'the file may lack recent deletions');
  if (list === null)
    throw new CommandError(`the node at ${url} runs a version that does not support deletion: upgrade it`);
  await writeFileAtomically(path, encodeDeletions(list)).catch((error: unknown) => {
    throw new CommandError(`failed to write the --export file ${path}: ${toError(error).message}`);
  });
  const traceCount = list.parts.reduce((sum, { traceIds }) => sum + traceIds.length / traceIdBytes, 0);
  process.stdout.write(`Wrote ${pluralize(traceCount, 'deleted trace ID')} to ${path}.\n`);
}
