/**
 * A directory with the certificate of this node (`tls.crt`), its key (`tls.key`), and the authorities that it trusts
 * (`ca.crt`). The files are read again every ten seconds. New ones are tried together before they replace the old ones.
 * If they are wrong, the old ones stay in force. Open connections go on in either case.
 */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createSecureContext, createServer, type SecureContext, type Server, type TlsOptions } from 'node:tls';
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import { dayMs } from '../../common/units.ts';
import { namesIn, namesShown, purposes } from '../certificates.ts';
import type { Clock } from '../clock.ts';
import { textOf } from '../file-text.ts';

const everyMs = 10_000;
/** The node warns this long before its certificate expires. */
const warnBeforeMs = 14 * dayMs;

export interface CertificateFilesOptions {
  /** The flag that names the directory, for messages. */
  readonly flag: string;
  readonly directory: string;
  /**
   * What `ca.crt` is for. `peers`: it must have signed the certificate of this node, too. `clients`: it must be there,
   * because Node.js would otherwise trust all public authorities. `nobody`: it is not read.
   */
  readonly trusts: 'peers' | 'clients' | 'nobody';
  /** With `peers`: the id of this node, which the certificate must name; null: it need not (`--peer-san`). */
  readonly node: string | null;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface Files {
  readonly cert: string;
  readonly key: string;
  readonly ca?: string;
}

export class CertificateFiles {
  readonly #options: CertificateFilesOptions;
  readonly #servers = new Set<Server>();
  #files: Files;
  #context: SecureContext;
  #failures = 0;
  /** What was wrong with the files at the last look, and what the log says about it; '' if nothing was. */
  #fault = '';
  #reported = '';
  #isWarned = false;
  #isClosed = false;
  #cancel: () => void = () => undefined;

  private constructor(options: CertificateFilesOptions, files: Files) {
    this.#options = options;
    this.#files = files;
    this.#context = contextOf(files, options);
  }

  /** Reads the files for the first time. Rejects with one sentence if they are wrong. */
  static async open(options: CertificateFilesOptions): Promise<CertificateFiles> {
    try {
      return new CertificateFiles(options, await readFiles(options));
    } catch (error) {
      throw new Error(
        `${options.flag}: ${toError(error).message}. \`quorate certificates create\` makes all files that a node needs.`,
        { cause: error },
      );
    }
  }

  /** What this node shows and trusts on a connection that it opens. */
  get context(): SecureContext {
    return this.#context;
  }

