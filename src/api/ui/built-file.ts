/** A static file of the web UI or the manual, held in memory both as it is and compressed. */
import { readdir } from 'node:fs/promises';
import { extname, join, relative, sep } from 'node:path';
import { promisify } from 'node:util';
import { constants, gzip } from 'node:zlib';
import type { FastifyReply } from 'fastify';
import { negotiateCoding } from '../http/compression.ts';
import { getContentSecurityPolicy } from './security-policy.ts';

export interface BuiltFile {
  /** The path relative to the directory of the build. */
  readonly name: string;
  readonly uncompressedBytes: Buffer;
  readonly gzippedBytes: Buffer;
}

/** Other files, such as the manifests that the manual links to, are plain text. */
const contentTypes: Readonly<Record<string, string>> = {
  '.css': 'text/css; charset=utf-8',
  '.html': 'text/html; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.json': 'application/json; charset=utf-8',
  '.png': 'image/png',
  '.svg': 'image/svg+xml',
};

const compress = promisify(gzip);

export const createBuiltFile = async (name: string, uncompressedBytes: Buffer): Promise<BuiltFile> => ({
  name,
  uncompressedBytes,
  gzippedBytes: await compress(uncompressedBytes, { level: constants.Z_BEST_COMPRESSION }),
});

/** Returns the paths of all files, relative to `directory`. Empty if it has not been built. */
export async function listBuiltFiles(directory: string): Promise<string[]> {
  const entries = await readdir(directory, { recursive: true, withFileTypes: true }).catch(() => []);
  return entries
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => relative(directory, join(parentPath, name)).split(sep).join('/'));
}

export function sendBuiltFile(reply: FastifyReply, file: BuiltFile, cacheControl: string): FastifyReply {
  const { headers, query } = reply.request;
  void reply.type(contentTypes[extname(file.name)] ?? 'text/plain; charset=utf-8').headers({
    'x-content-type-options': 'nosniff',
    'referrer-policy': 'same-origin',
    vary: 'accept-encoding',
    'content-security-policy': getContentSecurityPolicy(file.name, query as object),
    'cache-control': cacheControl,
  });
  if (negotiateCoding(headers['accept-encoding'], ['gzip']) === null) return reply.send(file.uncompressedBytes);
  return reply.header('content-encoding', 'gzip').send(file.gzippedBytes);
}
