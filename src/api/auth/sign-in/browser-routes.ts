/**
 * How people sign in with a browser: authorization code with PKCE. What must be the same at the end as at the beginning is in a
 * sealed cookie, so each node can end what another one began. The page itself never has a token.
 */
import { randomInt } from 'node:crypto';
import type { IncomingHttpHeaders } from 'node:http';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import * as client from 'openid-client';
import { toError, QuorateError } from '../../../common/errors.ts';
import { limits } from '../../../common/limits.ts';
import { askedBy, type Audit } from '../audit.ts';
import type { Judged } from '../guarded-door.ts';
import type { Person } from '../people.ts';
import { RateLimiter } from './attempts.ts';
import { cookieIn, cookieLengthMax, cookieNames, cookieText } from './cookies.ts';
import { sendMessage } from './message-page.ts';
import { personFrom } from './person-from.ts';
import { describeProviderError } from './provider-errors.ts';
import { dateOf } from './sealed.ts';
import type { SignIn, SignInMeans, SignInOptions } from './sign-in.ts';

export interface SignInRoutesOptions extends SignInOptions {
  readonly audit: Pick<Audit, 'signed' | 'refused'>;
  readonly signIn: SignIn;
  readonly judge: (person: Person) => Judged;
}

/** People may have to find their second factor. */
const signInMs = 10 * 60_000;
/** Many people can share an address, and each costs the issuer a request. */
const callbacksPerSignIn = 10;
/**
 * Sign-ins in progress share this many cookies. With a cookie each, abandoned ones would add up until the browser's
 * requests exceeded the header limit of a proxy.
 */
const cookieSlots = 6;
/** A longer return address is dropped, because it would not fit in the cookie. */
const returnAddressLengthMax = 1_500;
const open = { config: { role: 'open' } } as const;

/** What the browser keeps between the two requests. */
interface Begun {
  readonly verifier: string;
  readonly nonce: string;
  readonly to: string;
  /** Absent if a node of version 0.6.0 began the sign-in. */
  readonly state?: string;
}

