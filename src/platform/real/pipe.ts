/**
 * Implements `PipeNetwork` on TCP with Nagle's algorithm disabled. Writes within one event loop turn share a system
 * call.
 */
import { connect, createServer, type Socket } from 'node:net';
import { networkInterfaces } from 'node:os';
import { toError } from '../../common/errors.ts';
import { KiB } from '../../common/units.ts';
import { unresolvedNameMessage, allInterfaces, isIpLiteral } from '../hosts.ts';
import type { Address, Pipe, PipeListener, PipeNetwork, TlsIdentity } from '../pipe.ts';
import { DnsCache } from './dns-cache.ts';
import { toListenOptions } from './listen-options.ts';
import type { PeerTls } from './peer-tls.ts';

/** Chunks up to this total size are concatenated, which is cheaper than writing them individually. */
const maxConcatenatedBytes = 16 * KiB;

export interface RealPipeNetworkOptions {
  readonly dnsCache?: DnsCache;
  /** Returns the addresses of this machine. */
  readonly getLocalAddresses?: () => readonly string[];
  /** Null for plaintext TCP. */
  readonly tls?: PeerTls | null;
}

export class RealPipeNetwork implements PipeNetwork {
  readonly #dnsCache: DnsCache;
  readonly #getLocalAddresses: () => readonly string[];
  readonly #tls: PeerTls | null;

  constructor(options: RealPipeNetworkOptions = {}) {
    this.#dnsCache = options.dnsCache ?? new DnsCache();
    this.#getLocalAddresses = options.getLocalAddresses ?? listInterfaceAddresses;
    this.#tls = options.tls ?? null;
  }

