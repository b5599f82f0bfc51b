/**
 * Provides the credentials for a bucket. The first source that is configured is the only one used: if it fails, the
 * request fails, so that a node never continues under another identity. No error contains a secret.
 */
import type { AwsConfig } from './aws-config.ts';
import {
  type Credentials,
  type CredentialSource,
  findCredentialSource,
  type CredentialSourceContext,
} from './credential-sources.ts';
import { ObjectStoreError } from './object-store.ts';

/** Temporary credentials are renewed this long before they expire. */
const refreshMarginMs = 300_000;
/** The minimum time between two renewals of credentials that are still valid. */
const refreshIntervalMs = 10_000;

export class CredentialProvider {
  #cacheEntry: { readonly source: string; readonly credentials: Credentials; refreshAtMs: number } | null = null;
  #pendingLoad: Promise<Credentials> | null = null;

  /** Throws `ObjectStoreError`. */
  async getCredentials(context: CredentialSourceContext): Promise<Credentials> {
    const staticKeys = readStaticKeys(context.config);
    if (staticKeys !== null) return staticKeys;
    const source = findCredentialSource(context);
    const cacheEntry = this.#cacheEntry?.source === source.name ? this.#cacheEntry : null;
    if (cacheEntry !== null && Date.now() < cacheEntry.refreshAtMs) return cacheEntry.credentials;
    try {
      return await (this.#pendingLoad ??= this.#load(source).finally(() => (this.#pendingLoad = null)));
    } catch (error) {
      const expiresAtMs = cacheEntry?.credentials.expiration?.getTime() ?? 0;
      if (cacheEntry === null || Date.now() >= expiresAtMs) throw error;
      cacheEntry.refreshAtMs = Math.min(expiresAtMs, Date.now() + refreshIntervalMs);
      return cacheEntry.credentials;
    }
  }

  /** Discards credentials that the store has rejected. Returns whether there were any to discard. */
  invalidate(): boolean {
    const wasCached = this.#cacheEntry !== null;
    this.#cacheEntry = null;
    return wasCached;
  }

  async #load(source: CredentialSource): Promise<Credentials> {
    const credentials = validateCredentials(await source.load(), source.name);
    const nowMs = Date.now();
    const expiresAtMs = credentials.expiration?.getTime() ?? Infinity;
    const refreshAtMs = Math.min(expiresAtMs, Math.max(expiresAtMs - refreshMarginMs, nowMs + refreshIntervalMs));
    this.#cacheEntry = { source: source.name, credentials, refreshAtMs };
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
  const sourceName = isInEnvironment ? 'the environment' : `profile ${profileName}`;
  if (secretAccessKey === undefined)
    throw new ObjectStoreError(
      `the credentials from ${sourceName} have AWS_ACCESS_KEY_ID but no AWS_SECRET_ACCESS_KEY`,
    );
  return validateCredentials({ accessKeyId, secretAccessKey, sessionToken }, sourceName);
}

/**
 * Rejects characters that are invalid in a header, because the error that `Headers` throws for them would quote the
 * secret value. The secret key is never sent, so only control characters are rejected in it.
 */
function validateCredentials(credentials: Credentials, sourceName: string): Credentials {
  const { accessKeyId, secretAccessKey, sessionToken = '' } = credentials;
  const invalidField = [
    /[^ -~]/.test(accessKeyId) && 'access key ID',
    /\p{Cc}/u.test(secretAccessKey) && 'secret access key',
    /[^ -~]/.test(sessionToken) && 'session token',
  ].find((name) => name !== false);
  if (invalidField !== undefined)
    throw new ObjectStoreError(
      `the ${invalidField} from ${sourceName} contains a line break or another invalid character: store it as a single line of UTF-8 text`,
    );
  return credentials;
}
