/** Caches responses while the user types. Failed requests are evicted. */
import { getJson } from '../api.ts';
import { tokenVersion } from '../token.ts';

const cache = new Map<string, { readonly requestedAtMs: number; readonly response: Promise<unknown> }>();
const ttlMs = 30_000;

export function getCachedJson<Body>(path: string): Promise<Body> {
  // Another token may belong to another tenant.
  const key = `${tokenVersion.peek()} ${path}`;
  const cached = cache.get(key);
  if (cached !== undefined && Date.now() - cached.requestedAtMs < ttlMs) return cached.response as Promise<Body>;
  const response = getJson<Body>(path);
  cache.set(key, { requestedAtMs: Date.now(), response });
  response.catch(() => cache.delete(key));
  return response;
}
