/**
 * `GET /api/v1/log` has no read barrier. A linearizable read of the deletions, which requires the same client role,
 * serves as one.
 */
import { fetchResponse, hasErrorCode, reportSkippedCells } from './fetch-json.ts';
import { fetchLinearizableOrStale } from './linearizable-read.ts';

/**
 * Waits until the node has every committed entry, and warns of `consequence` if it cannot confirm that. Also reports
 * the cells that a gateway skipped.
 */
export async function awaitReadBarrier(url: string, consequence: string): Promise<void> {
  const download = (path: string) => fetchResponse(url, path, { accept: 'application/octet-stream' });
  const downloadEmptyList = (path: string) =>
    download(`${path}${path.includes('?') ? '&' : '?'}after=latest`).catch((error: unknown) => {
      // Older releases reject the cursor as an unknown parameter.
      if (hasErrorCode(error, 'bad-request')) return download(path);
      throw error;
    });
  try {
    const { headers } = await fetchLinearizableOrStale('/api/v1/deletions/traces', downloadEmptyList, consequence);
    reportSkippedCells(headers);
  } catch (error) {
    if (!hasErrorCode(error, 'no-such-path')) throw error;
  }
}
