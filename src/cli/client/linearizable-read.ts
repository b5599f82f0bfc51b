/** Reads cluster state that must be current, but that operators also need after a cluster has lost its majority. */
import { hasErrorCode } from './fetch-json.ts';

/**
 * Requests `path` as a linearizable read. If the node cannot serve one, returns its local state instead, prints a
 * warning that names the `consequence`, and makes the command exit with code 1.
 */
export async function fetchLinearizableOrStale<Result>(
  path: string,
  request: (path: string, isLinearizable: boolean) => Promise<Result>,
  consequence: string,
): Promise<Result> {
  try {
    return await request(`${path}?consistency=linearizable`, true);
  } catch (error) {
    if (!hasErrorCode(error, 'unavailable', 'not-ready')) throw error;
    const result = await request(path, false);
    process.stderr.write(
      `The node could not confirm that it is up to date, so ${consequence}. Retry, or use --url to select another node.\n`,
    );
    process.exitCode = 1;
    return result;
  }
}
