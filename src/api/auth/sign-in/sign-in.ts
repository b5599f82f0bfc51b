/**
 * What the file of `--oidc` describes: the issuers whose tokens count, and the sessions of people. A session is in a cookie that only
 * the nodes can read. It is nowhere else, so each node knows it, and no issuer is asked.
 */
import { readFileSync } from 'node:fs';
import { readFile } from 'node:fs/promises';
import type { IncomingHttpHeaders } from 'node:http';
import { decodeJwt } from 'jose';
import { type OidcFile, parseOidcFile, type SignInConfig } from '../../../config/oidc-file.ts';
import { ConfigError } from '../../../config/settings.ts';
import { QuorateError } from '../../../common/errors.ts';
import type { Logger } from '../../../common/logger.ts';
import type { Clock } from '../../../platform/clock.ts';
import { textOf } from '../../../platform/file-text.ts';
import type { PeopleReader, Person } from '../people.ts';
import { cookieIn, cookieNames } from './cookies.ts';
import { Issuer } from './issuer.ts';
import { Seal } from './sealed.ts';

export interface SignInOptions {
  readonly clock: Clock;
  readonly logger: Logger;
}

/** How people sign in now. */
export interface SignInMeans extends SignInConfig {
  readonly issuer: Issuer;
  readonly seal: Seal;
}

const keyLengthMin = 32;
const shownIssuerLength = 200;

/** Texts of files by their paths. */
type Secrets = Map<string, string>;

export class SignIn implements PeopleReader {
  readonly #options: SignInOptions;
  #issuers: ReadonlyMap<string, Issuer> = new Map();
  /** The same, by all their settings. One whose settings stay the same keeps its keys, which it may not get again now. */
  #bySettings: ReadonlyMap<string, Issuer> = new Map();
  /** What `use` has read. */
  #secrets: Secrets = new Map();
  /** null: only programs use the tokens of the issuers. */
  means: SignInMeans | null = null;

  constructor(options: SignInOptions) {
    this.#options = options;
  }

