/**
 * `/ui/`: serves the web UI. Its files are loaded and compressed at startup, so a request needs neither disk access nor
 * compression. The UI uses the public API like any other client. A proxy may mount the node under a path prefix that
 * the node does not know, so all URLs sent to browsers are relative.
 */
import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import { builtUiUrl } from '../../common/program-files.ts';
import type { ServerOptions } from '../api-options.ts';
import { publicRoute } from '../auth/authorizer.ts';
import { createNoSuchPathError } from '../http/wrong-endpoint.ts';
import { type BuiltFile, createBuiltFile, listBuiltFiles, sendBuiltFile } from './built-file.ts';
import { manualRoutes } from './manual-routes.ts';

const builtUiDirectory = fileURLToPath(builtUiUrl);

/** Asset names contain a content hash. */
const immutableCacheControl = 'public, max-age=31536000, immutable';

/**
 * The relative path to the assets from a page at `/ui`, `/ui/map` and `/ui/trace/ID`. From deeper pages, it resolves to
 * a path such as `/ui/compare/assets/`, so assets are served under every path.
 */
const assetPrefixes = { mountPoint: './ui/', topLevel: './', nested: '../' } as const;

export async function uiRoutes(
  server: FastifyInstance,
  // Tests override `folder`, the directory of the built UI.
  options: Pick<ServerOptions, 'warnings' | 'ports' | 'signInRoutes'> & { readonly folder?: string },
): Promise<void> {
  const files = await readBuiltFiles(options.folder ?? builtUiDirectory);
  await server.register(manualRoutes, {});

  const pages = new Map(
    Object.entries(assetPrefixes).map(([depth, assetPrefix]) => [
      depth,
      buildIndexPage(files, assetPrefix, options.signInRoutes !== undefined),
    ]),
  );

  /** Every path that is not an asset is a client-side route, and gets the same page. */
  const servePath = async (
    reply: FastifyReply,
    { path, depth }: { readonly path: string; readonly depth: keyof typeof assetPrefixes },
  ): Promise<FastifyReply> => {
    const page = await pages.get(depth);
    if (page === undefined)
      throw new QuorateError(
        'no-such-path',
        'the web UI has not been built: run `make install` in the Quorate source directory, then restart the node',
      );
    const name = /(?:^|\/)assets\/.*$/.exec(path)?.[0].replace(/^\//, '');
    if (name === undefined) return sendBuiltFile(reply, page, 'no-cache');
    const file = files.get(name);
    // A page from an older version requests assets that no longer exist.
    if (file === undefined)
      throw new QuorateError(
        'no-such-path',
        'this asset belongs to a different version of the web UI: reload the page',
      );
    return sendBuiltFile(reply, file, immutableCacheControl);
  };
  server.get('/ui', publicRoute, async (request, reply) =>
    servePath(reply, { path: '', depth: endsWithSlash(request) ? 'topLevel' : 'mountPoint' }),
  );
  server.get<{ Params: { '*': string } }>('/ui/*', publicRoute, async (request, reply) => {
    const path = request.params['*'];
    return servePath(reply, { path, depth: path.includes('/') ? 'nested' : 'topLevel' });
  });

  server.get('/', publicRoute, async (request, reply) => {
    if (request.headers.accept?.includes('text/html') !== true) throw createNoSuchPathError(request, options);
    // A proxy also maps `/quorate`, without a trailing slash, to `/`. Only this header, which Traefik and others set,
    // reveals the prefix.
    const [, path = ''] = /^((?:\/[\w.~%:@-]+)+)\/?$/.exec(String(request.headers['x-forwarded-prefix'])) ?? [];
    return reply.redirect(path === '' ? 'ui/' : `${path}/ui/`);
  });

  /** Redirects Jaeger-style trace links. */
  server.get<{ Params: { traceId: string } }>('/trace/:traceId', publicRoute, async (request, reply) =>
    reply.redirect(`${endsWithSlash(request) ? '../' : ''}../ui/trace/${encodeURIComponent(request.params.traceId)}`),
  );
}

const endsWithSlash = ({ url }: FastifyRequest): boolean => url.replace(/\?.*/s, '').endsWith('/');

async function buildIndexPage(
  files: ReadonlyMap<string, BuiltFile>,
  assetPrefix: string,
  canSignIn: boolean,
): Promise<BuiltFile | undefined> {
  const page = files.get('index.html');
  if (page === undefined) return undefined;
  const html = page.uncompressedBytes.toString().replaceAll('"./assets/', `"${assetPrefix}assets/`);
  // This tag makes the page request the current user's session (ui/session.ts).
  const finalHtml = canSignIn ? html.replace('<script', '<meta name="quorate-sign-in" />\n    <script') : html;
  return createBuiltFile(page.name, Buffer.from(finalHtml));
}

async function readBuiltFiles(directory: string): Promise<ReadonlyMap<string, BuiltFile>> {
  const names = await listBuiltFiles(directory);
  const files = await Promise.all(
    names.map(async (name) => createBuiltFile(name, await readFile(join(directory, name)))),
  );
  return new Map(files.map((file) => [file.name, file]));
}