  /** When the certificate of this node expires, in ms since the Unix epoch. */
  get expiresMs(): number {
    return new X509Certificate(this.#files.cert).validToDate.getTime();
  }

  /** How many times new files were wrong. */
  get failures(): number {
    return this.#failures;
  }

  /**
   * A server that does not listen. It speaks TLS on the connections that its event `connection` gives it. It lets every
   * client through: a refused handshake would tell neither side the reason. So whoever uses it must look at the
   * `authorized` of each socket.
   */
  createServer(options: Pick<TlsOptions, 'ALPNProtocols' | 'handshakeTimeout'>): Server {
    const { trusts } = this.#options;
    const server = createServer({
      ...options,
      ...tlsOptionsOf(this.#files, this.#options),
      requestCert: trusts !== 'nobody',
      rejectUnauthorized: false,
    });
    this.#servers.add(server);
    return server;
  }

  /** Looks at the files now. `isAsked`: an operator asked for it, and wants to see in the log what came of it. */
  async look(isAsked = true): Promise<void> {
    const { flag, directory, logger } = this.#options;
    try {
      const files = await readFiles(this.#options);
      const isNew = JSON.stringify(files) !== JSON.stringify(this.#files);
      if (isNew) this.#use(files);
      this.#fault = this.#reported = '';
      if (isNew)
        logger.info({ directory }, `the certificates of ${flag} have changed: new connections use the new ones`);
      else if (isAsked) logger.info({ directory }, `the certificates of ${flag} have not changed`);
    } catch (error) {
      const { message } = toError(error);
      // Files are replaced one after the other. So they only count as wrong if they still are at the next look.
      const isLasting = isAsked || message === this.#fault;
      this.#fault = message;
      if (!isLasting || message === this.#reported) return;
      this.#reported = message;
      this.#failures += 1;
      logger.error(
        { directory },
        `the new certificates of ${flag} are wrong, so the old ones stay in force: ${message}`,
      );
    }
  }

  #use(files: Files): void {
    const { clock } = this.#options;
    const context = contextOf(files, this.#options);
    const isExpired = new X509Certificate(files.cert).validToDate.getTime() < clock.nowMs();
    if (isExpired && this.expiresMs > clock.nowMs()) throw new Error('tls.crt has expired');
    for (const server of this.#servers) server.setSecureContext(tlsOptionsOf(files, this.#options));
    this.#files = files;
    this.#context = context;
    this.#isWarned = false;
  }

  /** Looks at the files every ten seconds from now on, until `close`. */
  begin(): void {
    if (this.#isClosed) return;
    this.#warnOfExpiry();
    this.#cancel = this.#options.clock.after(everyMs, () => void this.look(false).then(() => this.begin()));
  }

  close(): void {
    this.#isClosed = true;
    this.#cancel();
  }

  #warnOfExpiry(): void {
    const { flag, clock, logger, directory } = this.#options;
    const { expiresMs } = this;
    if (this.#isWarned || expiresMs - clock.nowMs() > warnBeforeMs) return;
    this.#isWarned = true;
    const when = `${expiresMs < clock.nowMs() ? 'expired' : 'expires'} at ${new Date(expiresMs).toISOString()}`;
    logger.warn({ directory }, `the certificate of ${flag} ${when}: replace the files, and the node uses the new ones`);
  }
}

/** Reads the files and checks that they fit together. Throws an error that says which of them is wrong. */
async function readFiles({ directory, trusts, node }: CertificateFilesOptions): Promise<Files> {
  const text = (name: string): Promise<string> =>
    readFile(join(directory, name)).then(textOf, (error: unknown) => {
      const { code } = error as NodeJS.ErrnoException;
      throw new Error(`${join(directory, name)} ${code === 'ENOENT' ? 'is missing' : `cannot be read (${code})`}`);
    });
  const [cert, key] = await Promise.all([text('tls.crt'), text('tls.key')]);
  const chain = certificatesIn(cert, 'tls.crt');
  const privateKey = orThrow('tls.key is not a private key without a password, as PEM', () => createPrivateKey(key));
  if (chain[0]?.checkPrivateKey(privateKey) !== true) throw new Error('tls.key is not the key of tls.crt');
  if (trusts === 'nobody') return { cert, key };
  const ca = await text('ca.crt');
  const authorities = certificatesIn(ca, 'ca.crt');
  const fault = trusts === 'peers' ? faultForPeers(chain, authorities, node) : null;
  if (fault !== null) throw new Error(`${fault}, so the other nodes would refuse this one`);
  return { cert, key, ca };
}

/** Why other nodes would refuse this certificate, as far as this node can tell. */
function faultForPeers(
  chain: readonly X509Certificate[],
  authorities: readonly X509Certificate[],
  node: string | null,
): string | null {
  const [own, top] = [chain[0], chain.at(-1)];
  if (own === undefined || top === undefined) return 'tls.crt is empty';
  if (!authorities.some((one) => top.checkIssued(one) && top.verify(one.publicKey)))
    return 'ca.crt does not hold the authority that signed tls.crt';
  const names = namesIn(own);
  if (node !== null && !names.includes(node)) return `tls.crt does not name ${node}, but ${namesShown(names)}`;
  // Without an extended key usage, a certificate is for every purpose.
  return own.keyUsage !== undefined && !Object.values(purposes).every((purpose) => own.keyUsage.includes(purpose))
    ? 'tls.crt is not for servers and clients (its extended key usage)'
    : null;
}

function certificatesIn(text: string, name: string): X509Certificate[] {
  const found = text.match(/-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----/gs) ?? [''];
  return found.map((pem) => orThrow(`${name} is not a certificate as PEM`, () => new X509Certificate(pem)));
}

function orThrow<Value>(message: string, make: () => Value): Value {
  try {
    return make();
  } catch (error) {
    throw new Error(message, { cause: error });
  }
}

const tlsOptionsOf = (files: Files, { trusts }: CertificateFilesOptions): TlsOptions => ({
  ...files,
  minVersion: trusts === 'peers' ? 'TLSv1.3' : 'TLSv1.2',
});

const contextOf = (files: Files, options: CertificateFilesOptions): SecureContext =>
  createSecureContext(tlsOptionsOf(files, options));