  /** Follows this content of the file from now on. Throws ConfigError, and then changes nothing. */
  use(text: string): void {
    const file = parseOidcFile(text);
    const { signIn } = file;
    const secrets: Secrets = new Map();
    const bySettings = new Map(file.issuers.map((_, index) => this.#issuerAt(file, index, secrets)));
    const issuers = [...bySettings.values()];
    const [first] = issuers;
    const key = signIn === null ? '' : secretIn(signIn.keyFile, 'keyFile', secrets);
    if (signIn !== null && key.length < keyLengthMin)
      throw new ConfigError(
        `keyFile has less than ${keyLengthMin} characters: make one with \`openssl rand -hex 32\`, the same for all nodes`,
      );
    this.means = signIn === null || first === undefined ? null : { ...signIn, issuer: first, seal: new Seal(key) };
    this.#issuers = new Map(issuers.map((issuer) => [issuer.config.issuer, issuer]));
    this.#bySettings = bySettings;
    this.#secrets = secrets;
    // Now, so that a mistake is in the log, and the keys are there when the issuer is not.
    for (const issuer of issuers) issuer.configuration().catch(() => undefined);
  }

  /** Whether a file that the last one names has changed. If it is gone, `use` says so. */
  async hasChanged(): Promise<boolean> {
    const changes = [...this.#secrets].map(async ([path, text]) => {
      const now = await readFile(path).catch(() => null);
      return now === null || textOf(now).trim() !== text;
    });
    return (await Promise.all(changes)).includes(true);
  }

  /** The issuers whose access tokens are accepted. */
  get accessTokenIssuers(): readonly string[] {
    return [...this.#issuers].filter(([, { config }]) => config.audience.length > 0).map(([name]) => name);
  }

  sessionIn(headers: IncomingHttpHeaders): string | null {
    if (this.means === null || headers.cookie === undefined) return null;
    return isOwnPage(headers, this.means.url) ? cookieIn(headers, cookieNames(this.means.url).session) : null;
  }

  personOf(token: string): Promise<Person> | null {
    const parts = token.split('.').length;
    if (parts === 5 && this.means !== null) return this.#personIn(token, this.means);
    return parts === 3 && token.startsWith('eyJ') ? this.#verify(token) : null;
  }

  /** The text for the cookie, or for a command. */
  seal(
    { seal }: SignInMeans,
    { name, issuer, groupsClaim, groups, claims, expiresAtMs: deadlineMs }: Person,
  ): Promise<string> {
    return seal.seal('session', deadlineMs, { iss: issuer, name, groupsClaim, groups, claims });
  }

  async #personIn(session: string, { seal, issuer }: SignInMeans): Promise<Person> {
    const content = await seal.open('session', session, this.#options.clock.nowMs()).catch(() => null);
    // The file may name another issuer by now.
    if (content === null || content.iss !== issuer.config.issuer)
      throw new QuorateError('unauthenticated', 'the session has ended: sign in again');
    const { name, groupsClaim, groups, claims } = content as unknown as Person;
    const deadlineMs = content.exp * 1_000;
    return {
      name,
      groupsClaim,
      groups,
      claims,
      expiresAtMs: deadlineMs,
      issuer: issuer.config.issuer,
      isOfFirstIssuer: true,
    };
  }

  async #verify(token: string): Promise<Person> {
    let named: string | undefined;
    try {
      named = decodeJwt(token).iss;
    } catch {
      throw new QuorateError('unauthenticated', 'the token is broken: get a new one');
    }
    const issuer = this.#issuers.get(named ?? '');
    if (issuer !== undefined) return issuer.verify(token);
    throw new QuorateError(
      'unauthenticated',
      `the token has the unknown issuer ${JSON.stringify(String(named).slice(0, shownIssuerLength))}: "issuers" in the --oidc file must list it exactly`,
    );
  }

  /** Its settings, and the issuer. */
  #issuerAt({ issuers, signIn }: OidcFile, index: number, secrets: Secrets): readonly [string, Issuer] {
    const config = issuers[index] as OidcFile['issuers'][number];
    const { caFile, tokenFile } = config;
    const isFirst = index === 0;
    const secretFile = isFirst ? (signIn?.clientSecretFile ?? null) : null;
    // Kubernetes renews such a token every hour.
    const readToken = (): string | null => (tokenFile === null ? null : secretIn(tokenFile, 'tokenFile'));
    readToken();
    const clientSecret = secretFile === null ? null : secretIn(secretFile, 'clientSecretFile', secrets);
    const ca = caFile === null ? null : secretIn(caFile, 'caFile', secrets);
    const settings = JSON.stringify([
      config,
      isFirst,
      isFirst ? [signIn?.clientId, signIn?.clientAuth] : null,
      clientSecret,
      ca,
    ]);
    const given = { isFirst, signIn: isFirst ? signIn : null, readToken, clientSecret, ca };
    return [settings, this.#bySettings.get(settings) ?? new Issuer(config, { ...this.#options, ...given })];
  }
}

/** Notes the text in `secrets`. Throws ConfigError. */
function secretIn(path: string, key: string, secrets?: Secrets): string {
  try {
    const text = textOf(readFileSync(path)).trim();
    secrets?.set(path, text);
    return text;
  } catch (error) {
    throw new ConfigError(`${key} names a file that cannot be read (${String((error as NodeJS.ErrnoException).code)})`);
  }
}

/**
 * Whether no page of another origin caused the request. Browsers send cookies by themselves, and some also for pages of
 * other names below the same domain.
 */
function isOwnPage({ origin, 'sec-fetch-site': site }: IncomingHttpHeaders, url: string): boolean {
  const isSame = site === undefined || site === 'same-origin' || site === 'none';
  return isSame && (origin === undefined || origin === new URL(url).origin);
}
