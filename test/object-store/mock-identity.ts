/**
 * A mock of three AWS credential sources on one loopback port: STS, the container credentials endpoint and the instance
 * metadata service.
 */
import { once } from 'node:events';
import { createServer, type IncomingMessage } from 'node:http';
import type { AddressInfo } from 'node:net';
import { text } from 'node:stream/consumers';
import type { MockResponse } from './mock-bucket.ts';

const hourMs = 3_600_000;

export class MockIdentity {
  /** The proof of identity in each request for credentials: a token, or the ID of the signing key. */
  readonly presentedIdentities: string[] = [];
  /** If set, replaces every response that would contain credentials. */
  failure: MockResponse | null = null;
  readonly #server = createServer((request, response) => {
    void this.#handle(request).then(({ status, body }) => response.writeHead(status).end(body));
  });
  #issuedCount = 0;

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
    const signingKeyId = /Credential=(\w+)/.exec(headers.authorization ?? '')?.[1];
    this.presentedIdentities.push(
      String(
        form.get('WebIdentityToken') ?? signingKeyId ?? headers.authorization ?? headers['x-aws-ec2-metadata-token'],
      ),
    );
    if (this.failure !== null) return this.failure;
    this.#issuedCount += 1;
    const [token, action] = [`session-${this.#issuedCount}`, form.get('Action')];
    const keys = {
      AccessKeyId: `TEMP${this.#issuedCount}`,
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
