/**
 * An archive in a bucket of an S3-compatible store. After an upload, size and checksum are compared, because not every store
 * refuses damaged bytes. An upload ends after ten minutes at most, so a file that another node writes again later stays.
 */
import { createHash } from 'node:crypto';
import { openAsBlob } from 'node:fs';
import { rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { MiB } from '../../../common/units.ts';
import { withDiskErrors } from '../../../platform/real/system-error.ts';
import { BucketClient, type BucketRequest, type BucketResponse } from './bucket-client.ts';
import { listAllPages, type ObjectVersion, parseObjectPage, parseVersionPage } from './bucket-listing.ts';
import { Drafts } from './drafts.ts';
import {
  type ObjectStore,
  ColdStorageError,
  type LocalFile,
  markerKey,
  ObjectStoreError,
  type StoredFile,
} from './place.ts';

const uploadMs = 600_000;
/** Bytes of a file that are read at a time to compare them. */
const comparedBytes = 8 * MiB;

interface VersionSearch {
  readonly prefix: string;
  readonly isMeant: (key: string) => Promise<boolean>;
  /** Called if the store rejects the listing with this status. */
  readonly mayHaveVersions: (status: number) => Promise<boolean>;
}

export class BucketPlace implements ObjectStore {
  readonly name: string;
  /** Ends with a slash, or is empty. */
  readonly #prefix: string;
  readonly #scratch: string;
  readonly #client: BucketClient;
  readonly #drafts: Drafts;

  /** `name`: `s3://BUCKET/PREFIX`. New files are in the directory `scratch` until they are uploaded. */
  constructor(name: string, scratch = tmpdir(), environment: NodeJS.ProcessEnv = process.env) {
    const [, bucket = '', prefix = ''] = /^s3:\/\/([^/]+)\/*(.*?)\/*$/.exec(name) ?? [];
    this.name = name;
    this.#prefix = prefix === '' ? '' : `${prefix}/`;
    this.#scratch = scratch;
    this.#client = new BucketClient(name, bucket, environment);
    this.#drafts = new Drafts(scratch);
  }

  draft(): Promise<string> {
    return withDiskErrors(this.#scratch, async () => this.#drafts.next());
  }

  removeLeftDrafts(isAll: boolean): Promise<void> {
    return withDiskErrors(this.#scratch, async () => this.#drafts.removeLeft(isAll));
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
    const { status, body } = await this.#send(key, {
      headers: { range: `bytes=${start}-${end - 1}` },
      signal,
      allowed: [404, 416],
    });
    if (status === 404) return null;
    if (status === 416) return new Uint8Array(0);
    // A store that ignores the range sends the whole file.
    return status === 200 ? body.subarray(start, end) : body;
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
      const response = await this.#send('', { query: `?${String(query)}` });
      return parseObjectPage(Buffer.from(response.body).toString(), this.name);
    });
    for await (const { key, bytes } of files) yield { key: key.slice(this.#prefix.length), bytes };
  }

  async remove(key: string): Promise<void> {
    await this.#send(key, { method: 'DELETE', allowed: [404] });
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
      throw new ObjectStoreError(
        `${this.name} lists old versions of files without a version ID, so they cannot be deleted. Delete them with the store's own tools.`,
      );
    if (left.length > 0)
      throw new ObjectStoreError(
        `${this.name} refuses to delete ${left.length} old ${left.length === 1 ? 'version of a file' : 'versions of files'}. Allow s3:DeleteObjectVersion. With Object Lock, they stay until their lock ends.`,
      );
  }

  /** Returns the HTTP status, or null for a version without an ID: that request would delete no version. */
  async #deleteVersion({ key, selector }: ObjectVersion): Promise<number | null> {
    if (selector === null) return null;
    const query = `?${String(new URLSearchParams(selector))}`;
    const response = await this.#send(key, { method: 'DELETE', query, allowed: [400, 403, 404, 405, 409, 501] });
    return response.status;
  }

  async #findVersions({ prefix, isMeant, mayHaveVersions }: VersionSearch): Promise<readonly ObjectVersion[]> {
    const versions = listAllPages(this.name, async (after) => {
      const query = `?${String(new URLSearchParams({ versions: '', prefix: this.#prefix + prefix, ...after }))}`;
      // Some stores know no versions, and some credentials may not list them.
      const response = await this.#send('', { query, allowed: [400, 403, 405, 501] });
      const xml = Buffer.from(response.body).toString();
      if (response.ok) return parseVersionPage(xml, this.name);
      if (Object.keys(after).length === 0 && !(await mayHaveVersions(response.status))) return null;
      throw new ObjectStoreError(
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
    const { headers } = await this.#send(key, { method: 'HEAD', allowed: [404] });
    // Cloud Storage gives every object a generation, so its buckets may always be versioned.
    return (headers.get('x-amz-version-id') ?? 'null') !== 'null' || headers.has('x-goog-generation');
  }

  async #upload(key: string, body: Blob, file: Omit<LocalFile, 'path'>): Promise<void> {
    const signal = AbortSignal.timeout(uploadMs);
    const { sendsChecksums, encryption } = await this.#client.readSettings();
    const [sha256, md5] = [file.sha256, file.md5].map((hex) => Buffer.from(hex, 'hex').toString('base64')) as [
      string,
      string,
    ];
    // A bucket with Object Lock requires one of the two.
    const checksum = sendsChecksums ? { 'x-amz-checksum-sha256': sha256 } : { 'content-md5': md5 };
    const headers = { 'x-amz-content-sha256': file.sha256, ...checksum, ...encryption };
    await this.#send(key, { method: 'PUT', body, headers, signal });
    const head = await this.#send(key, {
      method: 'HEAD',
      headers: sendsChecksums ? { 'x-amz-checksum-mode': 'ENABLED' } : {},
      signal,
    });
    const isRight =
      Number(head.headers.get('content-length')) === file.bytes &&
      (head.headers.get('x-amz-checksum-sha256') === sha256 ||
        head.headers.get('etag')?.replaceAll('"', '') === file.md5 ||
        (await this.#hashOf(key, file.bytes)) === file.sha256);
    if (!isRight)
      throw new ObjectStoreError(
        `${this.name} has stored ${key} with other bytes than it was sent. Check that store. The file will be sent again.`,
      );
  }

  /** For stores that return no checksum, and whose ETag is not the MD5 of the file. */
  async #hashOf(key: string, bytes: number): Promise<string> {
    const hash = createHash('sha256');
    for (let at = 0; at < bytes; at += comparedBytes)
      hash.update((await this.read(key, at, Math.min(bytes, at + comparedBytes))) ?? new Uint8Array(0));
    return hash.digest('hex');
  }

  #send(key: string, request?: BucketRequest): Promise<BucketResponse> {
    return this.#client.send(key === '' ? '' : this.#prefix + key, request);
  }
}
