/** A loopback proxy in front of an S3 server, which records requests, and can delay or drop them. */
import { once } from 'node:events';
import { createServer, request as sendRequest } from 'node:http';
import type { AddressInfo } from 'node:net';
import { pipeline } from 'node:stream';

export class BucketProxy {
  /** Each request as `METHOD PATH`. */
  requests: string[] = [];
  /** Runs before a request is forwarded. Returns false to drop its connection. */
  intercept: (request: string) => boolean | Promise<boolean> = () => true;
  readonly #server = createServer();

  /** Returns the proxy's URL. */
  async listen(endpoint: string): Promise<string> {
    this.#server.on('request', (request, response) => {
      const { method, url = '', headers } = request;
      const dropOnError = (error: Error | null): void => void (error && response.destroy());
      this.requests.push(`${method} ${url}`);
      void Promise.resolve(this.intercept(`${method} ${url}`)).then((shouldForward) => {
        if (shouldForward) {
          // The Host header is kept, because the signature covers it.
          const upstream = sendRequest(endpoint + url, { method, headers, agent: false }, (reply) => {
            // `pipeline` throws if the client has been killed in the meantime.
            if (response.destroyed) reply.destroy();
            else pipeline(reply, response.writeHead(reply.statusCode ?? 502, reply.headers), dropOnError);
          });
          pipeline(request, upstream.on('error', dropOnError), dropOnError);
        } else response.destroy();
      });
    });
    await once(this.#server.listen(0, '127.0.0.1'), 'listening');
    return `http://127.0.0.1:${(this.#server.address() as AddressInfo).port}`;
  }

  close(): void {
    this.#server.closeAllConnections();
    this.#server.close();
  }
}
