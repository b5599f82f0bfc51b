/**
 * The certificates for outbound HTTPS requests. Private CAs are trusted in addition to the public ones. The files are
 * read for each request, so they need no watcher. If they become invalid, the previous ones stay in use.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { createSecureContext, getCACertificates, type SecureContext } from 'node:tls';
import { toError } from '../../common/errors.ts';
import type { Logger } from '../../common/logger.ts';
import { decodePemFile } from '../text-file.ts';
import { parseCertificates, parseKeyPair, validateForPeers } from './certificate-files.ts';

interface OutboundFiles {
  readonly ca?: string;
  readonly identity?: { readonly cert: string; readonly key: string };
}

export interface OutboundTlsOptions {
  /** `--outbound-tls`. */
  readonly directory: string | null;
  /** `--tls`, for servers that may belong to this cluster. Its client certificate takes precedence. */
  readonly nodeDirectory: string | null;
  readonly logger: Logger;
}

export class OutboundTls {
  readonly #options: OutboundTlsOptions;
  #files: readonly OutboundFiles[] = [];
  #context: SecureContext | null = null;
  #lastError = '';

  constructor(options: OutboundTlsOptions) {
    this.#options = options;
  }

  /** Rejects with a message for the operator if the files are invalid. */
  async load(): Promise<void> {
    const { directory, nodeDirectory } = this.#options;
    const files = [
      nodeDirectory === null ? {} : await readNodeFiles(nodeDirectory),
      directory === null ? {} : await readOutboundFiles(directory),
    ];
    if (JSON.stringify(files) === JSON.stringify(this.#files)) return;
    const authorities = files.flatMap(({ ca }) => ca ?? []);
    const [identity] = files.flatMap((file) => file.identity ?? []);
    this.#context =
      authorities.length === 0 && identity === undefined
        ? null
        : createSecureContext({ ...identity, ca: [...getCACertificates(), ...authorities] });
    this.#files = files;
  }

  /** Resolves with the same object until the files change, and with null if the defaults apply. */
  async getContext(): Promise<SecureContext | null> {
    const { directory, logger } = this.#options;
    try {
      await this.load();
      this.#lastError = '';
    } catch (thrown) {
      const { message: error } = toError(thrown);
      if (error !== this.#lastError)
        logger.error({ directory, error }, 'failed to reload the --outbound-tls files; keeping the previous ones');
      this.#lastError = error;
    }
    return this.#context;
  }
}

const readOptionalFile = (path: string): Promise<string | undefined> =>
  readFile(path).then(
    (bytes) => decodePemFile(bytes, path),
    (error: unknown) => {
      const { code } = error as NodeJS.ErrnoException;
      if (code === 'ENOENT') return undefined;
      throw new Error(`${path} cannot be read (${code})`);
    },
  );

const readPemFiles = (directory: string): Promise<(string | undefined)[]> =>
  Promise.all(['ca.crt', 'tls.crt', 'tls.key'].map((name) => readOptionalFile(join(directory, name))));

async function readOutboundFiles(directory: string): Promise<OutboundFiles> {
  const [ca, cert, key] = await readPemFiles(directory);
  if (ca !== undefined) parseCertificates(ca, 'ca.crt');
  if (cert !== undefined && key !== undefined) {
    parseKeyPair(cert, key);
    return { ...(ca !== undefined && { ca }), identity: { cert, key } };
  }
  if (cert !== undefined || key !== undefined) throw new Error('a client certificate needs both tls.crt and tls.key');
  if (ca === undefined) throw new Error(`${directory} contains neither ca.crt nor tls.crt`);
  return { ca };
}

/**
 * A server's `ca.crt` is optional, so an unusable one is ignored. The certificate is presented only if that CA issued it
 * for clients too, because a gateway rejects an invalid certificate even if it requires none.
 */
async function readNodeFiles(directory: string): Promise<OutboundFiles> {
  try {
    const [ca = '', cert = '', key = ''] = await readPemFiles(directory);
    const authorities = parseCertificates(ca, 'ca.crt');
    const isClientCertificate = validateForPeers(parseKeyPair(cert, key), authorities, null) === null;
    return { ca, ...(isClientCertificate && { identity: { cert, key } }) };
  } catch {
    return {};
  }
}
