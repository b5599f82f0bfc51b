/**
 * On earlier releases, `GET /api/v1/log` has no read barrier. A linearizable read of the deletions, which requires the
 * same client role, serves as one.
 */
import { fetchResponse, hasErrorCode, reportSkippedCells } from './fetch-json.ts';
import { fetchLinearizableOrStale } from './linearizable-read.ts';

/**
 * Waits until the node has every committed entry, and warns of `consequence` if it cannot confirm that. Also reports
 * the cells that a gateway skipped.
 */
export async function awaitReadBarrier(url: string, consequence: string): Promise<void> {
  const downloadEmptyList = (path: string) => downloadDeletionsAfter(url, path, 'latest');
  try {
    const { headers } = await fetchLinearizableOrStale('/api/v1/deletions/traces', downloadEmptyList, consequence);
    reportSkippedCells(headers);
  } catch (error) {
    if (!hasErrorCode(error, 'no-such-path')) throw error;
  }
}

/** The response has the whole list if `cursor` is null, or if the node does not know it. */
export function downloadDeletionsAfter(
  url: string,
  path: string,
  cursor: string | null,
): ReturnType<typeof fetchResponse> {
  const download = (suffix = '') => fetchResponse(url, path + suffix, { accept: 'application/octet-stream' });
  if (cursor === null) return download();
  return download(`${path.includes('?') ? '&' : '?'}after=${cursor}`).catch((error: unknown) => {
    // Older releases reject the cursor as an unknown parameter.
    if (hasErrorCode(error, 'bad-request')) return download();
    throw error;
  });
}
