/**
 * Loads a directory with this node's certificate (`tls.crt`), its key (`tls.key`) and its trusted CAs (`ca.crt`), and
 * reloads it every ten seconds. New files are validated together before they take effect. If they are invalid, the old
 * ones stay in use. Open connections are unaffected in either case.
 */
import { createPrivateKey, X509Certificate } from 'node:crypto';
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createSecureContext, createServer, type SecureContext, type Server, type TlsOptions } from 'node:tls';
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import { dayMs } from '../../common/units.ts';
import { listSubjectAltNames, formatCertificateNames, keyUsageOids } from '../certificates.ts';
import type { Clock } from '../clock.ts';
import { decodePemFile } from '../text-file.ts';

const reloadIntervalMs = 10_000;
/** How long before its certificate expires the node logs a warning. */
const expiryWarningMs = 14 * dayMs;

export interface CertificateFilesOptions {
  /** The flag that specifies the directory, for messages. */
  readonly flag: string;
  readonly directory: string;
  /**
   * Whose certificates `ca.crt` verifies. With `peers`, it must also have signed this node's certificate. With
   * `clients`, it must exist, because Node.js would otherwise trust all public CAs. With `nobody`, it is not read.
   */
  readonly trustMode: 'peers' | 'clients' | 'nobody';
  /** With `peers`, the node ID that the certificate must name, or null if it need not name one (`--peer-san`). */
  readonly node: string | null;
  readonly clock: Clock;
  readonly logger: Logger;
}

interface PemFiles {
  readonly cert: string;
  readonly key: string;
  readonly ca?: string;
}

export class CertificateFiles {
  readonly #options: CertificateFilesOptions;
  readonly #servers = new Set<Server>();
  #files: PemFiles;
  #context: SecureContext;
  #failureCount = 0;
  /** The error of the last reload and the last error that was logged. Empty if there was none. */
  #lastError = '';
  #lastLoggedError = '';
  #hasWarnedOfExpiry = false;
  #isClosed = false;
  #cancelTimer: () => void = () => undefined;

  private constructor(options: CertificateFilesOptions, files: PemFiles) {
    this.#options = options;
    this.#files = files;
    this.#context = createContext(files, options);
  }

  /** Loads the files. Rejects with a message for the operator if they are invalid. */
  static async open(options: CertificateFilesOptions): Promise<CertificateFiles> {
    try {
      return new CertificateFiles(options, await readFiles(options));
    } catch (error) {
      throw new Error(
        `${options.flag}: ${toError(error).message}. Run \`quorate certificates create\` to generate the required files.`,
        { cause: error },
      );
    }
  }

  /** The TLS context for outbound connections. */
  get context(): SecureContext {
    return this.#context;
  }

