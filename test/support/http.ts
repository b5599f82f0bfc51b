/** A small HTTP client over kept-alive connections to one node, with a deadline for each request. */
import { Agent, type IncomingHttpHeaders, request } from 'node:http';
import { Agent as TlsAgent, request as requestTls } from 'node:https';
import type { KeyPair } from '../../src/cli/commands/auth/certificate-authority.ts';

export interface HttpAnswer {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

export interface HttpRequest {
  readonly method?: 'GET' | 'POST' | 'DELETE' | 'OPTIONS';
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Buffer;
  /** After this long the connection is dropped and the promise rejects. */
  readonly timeoutMs: number;
}

export class HttpClient {
  readonly #url: URL;
  readonly #agent: Agent;

  /**
   * @param url `http://HOST:PORT` or `https://HOST:PORT` of a node.
   * @param own what the client shows to the node
   */
  constructor(url: string, own: KeyPair | null = null) {
    this.#url = new URL(url);
    const options = { keepAlive: true, scheduling: 'lifo' } as const;
    const shown = own === null ? {} : { cert: own.certificate, key: own.key };
    this.#agent = this.#isTls ? new TlsAgent({ ...options, ...shown }) : new Agent(options);
  }

  get #isTls(): boolean {
    return this.#url.protocol === 'https:';
  }

  /** Resolves with any answer, whatever its status; rejects when none came. */
  async send({ method = 'GET', path, headers = {}, body, timeoutMs }: HttpRequest): Promise<HttpAnswer> {
    const { promise, resolve, reject } = Promise.withResolvers<HttpAnswer>();
    const length = body === undefined ? {} : { 'content-length': String(body.length) };
    const outgoing = (this.#isTls ? requestTls : request)(
      {
        host: this.#url.hostname,
        port: this.#url.port,
        agent: this.#agent,
        method,
        path,
        headers: { ...headers, ...length },
      },
      (incoming) => {
        const parts: Buffer[] = [];
        incoming.on('data', (part: Buffer) => parts.push(part));
        incoming.on('error', reject);
        incoming.on('end', () => {
          resolve({ status: incoming.statusCode ?? 0, headers: incoming.headers, body: Buffer.concat(parts) });
        });
      },
    );
    outgoing.on('error', reject);
    const deadline = setTimeout(() => {
      outgoing.destroy(new Error(`no answer from ${this.#url.host} within ${timeoutMs} ms`));
    }, timeoutMs);
    outgoing.end(body);
    try {
      return await promise;
    } finally {
      clearTimeout(deadline);
    }
  }

  /** Drops all connections. */
  close(): void {
    this.#agent.destroy();
  }
}