  async listen(address: Address, onPipe: (pipe: Pipe) => void): Promise<PipeListener> {
    const accept = (socket: Socket, identity?: TlsIdentity): void => onPipe(new SocketPipe(socket, identity));
    const onSocket = this.#tls?.createAcceptor(accept) ?? accept;
    try {
      return await listenOn(address, onSocket);
    } catch (error) {
      if (address.host !== allInterfaces || (error as NodeJS.ErrnoException).code !== 'EADDRINUSE') throw error;
      // Another process may have bound the port on an address that belongs to no interface, such as 127.0.0.53.
      return listenOnAll(this.#getLocalAddresses(), address, onSocket);
    }
  }

  async connect(address: Address, options: { readonly timeoutMs: number }): Promise<Pipe> {
    const socket = await this.#dial(address, options);
    if (this.#tls === null) return new SocketPipe(socket);
    try {
      const tlsConnection = await this.#tls.upgradeToTls(socket, options);
      return new SocketPipe(tlsConnection.socket, tlsConnection.identity);
    } catch (error) {
      if (!this.#tls.canUsePlaintext) throw error;
      return new SocketPipe(await this.#dial(address, options), { kind: 'plain', reason: toError(error).message });
    }
  }

  #dial(address: Address, options: { readonly timeoutMs: number }): Promise<Socket> {
    return new Promise((resolve, reject) => {
      const { host, port } = address;
      const lookup = this.#dnsCache.createLookup(options.timeoutMs / 2);
      const socket = connect({ host, port, noDelay: true, lookup });
      let isNameResolved = isIpLiteral(host);
      socket.once('lookup', (error) => (isNameResolved = error === null));
      const timer = setTimeout(() => {
        socket.destroy(new Error(`connection to ${host}:${port} timed out after ${options.timeoutMs} ms`));
      }, options.timeoutMs);
      socket.once('error', (error) => {
        clearTimeout(timer);
        reject(isNameResolved ? flattenError(error) : new Error(`${unresolvedNameMessage} ${host}`, { cause: error }));
      });
      socket.once('connect', () => {
        clearTimeout(timer);
        resolve(socket);
      });
    });
  }
}

/**
 * Gives an AggregateError the combined messages of its inner errors. Node.js throws one without a message when all
 * addresses of a host name fail.
 */
const flattenError = (error: Error): Error =>
  error instanceof AggregateError
    ? Object.assign(new Error(error.errors.map((inner: Error) => inner.message).join(', '), { cause: error }), {
        code: (error as NodeJS.ErrnoException).code,
      })
    : error;

function listenOn(address: Address, onSocket: (socket: Socket) => void): Promise<PipeListener> {
  return new Promise((resolve, reject) => {
    const server = createServer({ noDelay: true }, (socket) => onSocket(socket));
    server.once('error', reject);
    server.listen(toListenOptions(address), () => {
      server.removeListener('error', reject);
      // A failed accept, such as EMFILE, must not stop the node. The peer will retry.
      server.on('error', () => {});
      const boundAddress = server.address();
      const port = boundAddress !== null && typeof boundAddress === 'object' ? boundAddress.port : address.port;
      // The port is released immediately. Accepted pipes stay open until their owner closes them.
      const close = (): Promise<void> => {
        server.close();
        return new Promise((onClosed) => setImmediate(onClosed));
      };
      resolve({ address: { host: address.host, port }, close });
    });
  });
}

/** Listens on every one of `hosts`, or rejects if any fails. */
async function listenOnAll(
  hosts: readonly string[],
  address: Address,
  onSocket: (socket: Socket) => void,
): Promise<PipeListener> {
  const outcomes = await Promise.allSettled(hosts.map((host) => listenOn({ ...address, host }, onSocket)));
  const listeners = outcomes.flatMap((outcome) => (outcome.status === 'fulfilled' ? [outcome.value] : []));
  const close = async (): Promise<void> => void (await Promise.all(listeners.map((listener) => listener.close())));
  const rejection = outcomes.find((outcome) => outcome.status === 'rejected');
  if (rejection === undefined) return { address, close };
  await close();
  throw rejection.reason;
}

/** Returns all addresses of this machine except link-local ones. */
const listInterfaceAddresses = (): string[] =>
  Object.values(networkInterfaces()).flatMap((addresses) =>
    (addresses ?? []).flatMap(({ address }) => (address.startsWith('fe80') ? [] : [address])),
  );

class SocketPipe implements Pipe {
  onData: (bytes: Uint8Array) => void = () => {};
  onClose: () => void = () => {};
  readonly identity: TlsIdentity | undefined;
  readonly #socket: Socket;
  /** The chunks written during this event loop turn. */
  #pendingChunks: Uint8Array[] = [];
  #pendingBytes = 0;

  constructor(socket: Socket, identity?: TlsIdentity) {
    this.#socket = socket;
    this.identity = identity;
    socket.on('data', (chunk: Buffer) => this.onData(new Uint8Array(chunk.buffer, chunk.byteOffset, chunk.length)));
    // The peer has closed its side, so close the pipe even if bytes are still queued.
    socket.on('end', () => socket.destroy());
    socket.on('error', () => {});
    socket.on('close', () => this.onClose());
  }

  get queuedBytes(): number {
    return this.#pendingBytes + this.#socket.writableLength;
  }

  write(chunks: readonly Uint8Array[]): void {
    if (this.#socket.destroyed) return;
    if (this.#pendingChunks.length === 0) process.nextTick(() => this.#flush());
    for (const chunk of chunks) {
      if (chunk.length === 0) continue;
      this.#pendingChunks.push(chunk);
      this.#pendingBytes += chunk.length;
    }
  }

  /** Sends everything that was written during this turn in one system call. */
  #flush(): void {
    const chunks = this.#pendingChunks;
    const bytes = this.#pendingBytes;
    this.#pendingChunks = [];
    this.#pendingBytes = 0;
    const [first] = chunks;
    if (first === undefined || this.#socket.destroyed) return;
    if (chunks.length === 1) this.#socket.write(first);
    else if (bytes <= maxConcatenatedBytes) this.#socket.write(Buffer.concat(chunks, bytes));
    else {
      this.#socket.cork();
      for (const chunk of chunks) this.#socket.write(chunk);
      this.#socket.uncork();
    }
  }

  close(): void {
    this.#socket.destroy();
  }
}
