/**
 * Refuses a server that is too old, before a command sends it any other request. The rest of the client can therefore
 * rely on the routes and fields of the oldest supported release. The check needs no role.
 */
import { oldestSupportedVersion, versionCheckPath, versionHeader } from '../../common/version.ts';
import { CommandError, formatDocsCommand } from '../command.ts';

export class UnsupportedServerError extends CommandError {}

export interface ProbeResponse {
  readonly status: number;
  readonly headers: Headers;
  readonly body: Uint8Array;
}

/**
 * Throws UnsupportedServerError. Any other problem is left to the command's own request, which can explain it. Returns
 * false if a proxy or gateway got no response, in which case the check must be repeated.
 * @param get requests a path of the server at `url`
 */
export async function checkServerVersion(url: string, get: (path: string) => Promise<ProbeResponse>): Promise<boolean> {
  const liveness = await get('/livez');
  // Every release has `/livez`, so a server without it was addressed with a wrong path or port.
  if (liveness.headers.has(versionHeader) || isUnknownRoute(liveness)) return true;
  // The oldest supported release does not send the header.
  const response = await get(versionCheckPath);
  if (isUnknownRoute(response))
    throw new UnsupportedServerError(
      `the server at ${url} runs a release before ${oldestSupportedVersion}, which this command does not support: stop all nodes and gateways, and restart them with this release (see ${formatDocsCommand('upgrade')}). Until then, use the server's own \`quorate\` command`,
    );
  return response.status < 500;
}

const isUnknownRoute = ({ status, body }: ProbeResponse): boolean =>
  status === 404 && Buffer.from(body).includes('"no-such-path"');
