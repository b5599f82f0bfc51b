/** Under a memory cap, every route of a node and of a gateway survives bodies that are expensive to parse. */
import { rmSync, writeFileSync } from 'node:fs';
import { request } from 'node:http';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { LocalGateway } from '../../src/cli/dev/local-gateway.ts';
import { allocatePort } from '../../src/cli/dev/local-ports.ts';
import { limits } from '../../src/common/limits.ts';
import { TestNode } from '../api/test-node.ts';
import { TestGateway } from '../gateway/test-gateway.ts';
import { TestCluster } from '../support/cluster.ts';
import { useProductionDeadlines } from '../support/fixtures.ts';
import { IdentityProvider } from '../support/identity-provider.ts';
import { type BodyRoute, recordBodyRoutes } from '../support/route-table.ts';
import { writeAuthFile } from '../support/secrets.ts';
import { type OidcFiles, writeOidcFiles } from '../support/oidc-files.ts';

useProductionDeadlines();

const MiB = 1 << 20;
/** A process exits if its heap exceeds this. Parsing 5 MiB of nested brackets takes more. */
const heapCap = ['env', 'NODE_OPTIONS=--max-old-space-size=128'];

const createNestedJson = (bytes: number): string => '['.repeat(bytes / 2) + ']'.repeat(bytes / 2);
/** Each size is just within the limit of some route, so the size limit alone does not reject the body. */
const bodies = [limits.jsonBodyBytesMax, limits.translatedBytesMax, 16 * MiB].map((bytes) =>
  Buffer.from(createNestedJson(bytes)),
);
const contentTypes = ['application/json', 'application/json; charset=utf-8', 'text/plain'];

let provider: IdentityProvider;
let files: OidcFiles;
let cluster: TestCluster;
const gateways: LocalGateway[] = [];
const targets = new Map<string, { readonly url: string; readonly routes: readonly BodyRoute[] }>();

async function addGateway(name: string, flags: readonly string[], config: Parameters<typeof TestGateway.start>[0]) {
  const { auth, oidc } = files;
  const { started, routes } = await recordBodyRoutes(() => TestGateway.start({ ...config, auth, oidc }));
  await started.stop();
  const [http, grpc] = [`127.0.0.1:${await allocatePort()}`, `127.0.0.1:${await allocatePort()}`];
  const backendFlags = [...flags, '--auth', auth, '--oidc', oidc];
  const gateway = new LocalGateway({ id: name, backendFlags, http, grpc, wrapper: heapCap });
  gateways.push(gateway);
  await gateway.start();
  targets.set(name, { url: gateway.http, routes });
}

beforeAll(async () => {
  provider = await IdentityProvider.start();
  files = writeOidcFiles('https://traces.example', provider.url);
  const { auth, oidc } = files;
  writeAuthFile(auth, { anonymous: ['read', 'write', 'admin', 'metrics'] });
  const { started, routes } = await recordBodyRoutes(() => TestNode.start({ auth, oidc }));
  await started.stop();
  const settings = { QUORATE_AUTH: auth, QUORATE_OIDC: oidc };
  cluster = await TestCluster.start({ nodes: 1, settings, wrapper: () => heapCap });
  const url = cluster.node('n1').http;
  targets.set('a node', { url, routes });
  await addGateway('a gateway to one cluster', ['--members', url], { members: [url] });
  const cells = join(files.directory, 'cells.json');
  writeFileSync(cells, JSON.stringify({ cells: [{ name: 'a', state: 'write', urls: [url] }] }));
  await addGateway('a gateway to cells', ['--cells', cells], { cells });
});

afterAll(async () => {
  for (const gateway of gateways) await gateway.stop();
  await provider.stop();
  rmSync(files.directory, { recursive: true });
  await cluster.stop();
});

/** Returns the HTTP status, or 413 if the server closed the connection before reading the entire body. */
function send(url: string, method: string, contentType: string, body: Buffer): Promise<number> {
  const headers = { 'content-type': contentType, 'content-length': body.length };
  return new Promise((resolve, reject) => {
    request(url, { method, headers, agent: false }, (response) => resolve(response.resume().statusCode ?? 0))
      .on('error', (error: NodeJS.ErrnoException) =>
        error.code === 'EPIPE' || error.code === 'ECONNRESET' ? resolve(413) : reject(error),
      )
      .end(body);
  });
}

describe.each(['a node', 'a gateway to one cluster', 'a gateway to cells'])('%s', (name) => {
  test('rejects deeply nested bodies on every route, and keeps running', async () => {
    const { url = '', routes = [] } = targets.get(name) ?? {};
    const paths = routes.map(({ path }) => path);
    expect(paths).toEqual(
      expect.arrayContaining(['/v1/traces', '/zipkin/api/v2/spans', '/api/v1/deletions', '/sign-out']),
    );
    for (const { method, path } of routes) {
      for (const contentType of contentTypes)
        for (const body of bodies) {
          const status = await send(url + path, method, contentType, body);
          // A route that takes no body ignores plain text, which is never parsed.
          if (contentType !== 'text/plain') expect.soft([400, 404, 405, 413], `${method} ${path}`).toContain(status);
          expect.soft(status, `${method} ${path} as ${contentType}`).not.toBe(500);
        }
      const health = await fetch(`${url}/livez`).catch(() => null);
      expect(health?.status, `health after ${method} ${path}`).toBe(200);
    }
  });
});
