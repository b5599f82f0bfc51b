/**
 * An archive in a bucket of an S3-compatible store. After an upload, size and checksum are compared, because not every store
 * refuses damaged bytes. An upload ends after ten minutes at most, so a file that another node writes again later stays.
 */
import { createHash } from 'node:crypto';
import { openAsBlob } from 'node:fs';
import { rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { AwsClient } from 'aws4fetch';
import { orDiskError } from '../../platform/real/system-error.ts';
import { refusalOf } from './bucket-errors.ts';
import { listAllPages, type ObjectVersion, parseObjectPage, parseVersionPage } from './bucket-listing.ts';
import { type BucketSettings, bucketSettings } from './bucket-settings.ts';
import { Drafts } from './drafts.ts';
import {
  type ArchivePlace,
  ColdStorageError,
  type LocalFile,
  markerKey,
  PlaceError,
  type StoredFile,
  UnreachableError,
} from './place.ts';

const uploadMs = 600_000;
const answerMs = 30_000;
const triesMax = 4;
const firstPauseMs = 200;
/** Bytes of a file that are read at a time to compare them. */
const comparedBytes = 8 * 1024 * 1024;

interface Request {
  readonly method?: 'PUT' | 'DELETE' | 'HEAD';
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Blob;
  readonly query?: string;
  readonly signal?: AbortSignal | undefined;
}

interface VersionSearch {
  readonly prefix: string;
  readonly isMeant: (key: string) => Promise<boolean>;
  /** Called if the store rejects the listing with this status. */
  readonly mayHaveVersions: (status: number) => Promise<boolean>;
}

export class BucketPlace implements ArchivePlace {
  readonly name: string;
  readonly #bucket: string;
  /** Ends with a slash, or is empty. */
  readonly #prefix: string;
  readonly #scratch: string;
  readonly #environment: NodeJS.ProcessEnv;
  readonly #drafts: Drafts;

  /** `name`: `s3://BUCKET/PREFIX`. New files are in the directory `scratch` until they are uploaded. */
  constructor(name: string, scratch = tmpdir(), environment: NodeJS.ProcessEnv = process.env) {
    const [, bucket = '', prefix = ''] = /^s3:\/\/([^/]+)\/*(.*?)\/*$/.exec(name) ?? [];
    this.name = name;
    this.#bucket = bucket;
    this.#prefix = prefix === '' ? '' : `${prefix}/`;
    this.#scratch = scratch;
    this.#environment = environment;
    this.#drafts = new Drafts(scratch);
  }

  draft(): Promise<string> {
    return orDiskError(this.#scratch, async () => this.#drafts.next());
  }

  removeLeftDrafts(isAll: boolean): Promise<void> {
    return orDiskError(this.#scratch, async () => this.#drafts.removeLeft(isAll));
  }

  abandon(): void {
    this.#drafts.abandon();
  }

  async put(key: string, { path, bytes, sha256, md5 }: LocalFile): Promise<void> {
    try {
      await this.#upload(key, await openAsBlob(path), { bytes, sha256, md5 });
    } finally {
      await rm(path, { force: true });
      this.#drafts.forget(path);
    }
  }

  async putBytes(key: string, bytes: Uint8Array): Promise<void> {
    const [sha256, md5] = ['sha256', 'md5'].map((name) => createHash(name).update(bytes).digest('hex'));
    const file = { bytes: bytes.length, sha256: sha256 as string, md5: md5 as string };
    await this.#upload(key, new Blob([bytes]), file);
  }

  async read(key: string, start: number, end: number, signal?: AbortSignal): Promise<Uint8Array | null> {
    const response = await this.#ask(key, { headers: { range: `bytes=${start}-${end - 1}` }, signal }, [404, 416]);
    const body = await this.#bodyOf(response);
    if (response.status === 404) {
      if (Buffer.from(body).includes('NoSuchBucket')) throw await this.#refusal(response.status, body);
      return null;
    }
    // A store that ignores the range sends the whole file.
    if (response.status === 416) return new Uint8Array(0);
    return response.status === 200 ? body.subarray(start, end) : body;
  }

  async checkAvailable(): Promise<void> {
    // A lifecycle rule may have deleted the marker, or moved it to cold storage.
    await this.read(markerKey, 0, 1).catch((error: unknown) => {
      if (!(error instanceof ColdStorageError)) throw error;
    });
  }

  async *list(prefix: string): AsyncGenerator<StoredFile, void, undefined> {
    const files = listAllPages(this.name, async (after) => {
      const query = new URLSearchParams({ 'list-type': '2', prefix: this.#prefix + prefix, ...after });
      const response = await this.#ask('', { query: `?${String(query)}` });
      return parseObjectPage(Buffer.from(await this.#bodyOf(response)).toString(), this.name);
    });
    for await (const { key, bytes } of files) yield { key: key.slice(this.#prefix.length), bytes };
  }

  async remove(key: string): Promise<void> {
    await this.#ask(key, { method: 'DELETE' }, [404]);
  }

  removeVersions(isMeant: (key: string) => Promise<boolean>, newest: string | null): Promise<void> {
    return this.#removeVersions({
      prefix: '',
      isMeant,
      mayHaveVersions: async () => newest !== null && (await this.#hasVersion(newest)),
    });
  }

  removeVersionsOf(key: string): Promise<void> {
    return this.#removeVersions({
      prefix: key,
      isMeant: async (found) => found === key,
      // The other statuses mean that the store has no versioning.
      mayHaveVersions: async (status) => status === 403,
    });
  }

  async #removeVersions(search: VersionSearch): Promise<void> {
    const versions = await this.#findVersions(search);
    const remaining: ObjectVersion[] = [];
    let hasDoubts = false;
    for (const version of versions.filter(({ isDeleteMarker }) => !isDeleteMarker)) {
      const status = await this.#deleteVersion(version);
      if (status === 404) hasDoubts = true;
      else if (status === null || status >= 400) remaining.push(version);
    }
    // A store that does not understand the version parameter also returns 404.
    const left = hasDoubts ? (await this.#findVersions(search)).filter((one) => !one.isDeleteMarker) : remaining;
    // Without its delete marker, a remaining version would become the current file again.
    const keys = new Set(left.map(({ key }) => key));
    for (const version of versions)
      if (version.isDeleteMarker && !keys.has(version.key)) await this.#deleteVersion(version);
    if (left.some(({ selector }) => selector === null))
      throw new PlaceError(
        `${this.name} lists old versions of files without a version ID, so they cannot be deleted. Delete them with the store's own tools.`,
      );
    if (left.length > 0)
      throw new PlaceError(
        `${this.name} refuses to delete ${left.length} old ${left.length === 1 ? 'version of a file' : 'versions of files'}. Allow s3:DeleteObjectVersion. With Object Lock, they stay until their lock ends.`,
      );
  }

  /** Returns the HTTP status, or null for a version without an ID: that request would delete no version. */
  async #deleteVersion({ key, selector }: ObjectVersion): Promise<number | null> {
    if (selector === null) return null;
    const query = `?${String(new URLSearchParams(selector))}`;
    const response = await this.#ask(key, { method: 'DELETE', query }, [400, 403, 404, 405, 409, 501]);
    await this.#bodyOf(response);
    return response.status;
  }

  async #findVersions({ prefix, isMeant, mayHaveVersions }: VersionSearch): Promise<readonly ObjectVersion[]> {
    const versions = listAllPages(this.name, async (after) => {
      const query = `?${String(new URLSearchParams({ versions: '', prefix: this.#prefix + prefix, ...after }))}`;
      // Some stores know no versions, and some credentials may not list them.
      const response = await this.#ask('', { query }, [400, 403, 405, 501]);
      const xml = Buffer.from(await this.#bodyOf(response)).toString();
      if (response.ok) return parseVersionPage(xml, this.name);
      if (Object.keys(after).length === 0 && !(await mayHaveVersions(response.status))) return null;
      throw new PlaceError(
        `${this.name} refuses to list old versions of files (${response.status}). Allow s3:ListBucketVersions and s3:DeleteObjectVersion.`,
      );
    });
    const found: ObjectVersion[] = [];
    for await (const version of versions) {
      const key = version.key.slice(this.#prefix.length);
      if (await isMeant(key)) found.push({ ...version, key });
    }
    return found;
  }

  async #hasVersion(key: string): Promise<boolean> {
    const { headers } = await this.#ask(key, { method: 'HEAD' }, [404]);
    // Cloud Storage gives every object a generation, so its buckets may always be versioned.
    return (headers.get('x-amz-version-id') ?? 'null') !== 'null' || headers.has('x-goog-generation');
  }

  async #upload(key: string, body: Blob, file: Omit<LocalFile, 'path'>): Promise<void> {
    const signal = AbortSignal.timeout(uploadMs);
    const headers = {
      'x-amz-content-sha256': file.sha256,
      'x-amz-checksum-sha256': Buffer.from(file.sha256, 'hex').toString('base64'),
    };
    const response = await this.#ask(key, { method: 'PUT', body, headers, signal });
    await this.#bodyOf(response);
    const head = await this.#ask(key, { method: 'HEAD', headers: { 'x-amz-checksum-mode': 'ENABLED' }, signal });
    const isRight =
      Number(head.headers.get('content-length')) === file.bytes &&
      (head.headers.get('etag')?.replaceAll('"', '') === file.md5 ||
        (await this.#hashOf(key, file.bytes)) === file.sha256);
    if (!isRight)
      throw new PlaceError(
        `${this.name} has stored ${key} with other bytes than it was sent. Check that store. The file will be sent again.`,
      );
  }

  /** For stores whose ETag is not the MD5 of the file. */
  async #hashOf(key: string, bytes: number): Promise<string> {
    const hash = createHash('sha256');
    for (let at = 0; at < bytes; at += comparedBytes)
      hash.update((await this.read(key, at, Math.min(bytes, at + comparedBytes))) ?? new Uint8Array(0));
    return hash.digest('hex');
  }

  /** Sends a request, again after an error that may pass. Throws PlaceError for a status that is neither 2xx nor `allowed`. */
  async #ask(key: string, request: Request, allowed: readonly number[] = []): Promise<Response> {
    for (let tries = 1; ; tries += 1) {
      const settings = await bucketSettings(this.#bucket, this.#environment);
      const outcome = await this.#try(settings, key, request);
      const isTransient =
        outcome instanceof PlaceError ||
        (!allowed.includes(outcome.status) && (outcome.status >= 500 || outcome.status === 429));
      if (isTransient && tries < triesMax && request.signal?.aborted !== true) {
        await new Promise((resolve) => {
          setTimeout(resolve, firstPauseMs * 4 ** (tries - 1));
        });
        continue;
      }
      if (outcome instanceof PlaceError) throw outcome;
      if (outcome.ok || allowed.includes(outcome.status)) return outcome;
      // An answer to HEAD has no body that says why.
      if (request.method === 'HEAD') return this.#ask(key, { headers: { range: 'bytes=0-0' } });
      throw await this.#refusal(outcome.status, await this.#bodyOf(outcome));
    }
  }

  async #try(settings: BucketSettings, key: string, request: Request): Promise<Response | PlaceError> {
    const { method = 'GET', headers = {}, body, query = '', signal = AbortSignal.timeout(answerMs) } = request;
    const path = key === '' ? '' : (this.#prefix + key).split('/').map(encodeURIComponent).join('/');
    const client = new AwsClient({ ...clientOptions(settings), service: 's3', retries: 0 });
    // `sign` gives a request without its body, because a signed request cannot be sent twice.
    const signed = await client.sign(settings.base + path + query, { method, headers });
    try {
      return await fetch(signed.url, {
        method,
        headers: signed.headers,
        redirect: 'manual',
        signal,
        ...(body === undefined ? {} : { body }),
      });
    } catch (error) {
      const { cause } = error as Error;
      const reason = signal.aborted
        ? 'it did not answer in time'
        : cause instanceof Error
          ? cause.message
          : String(error);
      return new UnreachableError(
        `${this.name} cannot be reached at ${new URL(settings.base).origin} (${reason}). Check the network, and AWS_ENDPOINT_URL.`,
      );
    }
  }

  async #bodyOf(response: Response): Promise<Uint8Array> {
    try {
      return new Uint8Array(await response.arrayBuffer());
    } catch (error) {
      throw new PlaceError(`${this.name} broke off its answer (${(error as Error).message}). Try again.`);
    }
  }

  async #refusal(status: number, body: Uint8Array): Promise<PlaceError> {
    const { region } = await bucketSettings(this.#bucket, this.#environment);
    return refusalOf({ place: this.name, bucket: this.#bucket, region, status, body: Buffer.from(body).toString() });
  }
}

const clientOptions = ({ accessKeyId, secretAccessKey, sessionToken, region }: BucketSettings) => ({
  accessKeyId,
  secretAccessKey,
  region,
  ...(sessionToken === undefined ? {} : { sessionToken }),
});
