/** The cluster status must not reveal other tenants' archive retention rules (`keep`), which name their services. */
import { join } from 'node:path';
import { afterAll, beforeAll, expect, test } from 'vitest';
import type { ArchiveStatus } from '../../../src/archive/archive-status.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { getJson } from '../../support/json-spans.ts';
import { createTokenEntry, writeAuthFile } from '../../support/secrets.ts';
import { asClient } from '../../support/tenants.ts';
import { TestNode } from '../test-node.ts';

const directory = createTestDirectory('tenant-archive-status', afterAll);
const commonRule = { service: '*', days: 30 };
const prodRule = { service: 'payment', days: 400, tenant: 'prod' };
const stagingRule = { service: '*', days: 7, tenant: 'staging' };
const keep = [commonRule, prodRule, stagingRule];
let node: TestNode;

beforeAll(async () => {
  const tokens = [
    // A token that lists no tenants belongs to the default tenant.
    createTokenEntry('legacy', ['read']),
    createTokenEntry('prod', ['read'], { tenants: ['prod'] }),
    createTokenEntry('staging', ['read'], { tenants: ['staging'] }),
    createTokenEntry('ops', ['read'], { tenants: ['*'] }),
  ];
  node = await TestNode.start({
    auth: writeAuthFile(join(directory, 'auth.json'), { tokens }),
    archive: { location: join(directory, 'archive'), everyMs: 3_600_000, keep, duckdb: null },
  });
});
afterAll(() => node.stop());

test.each([
  ['legacy', [commonRule], true],
  ['prod', [commonRule, prodRule], undefined],
  ['staging', [commonRule, stagingRule], true],
  ['ops', keep, undefined],
])('the client %s sees only the rules that apply to its tenants', async (client, rules, hasHiddenServiceRules) => {
  const { archive } = await getJson<{ archive: ArchiveStatus }>(`${node.url}/api/v1/cluster`, {}, asClient(client));
  expect([archive.settings?.keep, archive.hasHiddenServiceRules]).toEqual([rules, hasHiddenServiceRules]);
});
