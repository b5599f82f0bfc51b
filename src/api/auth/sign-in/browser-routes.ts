/**
 * Browser sign-in with the OAuth authorization code flow and PKCE. The state of a sign-in is kept in an encrypted
 * cookie, so any node can complete a sign-in that another node started. The page itself never receives a token.
 */
import { randomInt } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import type { FastifyInstance, FastifyReply } from 'fastify';
import * as client from 'openid-client';
import { toError, QuorateError } from '../../../common/errors.ts';
import { limits } from '../../../common/limits.ts';
import { describeRequest, type AuditLog } from '../audit.ts';
import { publicRoute } from '../authorizer.ts';
import type { AccessDecision } from '../file-authorizer.ts';
import type { User } from '../users.ts';
import { RateLimiter } from './rate-limiter.ts';
import { readCookie, maxCookieLength, getCookieNames, formatSetCookie } from './cookies.ts';
import { sendMessagePage } from './message-page.ts';
import { createUserFromTokens } from './token-response.ts';
import { describeProviderError } from './provider-errors.ts';
import { toDate } from './sealer.ts';
import type { SignInService, SignInContext, SignInOptions } from './sign-in.ts';

export interface SignInRoutesOptions extends SignInOptions {
  readonly audit: Pick<AuditLog, 'logSignIn' | 'logRejection'>;
  readonly signIn: SignInService;
  readonly evaluateAccess: (user: User) => AccessDecision;
}

/** Long enough to complete multi-factor authentication. */
const signInTimeoutMs = 10 * 60_000;
/**
 * Multiplier of the rate limit for callbacks. Many users can share an address, but each callback costs a request to the
 * issuer.
 */
const callbackRateLimitFactor = 10;
/**
 * Maximum number of cookies for sign-ins in progress. With a new cookie for each sign-in, abandoned ones would
 * accumulate until the browser's requests exceeded the header limit of a proxy.
 */
const cookieSlotCount = 6;
/** A longer return URL is dropped, because it would not fit in the cookie. */
const maxReturnUrlLength = 1_500;

/** The content of the cookie between the redirect to the issuer and the callback. The keys are serialized. */
interface PendingSignIn {
  /** The PKCE code verifier. */
  readonly verifier: string;
  readonly nonce: string;
  /** The URL to return to after sign-in. */
  readonly to: string;
  readonly state: string;
}

