/** Certificates for tests: good ones, and each kind of bad one. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { getCACertificates, setDefaultCACertificates } from 'node:tls';
import {
  createAuthority,
  issueCertificate,
  type KeyPair,
  type CertificateRequest,
} from '../../src/cli/commands/auth/certificate-authority.ts';

const hourMs = 3_600_000;
const inHours = (hours: number): Date => new Date(Date.now() + hours * hourMs);
const valid = { from: inHours(-48), to: inHours(24) };
export const expired = { from: inHours(-48), to: inHours(-24) };

export class TestAuthority {
  readonly #pair: KeyPair;

  private constructor(pair: KeyPair) {
    this.#pair = pair;
  }

  static async create(): Promise<TestAuthority> {
    return new TestAuthority(await createAuthority(valid));
  }

  /** The certificate of the authority, as PEM. */
  get certificate(): string {
    return this.#pair.certificate;
  }

  /** The certificate of node `id` at this machine, or one that differs from it as `request` says. */
  node(id: string, request: Partial<CertificateRequest> = {}): Promise<KeyPair> {
    const names = [id, 'localhost', '127.0.0.1', '::1'];
    return issueCertificate(this.#pair, { names, purposes: ['server', 'client'], validity: valid, ...request });
  }

  client(name: string, request: Partial<CertificateRequest> = {}): Promise<KeyPair> {
    return this.node(name, { names: [name], purposes: ['client'], ...request });
  }
}

/** Writes the files that `--tls` and `--peer-tls` take. */
export function writeCertificates(directory: string, { certificate, key }: KeyPair, trusted: string): void {
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, 'ca.crt'), trusted);
  writeFileSync(join(directory, 'tls.key'), key);
  writeFileSync(join(directory, 'tls.crt'), certificate);
}

/** Makes this process trust these authorities, also in `fetch`, which has no setting for it. */
export const trustForTests = (...authorities: readonly TestAuthority[]): void =>
  setDefaultCACertificates([...getCACertificates('bundled'), ...authorities.map(({ certificate }) => certificate)]);
