/**
 * Signs a request with Google's variant of Signature Version 4, GOOG4-HMAC-SHA256. Cloud Storage accepts Amazon's
 * signature with the same HMAC keys, but that needs `x-amz-*` headers, which it rejects next to any `x-goog-*` header.
 * The AWS libraries cannot sign with other header names.
 */
import { createHmac, hash } from 'node:crypto';
import type { Credentials } from './credential-sources.ts';

const algorithm = 'GOOG4-HMAC-SHA256';
/** The hex SHA-256 of the body. A request that has this header needs Google's signature. */
export const googleContentHashHeader = 'x-goog-content-sha256';

interface UnsignedRequest {
  readonly method: string;
  /** Without a query. */
  readonly url: string;
  /** The names are in lower case, and include `googleContentHashHeader`. */
  readonly headers: Readonly<Record<string, string>>;
}

/** Returns the URL and the headers to send. */
export function signGoogleRequest(
  request: UnsignedRequest,
  { accessKeyId, secretAccessKey }: Credentials,
  region: string,
  nowMs: number,
): { readonly url: string; readonly headers: Headers } {
  const { origin, host, pathname } = new URL(request.url);
  // `encodeURIComponent` leaves these reserved characters alone, but a canonical request must not.
  const path = pathname.replaceAll(/[!'()*]/g, (character) => `%${character.charCodeAt(0).toString(16).toUpperCase()}`);
  const time = new Date(nowMs).toISOString().replaceAll(/[-:]|\.\d+/g, '');
  const headers = new Headers({ ...request.headers, 'x-goog-date': time });
  // `Headers` iterates in the order of the names.
  const signedHeaders = [...new Headers([...headers, ['host', host]])];
  const names = signedHeaders.map(([name]) => name).join(';');
  const canonicalRequest = [
    request.method,
    path,
    '',
    signedHeaders.map(([name, value]) => `${name}:${value}\n`).join(''),
    names,
    headers.get(googleContentHashHeader),
  ].join('\n');
  const scope = [time.slice(0, 8), region, 'storage', 'goog4_request'];
  const stringToSign = [algorithm, time, scope.join('/'), hash('sha256', canonicalRequest)].join('\n');
  let digest = Buffer.from(`GOOG4${secretAccessKey}`);
  for (const part of [...scope, stringToSign]) digest = createHmac('sha256', digest).update(part).digest();
  const credential = [accessKeyId, ...scope].join('/');
  headers.set(
    'authorization',
    `${algorithm} Credential=${credential}, SignedHeaders=${names}, Signature=${digest.toString('hex')}`,
  );
  return { url: origin + path, headers };
}
