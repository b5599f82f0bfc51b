/**
 * WebSockets. A request for one passes the same listeners, hooks and routes as any other request, so the door, the audit and all
 * errors are the same. Only a route that calls `openSocket` turns it into a WebSocket.
 */
import { type IncomingMessage, type Server, ServerResponse } from 'node:http';
import { type Duplex, pipeline } from 'node:stream';
import type { FastifyReply } from 'fastify';
import { type WebSocket, WebSocketServer } from 'ws';

/** Clients have nothing to say. */
const messageBytesMax = 1_024;
/** The HTTP status of an answer that opens a WebSocket. */
export const switchingProtocols = 101;

const upgrader = new WebSocketServer({ noServer: true, maxPayload: messageBytesMax, perMessageDeflate: false });
/** What Node.js hands over with the request: the connection, and the bytes that came after the head. */
interface Upgrade {
  readonly socket: Duplex;
  readonly head: Buffer;
}
const upgrades = new WeakMap<IncomingMessage, Upgrade>();

/** Whether the client asks for a WebSocket. Others, such as Java's HTTP client, offer to change to HTTP/2, and need not. */
export const wantsSocket = ({ headers }: Pick<IncomingMessage, 'headers'>): boolean =>
  headers.upgrade?.toLowerCase() === 'websocket';

/** Whether the connection of the request can become a WebSocket: it has all headers for that. */
export const isUpgrade = (request: IncomingMessage): boolean => upgrades.has(request);

export function acceptSockets(server: Server): void {
  Object.assign(server, { shouldUpgradeCallback: wantsSocket });
  server.on('upgrade', (request: IncomingMessage, socket: Duplex, head: Buffer) => {
    upgrades.set(request, { socket, head });
    socket.on('error', () => socket.destroy());
    const response = new ServerResponse(request);
    response.shouldKeepAlive = false;
    response.assignSocket(socket as Parameters<ServerResponse['assignSocket']>[0]);
    response.once('finish', () => socket.end());
    server.emit('request', request, response);
  });
}

/** Takes the connection from the framework. Resolves once the client has its WebSocket. */
export function openSocket(reply: FastifyReply): Promise<WebSocket> {
  const { socket, head } = takeConnection(reply);
  return new Promise((resolve) => upgrader.handleUpgrade(reply.request.raw, socket, head, resolve));
}

/** Takes the connection from the framework, and joins it with `other`, whose server has opened the WebSocket. */
export function joinSocket(reply: FastifyReply, other: Duplex, headers: Readonly<Record<string, unknown>>): void {
  const { socket, head } = takeConnection(reply);
  const lines = Object.entries(headers).map(([name, value]) => `${name}: ${String(value)}\r\n`);
  socket.write(`HTTP/1.1 101 Switching Protocols\r\n${lines.join('')}\r\n`);
  other.write(head);
  // Either end closes both.
  pipeline(socket, other, socket, () => undefined);
}

function takeConnection(reply: FastifyReply): Upgrade {
  const upgrade = upgrades.get(reply.request.raw);
  if (upgrade === undefined) throw new Error('the request does not ask for a WebSocket');
  const { raw: response } = reply.hijack();
  response.detachSocket(upgrade.socket as Parameters<ServerResponse['detachSocket']>[0]);
  response.statusCode = switchingProtocols;
  // The audit waits for the end of the answer, and this one ends with the connection.
  upgrade.socket.once('close', () => response.emit('close'));
  return upgrade;
}
