/** `PipeNetwork` on TCP. Small writes are not delayed. All that is written in one turn leaves in one system call. */
import { connect, createServer, type Socket } from 'node:net';
import { networkInterfaces } from 'node:os';
import { toError } from '../../common/errors.ts';
import { KiB } from '../../common/units.ts';
import { cannotResolve, everywhere, isLiteral } from '../hosts.ts';
import type { Address, Pipe, PipeListener, PipeNetwork, Proof } from '../pipe.ts';
import { Names } from './names.ts';
import type { PeerTls } from './peer-tls.ts';

/** Up to this many bytes, pieces are copied into one buffer: that costs less than to hand over each piece by itself. */
const joinedBytesMax = 16 * KiB;

export interface RealPipeNetworkOptions {
  readonly names?: Names;
  /** The addresses of this machine. */
  readonly ownHosts?: () => readonly string[];
  /** null: pipes are plain TCP. */
  readonly tls?: PeerTls | null;
}

export class RealPipeNetwork implements PipeNetwork {
  readonly #names: Names;
  readonly #ownHosts: () => readonly string[];
  readonly #tls: PeerTls | null;

  constructor({ names = new Names(), ownHosts = hostsOfInterfaces, tls = null }: RealPipeNetworkOptions = {}) {
    this.#tls = tls;
    this.#names = names;
    this.#ownHosts = ownHosts;
  }

  async listen(address: Address, onPipe: (pipe: Pipe) => void): Promise<PipeListener> {
    const take = (socket: Socket, proof?: Proof): void => onPipe(new SocketPipe(socket, proof));
    const onSocket = this.#tls?.acceptor(take) ?? take;
    try {
      return await listenAt(address, onSocket);
    } catch (error) {
      if (address.host !== everywhere || (error as NodeJS.ErrnoException).code !== 'EADDRINUSE') throw error;
      // Perhaps another process has the port at an address that belongs to no interface, for example 127.0.0.53.
      return listenAtEach(this.#ownHosts(), address, onSocket);
    }
  }

  async connect(address: Address, options: { readonly timeoutMs: number }): Promise<Pipe> {
    const socket = await this.#dial(address, options);
    if (this.#tls === null) return new SocketPipe(socket);
    try {
      const secured = await this.#tls.secure(socket, options);
      return new SocketPipe(secured.socket, secured.proof);
    } catch (error) {
      if (!this.#tls.allowsPlain) throw error;
      return new SocketPipe(await this.#dial(address, options), { kind: 'plain', why: toError(error).message });
    }
  }

  #dial(address: Address, options: { readonly timeoutMs: number }): Promise<Socket> {
    return new Promise((resolve, reject) => {
      const { host, port } = address;
      const lookup = this.#names.lookup(options.timeoutMs / 2);
      const socket = connect({ host, port, noDelay: true, lookup });
      let isResolved = isLiteral(host);
      socket.once('lookup', (error) => (isResolved = error === null));
      const timer = setTimeout(() => {
        socket.destroy(new Error(`no answer from ${address.host}:${address.port} within ${options.timeoutMs} ms`));
      }, options.timeoutMs);
      socket.once('error', (error) => {
        clearTimeout(timer);
        reject(isResolved ? asOne(error) : new Error(`${cannotResolve} ${host}`, { cause: error }));
      });
      socket.once('connect', () => {
        clearTimeout(timer);
        resolve(socket);
      });
    });
  }
}

/**
 * For a name with several addresses, Node.js gives an error without a message, which holds one error for each address.
 */
const asOne = (error: Error): Error =>
  error instanceof AggregateError
    ? Object.assign(new Error(error.errors.map((each: Error) => each.message).join(', '), { cause: error }), {
        code: (error as NodeJS.ErrnoException).code,
      })
    : error;

function listenAt(address: Address, onSocket: (socket: Socket) => void): Promise<PipeListener> {
  return new Promise((resolve, reject) => {
    const server = createServer({ noDelay: true }, (socket) => onSocket(socket));
    server.once('error', reject);
    // Without a host Node takes :: for all interfaces, and 0.0.0.0 on a machine without IPv6.
    server.listen({ port: address.port, ...(address.host === everywhere ? {} : { host: address.host }) }, () => {
      server.removeListener('error', reject);
      // Failing to accept one connection (EMFILE) must not stop the node; the peer tries again.
      server.on('error', () => {});
      const bound = server.address();
      const port = bound !== null && typeof bound === 'object' ? bound.port : address.port;
      resolve(listenerOf({ host: address.host, port }, () => server.close()));
    });
  });
}

/** Listens at all of `hosts`, or rejects. */
async function listenAtEach(
  hosts: readonly string[],
  address: Address,
  onSocket: (socket: Socket) => void,
): Promise<PipeListener> {
  const outcomes = await Promise.allSettled(hosts.map((host) => listenAt({ ...address, host }, onSocket)));
  const listeners = outcomes.flatMap((outcome) => (outcome.status === 'fulfilled' ? [outcome.value] : []));
  const close = async (): Promise<void> => void (await Promise.all(listeners.map((listener) => listener.close())));
  const failed = outcomes.find((outcome) => outcome.status === 'rejected');
  if (failed === undefined) return { address, close };
  await close();
  throw failed.reason;
}

/** All addresses of this machine, except link-local ones. */
const hostsOfInterfaces = (): string[] =>
  Object.values(networkInterfaces()).flatMap((all) =>
    (all ?? []).flatMap(({ address }) => (address.startsWith('fe80') ? [] : [address])),
  );

function listenerOf(address: Address, stop: () => void): PipeListener {
  return {
    address,
    // The port is free at once. Accepted pipes stay open: their owner closes them.
    close: () => {
      stop();
      return new Promise((resolve) => setImmediate(resolve));
    },
  };
}

class SocketPipe implements Pipe {
  onData: (bytes: Uint8Array) => void = () => {};
  onClose: () => void = () => {};
  readonly proof: Proof | undefined;
  readonly #socket: Socket;
  /** Written in this turn. */
  #waiting: Uint8Array[] = [];
  #waitingBytes = 0;

  constructor(socket: Socket, proof?: Proof) {
    this.#socket = socket;
    this.proof = proof;
    socket.on('data', (chunk: Buffer) => this.onData(new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length)));
    // The peer will send nothing more: close the pipe, even if bytes are still queued.
    socket.on('end', () => socket.destroy());
    socket.on('error', () => {});
    socket.on('close', () => this.onClose());
  }

  get queuedBytes(): number {
    return this.#waitingBytes + this.#socket.writableLength;
  }

  write(pieces: readonly Uint8Array[]): void {
    if (this.#socket.destroyed) return;
    if (this.#waiting.length === 0) process.nextTick(() => this.#flush());
    for (const piece of pieces) {
      if (piece.length === 0) continue;
      this.#waiting.push(piece);
      this.#waitingBytes += piece.length;
    }
  }

  /**
   * Sends everything that was written in this turn in one system call. For small pieces, one joined buffer is cheapest.
   */
  #flush(): void {
    const pieces = this.#waiting;
    const bytes = this.#waitingBytes;
    this.#waiting = [];
    this.#waitingBytes = 0;
    const [first] = pieces;
    if (first === undefined || this.#socket.destroyed) return;
    if (pieces.length === 1) this.#socket.write(first);
    else if (bytes <= joinedBytesMax) this.#socket.write(Buffer.concat(pieces, bytes));
    else {
      this.#socket.cork();
      for (const piece of pieces) this.#socket.write(piece);
      this.#socket.uncork();
    }
  }

  close(): void {
    this.#socket.destroy();
  }
}
