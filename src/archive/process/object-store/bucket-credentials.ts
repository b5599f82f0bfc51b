/**
 * Provides the credentials for a bucket. The first source that is configured is the only one used: if it fails, the request fails, so
 * that a node never continues under another identity. No error contains a secret.
 */
import type { AwsConfig } from './aws-config.ts';
import {
  type Credentials,
  type CredentialSource,
  findCredentialSource,
  type SourceContext,
} from './credential-sources.ts';
import { ObjectStoreError } from './object-store.ts';

/** Temporary credentials are renewed this long before they expire. */
const refreshMarginMs = 300_000;
/** The minimum time between two renewals of credentials that are still valid. */
const refreshIntervalMs = 10_000;

export class BucketCredentials {
  #cached: { readonly source: string; readonly credentials: Credentials; refreshAtMs: number } | null = null;
  #loading: Promise<Credentials> | null = null;

  /** Throws `ObjectStoreError`. */
  async get(context: SourceContext): Promise<Credentials> {
    const staticKeys = readStaticKeys(context.config);
    if (staticKeys !== null) return staticKeys;
    const source = findCredentialSource(context);
    const cached = this.#cached?.source === source.name ? this.#cached : null;
    if (cached !== null && Date.now() < cached.refreshAtMs) return cached.credentials;
    try {
      return await (this.#loading ??= this.#load(source).finally(() => (this.#loading = null)));
    } catch (error) {
      const expiresAtMs = cached?.credentials.expiration?.getTime() ?? 0;
      if (cached === null || Date.now() >= expiresAtMs) throw error;
      cached.refreshAtMs = Math.min(expiresAtMs, Date.now() + refreshIntervalMs);
      return cached.credentials;
    }
  }

  /** Discards credentials that the store has rejected. Returns whether there were any to discard. */
  invalidate(): boolean {
    const wasCached = this.#cached !== null;
    this.#cached = null;
    return wasCached;
  }

  async #load(source: CredentialSource): Promise<Credentials> {
    const credentials = validateCredentials(await source.load(), source.name);
    const nowMs = Date.now();
    const expiresAtMs = credentials.expiration?.getTime() ?? Infinity;
    const refreshAtMs = Math.min(expiresAtMs, Math.max(expiresAtMs - refreshMarginMs, nowMs + refreshIntervalMs));
    this.#cached = { source: source.name, credentials, refreshAtMs };
    return credentials;
  }
}

/**
 * Environment variables take precedence over the profile, as in the AWS CLI. A key from one is never combined with a
 * secret from the other.
 */
function readStaticKeys({ getEnv, getProfileSetting, profileName }: AwsConfig): Credentials | null {
  const isInEnvironment = getEnv('AWS_ACCESS_KEY_ID') !== undefined;
  // If the profile assumes a role, its keys serve only to assume that role.
  if (
    !isInEnvironment &&
    getProfileSetting('role_arn') !== undefined &&
    (getProfileSetting('source_profile') ?? getProfileSetting('credential_source')) !== undefined
  )
    return null;
  const [accessKeyId, secretAccessKey, sessionToken] = [
    'aws_access_key_id',
    'aws_secret_access_key',
    'aws_session_token',
  ].map((name) => (isInEnvironment ? getEnv(name.toUpperCase()) : getProfileSetting(name)));
  if (accessKeyId === undefined) return null;
  const source = isInEnvironment ? 'the environment' : `the profile ${profileName}`;
  if (secretAccessKey === undefined)
    throw new ObjectStoreError(`The credentials from ${source} have AWS_ACCESS_KEY_ID, but no AWS_SECRET_ACCESS_KEY.`);
  return validateCredentials({ accessKeyId, secretAccessKey, sessionToken }, source);
}

/**
 * Rejects characters that `Headers` would reject with an error that quotes the value. The secret key is never sent, so
 * it may contain any character but control characters.
 */
function validateCredentials(credentials: Credentials, source: string): Credentials {
  const { accessKeyId, secretAccessKey, sessionToken = '' } = credentials;
  const invalidField = [
    /[^ -~]/.test(accessKeyId) && 'access key ID',
    /\p{Cc}/u.test(secretAccessKey) && 'secret access key',
    /[^ -~]/.test(sessionToken) && 'session token',
  ].find((name) => name !== false);
  if (invalidField !== undefined)
    throw new ObjectStoreError(
      `The ${invalidField} from ${source} contains a line break or another invalid character. Store it as one line of UTF-8 text.`,
    );
  return credentials;
}
