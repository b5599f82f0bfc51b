/** Determines whether a member runs release 1.2.0, which answers some requests with another meaning. */
import { versionHeader } from '../common/version.ts';
import type { Member } from './member.ts';

const probeTimeoutMs = 2_000;

/** A member that rejects the gateway's status requests has no known version, but since 2.0.0 `/livez` names it. */
export async function runsPreviousRelease(member: Member): Promise<boolean> {
  if (member.version !== null) return member.version.startsWith('1.');
  if (member.status !== null || !member.hasResponded) return false;
  const request = { method: 'GET', path: '/livez', headers: {}, body: null };
  const response = await member.send(request, AbortSignal.timeout(probeTimeoutMs)).catch(() => null);
  response?.body.resume();
  return response?.status === 200 && response.headers[versionHeader] === undefined;
}
