/**
 * WebSocket support. An upgrade request passes through the same listeners, hooks and routes as any other request, so
 * authorization, auditing and errors work the same way. The connection is upgraded only when a route calls
 * `openWebSocket`.
 */
import { type IncomingMessage, type Server, ServerResponse } from 'node:http';
import { type Duplex, pipeline } from 'node:stream';
import type { FastifyReply } from 'fastify';
import { type WebSocket, WebSocketServer } from 'ws';
import { gapsHeader } from '../../common/gap-encoding.ts';

/** Clients are not expected to send messages. */
const maxMessageBytes = 1_024;
/** The HTTP status of a successful WebSocket upgrade. */
export const switchingProtocolsStatus = 101;

const upgrader = new WebSocketServer({ noServer: true, maxPayload: maxMessageBytes, perMessageDeflate: false });
/** The socket of an upgrade request, and the bytes that followed its headers. */
interface Upgrade {
  readonly socket: Duplex;
  readonly head: Buffer;
}
const upgrades = new WeakMap<IncomingMessage, Upgrade>();
/** The `Quorate-Gaps` header of each handshake that has one. */
const handshakeGaps = new WeakMap<IncomingMessage, string>();
upgrader.on('headers', (lines, request) => {
  const gaps = handshakeGaps.get(request);
  if (gaps !== undefined) lines.push(`${gapsHeader}: ${gaps}`);
});

/**
 * Returns true if the request asks for a WebSocket. Other upgrade offers, such as HTTP/2 from Java's HTTP client, are
 * ignored.
 */
export const isWebSocketRequest = ({ headers }: Pick<IncomingMessage, 'headers'>): boolean =>
  headers.upgrade?.toLowerCase() === 'websocket';

/** Returns true if the request has all the headers required for a WebSocket upgrade. */
export const isUpgrade = (request: IncomingMessage): boolean => upgrades.has(request);

export function acceptWebSockets(server: Server): void {
  Object.assign(server, { shouldUpgradeCallback: isWebSocketRequest });
  server.on('upgrade', (request: IncomingMessage, socket: Duplex, head: Buffer) => {
    upgrades.set(request, { socket, head });
    socket.on('error', () => socket.destroy());
    const response = new ServerResponse(request);
    response.shouldKeepAlive = false;
    try {
      response.assignSocket(socket as Parameters<ServerResponse['assignSocket']>[0]);
    } catch {
      // The request was pipelined, and an earlier response is still using the socket.
      socket.destroy();
      return;
    }
    response.once('finish', () => socket.end());
    server.emit('request', request, response);
  });
}

/** Takes over the connection from Fastify. Resolves once the handshake is complete. */
export function openWebSocket(reply: FastifyReply): Promise<WebSocket> {
  const gaps = reply.getHeader(gapsHeader);
  if (typeof gaps === 'string') handshakeGaps.set(reply.request.raw, gaps);
  const { socket, head } = hijackConnection(reply);
  return new Promise((resolve) =>
    upgrader.handleUpgrade(reply.request.raw, socket, head, (webSocket) => {
      // `ws` closes the connection after an invalid frame. Without a listener, its error would crash the process.
      webSocket.on('error', () => undefined);
      resolve(webSocket);
    }),
  );
}

/**
 * Takes over the connection from Fastify, and pipes it to and from `upstream`, whose server has already accepted the
 * upgrade.
 */
export function proxyWebSocket(
  reply: FastifyReply,
  upstream: Duplex,
  headers: Readonly<Record<string, unknown>>,
): void {
  const { socket, head } = hijackConnection(reply);
  const lines = Object.entries(headers).map(([name, value]) => `${name}: ${String(value)}\r\n`);
  socket.write(`HTTP/1.1 101 Switching Protocols\r\n${lines.join('')}\r\n`);
  upstream.write(head);
  // Closing either end closes both.
  pipeline(socket, upstream, socket, () => undefined);
}

function hijackConnection(reply: FastifyReply): Upgrade {
  const upgrade = upgrades.get(reply.request.raw);
  if (upgrade === undefined) throw new Error('not a WebSocket upgrade request');
  const { raw: response } = reply.hijack();
  response.detachSocket(upgrade.socket as Parameters<ServerResponse['detachSocket']>[0]);
  response.statusCode = switchingProtocolsStatus;
  // The audit log waits for the response to close, which for a WebSocket is when the connection closes.
  upgrade.socket.once('close', () => response.emit('close'));
  return upgrade;
}
