/** Tracks each HTTP connection: the kind of its last request, its number of pipelined requests, and its maximum age. */
import type { IncomingMessage, ServerResponse } from 'node:http';
import type { Socket } from 'node:net';
import { limits } from '../../common/limits.ts';
import type { ServerOptions } from '../api-options.ts';

/** The ingest paths for OTLP and Zipkin. */
const exportPathPattern = /^\/v1\/|\/api\/v2\/spans/;

interface ConnectionState {
  /** The first response after this time closes the connection. */
  readonly expiresAtMs: number;
  /** Number of requests queued behind an earlier response. */
  pipelinedRequestCount: number;
  /** Whether the last request was an export. */
  isExporter: boolean;
}

export class ConnectionTracker {
  readonly #options: Pick<ServerOptions, 'clock' | 'getMaxConnectionAgeMs' | 'metrics'>;
  readonly #states = new WeakMap<Socket, ConnectionState>();

  constructor(options: Pick<ServerOptions, 'clock' | 'getMaxConnectionAgeMs' | 'metrics'>) {
    this.#options = options;
  }

  isExporter(socket: Socket): boolean {
    return this.#states.get(socket)?.isExporter === true;
  }

  /**
   * Records a request. Closes the connection and returns false if it has too many pipelined requests: a thousand fit in
   * one packet, and the node would process all of them in a single event loop iteration.
   */
  admitRequest({ method, url = '', socket }: IncomingMessage, response: ServerResponse): boolean {
    // An earlier request in the same packet was rejected.
    if (socket.destroyed) return false;
    const { clock, getMaxConnectionAgeMs, metrics } = this.#options;
    const nowMs = clock.monotonicMs();
    const state = this.#states.getOrInsertComputed(socket, () => ({
      expiresAtMs: nowMs + getMaxConnectionAgeMs(),
      pipelinedRequestCount: 0,
      isExporter: false,
    }));
    state.isExporter = method === 'POST' && exportPathPattern.test(url);
    if (nowMs > state.expiresAtMs) response.shouldKeepAlive = false;
    // Node.js assigns the socket to a response only after the previous response has been sent.
    if (response.socket !== null) return true;
    state.pipelinedRequestCount += 1;
    response.once('close', () => (state.pipelinedRequestCount -= 1));
    if (state.pipelinedRequestCount <= limits.pipelinedRequestsMax) return true;
    metrics.countRejection({ limit: 'pipelinedRequestsMax' });
    socket.destroy();
    return false;
  }
}
