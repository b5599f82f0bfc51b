/** Extracts the identity from a peer's TLS certificate, and explains why a certificate is rejected. */
import type { X509Certificate } from 'node:crypto';

/**
 * Matches one `type:value` pair. Node.js JSON-encodes a value that contains a comma or a quote, so one name cannot
 * inject another.
 */
const altNamePattern = /(?:^|, )([A-Za-z ]+):("(?:[^"\\]|\\.)*"|[^",]*)(?=, |$)/gy;
/** A name of any other type, such as an email address, must not be mistaken for a host name. */
const acceptedNameKinds = new Set(['DNS', 'URI', 'IP Address']);

/**
 * Returns the DNS names, URIs and IP addresses without their type prefixes, for example `otel.mesh` or
 * `spiffe://mesh/otel`.
 */
export function listSubjectAltNames({ subjectAltName = '' }: Pick<X509Certificate, 'subjectAltName'>): string[] {
  return [...subjectAltName.matchAll(altNamePattern)].flatMap(([, kind = '', value = '']) => {
    if (!acceptedNameKinds.has(kind)) return [];
    return [value.startsWith('"') ? (JSON.parse(value) as string) : value];
  });
}

/** Extended key usage OIDs. Nodes need both, because they accept connections as well as open them. */
export const keyUsageOids = { server: '1.3.6.1.5.5.7.3.1', client: '1.3.6.1.5.5.7.3.2' } as const;

/** Descriptions of certificate verification errors, by OpenSSL error code. */
const verificationErrors: Readonly<Record<string, string>> = {
  CERT_HAS_EXPIRED: 'it has expired',
  CERT_NOT_YET_VALID: 'it is not yet valid (check the clocks on both machines)',
  INVALID_PURPOSE: 'its extended key usage does not allow this purpose',
  CERT_SIGNATURE_FAILURE: 'its signature is invalid',
};
/**
 * The description for all other codes. A chain that does not end at a trusted root yields one of many codes, depending
 * on which certificates the peer sent.
 */
const untrustedIssuerMessage = 'it is not signed by a trusted CA';

/** Returns a clause that completes the message `the certificate was rejected: ...`. */
export const describeCertificateError = (code: string): string => verificationErrors[code] ?? untrustedIssuerMessage;

/**
 * Truncates and sanitizes names for a message. An untrusted certificate may have hundreds of them, or contain terminal
 * control characters.
 */
export const formatCertificateNames = (names: readonly string[]): string => {
  const sanitized = names.slice(0, 5).join(', ').slice(0, 200).replaceAll(/\p{C}/gu, '?');
  return `${sanitized || '(no name)'}${names.length > 5 ? ', ...' : ''}`;
};
