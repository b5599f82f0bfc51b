/**
 * What the XML API of Cloud Storage requires of a request with HMAC keys: one family of extension headers, with the
 * signature that belongs to it. Google's signature is verified as the service does, from the request as it arrived.
 */
import { createHmac, hash } from 'node:crypto';
import type { IncomingMessage } from 'node:http';

/** Returns the status and the code of the error, or null for a valid request. */
export function checkCloudStorageRequest(
  { method, url = '', headers }: Pick<IncomingMessage, 'method' | 'url' | 'headers'>,
  body: Buffer,
): readonly [status: number, code: string] | null {
  const selectNames = (prefix: string): string[] => Object.keys(headers).filter((name) => name.startsWith(prefix));
  const googleNames = selectNames('x-goog-');
  if (googleNames.length > 0 && selectNames('x-amz-').length > 0) return [400, 'ExcessHeaderValues'];
  const { authorization = '' } = headers;
  if (googleNames.length === 0 && authorization.startsWith('AWS4-HMAC-SHA256 ')) return null;
  if (!/^\d+$/.test(String(headers['x-goog-if-generation-match'] ?? 0))) return [400, 'InvalidArgument'];
  const [, scope = '', names = '', signature] =
    /^GOOG4-HMAC-SHA256 Credential=key\/(\d{8}\/[\w-]+\/storage\/goog4_request), ?SignedHeaders=(\S+), ?Signature=(\w+)$/.exec(
      authorization,
    ) ?? [];
  const signedNames = names.split(';').toSorted();
  if (!['host', 'x-goog-date', ...googleNames].every((name) => signedNames.includes(name)))
    return [400, 'MalformedSecurityHeader'];
  const [path = '', query = ''] = url.split('?');
  const canonicalRequest = [
    method,
    path.replaceAll(/[^\w%./~-]/g, (character) => `%${Buffer.from(character).toString('hex').toUpperCase()}`),
    query,
    ...signedNames.map((name) => `${name}:${String(headers[name])}`),
    '',
    signedNames.join(';'),
    hash('sha256', body),
  ].join('\n');
  const text = `GOOG4-HMAC-SHA256\n${String(headers['x-goog-date'])}\n${scope}\n${hash('sha256', canonicalRequest)}`;
  const key = scope
    .split('/')
    .reduce((previous, part) => createHmac('sha256', previous).update(part).digest(), Buffer.from('GOOG4secret'));
  return createHmac('sha256', key).update(text).digest('hex') === signature ? null : [403, 'SignatureDoesNotMatch'];
}
