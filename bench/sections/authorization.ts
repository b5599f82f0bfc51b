/**
 * The authorization section (`--only door`): measures the cost of authorizing a request with a static token, a cached
 * token signed by an identity provider, and a signed token seen for the first time. The authorizer is called directly,
 * because network overhead would hide the differences.
 */
import { rmSync } from 'node:fs';
import { openAuth } from '../../src/api/auth/auth-files.ts';
import { ServerMetrics } from '../../src/api/metrics/server-metrics.ts';
import { silentLogger as logger } from '../../src/common/logger.ts';
import { realClock as clock } from '../../src/platform/real/clock.ts';
import { IdentityProvider } from '../../test/support/identity-provider.ts';
import { deriveTestToken } from '../../test/support/secrets.ts';
import { writeOidcFiles } from '../../test/support/oidc-files.ts';
import type { SectionContext } from '../harness/section-context.ts';
import { summarizeRatios } from '../harness/statistics.ts';
import { formatFigure, formatTable, formatMedian } from '../harness/table.ts';

/**
 * Microseconds per request, one value per round: for a static token (`token`), a cached signed token (`signed`), and a
 * signed token seen for the first time (`first`).
 */
export interface AuthorizationResult {
  readonly token: readonly number[];
  readonly signed: readonly number[];
  readonly first: readonly number[];
}

const requestCount = 200_000;
/** Number of requests with a signed token that is not cached (not seen in the last minute). */
const uncachedRequestCount = 2_000;

export async function measureAuthorization({ rounds }: SectionContext): Promise<AuthorizationResult> {
  const provider = await IdentityProvider.start();
  const files = writeOidcFiles(provider.url, provider.url);
  const warnings = { warn: () => undefined };
  const { authorizer } = await openAuth(files, { clock, logger, metrics: new ServerMetrics(), warnings });
  if (authorizer === null) throw new Error('authorization is not configured');
  const createRequest = (token: string) => {
    const authorization = `Bearer ${token}`;
    return { headers: { authorization }, rawHeaders: ['authorization', authorization], socket: undefined };
  };
  const staticRequest = createRequest(deriveTestToken('shop'));
  const signedRequest = createRequest(await provider.fetchClientToken());
  const measureMeanUs = async (count: number, authorize: () => unknown): Promise<number> => {
    const startedMs = performance.now();
    for (let n = 0; n < count; n += 1) {
      const outcome = authorize();
      if (outcome instanceof Promise) await outcome;
    }
    return ((performance.now() - startedMs) * 1_000) / count;
  };
  const result = { token: [] as number[], signed: [] as number[], first: [] as number[] };
  const authorizeUncached = (): unknown => {
    authorizer.clearUserCache();
    return authorizer.authorize(signedRequest, 'write');
  };
  // Round 0 is a warm-up for the JIT compiler.
  for (let round = 0; round <= rounds; round += 1) {
    const staticUs = await measureMeanUs(requestCount, () => authorizer.authorize(staticRequest, 'write'));
    const cachedUs = await measureMeanUs(requestCount, () => authorizer.authorize(signedRequest, 'write'));
    const uncachedUs = await measureMeanUs(uncachedRequestCount, authorizeUncached);
    if (round === 0) continue;
    result.token.push(staticUs);
    result.signed.push(cachedUs);
    result.first.push(uncachedUs);
  }
  await provider.stop();
  rmSync(files.directory, { recursive: true });
  return result;
}

export function renderAuthorization({ token, signed, first }: AuthorizationResult): string[] {
  const cases = { 'static token': token, 'signed token, cached': signed, 'signed token, uncached': first };
  const rows = Object.entries(cases).map(([label, us]) => [
    label,
    formatMedian(us),
    formatFigure(summarizeRatios(us, token).median),
  ]);
  return ['authorization only, microseconds per request:', ...formatTable(['', 'us', 'ratio'], rows)];
}
