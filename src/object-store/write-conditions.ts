/**
 * The dialects in which stores accept a conditional write, and the probe that finds a store's dialect. A store may
 * silently ignore a condition in another dialect, so one is used only after it has also rejected a stale write.
 */

/**
 * - `etag`: `If-Match` with the ETag as the store returned it, as in Amazon S3.
 * - `unquoted-etag`: Ceph RGW compares `If-Match` with the bare hash, although it returns a quoted ETag.
 * - `generation`: Cloud Storage ignores `If-Match` in a write, and has `x-goog-if-generation-match` instead.
 */
export type ConditionDialect = 'etag' | 'unquoted-etag' | 'generation';

/** `ignored`: a write succeeded although its condition was false. `rejected`: one failed although it was true. */
export type ConditionFault = 'ignored' | 'rejected';

/** Each concurrent probe can invalidate the token that this one has just read. */
const maxProbeAttempts = 5;
/** Generations are 64-bit timestamps in microseconds, but emulators count from 1. */
const unusedGeneration = '9'.repeat(18);

/** `token` is an ETag or a generation, or null to require that the object does not exist. */
export function createConditionHeader(dialect: ConditionDialect, token: string | null): Record<string, string> {
  if (dialect === 'generation') return { 'x-goog-if-generation-match': token ?? '0' };
  if (token === null) return { 'if-none-match': '*' };
  return { 'if-match': dialect === 'etag' ? token : token.replaceAll('"', '') };
}

/** An existing object whose content the probe does not change. */
export interface ProbeTarget {
  readonly readToken: () => Promise<string | null>;
  /** Rewrites the object, and returns whether the store accepted the condition. */
  readonly tryRewrite: (dialect: ConditionDialect, token: string | null) => Promise<boolean>;
}

/** Returns the first of `dialects` in which a true condition succeeds, provided that false ones fail. */
export async function probeDialects(
  dialects: readonly ConditionDialect[],
  target: ProbeTarget,
): Promise<ConditionDialect | ConditionFault> {
  for (const dialect of dialects) {
    const staleToken = dialect === 'generation' ? unusedGeneration : `"${'0'.repeat(32)}"`;
    if ((await target.tryRewrite(dialect, null)) || (await target.tryRewrite(dialect, staleToken))) return 'ignored';
    if (await acceptsCurrentToken(dialect, target)) return dialect;
  }
  return 'rejected';
}

async function acceptsCurrentToken(dialect: ConditionDialect, target: ProbeTarget): Promise<boolean> {
  let rejectedToken: string | null = null;
  for (let attempt = 1; attempt <= maxProbeAttempts; attempt += 1) {
    const token = await target.readToken();
    if (token === rejectedToken) break;
    if (await target.tryRewrite(dialect, token)) return true;
    rejectedToken = token;
  }
  return false;
}
