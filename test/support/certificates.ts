/** Issues valid and deliberately invalid certificates for tests. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { getCACertificates, setDefaultCACertificates } from 'node:tls';
import {
  createAuthority,
  issueCertificate,
  type CertificateWithKey,
  type CertificateRequest,
} from '../../src/cli/commands/auth/certificate-authority.ts';

const hourMs = 3_600_000;
const hoursFromNow = (hours: number): Date => new Date(Date.now() + hours * hourMs);
const currentValidity = { notBefore: hoursFromNow(-48), notAfter: hoursFromNow(24) };
export const expiredValidity = { notBefore: hoursFromNow(-48), notAfter: hoursFromNow(-24) };

export class TestAuthority {
  readonly #keyPair: CertificateWithKey;

  private constructor(keyPair: CertificateWithKey) {
    this.#keyPair = keyPair;
  }

  static async create(): Promise<TestAuthority> {
    return new TestAuthority(await createAuthority(currentValidity));
  }

  /** The CA certificate, in PEM format. */
  get certificate(): string {
    return this.#keyPair.certificate;
  }

  /** Issues a certificate for node `id` on the loopback interface. `request` overrides the defaults. */
  issueNodeCertificate(id: string, request: Partial<CertificateRequest> = {}): Promise<CertificateWithKey> {
    const names = [id, 'localhost', '127.0.0.1', '::1'];
    return issueCertificate(this.#keyPair, {
      names,
      purposes: ['server', 'client'],
      validity: currentValidity,
      ...request,
    });
  }

  issueClientCertificate(name: string, request: Partial<CertificateRequest> = {}): Promise<CertificateWithKey> {
    return this.issueNodeCertificate(name, { names: [name], purposes: ['client'], ...request });
  }
}

/** Writes the certificate directory for `--tls` or `--peer-tls`. */
export function writeCertificates(
  directory: string,
  { certificate, key }: CertificateWithKey,
  caCertificate: string,
): void {
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, 'ca.crt'), caCertificate);
  writeFileSync(join(directory, 'tls.key'), key);
  writeFileSync(join(directory, 'tls.crt'), certificate);
}

/** Adds the authorities to the process-wide trust store, because `fetch` has no option for a custom CA. */
export const trustAuthorities = (...authorities: readonly TestAuthority[]): void =>
  setDefaultCACertificates([...getCACertificates('bundled'), ...authorities.map(({ certificate }) => certificate)]);