export async function browserRoutes(server: FastifyInstance, options: SignInRoutesOptions): Promise<void> {
  const { audit, clock, evaluateAccess, logger, signIn } = options;
  const rateLimiter = new RateLimiter(clock, limits.signInsPerMinuteMax * callbackRateLimitFactor);

  // `to` is the URL to return to. With `other`, the provider lets the user choose another account.
  server.get<{ Querystring: { to?: unknown; other?: unknown } }>(
    '/sign-in',
    publicRoute,
    async ({ query, headers }, reply) => {
      const context = requireSignInContext(signIn);
      const returnUrl = sanitizeReturnUrl(query.to, context.url);
      try {
        const configuration = await context.issuer.getConfiguration();
        const [verifier, nonce] = [client.randomPKCECodeVerifier(), client.randomNonce()];
        const state = chooseSlot(headers, context) + client.randomState();
        const authorizationUrl = client.buildAuthorizationUrl(configuration, {
          redirect_uri: `${context.url}/sign-in/callback`,
          scope: context.scopes,
          state,
          nonce,
          code_challenge_method: 'S256',
          code_challenge: await client.calculatePKCECodeChallenge(verifier),
          ...(query.other === undefined ? {} : { prompt: getAccountSwitchPrompt(configuration) }),
        });
        const sealedState = await context.sealer.seal('sign-in', clock.nowMs() + signInTimeoutMs, {
          verifier,
          nonce,
          to: returnUrl,
          state,
        } satisfies PendingSignIn);
        const cookie = {
          name: getStateCookieName(context, state),
          value: sealedState,
          maxAgeSeconds: signInTimeoutMs / 1_000,
          sameSite: 'Lax',
        } as const;
        return await reply
          .headers({ 'set-cookie': formatSetCookie(cookie, context.url), 'cache-control': 'no-store' })
          .redirect(authorizationUrl.href);
      } catch (error) {
        return sendFailure(reply, error, context, returnUrl);
      }
    },
  );

  server.get<{ Querystring: { state?: unknown } }>('/sign-in/callback', publicRoute, async (request, reply) => {
    const context = requireSignInContext(signIn);
    const state = String(request.query.state);
    const name = getStateCookieName(context, state);
    const pendingSignIn = (await context.sealer
      .open('sign-in', readCookie(request.headers, name) ?? '', clock.nowMs())
      .catch(() => null)) as PendingSignIn | null;
    if (pendingSignIn?.state !== state)
      return sendMessagePage(reply, {
        status: 400,
        title: 'Not signed in',
        message:
          'This sign-in has expired or was not started in this browser. Allow cookies, and complete the sign-in within ten minutes.',
        link: { href: buildSignInUrl(context, ''), label: 'Sign in again' },
      });
    void reply.header('set-cookie', formatSetCookie({ name, sameSite: 'Lax' }, context.url));
    try {
      rateLimiter.check(request);
      const configuration = await context.issuer.getConfiguration();
      const callbackUrl = new URL(`${context.url}/sign-in/callback${request.url.slice(request.url.indexOf('?'))}`);
      const tokens = await client.authorizationCodeGrant(configuration, callbackUrl, {
        pkceCodeVerifier: pendingSignIn.verifier,
        expectedNonce: pendingSignIn.nonce,
        expectedState: state,
        idTokenExpected: true,
      });
      const user = await createUserFromTokens(tokens, configuration, context, clock.nowMs());
      const { sessionUser, denialReason } = evaluateAccess(user);
      if (denialReason !== null) {
        audit.logRejection({ client: user.name, issuer: user.issuer, ...describeRequest(request), status: 403 });
        return await sendMessagePage(reply, {
          status: 403,
          title: 'Access denied',
          message: `Your account, ${user.name}, has no access to this cluster. Ask your administrator for access. Reason: ${denialReason}.`,
          link: {
            href: `${buildSignInUrl(context, pendingSignIn.to)}&other=true`,
            label: 'Try again with another account',
          },
        });
      }
      const session = {
        name: getCookieNames(context.url).session,
        value: await signIn.createSession(context, sessionUser),
        maxAgeSeconds: (user.expiresAtMs - clock.nowMs()) / 1_000,
        sameSite: 'Strict',
      } as const;
      const setCookie = formatSetCookie(session, context.url);
      if (setCookie.length > maxCookieLength)
        throw new QuorateError(
          'too-large',
          `the session cookie for ${user.name} is too large: list fewer of this user's groups in the --auth file`,
        );
      audit.logSignIn('in', user, request);
      return await reply
        .headers({ 'set-cookie': setCookie, 'cache-control': 'no-store' })
        .redirect(pendingSignIn.to, 303);
    } catch (error) {
      return sendFailure(reply, error, context, pendingSignIn.to);
    }
  });

  /** Returns the current user of the web UI, and the sign-in and sign-out URLs. */
  server.get('/sign-in/session', publicRoute, async ({ headers }, reply) => {
    const { context } = signIn;
    const user = await resolveSessionUser(headers);
    const currentUser =
      user == null ? null : { name: user.name, roles: evaluateAccess(user).roles, until: formatExpiry(user) };
    const urls = { signInAt: context && `${context.url}/sign-in`, signOutAt: context && context.issuer.signOutUrl };
    return reply.header('cache-control', 'no-store').send({ ...urls, person: currentUser });
  });

  server.post('/sign-out', publicRoute, async (request, reply) => {
    const { url } = requireSignInContext(signIn);
    const user = await resolveSessionUser(request.headers);
    if (user != null) audit.logSignIn('out', user, request);
    const expiredCookie = formatSetCookie({ name: getCookieNames(url).session, sameSite: 'Strict' }, url);
    return reply.headers({ 'set-cookie': expiredCookie, 'cache-control': 'no-store' }).code(204).send();
  });

  async function resolveSessionUser(headers: IncomingHttpHeaders): Promise<User | null | undefined> {
    const session = signIn.readSession(headers);
    return session === null ? null : signIn.resolveUser(session)?.catch(() => null);
  }

  function sendFailure(reply: FastifyReply, thrown: unknown, context: SignInContext, returnUrl: string): FastifyReply {
    const error = toError(thrown);
    const link = { href: buildSignInUrl(context, returnUrl), label: 'Try again' };
    if (thrown instanceof QuorateError && thrown.code === 'overloaded')
      return sendMessagePage(reply, {
        status: 429,
        title: 'Not signed in',
        message: `Sign-in failed: ${error.message}.`,
        link,
      });
    const isUnavailable = thrown instanceof QuorateError && thrown.code === 'unavailable';
    if (!isUnavailable)
      audit.logRejection({
        client: null,
        issuer: context.issuer.config.issuer,
        ...describeRequest(reply.request),
        status: 400,
      });
    const reason = describeProviderError(error);
    logger.warn({ why: reason }, 'sign-in failed');
    return sendMessagePage(reply, {
      status: isUnavailable ? 503 : 400,
      title: isUnavailable ? 'Sign-in unavailable' : 'Not signed in',
      message: isUnavailable
        ? 'The identity provider is unavailable or misconfigured. Try again later, or ask your administrator to check the Quorate log.'
        : `Sign-in failed: ${reason}. If the problem persists, ask your administrator for help.`,
      link,
    });
  }
}

