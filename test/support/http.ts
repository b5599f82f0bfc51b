/** A small keep-alive HTTP client for one node, with a timeout for each request. */
import { Agent, type IncomingHttpHeaders, request } from 'node:http';
import { Agent as TlsAgent, request as requestTls } from 'node:https';
import type { CertificateWithKey } from '../../src/cli/commands/auth/certificate-authority.ts';

export interface BufferedResponse {
  readonly status: number;
  readonly headers: IncomingHttpHeaders;
  readonly body: Buffer;
}

export interface HttpRequest {
  readonly method?: 'GET' | 'POST' | 'DELETE' | 'OPTIONS';
  readonly path: string;
  readonly headers?: Readonly<Record<string, string>>;
  readonly body?: Buffer;
  /** When the timeout expires, the connection is closed and the promise rejects. */
  readonly timeoutMs: number;
}

export class HttpClient {
  readonly #url: URL;
  readonly #agent: Agent;

  /**
   * @param url `http://HOST:PORT` or `https://HOST:PORT`
   * @param keyPair the client certificate and key, if any
   */
  constructor(url: string, keyPair: CertificateWithKey | null = null) {
    this.#url = new URL(url);
    const options = { keepAlive: true, scheduling: 'lifo' } as const;
    const tlsOptions = keyPair === null ? {} : { cert: keyPair.certificate, key: keyPair.key };
    this.#agent = this.#isTls ? new TlsAgent({ ...options, ...tlsOptions }) : new Agent(options);
  }

  get #isTls(): boolean {
    return this.#url.protocol === 'https:';
  }

  /** Resolves with the response, whatever its status. Rejects if there is no response. */
  async send({ method = 'GET', path, headers = {}, body, timeoutMs }: HttpRequest): Promise<BufferedResponse> {
    const { promise, resolve, reject } = Promise.withResolvers<BufferedResponse>();
    const lengthHeader = body === undefined ? {} : { 'content-length': String(body.length) };
    const outgoing = (this.#isTls ? requestTls : request)(
      {
        host: this.#url.hostname,
        port: this.#url.port,
        agent: this.#agent,
        method,
        path,
        headers: { ...headers, ...lengthHeader },
      },
      (incoming) => {
        const chunks: Buffer[] = [];
        incoming.on('data', (chunk: Buffer) => chunks.push(chunk));
        incoming.on('error', reject);
        incoming.on('end', () => {
          resolve({ status: incoming.statusCode ?? 0, headers: incoming.headers, body: Buffer.concat(chunks) });
        });
      },
    );
    outgoing.on('error', reject);
    const timer = setTimeout(() => {
      outgoing.destroy(new Error(`no response from ${this.#url.host} within ${timeoutMs} ms`));
    }, timeoutMs);
    outgoing.end(body);
    try {
      return await promise;
    } finally {
      clearTimeout(timer);
    }
  }

  /** Closes all connections. */
  close(): void {
    this.#agent.destroy();
  }
}
