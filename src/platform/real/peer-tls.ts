/**
 * TLS between nodes (`--peer-tls`): both sides show a certificate. The host does not matter, because members move. The
 * certificate names the node, and the transport compares that name with what the node says about itself.
 */
import { AsyncLocalStorage } from 'node:async_hooks';
import type { X509Certificate } from 'node:crypto';
import { isIP, type Socket } from 'node:net';
import { connect, type TLSSocket } from 'node:tls';
import { limits } from '../../common/limits.ts';
import { faultOf, namesIn, namesShown, purposes } from '../certificates.ts';
import type { Proof } from '../pipe.ts';
import type { CertificateFiles } from './certificate-files.ts';

export interface PeerTlsOptions {
  readonly certificates: Pick<CertificateFiles, 'context' | 'createServer'>;
  /** `prefer`: also takes connections without TLS, and opens them to nodes that do not speak it yet. */
  readonly mode: 'require' | 'prefer';
  /** A certificate with such a name may be that of any node; null: each node has its own. */
  readonly san: RegExp | null;
}

type OnSocket = (socket: Socket, proof: Proof) => void;

/** The first byte of a TLS connection. Connections without TLS begin with the length of a frame, which is small. */
const tlsHandshake = 0x16;

export class PeerTls {
  readonly #options: PeerTlsOptions;
  /** Whether a connection that fails with TLS may be opened without. */
  readonly allowsPlain: boolean;

  constructor(options: PeerTlsOptions) {
    this.#options = options;
    this.allowsPlain = options.mode === 'prefer';
  }

  /** A function that takes accepted connections, and hands them to `onSocket` once it is known who is there. */
  acceptor(onSocket: OnSocket): (socket: Socket) => void {
    const { certificates } = this.#options;
    const greeted = new Set<Socket>();
    // A socket whose handshake failed does not know its address any more.
    const sources = new AsyncLocalStorage<{ readonly raw: Socket; readonly address: string }>();
    const pass: OnSocket = (socket, proof) => {
      const source = sources.getStore();
      if (source !== undefined) greeted.delete(source.raw);
      onSocket(socket, proof);
    };
    const layer = certificates.createServer({ handshakeTimeout: limits.connectTimeoutMs });
    layer.on('secureConnection', (socket) => pass(socket, this.#proofOf(socket)));
    layer.on('tlsClientError', ({ code }: NodeJS.ErrnoException, socket) => {
      // Node.js leaves it to its caller to close the connection. The transport closes those that it refuses.
      if (code === 'ECONNRESET') socket.destroy();
      else
        pass(socket, {
          kind: 'refused',
          why: `the TLS handshake with ${sources.getStore()?.address} failed (${code})`,
        });
    });
    return (socket) => {
      // As in the transport: a crowd that says nothing must not keep a node out.
      const [oldest] = greeted;
      if (oldest !== undefined && greeted.size >= limits.strangersMax) {
        greeted.delete(oldest);
        oldest.destroy();
      }
      const address = socket.remoteAddress ?? '';
      greeted.add(socket);
      socket.once('close', () => greeted.delete(socket));
      socket.on('error', () => undefined);
      socket.setTimeout(limits.connectTimeoutMs, () => socket.destroy());
      socket.once('readable', () => {
        const first = socket.read(1) as Buffer | null;
        if (first === null) return;
        socket.unshift(first);
        socket.setTimeout(0);
        const isTls = first[0] === tlsHandshake;
        const why = `${address} connected without TLS: start that node with --peer-tls`;
        sources.run({ raw: socket, address }, () => {
          if (isTls) layer.emit('connection', socket);
          else pass(socket, this.allowsPlain ? { kind: 'plain', why } : { kind: 'refused', why });
        });
      });
    };
  }

  /** Speaks TLS on a connection that this node has opened. Rejects with the reason if the other side does not. */
  async secure(
    socket: Socket,
    { timeoutMs }: { readonly timeoutMs: number },
  ): Promise<{ readonly socket: Socket; readonly proof: Proof }> {
    const { context: secureContext } = this.#options.certificates;
    const { promise, resolve, reject } = Promise.withResolvers<void>();
    const secured = connect({
      socket,
      secureContext,
      // `#proofOf` refuses a wrong certificate. Node.js would do so without a word to the other side.
      rejectUnauthorized: false,
      // The certificate names the node, and need not name its host.
      checkServerIdentity: () => undefined,
    });
    const timer = setTimeout(() => secured.destroy(new Error(`no TLS within ${timeoutMs} ms`)), timeoutMs);
    secured.once('secureConnect', resolve);
    secured.once('error', ({ code, message }: NodeJS.ErrnoException) =>
      reject(new Error(code === 'ECONNRESET' ? 'it does not take TLS: start that node with --peer-tls' : message)),
    );
    await promise.finally(() => clearTimeout(timer));
    return { socket: secured, proof: this.#proofOf(secured) };
  }

  #proofOf(socket: TLSSocket): Proof {
    const certificate = socket.getPeerX509Certificate();
    if (certificate === undefined)
      return { kind: 'refused', why: `the program at ${socket.remoteAddress} showed no certificate` };
    if (!socket.authorized) return { kind: 'refused', why: refusalOf(certificate, String(socket.authorizationError)) };
    // That of a client must not pass for a node. Without an extended key usage, a certificate is for every purpose.
    if (certificate.keyUsage !== undefined && !certificate.keyUsage.includes(purposes.server))
      return { kind: 'refused', why: refusalOf(certificate, 'INVALID_PURPOSE') };
    const names = nodeNamesIn(certificate);
    const { san } = this.#options;
    return { kind: 'certificate', names, isAnyNode: san !== null && names.some((name) => san.test(name)) };
  }
}

/**
 * The names that can be those of a node. The certificates of all nodes may have the same names for their own machine, so
 * these prove nothing.
 */
const nodeNamesIn = (certificate: X509Certificate): string[] =>
  namesIn(certificate).filter((name) => isIP(name) === 0 && name !== 'localhost');

const refusalOf = (certificate: X509Certificate, code: string): string =>
  `the certificate for ${namesShown(nodeNamesIn(certificate))} is refused: ${faultOf(code)}`;
