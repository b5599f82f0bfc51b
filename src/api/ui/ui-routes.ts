/**
 * `/ui/`: the web UI. Its files are in memory from the start of the node, so a page costs the node no disk access and no
 * compression. The UI reads from the public API like any other client. A proxy may serve the node below any path, which the node
 * does not know. So all addresses in what it sends to browsers are relative.
 */
import { fileURLToPath } from 'node:url';
import type { FastifyInstance, FastifyReply, FastifyRequest } from 'fastify';
import { QuorateError } from '../../common/errors.ts';
import { builtUi } from '../../common/program-files.ts';
import type { ServerOptions } from '../api-options.ts';
import { negotiateCoding } from '../http/compression.ts';
import { noSuchPathError } from '../http/wrong-endpoint.ts';
import { policyFor } from './security-policy.ts';
import { readdir, readFile } from 'node:fs/promises';
import { extname, join, relative, sep } from 'node:path';
import { promisify } from 'node:util';
import { constants, gzip } from 'node:zlib';

const builtFolder = fileURLToPath(builtUi);

const commonHeaders = {
  'x-content-type-options': 'nosniff',
  'referrer-policy': 'same-origin',
  vary: 'accept-encoding',
};
/** The names of these files change with their content. */
const keptForEver = 'public, max-age=31536000, immutable';

const open = { config: { role: 'open' } } as const;

/**
 * The folder of the files, as seen from a page at `/ui`, `/ui/map` and `/ui/trace/ID`. Further down, the way ends too early: at
 * `/ui/compare/assets/`, for example. So these files are found below every path.
 */
const waysToFiles = { beside: './ui/', inside: './', below: '../' } as const;

export async function uiRoutes(
  server: FastifyInstance,
  options: Pick<ServerOptions, 'warnings' | 'ports' | 'signInRoutes'> & { readonly folder?: string },
): Promise<void> {
  const files = await readBuiltFiles(options.folder ?? builtFolder);

  const send = (
    { headers, query }: FastifyRequest,
    reply: FastifyReply,
    { name, file, keep }: { readonly name: string; readonly file: BuiltFile; readonly keep: string },
  ): FastifyReply => {
    const policy = policyFor(name, query as object);
    void reply.headers({ ...commonHeaders, 'content-security-policy': policy, 'cache-control': keep }).type(file.type);
    if (negotiateCoding(headers['accept-encoding'], ['gzip']) === null) return reply.send(file.plain);
    return reply.header('content-encoding', 'gzip').send(file.gzipped);
  };

  const pages = new Map(
    Object.entries(waysToFiles).map(([place, way]) => [
      place,
      pageWith(files, way, options.signInRoutes !== undefined),
    ]),
  );

  /** Every path that is no file is a place within the UI, and shows the same page. */
  const answer = async (
    request: FastifyRequest,
    reply: FastifyReply,
    { path, place }: { readonly path: string; readonly place: keyof typeof waysToFiles },
  ): Promise<FastifyReply> => {
    const page = await pages.get(place);
    if (page === undefined)
      throw new QuorateError(
        'no-such-path',
        'the web UI is not built on this node: run `make install` in the folder of Quorate, and restart the node',
      );
    const name = /(?:^|\/)assets\/.*$/.exec(path)?.[0].replace(/^\//, '');
    if (name === undefined) return send(request, reply, { name: 'index.html', file: page, keep: 'no-cache' });
    const file = files.get(name);
    // A page of an older version asks for files that are gone.
    if (file === undefined)
      throw new QuorateError('no-such-path', 'this file belongs to another version: reload the page');
    return send(request, reply, { name, file, keep: keptForEver });
  };
  server.get('/ui', open, async (request, reply) =>
    answer(request, reply, { path: '', place: endsWithSlash(request) ? 'inside' : 'beside' }),
  );
  server.get<{ Params: { '*': string } }>('/ui/*', open, async (request, reply) => {
    const path = request.params['*'];
    return answer(request, reply, { path, place: path.includes('/') ? 'below' : 'inside' });
  });

  server.get('/', open, async (request, reply) => {
    if (request.headers.accept?.includes('text/html') !== true) throw noSuchPathError(request, options);
    // `/quorate` without a slash becomes `/` here, too, and only this header of Traefik and others tells.
    const [, path = ''] = /^((?:\/[\w.~%:@-]+)+)\/?$/.exec(String(request.headers['x-forwarded-prefix'])) ?? [];
    return reply.redirect(path === '' ? 'ui/' : `${path}/ui/`);
  });

  /** Links that were made for Jaeger. */
  server.get<{ Params: { traceId: string } }>('/trace/:traceId', open, async (request, reply) =>
    reply.redirect(`${endsWithSlash(request) ? '../' : ''}../ui/trace/${encodeURIComponent(request.params.traceId)}`),
  );
}

const endsWithSlash = ({ url }: FastifyRequest): boolean => url.replace(/\?.*/s, '').endsWith('/');

async function pageWith(
  files: ReadonlyMap<string, BuiltFile>,
  way: string,
  canSignIn: boolean,
): Promise<BuiltFile | undefined> {
  const page = files.get('index.html');
  if (page === undefined) return undefined;
  const text = page.plain.toString().replaceAll('"./assets/', `"${way}assets/`);
  // The page then asks who its reader is (ui/session.ts).
  const told = canSignIn ? text.replace('<script', '<meta name="quorate-sign-in" />\n    <script') : text;
  return builtFile(page.type, Buffer.from(told));
}

interface BuiltFile {
  readonly type: string;
  readonly plain: Buffer;
  readonly gzipped: Buffer;
}

const types: Readonly<Record<string, string>> = {
  '.css': 'text/css; charset=utf-8',
  '.html': 'text/html; charset=utf-8',
  '.js': 'text/javascript; charset=utf-8',
  '.svg': 'image/svg+xml',
};

const compress = promisify(gzip);

const builtFile = async (type: string, plain: Buffer): Promise<BuiltFile> => ({
  type,
  plain,
  gzipped: await compress(plain, { level: constants.Z_BEST_COMPRESSION }),
});

/** The files by their path in `folder`. Empty if the UI has not been built. */
async function readBuiltFiles(folder: string): Promise<ReadonlyMap<string, BuiltFile>> {
  const entries = await readdir(folder, { recursive: true, withFileTypes: true }).catch(() => []);
  const files = entries.filter((entry) => entry.isFile() && Object.hasOwn(types, extname(entry.name)));
  return new Map(
    await Promise.all(
      files.map(async ({ parentPath, name }): Promise<[string, BuiltFile]> => {
        const path = join(parentPath, name);
        const file = await builtFile(types[extname(name)] ?? '', await readFile(path));
        return [relative(folder, path).split(sep).join('/'), file];
      }),
    ),
  );
}
