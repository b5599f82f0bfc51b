/**
 * The sources of temporary credentials, in the order of the AWS SDKs. The SDK's providers implement them, and are
 * loaded on demand. Only STS and SSO requests use the proxy: container and instance endpoints are local to the machine.
 */
import { readFile } from 'node:fs/promises';
import { Readable } from 'node:stream';
import { toError } from '../common/errors.ts';
import { decodeTextFile } from '../platform/text-file.ts';
import { type AwsConfig, normalizeValue } from './aws-config.ts';
import { maskSecrets } from './bucket-errors.ts';
import { StoreUnreachableError } from './object-store.ts';

export interface Credentials {
  readonly accessKeyId: string;
  readonly secretAccessKey: string;
  readonly sessionToken?: string | undefined;
  readonly expiration?: Date | undefined;
}

export interface CredentialSourceContext {
  /** The archive's location, for errors. */
  readonly location: string;
  readonly config: AwsConfig;
  readonly region: string;
  readonly fetch: typeof fetch;
}

export interface CredentialSource {
  readonly name: string;
  /** Rejects with StoreUnreachableError, because no object of the bucket can be used without credentials. */
  readonly load: () => Promise<Credentials>;
}

/** `secrets` collects the tokens that a provider sends, so that they can be masked in its errors. */
type CredentialLoader = (context: CredentialSourceContext, secrets: string[]) => Promise<Credentials>;

const requestTimeoutMs = 10_000;
const profileSourceSettings = ['role_arn', 'credential_process', 'sso_session', 'sso_start_url', 'login_session'];

/** Throws StoreUnreachableError if no source is configured, and instance metadata is disabled. */
export function findCredentialSource(context: CredentialSourceContext): CredentialSource {
  const { location, config } = context;
  const { getEnv, getProfileSetting, profileName } = config;
  const createSource = (
    name: string,
    load: CredentialLoader,
    errorPrefix = `failed to load credentials for ${location} from ${name}`,
  ): CredentialSource => ({
    name,
    async load() {
      const secrets: string[] = [];
      return load(context, secrets).catch((error: unknown) => {
        throw new StoreUnreachableError(`${errorPrefix}: ${maskSecrets(describeFailure(error), secrets)}`);
      });
    },
  });
  if (profileSourceSettings.some((name) => getProfileSetting(name) !== undefined))
    return createSource(`profile ${profileName}`, loadFromProfile);
  if (getEnv('AWS_WEB_IDENTITY_TOKEN_FILE') !== undefined)
    return createSource('AWS_WEB_IDENTITY_TOKEN_FILE', loadFromWebIdentity);
  if ((getEnv('AWS_CONTAINER_CREDENTIALS_RELATIVE_URI') ?? getEnv('AWS_CONTAINER_CREDENTIALS_FULL_URI')) !== undefined)
    return createSource('the container credentials endpoint', loadFromContainer);
  const noCredentialsMessage = `no credentials found for ${location}: set AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, configure profile ${profileName} in ~/.aws, or attach an IAM role`;
  if ((getEnv('AWS_EC2_METADATA_DISABLED') ?? 'false').toLowerCase() !== 'false')
    throw new StoreUnreachableError(noCredentialsMessage);
  return createSource(
    'the instance metadata service',
    loadFromInstanceMetadata,
    `${noCredentialsMessage}. The instance metadata service returned none`,
  );
}

function describeFailure(error: unknown): string {
  const { name, message, cause } = toError(error);
  // These errors quote a response or a command line, which may contain credentials.
  if (/JSON|Command failed/.test(message))
    return message.includes('Command failed') ? 'credential_process failed' : 'the response is not valid JSON';
  const detail = `${message}${cause instanceof Error ? ` (${cause.message})` : ''}`
    .replaceAll(/\s+/g, ' ')
    .replace(/\.$/, '');
  return name.endsWith('Error') ? detail : `${name}: ${detail}`;
}

