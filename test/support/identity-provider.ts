/**
 * A local OpenID provider (the certified npm package `oidc-provider`) with users, groups and machine clients. All its
 * pages are replaced, because the built-in pages load external fonts.
 */
import { generateKeyPairSync, randomUUID } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type Server, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { type Configuration, type JWK, type KoaContextWithOIDC, Provider } from 'oidc-provider';

/** Keyed by user name. No password is required. */
const users: Readonly<Record<string, { readonly email: string; readonly groups?: readonly string[] }>> = {
  ada: { email: 'ada@example.com', groups: ['sre', 'staff'] },
  ben: { email: 'ben@example.com', groups: ['shop', 'staff'] },
  // This user has no groups claim.
  eva: { email: 'eva@example.com' },
  max: {
    email: 'max@example.com',
    groups: ['sre', ...Array.from({ length: 600 }, (_, n) => `group-${n}-${'x'.repeat(30)}`)],
  },
};

export const audience = 'https://traces.example';
const clientSecret = 'secret-of-a-program';

export interface ProviderOptions {
  /** The redirect URIs that are allowed after sign-in. */
  readonly redirectUris?: readonly string[];
  readonly keys?: readonly JWK[];
}

export const generateSigningKey = (): JWK => {
  const { privateKey } = generateKeyPairSync('ec', { namedCurve: 'P-256' });
  return { ...privateKey.export({ format: 'jwk' }), kid: randomUUID(), use: 'sig', alg: 'ES256' };
};

export class IdentityProvider {
  readonly url: string;
  /** If true, every connection is dropped. The port stays bound, so that no other process receives the requests. */
  isDown = false;
  readonly #server: Server;
  readonly #options: ProviderOptions;
  #provider: Provider;

