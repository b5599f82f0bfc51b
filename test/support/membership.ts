/** Changes cluster membership through the HTTP API, tolerating concurrent faults and other changes. */
import { eventually, type QuorateClient } from './quorate-client.ts';

export const membersPath = '/api/v1/cluster/members';

/** Retries until the change succeeds. A concurrent change or a leader change causes a retriable error. */
export async function changeMembers(
  client: QuorateClient,
  method: 'POST' | 'DELETE',
  path: string,
  body?: object,
): Promise<void> {
  await eventually(`${method} ${path} ${JSON.stringify(body ?? {})}`, async () => {
    const { status, json } = await client
      .sendAdminRequest(method, path, body)
      .catch((error: unknown) => ({ status: 0, json: error }));
    // An earlier attempt made the change, but its response was lost.
    const isAlreadyApplied =
      status === 409 && /is (a member already|already a member)|is not a member/.test(JSON.stringify(json));
    if (status !== 200 && !isAlreadyApplied && ![0, 409, 503].includes(status))
      throw new Error(`${status}: ${JSON.stringify(json)}`);
    return status === 200 || isAlreadyApplied;
  });
}
