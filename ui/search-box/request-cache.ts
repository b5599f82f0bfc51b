/** Caches responses while the user types. Failed requests are evicted. */
import { getJson } from '../api.ts';
import { onTracesDeleted } from '../shared/deleted-traces.ts';

const cache = new Map<string, { readonly requestedAtMs: number; readonly response: Promise<unknown> }>();
const ttlMs = 30_000;
onTracesDeleted(() => cache.clear());

export function getCachedJson<Body>(path: string): Promise<Body> {
  const cached = cache.get(path);
  if (cached !== undefined && Date.now() - cached.requestedAtMs < ttlMs) return cached.response as Promise<Body>;
  const response = getJson<Body>(path);
  cache.set(path, { requestedAtMs: Date.now(), response });
  response.catch(() => cache.delete(path));
  return response;
}
