/**
 * Mutual TLS between nodes (`--peer-tls`). Host names are not verified, because members can move. Instead, the
 * certificate names the node, and the transport compares that name with the node ID in the peer's hello message.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { X509Certificate } from 'node:crypto';
import { isIP, type Socket } from 'node:net';
import { connect, type TLSSocket } from 'node:tls';
import { limits } from '../../common/limits.ts';
import {
  describeCertificateError,
  listSubjectAltNames,
  formatCertificateNames,
  keyUsageOids,
} from '../certificates.ts';
import type { TlsIdentity } from '../pipe.ts';
import type { CertificateFiles } from './certificate-files.ts';

export interface PeerTlsOptions {
  readonly certificateFiles: Pick<CertificateFiles, 'context' | 'createServer'>;
  /** `prefer` also accepts plaintext connections, and falls back to plaintext for nodes that do not use TLS yet. */
  readonly mode: 'require' | 'prefer';
  /** A certificate with a matching name is valid for any node. Null if each node must have its own certificate. */
  readonly san: RegExp | null;
}

type OnSocket = (socket: Socket, identity: TlsIdentity) => void;

/** The first byte of a TLS connection. Plaintext connections start with a frame length, whose first byte is smaller. */
const tlsHandshakeByte = 0x16;

export class PeerTls {
  readonly #options: PeerTlsOptions;
  /** Whether a connection may fall back to plaintext if TLS fails. */
  readonly canUsePlaintext: boolean;

  constructor(options: PeerTlsOptions) {
    this.#options = options;
    this.canUsePlaintext = options.mode === 'prefer';
  }

  /** Returns a handler that determines the peer's identity on each accepted socket, and then calls `onSocket`. */
  createAcceptor(onSocket: OnSocket): (socket: Socket) => void {
    const { certificateFiles } = this.#options;
    const handshakingSockets = new Set<Socket>();
    // A socket loses its remote address when its handshake fails, so track the address separately.
    const socketContext = new AsyncLocalStorage<{ readonly raw: Socket; readonly address: string }>();
    const deliver: OnSocket = (socket, identity) => {
      const socketInfo = socketContext.getStore();
      if (socketInfo !== undefined) handshakingSockets.delete(socketInfo.raw);
      onSocket(socket, identity);
    };
    const tlsServer = certificateFiles.createServer({ handshakeTimeout: limits.connectTimeoutMs });
    tlsServer.on('secureConnection', (socket) => deliver(socket, this.#identify(socket)));
    tlsServer.on('tlsClientError', ({ code }: NodeJS.ErrnoException, socket) => {
      // Node.js leaves closing the socket to the caller. The transport closes the connections that it rejects.
      if (code === 'ECONNRESET' || code === 'ERR_TLS_HANDSHAKE_TIMEOUT') socket.destroy();
      else
        deliver(socket, {
          kind: 'refused',
          reason: `TLS handshake with ${socketContext.getStore()?.address} failed (${code})`,
        });
    });
    return (socket) => {
      // As in the transport, evict the oldest pending handshake, so that idle connections cannot lock out a node.
      const [oldest] = handshakingSockets;
      if (oldest !== undefined && handshakingSockets.size >= limits.pendingHandshakesMax) {
        handshakingSockets.delete(oldest);
        oldest.destroy();
      }
      const address = socket.remoteAddress ?? '';
      handshakingSockets.add(socket);
      socket.once('close', () => handshakingSockets.delete(socket));
      socket.on('error', () => undefined);
      socket.setTimeout(limits.connectTimeoutMs, () => socket.destroy());
      socket.once('readable', () => {
        const firstByte = socket.read(1) as Buffer | null;
        if (firstByte === null) return;
        socket.unshift(firstByte);
        socket.setTimeout(0);
        const isTls = firstByte[0] === tlsHandshakeByte;
        const reason = `${address} connected without TLS: start that node with --peer-tls`;
        socketContext.run({ raw: socket, address }, () => {
          if (isTls) tlsServer.emit('connection', socket);
          else deliver(socket, this.canUsePlaintext ? { kind: 'plain', reason } : { kind: 'refused', reason });
        });
      });
    };
  }

  /** Upgrades an outbound connection to TLS. Rejects with the reason if the handshake fails. */
  async upgradeToTls(
    socket: Socket,
    { timeoutMs }: { readonly timeoutMs: number },
  ): Promise<{ readonly socket: Socket; readonly identity: TlsIdentity }> {
    const { context: secureContext } = this.#options.certificateFiles;
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const tlsSocket = connect({
      socket,
      secureContext,
      // `#identify` rejects invalid certificates. Node.js would do so without giving the peer a reason.
      rejectUnauthorized: false,
      // The certificate identifies the node, and need not name its host.
      checkServerIdentity: () => undefined,
    });
    const startMs = performance.now();
    const timeoutMessage = `TLS handshake timed out after ${timeoutMs} ms`;
    const timer = setTimeout(() => tlsSocket.destroy(new Error(timeoutMessage)), timeoutMs);
    // A peer without TLS closes the connection at once. A late close is the peer's own handshake timeout.
    const describeClose = (): string =>
      performance.now() - startMs > timeoutMs / 2
        ? timeoutMessage
        : 'the peer closed the connection during the TLS handshake: it has stopped, or was started without --peer-tls';
    tlsSocket.once('secureConnect', resolve);
    tlsSocket.once('error', ({ code, message }: NodeJS.ErrnoException) =>
      reject(new Error(code === 'ECONNRESET' ? describeClose() : message)),
    );
    await promise.finally(() => clearTimeout(timer));
    return { socket: tlsSocket, identity: this.#identify(tlsSocket) };
  }

  #identify(socket: TLSSocket): TlsIdentity {
    const certificate = socket.getPeerX509Certificate();
    if (certificate === undefined)
      return { kind: 'refused', reason: `the peer at ${socket.remoteAddress} did not present a certificate` };
    if (!socket.authorized)
      return { kind: 'refused', reason: formatRejection(certificate, String(socket.authorizationError)) };
    // A client certificate must not authenticate a node. One without an extended key usage is valid for every purpose.
    if (certificate.keyUsage !== undefined && !certificate.keyUsage.includes(keyUsageOids.server))
      return { kind: 'refused', reason: formatRejection(certificate, 'INVALID_PURPOSE') };
    const names = listNodeNames(certificate);
    const { san } = this.#options;
    return { kind: 'certificate', names, isAnyNode: san !== null && names.some((name) => san.test(name)) };
  }
}

/**
 * Returns the names that can identify a node. IP addresses and `localhost` cannot, because the certificates of all
 * nodes may share them.
 */
const listNodeNames = (certificate: X509Certificate): string[] =>
  listSubjectAltNames(certificate).filter((name) => isIP(name) === 0 && name !== 'localhost');

const formatRejection = (certificate: X509Certificate, code: string): string =>
  `the certificate for ${formatCertificateNames(listNodeNames(certificate))} was rejected: ${describeCertificateError(code)}`;