export async function browserRoutes(server: FastifyInstance, options: SignInRoutesOptions): Promise<void> {
  const { audit, clock, judge, logger, signIn } = options;
  const attempts = new RateLimiter(clock, limits.signInsPerMinuteMax * callbacksPerSignIn);

  server.get<{ Querystring: { to?: unknown; other?: unknown } }>(
    '/sign-in',
    open,
    async ({ query, headers }, reply) => {
      const means = meansOf(signIn);
      const to = ownAddress(query.to, means.url);
      try {
        const configuration = await means.issuer.configuration();
        const [verifier, nonce] = [client.randomPKCECodeVerifier(), client.randomNonce()];
        const state = chooseSlot(headers, means) + client.randomState();
        const address = client.buildAuthorizationUrl(configuration, {
          redirect_uri: `${means.url}/sign-in/callback`,
          scope: means.scopes,
          state,
          nonce,
          code_challenge_method: 'S256',
          code_challenge: await client.calculatePKCECodeChallenge(verifier),
          ...(query.other === undefined ? {} : { prompt: promptForOther(configuration) }),
        });
        const sealed = await means.seal.seal('sign-in', clock.nowMs() + signInMs, {
          verifier,
          nonce,
          to,
          state,
        } satisfies Begun);
        const cookie = {
          name: nameFor(means, state),
          value: sealed,
          seconds: signInMs / 1_000,
          sameSite: 'Lax',
        } as const;
        return await reply
          .headers({ 'set-cookie': cookieText(cookie, means.url), 'cache-control': 'no-store' })
          .redirect(address.href);
      } catch (error) {
        return sendFailure(reply, error, means, to);
      }
    },
  );

  server.get<{ Querystring: { state?: unknown } }>('/sign-in/callback', open, async (request, reply) => {
    const means = meansOf(signIn);
    const state = String(request.query.state);
    const name = nameFor(means, state);
    const begun = await openBegun(request, name, means);
    if (begun === null || (begun.state ?? state) !== state)
      return sendMessage(reply, {
        status: 400,
        title: 'Not signed in',
        sentence: 'This browser did not begin to sign in here, or more than ten minutes ago. It must accept cookies.',
        link: { to: signInAddress(means, ''), words: 'Sign in again' },
      });
    const forget = { name, value: '', seconds: 0, sameSite: 'Lax' } as const;
    void reply.header('set-cookie', cookieText(forget, means.url));
    try {
      attempts.count(request);
      const configuration = await means.issuer.configuration();
      const answered = new URL(`${means.url}/sign-in/callback${request.url.slice(request.url.indexOf('?'))}`);
      const tokens = await client.authorizationCodeGrant(configuration, answered, {
        pkceCodeVerifier: begun.verifier,
        expectedNonce: begun.nonce,
        expectedState: state,
        idTokenExpected: true,
      });
      const person = await personFrom(tokens, configuration, means, clock.nowMs());
      const { kept, why } = judge(person);
      if (why !== null) {
        audit.refused({ client: person.name, issuer: person.issuer, ...askedBy(request), status: 403 });
        return await sendMessage(reply, {
          status: 403,
          title: 'No role',
          sentence: `You are signed in as ${person.name}, and may do nothing here: ${why}.`,
          link: { to: `${signInAddress(means, begun.to)}&other=true`, words: 'Try again with another account' },
        });
      }
      const session = {
        name: cookieNames(means.url).session,
        value: await signIn.seal(means, kept),
        seconds: (person.expiresAtMs - clock.nowMs()) / 1_000,
        sameSite: 'Strict',
      } as const;
      const text = cookieText(session, means.url);
      if (text.length > cookieLengthMax)
        throw new QuorateError(
          'too-large',
          `${person.name} is in too many groups of the file of --auth: name fewer there`,
        );
      audit.signed('in', person, request);
      return await reply.headers({ 'set-cookie': text, 'cache-control': 'no-store' }).redirect(begun.to, 303);
    } catch (error) {
      return sendFailure(reply, error, means, begun.to);
    }
  });

  /** Who the reader of the web UI is, and where they can sign in. */
  server.get('/sign-in/session', open, async ({ headers }, reply) => {
    const { means } = signIn;
    const person = await personBy(headers);
    const who = person == null ? null : { name: person.name, roles: judge(person).roles, until: timeOf(person) };
    const places = { signInAt: means && `${means.url}/sign-in`, signOutAt: means && means.issuer.signOutAt };
    return reply.header('cache-control', 'no-store').send({ ...places, person: who });
  });

  server.post('/sign-out', open, async (request, reply) => {
    const { url } = meansOf(signIn);
    const person = await personBy(request.headers);
    if (person != null) audit.signed('out', person, request);
    const forget = { name: cookieNames(url).session, value: '', seconds: 0, sameSite: 'Strict' } as const;
    return reply
      .headers({ 'set-cookie': cookieText(forget, url), 'cache-control': 'no-store' })
      .code(204)
      .send();
  });

  async function personBy(headers: IncomingHttpHeaders): Promise<Person | null | undefined> {
    const session = signIn.sessionIn(headers);
    return session === null ? null : signIn.personOf(session)?.catch(() => null);
  }

  async function openBegun({ headers }: FastifyRequest, name: string, { seal }: SignInMeans): Promise<Begun | null> {
    const cookie = cookieIn(headers, name);
    if (cookie === null) return null;
    return (await seal.open('sign-in', cookie, clock.nowMs()).catch(() => null)) as Begun | null;
  }

  function sendFailure(reply: FastifyReply, thrown: unknown, means: SignInMeans, to: string): FastifyReply {
    const error = toError(thrown);
    const link = { to: signInAddress(means, to), words: 'Try again' };
    if (thrown instanceof QuorateError && thrown.code === 'overloaded')
      return sendMessage(reply, { status: 429, title: 'Not signed in', sentence: `${error.message}.`, link });
    const isAway = thrown instanceof QuorateError && thrown.code === 'unavailable';
    if (!isAway)
      audit.refused({ client: null, issuer: means.issuer.config.issuer, ...askedBy(reply.request), status: 400 });
    const why = describeProviderError(error);
    logger.warn({ why }, 'sign-in failed');
    return sendMessage(reply, {
      status: isAway ? 503 : 400,
      title: isAway ? 'Nobody can sign in now' : 'Not signed in',
      sentence: isAway
        ? 'The identity provider is unavailable or misconfigured. Try again later, or ask your administrator to check the Quorate log.'
        : `Sign-in failed: ${why}.`,
      link,
    });
  }
}

export function meansOf({ means }: SignIn): SignInMeans {
  if (means !== null) return means;
  throw new QuorateError('no-such-path', 'nobody can sign in here: the file of --oidc has no "clientId"');
}

/** Several tabs may sign in at the same time. */
const nameFor = ({ url }: SignInMeans, state: string): string =>
  `${cookieNames(url).signIn}-${state.replaceAll(/[^\w-]/g, '').slice(0, 12)}`;

/** Returns the prefix of the state, which names the cookie: a free one if there is one. Parallel tabs pick at random. */
function chooseSlot(headers: IncomingHttpHeaders, means: SignInMeans): string {
  const slots = Array.from({ length: cookieSlots }, (_, slot) => `slot-${slot}`.padEnd(12, '-'));
  const free = slots.filter((slot) => cookieIn(headers, nameFor(means, slot)) === null);
  const choices = free.length > 0 ? free : slots;
  return choices[randomInt(choices.length)] ?? '';
}

const signInAddress = ({ url }: SignInMeans, to: string): string => `${url}/sign-in?to=${encodeURIComponent(to)}`;

/**
 * What makes the issuer ask who signs in, although it knows somebody. All must know `login`, by OpenID Connect Core, 15.1. Google does not.
 */
function promptForOther(configuration: client.Configuration): string {
  const { issuer, prompt_values_supported: known } = configuration.serverMetadata();
  const canSelect = Array.isArray(known) ? known.includes('select_account') : issuer === 'https://accounts.google.com';
  return canSelect ? 'select_account' : 'login';
}

const timeOf = ({ expiresAtMs: deadlineMs }: Person): string => dateOf(deadlineMs).toISOString();

/** Where people return to: a place in the web UI. A link could name the page of an attacker there. */
function ownAddress(to: unknown, url: string): string {
  const home = `${url}/ui/`;
  const address = typeof to === 'string' && URL.canParse(to, home) ? new URL(to, home).href : home;
  return address.startsWith(home) && address.length <= returnAddressLengthMax ? address : home;
}