  /** When the certificate of this node expires, in ms since the Unix epoch. */
  get expiresAtMs(): number {
    return new X509Certificate(this.#files.cert).validToDate.getTime();
  }

  /** The number of failed reloads. */
  get failureCount(): number {
    return this.#failureCount;
  }

  /**
   * Creates a TLS server that does not listen, but handles the sockets emitted to its `connection` event. It accepts
   * every client, because a failed handshake would not report the reason to either side. The caller must check
   * `authorized` on each socket.
   */
  createServer(options: Pick<TlsOptions, 'ALPNProtocols' | 'handshakeTimeout'>): Server {
    const { trustMode } = this.#options;
    const server = createServer({
      ...options,
      ...toTlsOptions(this.#files, this.#options),
      requestCert: trustMode !== 'nobody',
      rejectUnauthorized: false,
    });
    this.#servers.add(server);
    return server;
  }

  /** Reloads the files. `isManual` means that an operator requested the reload, so the outcome is always logged. */
  async reload(isManual = true): Promise<void> {
    const { flag, directory, logger } = this.#options;
    try {
      const files = await readFiles(this.#options);
      const hasChanged = JSON.stringify(files) !== JSON.stringify(this.#files);
      if (hasChanged) this.#install(files);
      this.#lastError = this.#lastLoggedError = '';
      if (hasChanged) logger.info({ directory }, `reloaded the ${flag} certificates`);
      else if (isManual) logger.info({ directory }, `the ${flag} certificates are unchanged`);
    } catch (error) {
      const { message } = toError(error);
      // The files are not replaced atomically, so report an error only if it persists until the next reload.
      const isPersistent = isManual || message === this.#lastError;
      this.#lastError = message;
      if (!isPersistent || message === this.#lastLoggedError) return;
      this.#lastLoggedError = message;
      this.#failureCount += 1;
      logger.error({ directory }, `failed to reload the ${flag} certificates; keeping the previous ones: ${message}`);
    }
  }

  #install(files: PemFiles): void {
    const { clock } = this.#options;
    const context = createContext(files, this.#options);
    const isExpired = new X509Certificate(files.cert).validToDate.getTime() < clock.nowMs();
    if (isExpired && this.expiresAtMs > clock.nowMs()) throw new Error('tls.crt has expired');
    for (const server of this.#servers) server.setSecureContext(toTlsOptions(files, this.#options));
    this.#files = files;
    this.#context = context;
    this.#hasWarnedOfExpiry = false;
  }

  /** Reloads the files every ten seconds until `close` is called. */
  startWatching(): void {
    if (this.#isClosed) return;
    this.#warnOfExpiry();
    this.#cancelTimer = this.#options.clock.after(
      reloadIntervalMs,
      () => void this.reload(false).then(() => this.startWatching()),
    );
  }

  close(): void {
    this.#isClosed = true;
    this.#cancelTimer();
  }

  #warnOfExpiry(): void {
    const { flag, clock, logger, directory } = this.#options;
    const { expiresAtMs: expiresMs } = this;
    if (this.#hasWarnedOfExpiry || expiresMs - clock.nowMs() > expiryWarningMs) return;
    this.#hasWarnedOfExpiry = true;
    const expiryPhrase = `${expiresMs < clock.nowMs() ? 'expired' : 'expires'} at ${new Date(expiresMs).toISOString()}`;
    logger.warn(
      { directory },
      `the ${flag} certificate ${expiryPhrase}; replace its files, which are reloaded automatically`,
    );
  }
}

/** Reads the files and checks that they are consistent. Throws an error that names the invalid file. */
async function readFiles({ directory, trustMode, node }: CertificateFilesOptions): Promise<PemFiles> {
  const readPem = (name: string): Promise<string> =>
    readFile(join(directory, name)).then(
      (bytes) => decodePemFile(bytes, join(directory, name)),
      (error: unknown) => {
        const { code } = error as NodeJS.ErrnoException;
        throw new Error(`${join(directory, name)} ${code === 'ENOENT' ? 'is missing' : `cannot be read (${code})`}`);
      },
    );
  const [cert, key] = await Promise.all([readPem('tls.crt'), readPem('tls.key')]);
  const chain = parseKeyPair(cert, key);
  if (trustMode === 'nobody') return { cert, key };
  const ca = await readPem('ca.crt');
  const authorities = parseCertificates(ca, 'ca.crt');
  const problem = trustMode === 'peers' ? validateForPeers(chain, authorities, node) : null;
  if (problem !== null) throw new Error(`${problem}, so other nodes would reject this node`);
  return { cert, key, ca };
}

/** Returns the chain in `tls.crt`. Throws an error that names the invalid file. */
export function parseKeyPair(cert: string, key: string): X509Certificate[] {
  const chain = parseCertificates(cert, 'tls.crt');
  const privateKey = withErrorMessage('tls.key is not an unencrypted PEM private key', () => createPrivateKey(key));
  if (chain[0]?.checkPrivateKey(privateKey) !== true) throw new Error('tls.key does not match tls.crt');
  return chain;
}

/** Returns the reason why peers would reject this certificate, or null if it passes all local checks. */
export function validateForPeers(
  chain: readonly X509Certificate[],
  authorities: readonly X509Certificate[],
  node: string | null,
): string | null {
  const [leafCertificate, topmostCertificate] = [chain[0], chain.at(-1)];
  if (leafCertificate === undefined || topmostCertificate === undefined) return 'tls.crt is empty';
  const isIssuer = (authority: X509Certificate): boolean =>
    topmostCertificate.checkIssued(authority) && topmostCertificate.verify(authority.publicKey);
  if (!authorities.some(isIssuer)) return 'ca.crt does not contain the CA that signed tls.crt';
  const names = listSubjectAltNames(leafCertificate);
  if (node !== null && !names.includes(node))
    return `tls.crt is valid for ${formatCertificateNames(names)}, not ${node}`;
  // A certificate without an extended key usage is valid for every purpose.
  return leafCertificate.keyUsage !== undefined &&
    !Object.values(keyUsageOids).every((purpose) => leafCertificate.keyUsage.includes(purpose))
    ? 'the extended key usage of tls.crt does not allow both server and client authentication'
    : null;
}

export function parseCertificates(text: string, name: string): X509Certificate[] {
  const pemBlocks = text.match(/-----BEGIN CERTIFICATE-----.*?-----END CERTIFICATE-----/gs) ?? [''];
  return pemBlocks.map((pem) => withErrorMessage(`${name} is not a PEM certificate`, () => new X509Certificate(pem)));
}

function withErrorMessage<Value>(message: string, create: () => Value): Value {
  try {
    return create();
  } catch (error) {
    throw new Error(message, { cause: error });
  }
}

const toTlsOptions = (files: PemFiles, { trustMode }: CertificateFilesOptions): TlsOptions => ({
  ...files,
  minVersion: trustMode === 'peers' ? 'TLSv1.3' : 'TLSv1.2',
});

const createContext = (files: PemFiles, options: CertificateFilesOptions): SecureContext =>
  createSecureContext(toTlsOptions(files, options));
