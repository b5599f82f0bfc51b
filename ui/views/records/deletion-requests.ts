/**
 * The requests for deletions. As in the CLI, a deletion posts the IDs that its preview found, and not the query, so it
 * cannot delete a trace that the user has not confirmed.
 */
import type { Deletion, DeletionPreview, DeletionResult } from '../../../src/common/api-types.ts';
import { readDeletionPreview } from '../../../src/common/deletion-preview.ts';
import { ndjsonContentType } from '../../../src/common/query-stream.ts';
import { versionHeader } from '../../../src/common/version.ts';
import { traceIdBytes } from '../../../src/otlp/constants.ts';
import { createCutOffError, readResponseLines, type RequestOptions, sendRequest } from '../../api.ts';
import { reportTracesDeleted } from '../../shared/deleted-traces.ts';
import { fetchFromTenant, sendToTenant, toJsonPost } from './admin-access.ts';
import { type Listing, recoverListing } from './listing.ts';

export interface DeletionCriteria {
  readonly where: string;
  /** In ns since the epoch. Null searches all time. */
  readonly range: { readonly from: string; readonly to: string } | null;
  readonly includesLogSources: boolean;
}

export interface PreviewedTraces {
  readonly totals: DeletionPreview;
  readonly traceIds: readonly string[];
}

const deletionsPath = '/api/v1/deletions';

/** `onProgress` receives the number of traces found so far. Rejects if the search did not run to its end. */
export async function previewDeletion(
  tenant: string,
  { where, range, includesLogSources }: DeletionCriteria,
  signal: AbortSignal,
  onProgress: (traceCount: number) => void,
): Promise<PreviewedTraces> {
  await requireCurrentRelease(signal);
  const response = await sendToTenant(tenant, `${deletionsPath}/found?logSources=${includesLogSources}`, {
    ...toJsonPost({ where, ...range }, { accept: ndjsonContentType }),
    signal,
  });
  const traceIds: string[] = [];
  const totals = await readDeletionPreview(readResponseLines(response, signal), (chunk) => {
    for (const id of chunk.traceIds) traceIds.push(id);
    onProgress(traceIds.length);
  });
  if (totals?.traces !== traceIds.length) throw createCutOffError();
  return { totals, traceIds };
}

/** A load balancer or a downgrade can put an open page in front of a server that has no version header. */
async function requireCurrentRelease(signal: AbortSignal): Promise<void> {
  const liveness = await sendRequest('/livez', { signal, isSilent: true }).catch(() => null);
  if (liveness !== null && !liveness.headers.has(versionHeader))
    throw new Error(
      'This server runs an earlier release, which could select other traces than a search does. Upgrade all nodes first, or use `quorate trace delete`.',
    );
}

export function deletePreviewedTraces(
  tenant: string,
  { totals, traceIds }: PreviewedTraces,
  ticket: string,
): Promise<DeletionResult> {
  const query = new URLSearchParams({ spans: String(totals.spans), ...toTicketField(ticket) });
  return postDeletion(tenant, `${deletionsPath}?${query.toString()}`, {
    method: 'POST',
    headers: { 'content-type': 'application/octet-stream' },
    body: encodeTraceIds(traceIds),
  });
}

export const deleteTrace = (tenant: string, traceId: string, ticket: string): Promise<DeletionResult> =>
  postDeletion(tenant, deletionsPath, toJsonPost({ traceId, ...toTicketField(ticket) }));

/** Even a request that failed may have deleted the traces. */
const postDeletion = (tenant: string, path: string, options: RequestOptions): Promise<DeletionResult> =>
  fetchFromTenant<DeletionResult>(tenant, path, options).finally(reportTracesDeleted);

const toTicketField = (ticket: string): Readonly<Record<string, string>> => (ticket.trim() === '' ? {} : { ticket });

function encodeTraceIds(traceIds: readonly string[]): Uint8Array<ArrayBuffer> {
  const bytes = new Uint8Array(traceIds.length * traceIdBytes);
  for (const [index, id] of traceIds.entries())
    for (let offset = 0; offset < traceIdBytes; offset += 1)
      bytes[index * traceIdBytes + offset] = Number.parseInt(id.slice(2 * offset, 2 * offset + 2), 16);
  return bytes;
}

export const fetchDeletions = (tenant: string, signal: AbortSignal): Promise<Listing<Deletion>> =>
  fetchFromTenant<{ readonly deletions: readonly Deletion[] }>(tenant, deletionsPath, { signal }).then(
    ({ deletions }) => ({ items: deletions, warning: null }),
    (error: unknown) => recoverListing<Deletion>(error, 'deletions'),
  );

/** Identifies a deletion, as in the `deletion` parameter of the page. Each cell numbers its own deletions. */
export const formatDeletionKey = ({ cell, deletion }: Deletion): string =>
  cell === undefined ? String(deletion) : `${cell}/${deletion}`;
