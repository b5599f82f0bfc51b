/**
 * Command-line sign-in with the OAuth device authorization flow: the user enters a code in any browser. The command
 * receives the same kind of session as a browser, and never an issuer's token.
 */
import type { FastifyInstance } from 'fastify';
import * as client from 'openid-client';
import { badRequest, QuorateError } from '../../../common/errors.ts';
import { limits } from '../../../common/limits.ts';
import { describeRequest } from '../audit.ts';
import { publicRoute } from '../authorizer.ts';
import { formatAccessHint } from '../users.ts';
import { RateLimiter } from './rate-limiter.ts';
import { requireSignInContext, type SignInRoutesOptions } from './browser-routes.ts';
import { createUserFromTokens } from './token-response.ts';
import { describeProviderError } from './provider-errors.ts';
import { toDate } from './sealer.ts';

/** Maximum duration of one poll request. The command then polls again. */
const longPollMs = 20_000;
const routeOptions = { ...publicRoute, bodyLimit: 16_384 };

export async function deviceRoutes(server: FastifyInstance, options: SignInRoutesOptions): Promise<void> {
  const { audit, clock, evaluateAccess, logger, signIn } = options;
  const rateLimiter = new RateLimiter(clock, limits.signInsPerMinuteMax);
  /** Polls in progress, by their sealed device code. */
  const activePolls = new Map<string, AbortController>();
  const shutdownController = new AbortController();
  server.addHook('preClose', async () => shutdownController.abort());

  server.post('/sign-in/device', routeOptions, async (request, reply) => {
    rateLimiter.check(request);
    const context = requireSignInContext(signIn);
    const configuration = await context.issuer.getConfiguration();
    if (configuration.serverMetadata().device_authorization_endpoint === undefined)
      throw new QuorateError(
        'conflict',
        'the identity provider does not offer the device authorization grant: ask your administrator to enable it',
      );
    // If a Keycloak client enforces PKCE, the device flow must use PKCE too. Other providers ignore the parameters.
    const verifier = client.randomPKCECodeVerifier();
    const pkce = { code_challenge: await client.calculatePKCECodeChallenge(verifier), code_challenge_method: 'S256' };
    const grant = await client
      .initiateDeviceAuthorization(configuration, { scope: context.scopes, ...pkce })
      .catch((error: unknown) => {
        throw reportFailure(error);
      });
    const deadlineMs = clock.nowMs() + grant.expires_in * 1_000;
    return reply.header('cache-control', 'no-store').send({
      device: await context.sealer.seal('device', deadlineMs, {
        code: grant.device_code,
        interval: grant.interval ?? 5,
        verifier,
      }),
      userCode: grant.user_code,
      address: grant.verification_uri,
      addressWithCode: grant.verification_uri_complete ?? null,
    });
  });

  /** Waits for the user to sign in. If the user has not finished yet, `session` is null and the command polls again. */
  server.post<{ Body: unknown }>('/sign-in/device/session', routeOptions, async (request, reply) => {
    const context = requireSignInContext(signIn);
    const { device = '' } = (request.body ?? {}) as { readonly device?: unknown };
    const grant =
      typeof device === 'string' ? await context.sealer.open('device', device, clock.nowMs()).catch(() => null) : null;
    if (grant === null) throw badRequest('invalid or expired device code: sign in again');
    const pollController = new AbortController();
    const pollKey = String(device);
    // Allow one poll per device code, because each poll sends a request to the issuer every few seconds.
    activePolls.get(pollKey)?.abort();
    activePolls.set(pollKey, pollController);
    reply.raw.once('close', () => {
      pollController.abort();
      if (activePolls.get(pollKey) === pollController) activePolls.delete(pollKey);
    });
    const signal = AbortSignal.any([pollController.signal, shutdownController.signal, AbortSignal.timeout(longPollMs)]);
    const configuration = await context.issuer.getConfiguration();
    const pollRequest = {
      device_code: String(grant['code']),
      interval: Number(grant['interval']),
      expires_in: longPollMs / 1_000,
    };
    const pkce = typeof grant['verifier'] === 'string' ? { code_verifier: grant['verifier'] } : undefined;
    const tokens = await client
      .pollDeviceAuthorizationGrant(configuration, { ...pollRequest, user_code: '', verification_uri: '' }, pkce, {
        signal,
      })
      .catch((error: unknown) => {
        if (signal.aborted) return null;
        audit.logRejection({
          client: null,
          issuer: context.issuer.config.issuer,
          ...describeRequest(request),
          status: 401,
        });
        throw reportFailure(error);
      });
    void reply.header('cache-control', 'no-store');
    if (tokens === null) return reply.send({ session: null });
    const user = await createUserFromTokens(tokens, configuration, context, clock.nowMs());
    const { sessionUser, denialReason } = evaluateAccess(user);
    if (denialReason !== null) {
      audit.logRejection({ client: user.name, issuer: user.issuer, ...describeRequest(request), status: 403 });
      throw new QuorateError(
        'forbidden',
        `${user.name} has no access to this cluster: ${formatAccessHint(denialReason)}`,
      );
    }
    audit.logSignIn('in', user, request);
    const expiresAt = toDate(user.expiresAtMs).toISOString();
    return reply.send({ session: await signIn.createSession(context, sessionUser), name: user.name, until: expiresAt });
  });

  /** Logs the provider's error for the administrator, and returns the error for the user. */
  function reportFailure(thrown: unknown): QuorateError {
    const reason = describeProviderError(thrown);
    logger.warn({ why: reason }, 'sign-in failed');
    return new QuorateError('unauthenticated', `the identity provider rejected the sign-in: ${reason}`);
  }
}
