/** What a client has proved by its certificate when its connection began (`--client-certificates`). */
import type { Socket } from 'node:net';
import { TLSSocket } from 'node:tls';
import { QuorateError } from '../../common/errors.ts';
import { faultOf, namesIn, namesShown } from '../../platform/certificates.ts';
import type { ApiOptions } from '../api-options.ts';
import type { Authorizer } from './door.ts';

interface Proven {
  /** Whether the client showed a certificate. */
  readonly isShown: boolean;
  /** Empty unless the certificate is valid. */
  readonly names: readonly string[];
  /** Why the certificate is refused; null if it is valid, or there is none. */
  readonly fault: string | null;
}

const nothing: Proven = { isShown: false, names: [], fault: null };
/** A certificate holds for its whole connection, which may carry millions of requests. */
const known = new WeakMap<Socket, Proven>();

function provenBy(socket: Socket | undefined): Proven {
  if (!(socket instanceof TLSSocket)) return nothing;
  const before = known.get(socket);
  if (before !== undefined) return before;
  const certificate = socket.getPeerX509Certificate();
  const names = certificate === undefined ? [] : namesIn(certificate);
  const refusal = `the certificate for ${namesShown(names)} is refused: ${faultOf(String(socket.authorizationError))}`;
  const proven =
    certificate === undefined
      ? nothing
      : { isShown: true, names: socket.authorized ? names : [], fault: socket.authorized ? null : refusal };
  known.set(socket, proven);
  return proven;
}

/**
 * The names in the valid certificate of a client: DNS names, URIs and IP addresses, for example `otel.mesh`. Empty if
 * the client has none, if its certificate is not valid, or if the connection has no TLS.
 */
export const provenNames = (socket: Socket | undefined): readonly string[] => provenBy(socket).names;

export interface ProofOptions extends Pick<ApiOptions, 'warnings'> {
  /** `optional`: clients without a certificate may pass, too. A wrong certificate is always refused. */
  readonly asks: 'none' | 'optional' | 'required';
}

/** Puts the check of certificates in front of `door`. Everybody still gets the `open` routes, for example a probe. */
export function clientsMustProve(door: Authorizer, { asks, warnings }: ProofOptions): Authorizer {
  if (asks === 'none') return door;
  return {
    enter: (request, role) => {
      if (role === 'open') return door.enter(request, role);
      const { isShown, fault } = provenBy(request.socket);
      const isMissing = asks === 'required' && !isShown;
      if (fault === null && !isMissing) return door.enter(request, role);
      const message = fault ?? 'this node takes only clients with a certificate: give this client one, and its key';
      warnings.warn(request.socket?.remoteAddress ?? '', `a client was refused: ${fault ?? 'it has no certificate'}`);
      throw new QuorateError('unauthenticated', message);
    },
  };
}
