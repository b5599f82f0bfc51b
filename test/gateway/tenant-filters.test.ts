/** A client sees only its own tenants, even if the nodes grant all tenants to the gateway's requests. */
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import type { Route } from '../../src/api/v1/route.ts';
import { routes } from '../../src/api/v1/routes.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { sendSpans, toNs } from '../support/json-spans.ts';
import { createTokenEntry, writeAuthFile } from '../support/secrets.ts';
import { asClient } from '../support/tenants.ts';
import { startCell, startCellGateway } from './changing-cells.ts';
import { TestGateway } from './test-gateway.ts';

const paths = Object.values<Route>(routes)
  .filter(({ method, path, response }) => method === 'GET' && !path.includes(':') && response.events === undefined)
  .map(({ path }) => path)
  .filter((path) => !path.endsWith('openapi.json'));

test.each([
  ['an administrator of one tenant', createTokenEntry('ada', ['read', 'admin'], { tenants: ['alpha'] }), ['pay', '*']],
  ['a reader on a gateway without tenants', createTokenEntry('ada', ['read']), ['*']],
])('no route shows another tenant to %s', async (_, entry, visibleServices) => {
  const directory = createTestDirectory('tenant-filters');
  const auth = writeAuthFile(join(directory, 'auth.json'), { tokens: [entry] });
  const keep = [
    { service: 'merger', days: 400, tenant: 'zebra' },
    { service: 'pay', days: 90, tenant: 'alpha' },
    { service: '*', days: 30 },
  ];
  const archive = { location: join(directory, 'archive'), everyMs: 3_600_000, keep, duckdb: null };
  const node = await startCell({ trustsTenantHeader: true, archive });
  const span = { trace: 't', id: 's', service: 'merger', startNs: toNs(Date.now()), endNs: toNs(Date.now()) };
  await sendSpans(node.url, [span], { 'x-scope-orgid': 'zebra' });
  const membersGateway = await TestGateway.start({ members: [node.url], auth });
  onTestFinished(() => membersGateway.stop());
  for (const { url } of [membersGateway, await startCellGateway({ a: [node] }, { auth })]) {
    const headers = asClient('ada');
    for (const path of paths)
      expect.soft(await (await fetch(url + path, { headers })).text(), path).not.toMatch(/zebra|merger/);
    const preview = await fetch(`${url}/api/v1/deletions/found`, {
      method: 'POST',
      headers: { ...headers, 'content-type': 'application/json' },
      body: JSON.stringify({ where: 'user.id=4711' }),
    });
    expect(await preview.text()).not.toContain('zebra');
    expect(await (await fetch(`${url}/api/v1/cluster`, { headers })).json()).toMatchObject({
      archive: { settings: { keep: visibleServices.map((service) => ({ service })) } },
    });
    expect(await (await fetch(`${url}/api/v1/tenants`, { headers })).json()).toMatchObject({ canSelectAny: false });
  }
});
