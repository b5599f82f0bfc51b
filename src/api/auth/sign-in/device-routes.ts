/**
 * How people sign in on the command line: with a code that they type into any browser (device authorization). The command gets a
 * session as a browser has it, and no token of the issuer.
 */
import type { FastifyInstance } from 'fastify';
import * as client from 'openid-client';
import { badRequest, QuorateError } from '../../../common/errors.ts';
import { limits } from '../../../common/limits.ts';
import { askedBy } from '../audit.ts';
import { RateLimiter } from './attempts.ts';
import { meansOf, type SignInRoutesOptions } from './browser-routes.ts';
import { personFrom } from './person-from.ts';
import { describeProviderError } from './provider-errors.ts';
import { dateOf } from './sealed.ts';

/** A request is answered in this time, and the command asks again. */
const waitMs = 20_000;
const open = { config: { role: 'open' }, bodyLimit: 16_384 } as const;

export async function deviceRoutes(server: FastifyInstance, options: SignInRoutesOptions): Promise<void> {
  const { audit, clock, judge, signIn } = options;
  const attempts = new RateLimiter(clock, limits.signInsPerMinuteMax);
  /** Who waits, by what they began with. */
  const waiting = new Map<string, AbortController>();
  const closing = new AbortController();
  server.addHook('preClose', async () => closing.abort());

  server.post('/sign-in/device', open, async (request, reply) => {
    attempts.count(request);
    const means = meansOf(signIn);
    const configuration = await means.issuer.configuration();
    if (configuration.serverMetadata().device_authorization_endpoint === undefined)
      throw new QuorateError('conflict', 'the identity provider has no device authorization: switch it on there');
    // A client that enforces PKCE in Keycloak needs it in this flow too. Other providers ignore the parameters.
    const verifier = client.randomPKCECodeVerifier();
    const pkce = { code_challenge: await client.calculatePKCECodeChallenge(verifier), code_challenge_method: 'S256' };
    const begun = await client
      .initiateDeviceAuthorization(configuration, { scope: means.scopes, ...pkce })
      .catch((error: unknown) => {
        throw refusalOf(error);
      });
    const deadlineMs = clock.nowMs() + begun.expires_in * 1_000;
    return reply.header('cache-control', 'no-store').send({
      device: await means.seal.seal('device', deadlineMs, {
        code: begun.device_code,
        interval: begun.interval ?? 5,
        verifier,
      }),
      userCode: begun.user_code,
      address: begun.verification_uri,
      addressWithCode: begun.verification_uri_complete ?? null,
    });
  });

  /** Waits for the person. `session` is null if they have not finished yet: ask again. */
  server.post<{ Body: unknown }>('/sign-in/device/session', open, async (request, reply) => {
    const means = meansOf(signIn);
    const { device = '' } = (request.body ?? {}) as { readonly device?: unknown };
    const begun =
      typeof device === 'string' ? await means.seal.open('device', device, clock.nowMs()).catch(() => null) : null;
    if (begun === null) throw badRequest('nobody began to sign in with this, or the time is over: begin again');
    const left = new AbortController();
    const name = String(device);
    // Each costs the issuer a request every few seconds.
    waiting.get(name)?.abort();
    waiting.set(name, left);
    reply.raw.once('close', () => {
      left.abort();
      if (waiting.get(name) === left) waiting.delete(name);
    });
    const signal = AbortSignal.any([left.signal, closing.signal, AbortSignal.timeout(waitMs)]);
    const configuration = await means.issuer.configuration();
    const asked = {
      device_code: String(begun['code']),
      interval: Number(begun['interval']),
      expires_in: waitMs / 1_000,
    };
    const pkce = typeof begun['verifier'] === 'string' ? { code_verifier: begun['verifier'] } : undefined;
    const tokens = await client
      .pollDeviceAuthorizationGrant(configuration, { ...asked, user_code: '', verification_uri: '' }, pkce, {
        signal,
      })
      .catch((error: unknown) => {
        if (signal.aborted) return null;
        audit.refused({ client: null, issuer: means.issuer.config.issuer, ...askedBy(request), status: 401 });
        throw refusalOf(error);
      });
    void reply.header('cache-control', 'no-store');
    if (tokens === null) return reply.send({ session: null });
    const person = await personFrom(tokens, configuration, means, clock.nowMs());
    const { kept, why } = judge(person);
    if (why !== null) {
      audit.refused({ client: person.name, issuer: person.issuer, ...askedBy(request), status: 403 });
      throw new QuorateError('forbidden', `${person.name} is signed in, and may do nothing here: ${why}`);
    }
    audit.signed('in', person, request);
    const until = dateOf(person.expiresAtMs).toISOString();
    return reply.send({ session: await signIn.seal(means, kept), name: person.name, until });
  });
}

const refusalOf = (thrown: unknown): QuorateError =>
  new QuorateError('unauthenticated', `the identity provider rejected the sign-in: ${describeProviderError(thrown)}`);