async function readToken(path: string, secrets: string[]): Promise<string> {
  const token = normalizeValue(decodeTextFile(await readFile(path), path));
  if (token === undefined) throw new Error(`${path} is empty`);
  secrets.push(token);
  return token;
}

const loadFromProfile: CredentialLoader = async (context) => {
  const { fromIni } = await import('@aws-sdk/credential-provider-ini');
  const { profileName: profile, profilePaths } = context.config;
  const { region, requestHandler } = buildClientConfig(context);
  const provider = fromIni({ profile, ...profilePaths, ignoreCache: true, clientConfig: { requestHandler } });
  // SSO has its own region, so the bucket's region is only a default.
  const callerClientConfig = { region: async () => region, requestHandler };
  return provider({ callerClientConfig });
};

const loadFromWebIdentity: CredentialLoader = async (context, secrets) => {
  const { fromWebToken } = await import('@aws-sdk/credential-provider-web-identity');
  const { getEnv } = context.config;
  const roleArn = getEnv('AWS_ROLE_ARN');
  if (roleArn === undefined) throw new Error('AWS_ROLE_ARN is not set');
  return fromWebToken({
    roleArn,
    roleSessionName: getEnv('AWS_ROLE_SESSION_NAME') ?? 'quorate',
    webIdentityToken: await readToken(getEnv('AWS_WEB_IDENTITY_TOKEN_FILE') ?? '', secrets),
    clientConfig: buildClientConfig(context),
  })();
};

const loadFromContainer: CredentialLoader = async ({ config: { getEnv } }, secrets) => {
  const { fromHttp } = await import('@aws-sdk/credential-provider-http');
  const tokenFile = getEnv('AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE');
  const token =
    tokenFile === undefined ? (getEnv('AWS_CONTAINER_AUTHORIZATION_TOKEN') ?? '') : await readToken(tokenFile, secrets);
  secrets.push(token);
  // Empty strings keep the provider from reading the raw variables itself.
  return fromHttp({
    awsContainerCredentialsRelativeUri: getEnv('AWS_CONTAINER_CREDENTIALS_RELATIVE_URI') ?? '',
    awsContainerCredentialsFullUri: getEnv('AWS_CONTAINER_CREDENTIALS_FULL_URI') ?? '',
    awsContainerAuthorizationToken: token,
    awsContainerAuthorizationTokenFile: '',
    timeout: requestTimeoutMs,
    // The provider would wait `timeout` between attempts. The archive retries with its own backoff.
    maxRetries: 0,
  })();
};

const loadFromInstanceMetadata: CredentialLoader = async () => {
  const { fromInstanceMetadata } = await import('@smithy/credential-provider-imds');
  return fromInstanceMetadata({ timeout: 2_000, maxRetries: 1 })();
};

/** The parts of the SDK's `HttpRequest` that STS and SSO use. */
interface SdkRequest {
  readonly method: string;
  readonly protocol: string;
  readonly hostname: string;
  readonly port?: number;
  readonly path: string;
  readonly query?: Readonly<Record<string, string>>;
  readonly headers: Readonly<Record<string, string>>;
  readonly body?: string | Uint8Array<ArrayBuffer>;
}

/** Makes the SDK's clients use the same `fetch` as the bucket, and so the same proxy and certificates. */
function buildClientConfig({ region, fetch }: CredentialSourceContext) {
  const handle = async ({ method, protocol, hostname, port, path, query, headers, body }: SdkRequest) => {
    const url = new URL(`${protocol}//${hostname}${port === undefined ? '' : `:${port}`}${path}`);
    url.search = String(new URLSearchParams(query));
    const response = await fetch(url, {
      method,
      headers,
      body: body ?? null,
      redirect: 'manual',
      signal: AbortSignal.timeout(requestTimeoutMs),
    });
    const content = Readable.from([Buffer.from(await response.arrayBuffer())]);
    return { response: { statusCode: response.status, headers: Object.fromEntries(response.headers), body: content } };
  };
  return { region, requestHandler: { handle } };
}
