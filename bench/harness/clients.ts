/** Helpers for the requests that a benchmark sends itself, rather than through the load generator. */
import type { LocalNode } from '../../src/cli/dev/local-node.ts';
import { type BufferedResponse, HttpClient, type HttpRequest } from '../../test/support/http.ts';
import { QuorateClient } from '../../test/support/quorate-client.ts';

export const requestTimeoutMs = 60_000;

/** Runs `body` with a new client, and then closes the client. */
export function withClient<T>(url: string, body: (client: HttpClient) => Promise<T>): Promise<T> {
  const client = new HttpClient(url);
  return body(client).finally(() => client.close());
}

/** Runs `body` with a new client for each node, and then closes the clients. */
export function withQuorateClients<T>(
  nodes: readonly LocalNode[],
  body: (clients: readonly QuorateClient[]) => Promise<T>,
): Promise<T> {
  const clients = nodes.map(({ id, http }) => new QuorateClient({ id, url: http }));
  return body(clients).finally(() => {
    for (const client of clients) client.close();
  });
}

/** Rejects unless the status is 200. The default timeout allows for a scan of a very large store. */
export async function sendChecked(
  client: HttpClient,
  request: Omit<HttpRequest, 'timeoutMs'>,
  timeoutMs = 600_000,
): Promise<BufferedResponse> {
  // Under --tenant-header, a read without the header would cover all tenants. A token selects its own.
  const hasToken = request.headers?.['authorization'] !== undefined;
  const headers = { ...(!hasToken && { 'x-scope-orgid': 'default' }), ...request.headers };
  const response = await client.send({ ...request, headers, timeoutMs });
  if (response.status !== 200) throw new Error(`${request.path} returned ${response.status}: ${String(response.body)}`);
  return response;
}

/** Rejects unless the status is 200. */
export async function fetchJson<Body>(client: HttpClient, path: string, timeoutMs?: number): Promise<Body> {
  return JSON.parse(String((await sendChecked(client, { path }, timeoutMs)).body)) as Body;
}

/** Rejects unless the status is 200. */
export function postJson(
  client: HttpClient,
  path: string,
  body: object,
  accept = 'application/json',
): Promise<BufferedResponse> {
  const headers = { 'content-type': 'application/json', accept };
  return sendChecked(client, { method: 'POST', path, headers, body: Buffer.from(JSON.stringify(body)) });
}

/** Sends one protobuf export, without retrying. Returns the HTTP status. */
export async function postExport(client: HttpClient, body: Buffer, timeoutMs: number): Promise<number> {
  const headers = { 'content-type': 'application/x-protobuf' };
  return (await client.send({ method: 'POST', path: '/v1/traces', headers, body, timeoutMs })).status;
}

/** Calls `work` for each item, with up to `concurrency` calls in flight. */
export async function runWorkers<T>(
  concurrency: number,
  items: IterableIterator<T>,
  work: (item: T) => Promise<unknown>,
): Promise<void> {
  const runWorker = async (): Promise<void> => {
    for (const item of items) await work(item);
  };
  await Promise.all(Array.from({ length: concurrency }, runWorker));
}

/** Runs both tasks concurrently, and aborts the signal of `background` when `foreground` ends. Returns both results. */
export function withBackground<Background, Foreground>(
  background: (signal: AbortSignal) => Promise<Background>,
  foreground: () => Promise<Foreground>,
): Promise<[Background, Foreground]> {
  const controller = new AbortController();
  return Promise.all([background(controller.signal), foreground().finally(() => controller.abort())]);
}
