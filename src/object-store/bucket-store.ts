/**
 * An object store backed by an S3-compatible bucket. After each upload, the size and checksum are verified, because not
 * every store rejects corrupt bytes. Uploads time out after ten minutes, so a stalled upload cannot overwrite a file
 * that another node rewrites later.
 */
import { createHash } from 'node:crypto';
import { openAsBlob } from 'node:fs';
import { rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { pluralize } from '../common/format.ts';
import { MiB } from '../common/units.ts';
import { privateFileMode } from '../platform/real/private-files.ts';
import { withDiskErrors } from '../platform/real/system-error.ts';
import { BucketClient, type BucketOptions, type BucketRequest, type BucketResponse } from './bucket-client.ts';
import { listAllPages, type ObjectVersion, parseObjectPage, parseVersionPage } from './bucket-listing.ts';
import { googleContentHashHeader } from './google-signature.ts';
import { TempFileTracker } from './temp-files.ts';
import {
  type ConditionDialect,
  type ConditionFault,
  createConditionHeader,
  probeDialects,
} from './write-conditions.ts';
import {
  type ObjectStore,
  ColdStorageError,
  type LocalFile,
  markerKey,
  ObjectStoreError,
  type StoredFile,
} from './object-store.ts';

const uploadTimeoutMs = 600_000;
/** Chunk size for reading an uploaded file back to verify it. */
const verifyChunkBytes = 8 * MiB;

interface VersionSearch {
  readonly prefix: string;
  readonly matches: (key: string) => Promise<boolean>;
  /**
   * Called with the HTTP status if the store rejects the version listing. Returns whether old versions may exist
   * anyway.
   */
  readonly mayHaveVersions: (status: number) => Promise<boolean>;
}

/** Identifies the content of an object at one time. */
export interface ObjectRevision {
  /** The opaque token for `putIf`: the generation in Cloud Storage, and the ETag elsewhere. */
  readonly etag: string;
  /** Null unless the bucket is versioned. */
  readonly versionId: string | null;
  /** Only in Cloud Storage, where every object has one, even if the bucket is not versioned. */
  readonly generation?: string;
}

/** Hides the older versions of a deleted object. */
export interface DeleteMarker {
  /** Null if the store does not report it, or keeps the old versions without a marker, as Cloud Storage does. */
  readonly versionId: string | null;
}

function describeBytes(bytes: Uint8Array): Omit<LocalFile, 'path'> {
  const hash = (algorithm: string): string => createHash(algorithm).update(bytes).digest('hex');
  return { bytes: bytes.length, sha256: hash('sha256'), md5: hash('md5') };
}

const toBase64 = (hex: string): string => Buffer.from(hex, 'hex').toString('base64');

export class BucketStore implements ObjectStore {
  readonly name: string;
  /** The scratch directory may be /tmp. */
  readonly tempFileMode = privateFileMode;
  /** Ends with a slash, or is empty. */
  readonly #prefix: string;
  readonly #scratchDirectory: string;
  readonly #client: BucketClient;
  readonly #tempFiles: TempFileTracker;
  #dialect: ConditionDialect = 'etag';

  /** `name` is `s3://BUCKET/PREFIX`. New files are kept in `scratchDirectory` until they are uploaded. */
  constructor(
    name: string,
    scratchDirectory = tmpdir(),
    environment: NodeJS.ProcessEnv = process.env,
    options: BucketOptions = {},
  ) {
    const [, bucket = '', prefix = ''] = /^s3:\/\/([^/]+)\/*(.*?)\/*$/.exec(name) ?? [];
    this.name = name;
    this.#prefix = prefix === '' ? '' : `${prefix}/`;
    this.#scratchDirectory = scratchDirectory;
    this.#client = new BucketClient(name, bucket, environment, options);
    this.#tempFiles = new TempFileTracker(scratchDirectory);
  }

  createTempPath(): Promise<string> {
    return withDiskErrors(this.#scratchDirectory, async () => this.#tempFiles.createPath());
  }

  removeStaleTempFiles(includeRecent: boolean): Promise<void> {
    return withDiskErrors(this.#scratchDirectory, async () => this.#tempFiles.removeStaleFiles(includeRecent));
  }

  removeTempFilesSync(): void {
    this.#tempFiles.removeAllSync();
  }

  async putFile(key: string, { path, bytes, sha256, md5 }: LocalFile): Promise<void> {
    try {
      await this.#upload(key, await openAsBlob(path), { bytes, sha256, md5 });
    } finally {
      await rm(path, { force: true });
      this.#tempFiles.untrack(path);
    }
  }

  async putBytes(key: string, bytes: Uint8Array): Promise<void> {
    await this.#upload(key, toBlob(bytes), describeBytes(bytes));
  }

  /**
   * Tests the store's conditional writes, and selects their dialect for `putIf`. Returns null if they work. The probe
   * rewrites the object `key` without changing it, and creates it from `initialBytes` if necessary.
   */
  async probeConditionalWrites(key: string, initialBytes: Uint8Array): Promise<ConditionFault | null> {
    const readOrCreate = async (): Promise<ObjectRevision & { readonly bytes: Uint8Array }> => {
      const existing = await this.readRevision(key);
      if (existing !== null && existing.bytes.length > 0) return existing;
      await this.putBytes(key, initialBytes);
      const created = await this.readRevision(key);
      if (created !== null) return created;
      throw new ObjectStoreError(`${key} is missing from ${this.name} after its upload: check the object store`);
    };
    let current = await readOrCreate();
    const result = await probeDialects(current.generation === undefined ? ['etag', 'unquoted-etag'] : ['generation'], {
      readToken: async () => (current = await readOrCreate()).etag,
      tryRewrite: async (dialect, token) => {
        if ((await this.#putWithCondition(key, current.bytes, dialect, token)) === null) return false;
        await this.tryRemoveRevision(key, current);
        return true;
      },
    });
    if (result === 'ignored' || result === 'rejected') return result;
    this.#dialect = result;
    return null;
  }

  /**
   * Writes an object if it still has this `ObjectRevision.etag` or, if `etag` is null, if it does not exist. Otherwise,
   * returns null. Null can also mean that the response to a successful first attempt was lost. The condition is
   * reliable only after `probeConditionalWrites` has succeeded.
   */
  putIf(key: string, bytes: Uint8Array, etag: string | null): Promise<ObjectRevision | null> {
    return this.#putWithCondition(key, bytes, this.#dialect, etag);
  }

  async #putWithCondition(
    key: string,
    bytes: Uint8Array,
    dialect: ConditionDialect,
    token: string | null,
  ): Promise<ObjectRevision | null> {
    const content = describeBytes(bytes);
    // Cloud Storage rejects a generation next to any `x-amz-*` header, and always encrypts with the bucket's key.
    const uploadHeaders =
      dialect === 'generation'
        ? { [googleContentHashHeader]: content.sha256, 'content-md5': toBase64(content.md5) }
        : await this.#createUploadHeaders(content);
    const response = await this.#send(key, {
      method: 'PUT',
      body: toBlob(bytes),
      headers: { ...uploadHeaders, ...createConditionHeader(dialect, token) },
      signal: AbortSignal.timeout(uploadTimeoutMs),
      allowedStatuses: [404, 409, 412, 501],
    });
    if (response.status === 501)
      throw new ObjectStoreError(`${this.name} does not support conditional writes (501): use another object store`);
    return response.ok ? this.#toRevision(response) : null;
  }

  /** Reads a whole object in one request. Returns null if it does not exist. */
  async readRevision(key: string): Promise<(ObjectRevision & { readonly bytes: Uint8Array }) | null> {
    // A compressed response may have a weak ETag, which never satisfies If-Match. `fetch` requests ranges uncompressed.
    const response = await this.#send(key, { headers: { range: 'bytes=0-' }, allowedStatuses: [404, 416] });
    if (response.status === 416) return { etag: '', versionId: null, bytes: new Uint8Array(0) };
    return response.ok ? { ...this.#toRevision(response), bytes: response.body } : null;
  }

  /** Deletes a replaced version of an object, unless the bucket's policy or Object Lock prevents that. */
  async tryRemoveRevision(key: string, { versionId, generation }: ObjectRevision): Promise<void> {
    if (generation !== undefined) {
      // Only a versioned bucket still lists the replaced generation.
      for (const version of await this.#tryListVersions(key))
        if (version.versionQuery?.['generation'] === generation) await this.#deleteVersion(version);
      return;
    }
    // If versioning is suspended, the current version has the ID "null" too.
    if (versionId !== null && versionId !== 'null') await this.#deleteVersion({ key, versionQuery: { versionId } });
  }

  /**
   * Returns the delete marker that hides older versions of an object, or null if the object exists or has no versions.
   * If the credentials cannot list versions, the marker is taken from the response to a read, on stores that report it.
   */
  async findDeleteMarker(key: string): Promise<DeleteMarker | null> {
    const { status, headers } = await this.#send(key, { headers: { range: 'bytes=0-0' }, allowedStatuses: [404, 416] });
    if (status !== 404) return null;
    const versions = await this.#tryListVersions(key);
    if (versions.length === 0)
      return headers.get('x-amz-delete-marker') === 'true' ? { versionId: headers.get('x-amz-version-id') } : null;
    if (versions.every(({ isDeleteMarker }) => isDeleteMarker)) return null;
    const marker = versions.find(({ isDeleteMarker, isLatest }) => isDeleteMarker && isLatest);
    return { versionId: marker?.versionQuery?.['versionId'] ?? null };
  }

  /** Whether `key` exists in a prefix that encloses this one, as far as the credentials allow reading there. */
  async hasInParentPrefix(key: string): Promise<boolean> {
    const segments = this.#prefix.split('/').slice(0, -1);
    for (const depth of segments.keys()) {
      const parentKey = [...segments.slice(0, depth), key].join('/');
      if ((await this.#client.send(parentKey, { method: 'HEAD', allowedStatuses: [403, 404] })).ok) return true;
    }
    return false;
  }

  async read(key: string, start: number, end: number, signal?: AbortSignal): Promise<Uint8Array | null> {
    const { status, body } = await this.#send(key, {
      headers: { range: `bytes=${start}-${end - 1}` },
      signal,
      allowedStatuses: [404, 416],
    });
    if (status === 404) return null;
    if (status === 416) return new Uint8Array(0);
    // A store that ignores the range sends the whole file.
    return status === 200 ? body.subarray(start, end) : body;
  }

  /** Returns null if the object does not exist. */
  async readSize(key: string): Promise<number | null> {
    const { ok, headers } = await this.#send(key, { method: 'HEAD', allowedStatuses: [404] });
    return ok ? Number(headers.get('content-length')) : null;
  }

  async checkAvailable(): Promise<void> {
    // A lifecycle rule may have deleted the ownership marker, or moved it to cold storage.
    await this.read(markerKey, 0, 1).catch((error: unknown) => {
      if (!(error instanceof ColdStorageError)) throw error;
    });
  }

  async *list(prefix: string): AsyncGenerator<StoredFile, void, undefined> {
    const files = listAllPages(this.name, async (cursor) => {
      const query = new URLSearchParams({ 'list-type': '2', prefix: this.#prefix + prefix, ...cursor });
      const response = await this.#send('', { query: `?${String(query)}` });
      return parseObjectPage(Buffer.from(response.body).toString(), this.name);
    });
    for await (const { key, bytes } of files) yield { key: key.slice(this.#prefix.length), bytes };
  }

  async remove(key: string): Promise<void> {
    await this.#send(key, { method: 'DELETE', allowedStatuses: [404] });
  }

  removeVersions(matches: (key: string) => Promise<boolean>, recentKey: string | null, prefix = ''): Promise<void> {
    return this.#removeVersions({
      prefix,
      matches,
      mayHaveVersions: (status) => this.#isVersioned(recentKey ?? markerKey, status),
    });
  }

  removeAllVersions(key: string): Promise<void> {
    return this.#removeVersions({
      prefix: key,
      matches: async (candidate) => candidate === key,
      // 403 may hide existing versions. Any other status means that the store has no versioning.
      mayHaveVersions: async (status) => status === 403,
    });
  }

  async #removeVersions(search: VersionSearch): Promise<void> {
    const versions = await this.#findVersions(search);
    const undeletedVersions: ObjectVersion[] = [];
    let needsRecheck = false;
    for (const version of versions.filter(({ isDeleteMarker }) => !isDeleteMarker)) {
      const status = await this.#deleteVersion(version);
      if (status === 404) needsRecheck = true;
      else if (status === null || status >= 400) undeletedVersions.push(version);
    }
    // A store that does not support the version parameter also returns 404, so list the versions again.
    const remainingVersions = needsRecheck
      ? (await this.#findVersions(search)).filter((version) => !version.isDeleteMarker)
      : undeletedVersions;
    // Without its delete marker, a remaining version would become the current file again.
    const remainingKeys = new Set(remainingVersions.map(({ key }) => key));
    for (const version of versions)
      if (version.isDeleteMarker && !remainingKeys.has(version.key)) await this.#deleteVersion(version);
    if (remainingVersions.some(({ versionQuery }) => versionQuery === null))
      throw new ObjectStoreError(
        `${this.name} lists old object versions without a version ID, so they cannot be deleted: remove them with the store's own tools`,
      );
    if (remainingVersions.length > 0)
      throw new ObjectStoreError(
        `failed to delete ${pluralize(remainingVersions.length, 'old object version')} in ${this.name}: allow s3:DeleteObjectVersion. Versions under Object Lock remain until their lock expires.`,
      );
  }

  /** Returns the HTTP status, or null for a version without an ID, which cannot be deleted. */
  async #deleteVersion({ key, versionQuery }: Pick<ObjectVersion, 'key' | 'versionQuery'>): Promise<number | null> {
    if (versionQuery === null) return null;
    const query = `?${String(new URLSearchParams(versionQuery))}`;
    return (await this.#send(key, { method: 'DELETE', query, allowedStatuses: [400, 403, 404, 405, 409, 501] })).status;
  }

  /** Returns none if the store does not allow listing versions. */
  #tryListVersions(key: string): Promise<readonly ObjectVersion[]> {
    return this.#findVersions({
      prefix: key,
      matches: async (candidate) => candidate === key,
      mayHaveVersions: async () => false,
    });
  }

  async #findVersions({ prefix, matches, mayHaveVersions }: VersionSearch): Promise<readonly ObjectVersion[]> {
    const versions = listAllPages(this.name, async (cursor) => {
      const query = `?${String(new URLSearchParams({ versions: '', prefix: this.#prefix + prefix, ...cursor }))}`;
      // Some stores do not support versioning, and some credentials are not allowed to list versions.
      const response = await this.#send('', { query, allowedStatuses: [400, 403, 405, 501] });
      const xml = Buffer.from(response.body).toString();
      if (response.ok) return parseVersionPage(xml, this.name);
      if (Object.keys(cursor).length === 0 && !(await mayHaveVersions(response.status))) return null;
      throw new ObjectStoreError(
        `failed to list old object versions in ${this.name} (${response.status}): allow s3:ListBucketVersions and s3:DeleteObjectVersion`,
      );
    });
    const matchingVersions: ObjectVersion[] = [];
    for await (const version of versions) {
      const key = version.key.slice(this.#prefix.length);
      if (await matches(key)) matchingVersions.push({ ...version, key });
    }
    return matchingVersions;
  }

  async #isVersioned(key: string, listingStatus: number): Promise<boolean> {
    const { headers } = await this.#send(key, { method: 'HEAD', allowedStatuses: [404] });
    const versionId = headers.get('x-amz-version-id');
    // A bucket with suspended versioning reports the ID "null", and keeps its earlier versions.
    if (versionId === 'null') return listingStatus === 403;
    // Cloud Storage gives every object a generation, so its buckets may always be versioned.
    return versionId !== null || headers.has('x-goog-generation');
  }

  #toRevision({ headers }: BucketResponse): ObjectRevision {
    const generation = headers.get('x-goog-generation');
    if (generation !== null) return { etag: generation, versionId: null, generation };
    const etag = headers.get('etag');
    if (etag === null)
      throw new ObjectStoreError(
        `${this.name} returned no ETag, which conditional writes need: check the object store`,
      );
    return { etag, versionId: headers.get('x-amz-version-id') };
  }

  async #createUploadHeaders({ sha256, md5 }: Omit<LocalFile, 'path'>): Promise<Record<string, string>> {
    const { shouldSendChecksums, encryptionHeaders } = await this.#client.readSettings();
    // A bucket with Object Lock requires one of these two headers.
    const checksumHeader = shouldSendChecksums
      ? { 'x-amz-checksum-sha256': toBase64(sha256) }
      : { 'content-md5': toBase64(md5) };
    return { 'x-amz-content-sha256': sha256, ...checksumHeader, ...encryptionHeaders };
  }

  async #upload(key: string, body: Blob, file: Omit<LocalFile, 'path'>): Promise<void> {
    const signal = AbortSignal.timeout(uploadTimeoutMs);
    const headers = await this.#createUploadHeaders(file);
    await this.#send(key, { method: 'PUT', body, headers, signal });
    const headResponse = await this.#send(key, {
      method: 'HEAD',
      headers: 'x-amz-checksum-sha256' in headers ? { 'x-amz-checksum-mode': 'ENABLED' } : {},
      signal,
    });
    const isIntact =
      Number(headResponse.headers.get('content-length')) === file.bytes &&
      (headResponse.headers.get('x-amz-checksum-sha256') === toBase64(file.sha256) ||
        headResponse.headers.get('etag')?.replaceAll('"', '') === file.md5 ||
        (await this.#downloadAndHash(key, file.bytes)) === file.sha256);
    if (!isIntact)
      throw new ObjectStoreError(
        `${key} in ${this.name} does not match the uploaded data: check the object store. The upload will be retried.`,
      );
  }

  /** The fallback for stores that return no checksum, and whose ETag is not the MD5 of the file. */
  async #downloadAndHash(key: string, bytes: number): Promise<string> {
    const hash = createHash('sha256');
    for (let offset = 0; offset < bytes; offset += verifyChunkBytes)
      hash.update((await this.read(key, offset, Math.min(bytes, offset + verifyChunkBytes))) ?? new Uint8Array(0));
    return hash.digest('hex');
  }

  #send(key: string, request?: BucketRequest): Promise<BucketResponse> {
    return this.#client.send(key === '' ? '' : this.#prefix + key, request);
  }
}

/** The type of `Blob` excludes shared memory, which never holds the contents of an object. */
const toBlob = (bytes: Uint8Array): Blob => new Blob([bytes as Uint8Array<ArrayBuffer>]);
