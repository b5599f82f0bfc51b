/** STS, a container credentials endpoint and an instance metadata service, all on one loopback port. */
import { once } from 'node:events';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import type { MockResponse } from './mock-bucket.ts';

const hourMs = 3_600_000;

export class MockIdentity {
  /** The proof of identity in each request for credentials: a token, or the ID of the signing key. */
  readonly presented: string[] = [];
  /** If set, replaces every response that would contain credentials. */
  failure: MockResponse | null = null;
  readonly #server = createServer((request, response) => {
    void this.#handle(request).then(({ status, body }) => response.writeHead(status).end(body));
  });
  #issued = 0;

  async listen(): Promise<string> {
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  close(): void {
    this.#server.close().closeAllConnections();
  }

  async #handle(request: IncomingMessage): Promise<MockResponse> {
    const form = new URLSearchParams(await text(request));
    const { url = '', headers } = request;
    if (url === '/latest/api/token') return { status: 200, body: 'instance-token' };
    if (url.endsWith('/security-credentials/')) return { status: 200, body: 'role' };
    const signer = /Credential=(\w+)/.exec(headers.authorization ?? '')?.[1];
    this.presented.push(
      String(form.get('WebIdentityToken') ?? signer ?? headers.authorization ?? headers['x-aws-ec2-metadata-token']),
    );
    if (this.failure !== null) return this.failure;
    this.#issued += 1;
    const [token, action] = [`session-${this.#issued}`, form.get('Action')];
    const keys = {
      AccessKeyId: `TEMP${this.#issued}`,
      SecretAccessKey: 'temporary-secret',
      Expiration: new Date(Date.now() + hourMs).toISOString(),
    };
    if (action === null) return { status: 200, body: JSON.stringify({ ...keys, Token: token }) };
    const fields = Object.entries({ ...keys, SessionToken: token }).map(
      ([name, value]) => `<${name}>${value}</${name}>`,
    );
    return {
      status: 200,
      body: `<${action}Response><${action}Result><Credentials>${fields.join('')}</Credentials></${action}Result></${action}Response>`,
    };
  }
}