export function requireSignInContext({ context }: SignInService): SignInContext {
  if (context !== null) return context;
  throw new QuorateError('no-such-path', 'sign-in is not configured: the --oidc file has no "clientId"');
}

/** The cookie name depends on the OAuth state, because several tabs may sign in at the same time. */
const getStateCookieName = ({ url }: SignInContext, state: string): string =>
  `${getCookieNames(url).signIn}-${state.replaceAll(/[^\w-]/g, '').slice(0, 12)}`;

/**
 * Returns the prefix of the OAuth state, which selects one of the cookie slots. A free slot is picked at random, so
 * that parallel tabs rarely collide.
 */
function chooseSlot(headers: IncomingHttpHeaders, context: SignInContext): string {
  const slots = Array.from({ length: cookieSlotCount }, (_, slot) => `slot-${slot}`.padEnd(12, '-'));
  const freeSlots = slots.filter((slot) => readCookie(headers, getStateCookieName(context, slot)) === null);
  const choices = freeSlots.length > 0 ? freeSlots : slots;
  return choices[randomInt(choices.length)] ?? '';
}

const buildSignInUrl = ({ url }: SignInContext, returnUrl: string): string =>
  `${url}/sign-in?to=${encodeURIComponent(returnUrl)}`;

/**
 * Returns the `prompt` value that lets a signed-in user choose another account. OpenID Connect Core, section 15.1,
 * requires support for `login`, but Google lacks it.
 */
function getAccountSwitchPrompt(configuration: client.Configuration): string {
  const { issuer, prompt_values_supported: supportedPrompts } = configuration.serverMetadata();
  const canSelect = Array.isArray(supportedPrompts)
    ? supportedPrompts.includes('select_account')
    : issuer === 'https://accounts.google.com';
  return canSelect ? 'select_account' : 'login';
}

const formatExpiry = ({ expiresAtMs }: User): string => toDate(expiresAtMs).toISOString();

/** Restricts the return URL to the web UI, to prevent an open redirect. */
function sanitizeReturnUrl(requestedUrl: unknown, baseUrl: string): string {
  const homeUrl = `${baseUrl}/ui/`;
  const resolvedUrl =
    typeof requestedUrl === 'string' && URL.canParse(requestedUrl, homeUrl)
      ? new URL(requestedUrl, homeUrl).href
      : homeUrl;
  return resolvedUrl.startsWith(homeUrl) && resolvedUrl.length <= maxReturnUrlLength ? resolvedUrl : homeUrl;
}
