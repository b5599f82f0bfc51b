/** Sends signed requests to an S3-compatible store, and retries transient failures. */
import { AwsClient } from 'aws4fetch';
import { toError } from '../common/errors.ts';
import { createOutboundFetch, type OutboundOptions } from '../platform/real/outbound-fetch.ts';
import { type Environment, loadAwsConfig } from './aws-config.ts';
import { CredentialProvider } from './bucket-credentials.ts';
import { isCredentialRejection, readErrorCode, toBucketError } from './bucket-errors.ts';
import { isTransientResponse, type RetryOptions, RetrySchedule } from './bucket-retries.ts';
import { type BucketSettings, readCaBundle, resolveBucketSettings } from './bucket-settings.ts';
import type { Credentials } from './credential-sources.ts';
import { googleContentHashHeader, signGoogleRequest } from './google-signature.ts';
import { ObjectStoreError, StoreUnreachableError } from './object-store.ts';

const responseTimeoutMs = 30_000;

export type BucketOptions = OutboundOptions & RetryOptions;

export interface BucketRequest {
  readonly method?: 'PUT' | 'DELETE' | 'HEAD';
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Blob;
  readonly query?: string;
  readonly signal?: AbortSignal | undefined;
  /** Error statuses that the caller handles. A transient one is retried first. */
  readonly allowedStatuses?: readonly number[];
}

export interface BucketResponse extends Pick<Response, 'ok' | 'status' | 'headers'> {
  readonly body: Uint8Array;
}

export class BucketClient {
  readonly #location: string;
  readonly #bucket: string;
  readonly #environment: Environment;
  readonly #options: BucketOptions;
  readonly #credentialProvider = new CredentialProvider();
  #fetch: typeof fetch | null = null;
  /** Whether a request has succeeded, which proves that the endpoint and the credentials are right. */
  #hasServed = false;

  /** `location` names the archive in errors. */
  constructor(location: string, bucket: string, environment: Environment, options: BucketOptions = {}) {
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
    const { allowedStatuses = [], method = 'GET', signal } = request;
    const [location, bucket] = [this.#location, this.#bucket];
    const retries = new RetrySchedule(this.#options, signal);
    let hasRenewedCredentials = false;
    for (;;) {
      const config = await loadAwsConfig(this.#environment);
      const { baseUrl, region } = resolveBucketSettings(bucket, config);
      const fetch = (this.#fetch ??= createOutboundFetch(await readCaBundle(config), this.#environment, this.#options));
      let credentials: Credentials;
      try {
        credentials = await this.#credentialProvider.getCredentials({ location, config, region, fetch });
      } catch (error) {
        // The credential sources make their own quick attempts.
        const isOutage = error instanceof StoreUnreachableError && this.#hasServed && this.#isPatient;
        if (isOutage && (await retries.waitForRetry(error, true))) continue;
        throw error;
      }
      const url = baseUrl + key.split('/').map(encodeURIComponent).join('/') + (request.query ?? '');
      const outcome = await this.#sendOnce(url, request, { credentials, region, fetch });
      if (outcome instanceof ObjectStoreError) {
        if (await retries.waitForRetry(outcome, this.#hasServed)) continue;
        throw outcome;
      }
      this.#hasServed ||= outcome.ok;
      if (outcome.ok) return outcome;
      const { status } = outcome;
      const body = Buffer.from(outcome.body).toString();
      const secrets = [credentials.secretAccessKey, credentials.sessionToken ?? ''];
      const error = toBucketError({ location, bucket, region, status, body, isUpload: method === 'PUT', secrets });
      const isTransient = isTransientResponse(method, status, readErrorCode(body));
      // A proxy returns 502 or 504 for a wrong endpoint.
      const isOutage = this.#hasServed || (status !== 502 && status !== 504);
      if (isTransient && (await retries.waitForRetry(error, isOutage))) continue;
      const areCredentialsRejected = isCredentialRejection(body);
      if (areCredentialsRejected && !hasRenewedCredentials && this.#credentialProvider.invalidate()) {
        hasRenewedCredentials = true;
        continue;
      }
      // Errors about the credentials or a missing bucket are thrown even if their status is allowed, because the caller
      // would assume that the status refers to the object.
      if (allowedStatuses.includes(status) && !areCredentialsRejected && !body.includes('NoSuchBucket')) return outcome;
      if (method === 'HEAD' && !isTransient) {
        // A HEAD response has no body, so fetch the reason with a GET. If the GET succeeds, it has renewed the
        // credentials.
        await this.send(key, { headers: { range: 'bytes=0-0' }, allowedStatuses: [416] });
        if (!hasRenewedCredentials) {
          hasRenewedCredentials = true;
          continue;
        }
      }
      throw error;
    }
  }

  get #isPatient(): boolean {
    return (this.#options.retryForMs ?? 0) > 0;
  }

  /** A caller's signal replaces the timeout, unless a stalled read must end in time to be retried. */
  #createAttemptSignal({ method, signal }: BucketRequest): AbortSignal {
    if (signal === undefined) return AbortSignal.timeout(responseTimeoutMs);
    return this.#isPatient && method !== 'PUT'
      ? AbortSignal.any([signal, AbortSignal.timeout(responseTimeoutMs)])
      : signal;
  }

  async #sendOnce(
    url: string,
    request: BucketRequest,
    { credentials, region, fetch }: { credentials: Credentials; region: string; fetch: typeof globalThis.fetch },
  ): Promise<BucketResponse | ObjectStoreError> {
    const { method = 'GET', headers = {}, body } = request;
    const signal = this.#createAttemptSignal(request);
    const signedRequest =
      googleContentHashHeader in headers
        ? signGoogleRequest({ method, url, headers }, credentials, region, Date.now())
        : await createAwsSigner(credentials, region).sign(url, { method, headers });
    let response: Response;
    try {
      response = await fetch(signedRequest.url, {
        method,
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

const createAwsSigner = ({ accessKeyId, secretAccessKey, sessionToken }: Credentials, region: string): AwsClient =>
  new AwsClient({ accessKeyId, secretAccessKey, ...(sessionToken && { sessionToken }), region, service: 's3' });
