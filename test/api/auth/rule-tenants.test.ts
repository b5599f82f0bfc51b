/** A node rejects alert rules and archive rules that would silently apply to the wrong tenant. */
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, test } from 'vitest';
import { type ApiResources, openApiResources } from '../../../src/api/startup/api-resources.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import { readNodeConfig } from '../../../src/config/node-config.ts';
import { realClock } from '../../../src/platform/real/clock.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { createTokenEntry, writeAuthFile } from '../../support/secrets.ts';

const directory = createTestDirectory('rule-tenants', afterAll);
const archive = { archive: join(directory, 'archive'), 'archive-keep': '*=8d' };

function writeRule(fields: object): string {
  const path = join(directory, 'rules.yaml');
  writeFileSync(path, JSON.stringify({ rules: [{ query: 'error', ...fields }] }));
  return path;
}

const flagsByKind = {
  alert: (tenant?: string) => ({ 'alert-rules': writeRule({ alert: 'Errors', tenant }) }),
  archive: (tenant?: string) => ({ ...archive, 'archive-rules': writeRule({ name: 'errors', keep: '400d', tenant }) }),
  keep: (tenant?: string) => ({ ...archive, 'archive-keep': `*=8d,pay=400d@${tenant}` }),
};

function open(flags: object): Promise<ApiResources> {
  const required = { id: 'n1', data: join(directory, 'n1'), cluster: 'n1=127.0.0.1:4319' };
  const { config } = readNodeConfig({ flags: { ...required, ...flags }, environment: {}, readFile: () => '' });
  return openApiResources(config, realClock, silentLogger);
}

test.each([
  ['alert', undefined, false, 'accepted'],
  ['alert', undefined, true, 'has no tenant'],
  ['alert', 'default', true, 'accepted'],
  ['alert', 'prod', false, 'has no tenants'],
  ['archive', undefined, false, 'accepted'],
  ['archive', undefined, true, 'has no tenant'],
  ['archive', '*', false, 'accepted'],
  ['archive', 'prod', true, 'accepted'],
  ['archive', 'prod', false, 'has no tenants'],
  ['keep', 'prod', true, 'accepted'],
  ['keep', 'prod', false, 'has no tenants'],
] as const)('a rule (%s) for tenant %s, with --tenant-header=%s: %s', async (kind, tenant, hasTenants, outcome) => {
  const result = open({ ...flagsByKind[kind](tenant), 'tenant-header': hasTenants });
  expect(await result.then(() => 'accepted', String)).toContain(outcome);
});

test.each(['alert', 'archive'] as const)(
  'the --auth file cannot add tenants while an %s rule has none',
  async (kind) => {
    const path = join(directory, 'auth.json');
    writeAuthFile(path, { tokens: [createTokenEntry('shop', ['write'])] });
    const { auth } = await open({ ...flagsByKind[kind](), auth: path });
    const reloadWith = async (name: string, tenants: string[]): Promise<string[]> => {
      writeAuthFile(path, { tokens: [createTokenEntry(name, ['write'], { tenants })] });
      await auth.files[0]?.reload();
      return [...(auth.getAuthFile()?.tenants ?? [])];
    };
    expect(await reloadWith('shop', ['default'])).toEqual(['default']);
    expect(await reloadWith('other shop', ['prod'])).toEqual(['default']);
  },
);
