/** An unversioned S3 bucket in memory, which is fast with a million objects, and can add latency. */
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { createServer, type IncomingMessage, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { buffer } from 'node:stream/consumers';
import { setTimeout as sleep } from 'node:timers/promises';

const keysPerPage = 1_000;

export class MemoryBucket {
  latencyMs = 0;
  requestCount = 0;
  maxInFlight = 0;
  /** The time during which at least one request was in flight. */
  busyMs = 0;
  readonly #objects = new Map<string, Buffer>();
  readonly #server = createServer((request, response) => void this.#serve(request, response));
  /** The keys of the latest listing. */
  #listing: readonly string[] = [];
  #inFlight = 0;

  static async listen(): Promise<MemoryBucket> {
    const bucket = new MemoryBucket();
    await once(bucket.#server.listen(0, '127.0.0.1'), 'listening');
    return bucket;
  }

  get url(): string {
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  readonly put = (key: string, bytes: Buffer): void => void this.#objects.set(key, bytes);

  get(key: string): Buffer | undefined {
    return this.#objects.get(key);
  }

  close(): void {
    this.#server.closeAllConnections();
    this.#server.close();
  }

  async #serve(request: IncomingMessage, response: ServerResponse): Promise<void> {
    this.requestCount += 1;
    if ((this.#inFlight += 1) === 1) this.busyMs -= performance.now();
    this.maxInFlight = Math.max(this.maxInFlight, this.#inFlight);
    const body = await buffer(request);
    if (this.latencyMs > 0) await sleep(this.latencyMs);
    if ((this.#inFlight -= 1) === 0) this.busyMs += performance.now();
    const { pathname, searchParams } = new URL(request.url ?? '', this.url);
    const key = decodeURIComponent(pathname.split('/').slice(2).join('/'));
    if (key === '') return void response.end(this.#list(searchParams));
    const [{ method, headers }, object] = [request, this.#objects.get(key)];
    const etag = object && `"${hash('md5', object)}"`;
    if (method === 'PUT') {
      if ((headers['if-none-match'] === '*' && object !== undefined) || (headers['if-match'] ?? etag) !== etag)
        return void response.writeHead(412).end();
      this.put(key, body);
      return void response.writeHead(200, { etag: `"${hash('md5', body)}"` }).end();
    }
    if (method === 'DELETE') this.#objects.delete(key);
    if (object === undefined || method === 'DELETE')
      return void response.writeHead(method === 'DELETE' ? 204 : 404).end();
    const [range, start = 0, end] = /(\d+)-(\d+)?/.exec(headers.range ?? '') ?? [];
    const bytes = object.subarray(Number(start), end === undefined ? undefined : Number(end) + 1);
    response.writeHead(range === undefined ? 200 : 206, { etag, 'content-length': bytes.length }).end(bytes);
  }

  #list(query: URLSearchParams): string {
    if (query.has('versions')) return '<ListVersionsResult></ListVersionsResult>';
    const [prefix, start] = [query.get('prefix') ?? '', Number(query.get('continuation-token') ?? 0)];
    if (start === 0)
      this.#listing = this.#objects
        .keys()
        .filter((key) => key.startsWith(prefix))
        .toArray();
    const items = this.#listing
      .slice(start, start + keysPerPage)
      .map((key) => `<Contents><Key>${key}</Key><Size>${this.#objects.get(key)?.length}</Size></Contents>`);
    const isTruncated = start + keysPerPage < this.#listing.length;
    const token = isTruncated ? `<NextContinuationToken>${start + keysPerPage}</NextContinuationToken>` : '';
    return `<ListBucketResult><IsTruncated>${isTruncated}</IsTruncated>${token}${items.join('')}</ListBucketResult>`;
  }
}
