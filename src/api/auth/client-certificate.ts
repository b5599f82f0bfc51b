/** Mutual TLS (`--client-certificates`): the identity that a client established during the TLS handshake. */
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { QuorateError } from '../../common/errors.ts';
import { describeCertificateError, listSubjectAltNames, formatCertificateNames } from '../../platform/certificates.ts';
import type { ApiOptions } from '../api-options.ts';
import type { Authorizer } from './authorizer.ts';

interface CertificateIdentity {
  readonly isPresented: boolean;
  /** Empty unless the certificate is valid. */
  readonly names: readonly string[];
  /** Why the certificate is invalid. Null if it is valid or absent. */
  readonly error: string | null;
}

const noCertificate: CertificateIdentity = { isPresented: false, names: [], error: null };
/** The identity is cached per connection, because one connection may carry millions of requests. */
const identityCache = new WeakMap<Socket, CertificateIdentity>();

function getCertificateIdentity(socket: Socket | undefined): CertificateIdentity {
  if (!(socket instanceof TLSSocket)) return noCertificate;
  const cached = identityCache.get(socket);
  if (cached !== undefined) return cached;
  const certificate = socket.getPeerX509Certificate();
  const names = certificate === undefined ? [] : listSubjectAltNames(certificate);
  const invalidMessage = `invalid client certificate for ${formatCertificateNames(names)}: ${describeCertificateError(String(socket.authorizationError))}`;
  const identity =
    certificate === undefined
      ? noCertificate
      : { isPresented: true, names: socket.authorized ? names : [], error: socket.authorized ? null : invalidMessage };
  identityCache.set(socket, identity);
  return identity;
}

/**
 * Returns the DNS names, URIs and IP addresses in a client's certificate, for example `otel.mesh`. Empty if the
 * connection has no TLS, or the certificate is absent or invalid.
 */
export const getVerifiedNames = (socket: Socket | undefined): readonly string[] => getCertificateIdentity(socket).names;

export interface ClientCertificateOptions extends Pick<ApiOptions, 'warnings'> {
  /** With `optional`, clients without a certificate are accepted too. An invalid certificate is always rejected. */
  readonly mode: 'none' | 'optional' | 'required';
}

/** Wraps `authorizer` with a check of the client certificate. Public routes, such as health probes, are exempt. */
export function withClientCertificateCheck(
  authorizer: Authorizer,
  { mode, warnings }: ClientCertificateOptions,
): Authorizer {
  if (mode === 'none') return authorizer;
  return {
    authorize: (request, role) => {
      if (role === 'open') return authorizer.authorize(request, role);
      const { isPresented, error } = getCertificateIdentity(request.socket);
      const isMissing = mode === 'required' && !isPresented;
      if (error === null && !isMissing) return authorizer.authorize(request, role);
      const message = error ?? 'a client certificate is required: configure the client with a certificate and key';
      warnings.warn(request.socket?.remoteAddress ?? '', `rejected client: ${error ?? 'no client certificate'}`);
      throw new QuorateError('unauthenticated', message);
    },
  };
}
