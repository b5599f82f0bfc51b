/**
 * `/ui/docs/`: serves the manual. Like the UI's own files, it holds no data of the cluster, so it needs neither
 * credentials nor a quorum. Most nodes never serve it, so each file is loaded on its first request. Only files that
 * were listed at startup are served, which bounds the cache and keeps requests inside the directory.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { FastifyInstance, FastifyReply } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import { builtManualUrl } from '../../common/program-files.ts';
import { publicRoute } from '../auth/authorizer.ts';
import { type BuiltFile, createBuiltFile, listBuiltFiles, sendBuiltFile } from './built-file.ts';

/** The names have no content hash, so a browser shows the previous manual for this long after an upgrade. */
const cacheControl = 'public, max-age=300';

export async function manualRoutes(
  server: FastifyInstance,
  // Tests override the directory.
  { manualFolder = fileURLToPath(builtManualUrl) }: { readonly manualFolder?: string },
): Promise<void> {
  const names = new Set(await listBuiltFiles(manualFolder));
  const cache = new Map<string, Promise<BuiltFile>>();

  const load = async (name: string): Promise<BuiltFile> => {
    const file =
      cache.get(name) ?? readFile(join(manualFolder, name)).then(async (bytes) => createBuiltFile(name, bytes));
    cache.set(name, file);
    return file.catch((error: unknown) => {
      cache.delete(name);
      throw error;
    });
  };

  const serve = async (reply: FastifyReply, path: string): Promise<FastifyReply> => {
    if (names.size === 0)
      throw new QuorateError(
        'no-such-path',
        'the manual has not been built: run `make install` in the Quorate source directory, then restart the node',
      );
    // The pages use relative links, which resolve only from their canonical URLs.
    const hasSlash = /^[^?]*\/(?:\?|$)/.test(reply.request.url);
    if (path === '')
      return hasSlash ? sendBuiltFile(reply, await load('index.html'), cacheControl) : reply.redirect('docs/');
    if (names.has(path) && !hasSlash) return sendBuiltFile(reply, await load(path), cacheControl);
    // Messages name a page as `holds.md` or `holds`.
    const page = `${/^([\w-]+)(?:\.md|\.html)?\/?$/.exec(path)?.[1] ?? ''}.html`;
    if (names.has(page)) return reply.redirect(hasSlash ? `../${page}` : page);
    throw new QuorateError('no-such-path', 'the manual has no such page: see /ui/docs/ for its contents');
  };

  server.get('/ui/docs', publicRoute, async (_request, reply) => serve(reply, ''));
  server.get<{ Params: { '*': string } }>('/ui/docs/*', publicRoute, async (request, reply) =>
    serve(reply, request.params['*']),
  );
}
