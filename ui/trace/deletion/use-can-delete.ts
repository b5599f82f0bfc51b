/** Determines whether the user may delete traces. */
import { ApiError, getJson } from '../../api.ts';
import { useRequest } from '../../shared/use-request.ts';

type Permission = 'allowed' | 'denied' | 'unknown';

/** Errors that count as a denial. Other errors may be temporary. */
const denialCodes = ['forbidden', 'unauthenticated'];

/** Returns false until the node has responded. Retries after a temporary error. */
export function useCanDelete(): boolean {
  const { value } = useRequest('', fetchPermission, {
    isIncomplete: (permission) => permission === 'unknown',
  });
  return value === 'allowed';
}

async function fetchPermission(signal: AbortSignal): Promise<Permission> {
  try {
    const { allowed } = await getJson<{ allowed: boolean }>('/api/v1/deletions/allowed', {}, signal);
    return allowed ? 'allowed' : 'denied';
  } catch (error) {
    return error instanceof ApiError && denialCodes.includes(error.code) ? 'denied' : 'unknown';
  }
}
