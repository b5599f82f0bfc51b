/** Sends signed requests to an S3-compatible store, and retries transient failures. */
import { setTimeout as sleep } from 'node:timers/promises';
import { AwsClient } from 'aws4fetch';
import { toError } from '../../../common/errors.ts';
import { Backoff } from '../../../platform/backoff.ts';
import { createOutboundFetch, type OutboundOptions } from '../../../platform/real/outbound-fetch.ts';
import { type Environment, loadAwsConfig } from './aws-config.ts';
import { CredentialProvider } from './bucket-credentials.ts';
import { isCredentialRejection, toBucketError } from './bucket-errors.ts';
import { type BucketSettings, readCaBundle, resolveBucketSettings } from './bucket-settings.ts';
import type { Credentials } from './credential-sources.ts';
import { ObjectStoreError, StoreUnreachableError } from './object-store.ts';

const responseTimeoutMs = 30_000;
const maxAttempts = 4;
const initialBackoffMs = 200;

export interface BucketRequest {
  readonly method?: 'PUT' | 'DELETE' | 'HEAD';
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Blob;
  readonly query?: string;
  readonly signal?: AbortSignal | undefined;
  /** Error statuses that the caller handles. */
  readonly allowedStatuses?: readonly number[];
}

export interface BucketResponse extends Pick<Response, 'ok' | 'status' | 'headers'> {
  readonly body: Uint8Array;
}

export class BucketClient {
  readonly #location: string;
  readonly #bucket: string;
  readonly #environment: Environment;
  readonly #options: OutboundOptions;
  readonly #credentialProvider = new CredentialProvider();
  #fetch: typeof fetch | null = null;

  /** `location` names the archive in errors. */
  constructor(location: string, bucket: string, environment: Environment, options: OutboundOptions = {}) {
    this.#location = location;
    this.#bucket = bucket;
    this.#environment = environment;
    this.#options = options;
  }

  async readSettings(): Promise<BucketSettings> {
    return resolveBucketSettings(this.#bucket, await loadAwsConfig(this.#environment));
  }

  /**
   * Sends a request for the object `key`, or for the bucket itself if `key` is empty. Throws `ObjectStoreError` for a
   * status that is neither 2xx nor in `allowedStatuses`.
   */
  async send(key: string, request: BucketRequest = {}): Promise<BucketResponse> {
    const { allowedStatuses = [], method, signal } = request;
    const [location, bucket] = [this.#location, this.#bucket];
    const backoff = new Backoff(initialBackoffMs, Infinity, 4);
    for (let attempt = 1; ; attempt += 1) {
      const delayMs = backoff.nextDelayMs();
      const config = await loadAwsConfig(this.#environment);
      const { baseUrl, region } = resolveBucketSettings(bucket, config);
      const fetch = (this.#fetch ??= createOutboundFetch(await readCaBundle(config), this.#environment, this.#options));
      const credentials = await this.#credentialProvider.getCredentials({ location, config, region, fetch });
      const url = baseUrl + key.split('/').map(encodeURIComponent).join('/') + (request.query ?? '');
      const outcome = await this.#sendOnce(url, request, { credentials, region, fetch });
      const canRetry = attempt < maxAttempts && signal?.aborted !== true;
      if (canRetry && (outcome instanceof ObjectStoreError || isTransient(outcome, allowedStatuses))) {
        await sleep(delayMs);
        continue;
      }
      if (outcome instanceof ObjectStoreError) throw outcome;
      if (outcome.ok) return outcome;
      const body = Buffer.from(outcome.body).toString();
      const areCredentialsRejected = isCredentialRejection(body);
      if (areCredentialsRejected && attempt === 1 && this.#credentialProvider.invalidate()) continue;
      // Errors about the credentials or a missing bucket are thrown even if their status is allowed, because the caller
      // would assume that the status refers to the object.
      if (allowedStatuses.includes(outcome.status) && !areCredentialsRejected && !body.includes('NoSuchBucket'))
        return outcome;
      if (method === 'HEAD') {
        // A HEAD response has no body, so fetch the reason with a GET. If the GET succeeds, it has renewed the
        // credentials.
        await this.send(key, { headers: { range: 'bytes=0-0' }, allowedStatuses: [416] });
        if (attempt === 1) continue;
      }
      const secrets = [credentials.secretAccessKey, credentials.sessionToken ?? ''];
      const isUpload = method === 'PUT';
      throw toBucketError({ location, bucket, region, status: outcome.status, body, isUpload, secrets });
    }
  }

  async #sendOnce(
    url: string,
    { method, headers = {}, body, signal = AbortSignal.timeout(responseTimeoutMs) }: BucketRequest,
    { credentials, region, fetch }: { credentials: Credentials; region: string; fetch: typeof globalThis.fetch },
  ): Promise<BucketResponse | ObjectStoreError> {
    const { accessKeyId, secretAccessKey, sessionToken } = credentials;
    const signer = new AwsClient({
      accessKeyId,
      secretAccessKey,
      ...(sessionToken && { sessionToken }),
      region,
      service: 's3',
    });
    const signedRequest = await signer.sign(url, { method: method ?? 'GET', headers });
    let response: Response;
    try {
      response = await fetch(signedRequest.url, {
        method: signedRequest.method,
        headers: [...signedRequest.headers],
        body: body ?? null,
        redirect: 'manual',
        signal,
      });
    } catch (error) {
      const reason = signal.aborted ? 'the request timed out' : toError(toError(error).cause ?? error).message;
      return new StoreUnreachableError(
        `${this.#location} is unreachable at ${new URL(url).origin} (${reason}). Check the network, AWS_ENDPOINT_URL and the proxy environment variables, such as HTTPS_PROXY.`,
      );
    }
    try {
      const { ok, status } = response;
      return { ok, status, headers: response.headers, body: new Uint8Array(await response.arrayBuffer()) };
    } catch (error) {
      return new ObjectStoreError(
        `the response from ${this.#location} was truncated (${toError(error).message}): retry`,
      );
    }
  }
}

const isTransient = ({ status }: BucketResponse, allowedStatuses: readonly number[]): boolean =>
  !allowedStatuses.includes(status) && (status >= 500 || status === 429);