  private constructor(server: Server, options: ProviderOptions) {
    this.#server = server;
    this.#options = options;
    this.url = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
    this.#provider = new Provider(this.url, createConfiguration(this.url, options));
    server.on('request', (request: IncomingMessage, response: ServerResponse) => {
      if (this.isDown) request.socket.destroy();
      else if (request.url?.startsWith('/login/') === true) void logIn(this.#provider, request, response);
      else void this.#provider.callback()(request, response);
    });
  }

  static async start(options: ProviderOptions = {}): Promise<IdentityProvider> {
    const server = createServer();
    await once(server.listen(0, '127.0.0.1'), 'listening');
    return new IdentityProvider(server, options);
  }

  /** Replaces the keys that the provider signs with and publishes. */
  replaceKeys(keys: readonly JWK[]): void {
    this.#provider = new Provider(this.url, createConfiguration(this.url, { ...this.#options, keys }));
  }

  /** Requests a JWT access token for `client` with the client credentials grant. */
  async fetchClientToken(client = 'collector', resource = audience): Promise<string> {
    const body = new URLSearchParams({
      grant_type: 'client_credentials',
      resource,
      client_id: client,
      client_secret: clientSecret,
    });
    const response = await fetch(`${this.url}/token`, { method: 'POST', body });
    return ((await response.json()) as { access_token: string }).access_token;
  }

  async stop(): Promise<void> {
    this.#server.closeAllConnections();
    this.#server.close();
    await once(this.#server, 'close');
  }
}

function createConfiguration(
  url: string,
  { redirectUris = [], keys = [generateSigningKey()] }: ProviderOptions,
): Configuration {
  const renderPage = (html: string) => (ctx: KoaContextWithOIDC) => {
    ctx.body = `<!doctype html><title>Provider</title>${html}`;
  };
  return {
    clients: [
      {
        client_id: 'quorate',
        id_token_signed_response_alg: 'ES256',
        // A client needs at least one redirect URI, even if it is never used.
        redirect_uris: [`${url}/sign-in/callback`, ...redirectUris],
        token_endpoint_auth_method: 'none',
        grant_types: ['authorization_code', 'urn:ietf:params:oauth:grant-type:device_code'],
      },
      ...['collector', 'stranger'].map((client_id) => ({
        client_id,
        client_secret: clientSecret,
        id_token_signed_response_alg: 'ES256' as const,
        token_endpoint_auth_method: 'client_secret_post' as const,
        grant_types: ['client_credentials'],
        redirect_uris: [],
        response_types: [],
      })),
    ],
    jwks: { keys: [...keys] },
    cookies: { keys: ['key of cookies'] },
    scopes: ['openid', 'profile', 'email', 'groups'],
    claims: { openid: ['sub'], email: ['email', 'email_verified'], groups: ['groups'] },
    conformIdTokenClaims: false,
    ttl: {
      IdToken: 3_600,
      AccessToken: 3_600,
      ClientCredentials: 3_600,
      Session: 3_600,
      Grant: 3_600,
      Interaction: 600,
      DeviceCode: 600,
    },
    interactions: { url: (_ctx, { uid }) => `/login/${uid}` },
    // Consent is granted automatically.
    loadExistingGrant: async ({ oidc }) => {
      const { client, session } = oidc;
      const grant = new oidc.provider.Grant({ clientId: client?.clientId ?? '', accountId: session?.accountId ?? '' });
      grant.addOIDCScope('openid profile email groups');
      await grant.save();
      return grant;
    },
    findAccount: (_ctx, id) => ({
      accountId: id,
      claims: async () => ({ sub: id, email_verified: true, ...users[id] }),
    }),
    renderError: async (ctx, errorDetails) => {
      ctx.type = 'html';
      ctx.body = `<!doctype html><title>Provider</title><p>${errorDetails.error}: ${errorDetails.error_description}</p>`;
    },
    features: {
      devInteractions: { enabled: false },
      clientCredentials: { enabled: true },
      // The built-in pages would load external fonts.
      rpInitiatedLogout: {
        enabled: true,
        logoutSource: async (ctx, form) =>
          renderPage(
            `${form}<input type="hidden" name="logout" value="yes" form="op.logoutForm"><button form="op.logoutForm">Log out</button>`,
          )(ctx),
        postLogoutSuccessSource: async (ctx) => renderPage('<p>You are logged out')(ctx),
      },
      deviceFlow: {
        enabled: true,
        userCodeInputSource: async (ctx, form) =>
          renderPage(`${form}<button type="submit" form="op.deviceInputForm">Continue</button>`)(ctx),
        userCodeConfirmSource: async (ctx, form) =>
          renderPage(`${form}<button type="submit" form="op.deviceConfirmForm">Confirm</button>`)(ctx),
        successSource: async (ctx) => renderPage('<p>You can close this page')(ctx),
      },
      resourceIndicators: {
        enabled: true,
        defaultResource: () => [],
        getResourceServerInfo: (_ctx, resource) => ({
          scope: '',
          audience: resource,
          accessTokenFormat: 'jwt',
          jwt: { sign: { alg: 'ES256' } },
        }),
      },
    },
  };
}

/** Serves a login form that accepts any user name without a password. */
async function logIn(provider: Provider, request: IncomingMessage, response: ServerResponse): Promise<void> {
  const name = new URL(request.url ?? '', 'http://provider').searchParams.get('name');
  if (name !== null) return provider.interactionFinished(request, response, { login: { accountId: name } });
  response.setHeader('content-type', 'text/html');
  response.end(
    '<!doctype html><title>Provider</title><form><label>User <input name="name"></label><button>Log in</button></form>',
  );
}

/** A minimal browser without JavaScript. It follows redirects, stores cookies, and logs in as `user` when prompted. */
export class UserAgent {
  /** Keyed by cookie name. All requests go to one host, and cookies are shared across its ports. */
  readonly cookies = new Map<string, string>();
  readonly #user: string;

  constructor(user: string) {
    this.#user = user;
  }

  get cookie(): string {
    return [...this.cookies].map(([name, value]) => `${name}=${value}`).join('; ');
  }

  /** Sends one request. Only loopback URLs are allowed, because the code under test could redirect anywhere. */
  async request(url: string, init: RequestInit = {}): Promise<Response> {
    if (new URL(url).hostname !== '127.0.0.1') throw new Error(`${url} is not on this machine`);
    const response = await fetch(url, {
      redirect: 'manual',
      ...init,
      headers: { cookie: this.cookie, ...init.headers },
    });
    for (const line of response.headers.getSetCookie()) {
      const [, name = '', value = ''] = /^([^=]+)=([^;]*)/.exec(line) ?? [];
      if (value === '') this.cookies.delete(name);
      else this.cookies.set(name, value);
    }
    return response;
  }

  /**
   * Follows redirects from `url` until there are no more, or until `shouldStop` matches the next URL. Returns that URL
   * and the last response.
   */
  async followRedirects(
    url: string,
    shouldStop: (url: string) => boolean = () => false,
  ): Promise<{ readonly url: string; readonly response: Response }> {
    let currentUrl = url;
    for (let redirectCount = 0; redirectCount < 20; redirectCount += 1) {
      const response = await this.request(
        currentUrl.includes('/login/') ? `${currentUrl}?name=${this.#user}` : currentUrl,
      );
      const location = response.headers.get('location');
      if (location === null) return { url: currentUrl, response };
      currentUrl = new URL(location, currentUrl).href;
      if (shouldStop(currentUrl)) return { url: currentUrl, response };
    }
    throw new Error(`too many redirects, ending at ${currentUrl}`);
  }

  /** Opens `startUrl` and submits each form that the provider shows, for example to confirm a device code. */
  async submitForms(startUrl: string): Promise<void> {
    let html = await (await this.followRedirects(startUrl)).response.text();
    for (let [, action] = matchFormAction(html); action !== undefined; [, action] = matchFormAction(html)) {
      const fields = [...html.matchAll(/<input type="hidden" name="([^"]*)" value="([^"]*)"/g)];
      const body = new URLSearchParams(fields.map(([, name = '', value = '']): [string, string] => [name, value]));
      const response = await this.request(new URL(action, startUrl).href, { method: 'POST', body });
      const redirectLocation = response.headers.get('location');
      html = await (
        redirectLocation === null
          ? response
          : (await this.followRedirects(new URL(redirectLocation, startUrl).href)).response
      ).text();
    }
  }
}

const matchFormAction = (html: string): readonly string[] => /<form[^>]* action="([^"]*)"/.exec(html) ?? [];
