/** A versioned bucket on loopback, with the listings and conditional writes of Amazon S3, Ceph RGW or Cloud Storage. */
import { createHash } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingHttpHeaders, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import type { BucketOptions } from '../../src/object-store/bucket-client.ts';
import { BucketStore } from '../../src/object-store/bucket-store.ts';
import { checkCloudStorageRequest } from './cloud-storage-rules.ts';

export type MockStore = 's3' | 'ceph' | 'gcs';

interface ObjectVersion {
  readonly key: string;
  readonly id: string;
  /** Null for a delete marker. */
  readonly bytes: Buffer | null;
}

export interface MockResponse {
  readonly status: number;
  readonly body?: string | Buffer;
  readonly headers?: Readonly<Record<string, string>>;
}

export interface MockRequest {
  readonly method: string;
  readonly key: string;
  readonly query: URLSearchParams;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

/** The XML element names (`root`, `id`, `next`) and query parameters (`selector`, `markers`) of each API. */
const formats = {
  s3: {
    root: 'ListVersionsResult',
    id: 'VersionId',
    selector: 'versionId',
    markers: ['key-marker', 'version-id-marker'],
    next: ['NextKeyMarker', 'NextVersionIdMarker'],
  },
  gcs: {
    root: 'ListBucketResult',
    id: 'Generation',
    selector: 'generation',
    markers: ['marker', 'generation-marker'],
    next: ['NextMarker', 'NextGenerationMarker'],
  },
} as const;

const computeEtag = (bytes: Buffer): string => createHash('md5').update(bytes).digest('hex');

export const createErrorResponse = (status: number, code: string): MockResponse => ({
  status,
  body: `<Error><Code>${code}</Code></Error>`,
});

export const createBucketEnvironment = (endpoint: string): Record<string, string> => ({
  AWS_ENDPOINT_URL: endpoint,
  AWS_ACCESS_KEY_ID: 'key',
  AWS_SECRET_ACCESS_KEY: 'secret',
  AWS_REGION: 'eu-west-1',
  AWS_EC2_METADATA_DISABLED: 'true',
  // An inherited bundle would replace the CAs of the test.
  AWS_CA_BUNDLE: '',
  AWS_CONFIG_FILE: '/dev/null',
  AWS_SHARED_CREDENTIALS_FILE: '/dev/null',
});

export class MockBucket {
  /** Oldest first. */
  versions: ObjectVersion[] = [];
  /** Returns a response to send instead of the correct one, or null. */
  override: (request: MockRequest) => MockResponse | 'disconnect' | null = () => null;
  /** The body bytes of all successful GET requests for objects. */
  bytesServed = 0;
  /** Small by default, so that every listing of versions has several pages. */
  pageSize = 1;
  readonly #store: MockStore;
  readonly #format: (typeof formats)[keyof typeof formats];
  readonly #server = createServer((request, response) => {
    void this.#handle(request).then((result) =>
      result === 'disconnect' ? response.destroy() : response.writeHead(result.status, result.headers).end(result.body),
    );
  });
  #lastId = 1_000;

  constructor(store: MockStore = 's3') {
    this.#store = store;
    this.#format = formats[store === 'gcs' ? 'gcs' : 's3'];
  }

  get port(): number {
    return (this.#server.address() as AddressInfo).port;
  }

  /**
   * Starts the server, and returns a store that is connected to it. `variables` override the default environment; a
   * value of undefined unsets a variable.
   */
  async listen(
    scratchDir: string,
    variables: NodeJS.ProcessEnv = {},
    location = 's3://traces',
    options: BucketOptions = {},
  ): Promise<BucketStore> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    return new BucketStore(
      location,
      scratchDir,
      {
        ...createBucketEnvironment(`http://127.0.0.1:${this.port}`),
        ...variables,
      },
      options,
    );
  }

  close(): void {
    this.#server.closeAllConnections();
    this.#server.close();
  }

  get(key: string): Buffer | null {
    return this.versions.findLast((version) => version.key === key)?.bytes ?? null;
  }

  /** Adds a version of the object, or a delete marker if `bytes` is null. */
  put(key: string, bytes: Buffer | null): void {
    this.#lastId += 1;
    this.versions.push({ key, id: String(this.#lastId), bytes });
  }

  async #handle(request: IncomingMessage): Promise<MockResponse | 'disconnect'> {
    const body = await buffer(request);
    const { pathname, searchParams: query } = new URL(request.url ?? '', 'http://bucket');
    const key = decodeURIComponent(pathname.replace(/^\/(?:traces\/?)?/, ''));
    const { method = '', headers } = request;
    const rejection = this.#store === 'gcs' ? checkCloudStorageRequest(request, body) : null;
    if (rejection !== null) return createErrorResponse(...rejection);
    const override = this.override({ method, key, query, headers, body });
    if (override !== null) return override;
    if (key === '') return query.has('versions') ? this.#listVersions(query) : this.#listObjects(query);
    if (method === 'DELETE') return this.#delete(key, query);
    const bytes = this.get(key);
    if (method === 'PUT') {
      if (!this.#meetsCondition(key, headers)) return createErrorResponse(412, 'PreconditionFailed');
      this.put(key, body);
      return { status: 200, headers: this.#describe(key) };
    }
    if (bytes === null) return createErrorResponse(404, 'NoSuchKey');
    if (method === 'HEAD')
      return { status: 200, headers: { ...this.#describe(key), 'content-length': String(bytes.length) } };
    if (headers.range === 'bytes=0-') return { status: 206, headers: this.#describe(key), body: bytes };
    const [firstByte = 0, lastByte = 0] = (request.headers.range ?? '').slice('bytes='.length).split('-').map(Number);
    if (firstByte >= bytes.length) return createErrorResponse(416, 'InvalidRange');
    const part = bytes.subarray(firstByte, lastByte + 1);
    this.bytesServed += part.length;
    return { status: 206, body: part };
  }

  /** The headers that identify the current version of an object. There are none if it does not exist. */
  #describe(key: string): Record<string, string> {
    const { id = '', bytes = null } = this.versions.findLast((version) => version.key === key) ?? {};
    if (bytes === null) return {};
    return { etag: `"${computeEtag(bytes)}"`, [this.#store === 'gcs' ? 'x-goog-generation' : 'x-amz-version-id']: id };
  }

  #meetsCondition(key: string, headers: IncomingHttpHeaders): boolean {
    const { etag, 'x-goog-generation': generation = '0' } = this.#describe(key);
    // Cloud Storage ignores ETag conditions in a write.
    if (this.#store === 'gcs') return (headers['x-goog-if-generation-match'] ?? generation) === generation;
    if (headers['if-none-match'] === '*' && etag !== undefined) return false;
    return [undefined, this.#store === 'ceph' ? etag?.replaceAll('"', '') : etag].includes(headers['if-match']);
  }

  #delete(key: string, query: URLSearchParams): MockResponse {
    if (query.size === 0) {
      this.put(key, null);
      return { status: 204 };
    }
    const target = this.versions.find(
      (version) => version.key === key && version.id === query.get(this.#format.selector),
    );
    this.versions = this.versions.filter((version) => version !== target);
    return target === undefined ? createErrorResponse(404, 'NoSuchKey') : { status: 204 };
  }

  #listObjects(query: URLSearchParams): MockResponse {
    const keys = [...new Set(this.versions.map(({ key }) => key))];
    const entries = keys
      .filter((key) => key.startsWith(query.get('prefix') ?? '') && this.get(key) !== null)
      .map((key) => `<Contents><Key>${key}</Key><Size>${this.get(key)?.length}</Size></Contents>`);
    return { status: 200, body: `<ListBucketResult>${entries.join('')}</ListBucketResult>` };
  }

  #listVersions(query: URLSearchParams): MockResponse {
    const { root, id, markers, next } = this.#format;
    const toSortKey = (key: string | null, versionId: string | null): string => `${key ?? ''} ${versionId ?? ''}`;
    const remainingVersions = this.versions
      .filter(
        (version) =>
          version.key.startsWith(query.get('prefix') ?? '') && (version.bytes !== null || id === 'VersionId'),
      )
      .filter((version) => toSortKey(version.key, version.id) > toSortKey(query.get(markers[0]), query.get(markers[1])))
      .toSorted((a, b) => (toSortKey(a.key, a.id) < toSortKey(b.key, b.id) ? -1 : 1));
    const page = remainingVersions.slice(0, this.pageSize);
    const entries = page.map((version) => {
      const element = version.bytes === null ? 'DeleteMarker' : 'Version';
      const isLatest = version === this.versions.findLast(({ key }) => key === version.key);
      return `<${element}><Key>${version.key}</Key><${id}>${version.id}</${id}><IsLatest>${isLatest}</IsLatest></${element}>`;
    });
    const last = page.at(-1);
    const pagination =
      remainingVersions.length > this.pageSize && last !== undefined
        ? `<IsTruncated>true</IsTruncated><${next[0]}>${last.key}</${next[0]}><${next[1]}>${last.id}</${next[1]}>`
        : '<IsTruncated>false</IsTruncated>';
    return { status: 200, body: `<${root}>${pagination}${entries.join('')}</${root}>` };
  }
}
