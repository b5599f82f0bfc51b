/** How clients use their connections: what the last request was, how many wait for an answer, and when a connection ends. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { limits } from '../../common/limits.ts';
import type { ServerOptions } from '../api-options.ts';

/** Where exporters send, in OTLP and in Zipkin's formats. */
const exportPaths = /^\/v1\/|\/api\/v2\/spans/;

interface Use {
  /** The first answer after this time ends the connection. */
  readonly endMs: number;
  /** Requests that wait for the answer to the request before them. */
  waiting: number;
  /** The last request is an export. */
  isExporter: boolean;
}

export class ConnectionUse {
  readonly #options: Pick<ServerOptions, 'clock' | 'connectionAgeMs' | 'meters'>;
  readonly #uses = new WeakMap<Socket, Use>();

  constructor(options: Pick<ServerOptions, 'clock' | 'connectionAgeMs' | 'meters'>) {
    this.#options = options;
  }

  isExporter(socket: Socket): boolean {
    return this.#uses.get(socket)?.isExporter === true;
  }

  /**
   * Notes a request. Returns false if its connection is closed, because too many requests wait on it. A thousand requests fit
   * into one packet, and the node would work on all of them in one turn of the event loop.
   */
  accepts({ method, url = '', socket }: IncomingMessage, response: ServerResponse): boolean {
    // An earlier request of the same packet was refused.
    if (socket.destroyed) return false;
    const { clock, connectionAgeMs, meters } = this.#options;
    const nowMs = clock.monotonicMs();
    const use = this.#uses.get(socket) ?? { endMs: nowMs + connectionAgeMs(), waiting: 0, isExporter: false };
    this.#uses.set(socket, use);
    use.isExporter = method === 'POST' && exportPaths.test(url);
    if (nowMs > use.endMs) response.shouldKeepAlive = false;
    // Node.js gives a response its socket once the response before it was sent.
    if (response.socket !== null) return true;
    use.waiting += 1;
    response.once('close', () => (use.waiting -= 1));
    if (use.waiting <= limits.pipelinedRequestsMax) return true;
    meters.refused({ limit: 'pipelinedRequestsMax' });
    socket.destroy();
    return false;
  }
}
