/** `quorate init` accepts consistent settings only, and the commands that they configure accept its output. */
import { X509Certificate } from 'node:crypto';
import { existsSync, globSync, mkdirSync, readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { backupSettings } from '../../../src/cli/commands/data/backup.ts';
import { initSettings } from '../../../src/cli/commands/server/init-settings.ts';
import { planDeployment } from '../../../src/cli/init/deployment.ts';
import { listVariableWarnings } from '../../../src/cli/known-settings.ts';
import { dayMs } from '../../../src/common/units.ts';
import { parseAuthFile } from '../../../src/config/auth-file.ts';
import { readCommandSettings } from '../../../src/config/command-flags.ts';
import { readGatewayConfig } from '../../../src/config/gateway-flags.ts';
import { readNodeConfig } from '../../../src/config/node-config.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { runCli } from '../run-quorate.ts';

type Flags = Readonly<Record<string, string | undefined>>;

const plan = (hosts: string, flags: Flags = {}) =>
  planDeployment(
    hosts.split(' '),
    readCommandSettings(initSettings, { flags: { retention: '30d', ...flags }, environment: {} }),
  );

test.each<[string, Flags, string]>([
  ['', {}, 'got 0'],
  ['a b', {}, 'got 2'],
  ['a b c d', {}, 'got 4'],
  ['a b A', {}, 'repeats'],
  ['localhost 127.0.0.1 127.0.0.2', {}, 'repeats'],
  ['localhost b c', {}, 'cannot reach'],
  ['a:4318', {}, 'not a valid host'],
  ['https://a', {}, 'not a valid host'],
  ['0.0.0.0', {}, 'wildcard'],
  ['10.0.0.256', {}, 'not a valid host'],
  ['a', { backup: '/srv/a:b' }, 'special character'],
  ['root@a', {}, 'not a valid host'],
  ['*.example.com', {}, 'not a valid host'],
  ['a', { retention: undefined }, '--retention is required'],
  ['a', { 'archive-keep': '*=90d' }, 'requires --archive'],
  ['a', { 'archive-proofs': '' }, 'requires --archive'],
  ['a', { 'backup-keep': '90d' }, 'requires --backup'],
  ['a', { archive: '/a', 'archive-keep': 'pay=400d,*=30d' }, '*=30d is not longer'],
  ['a', { archive: '/a', 'archive-keep': 'my shop=400d' }, 'special character'],
  ['a', { backup: '/b', 'backup-keep': '29d' }, 'shorter than --retention'],
  ['a', { backup: '/b', retention: '1min' }, 'before the next backup'],
  ['a', { archive: '/a', backup: '/a/' }, 'overlap'],
  ['a', { archive: 's3://traces', backup: 's3://traces/backup' }, 'overlap'],
  ['a', { archive: '/b/archive', backup: '/b' }, 'overlap'],
  ['a', { backup: 'backup' }, 'absolute path'],
  ['a', { backup: 'nas:/backup' }, 'absolute path'],
  ['a', { archive: '/mnt/my traces' }, 'special character'],
  ['a b c', { gateway: 'B' }, 'host of a node'],
  ['a b c', { gateway: 'g,h' }, 'require --shared-name'],
  ['a b c', { gateway: 'g,localhost', 'shared-name': 't' }, 'cannot be combined'],
  ['a b c', { gateway: 'localhost', 'shared-name': 't' }, 'loopback'],
  ['a b c', { gateway: 'https://g' }, 'not a valid host'],
  ['127.0.0.1', { gateway: 'g' }, 'cannot reach'],
  ['a b c', { 'shared-name': 'b' }, 'host of one node'],
  ['a b c', { 'shared-name': 't:443' }, 'not a valid host'],
])('rejects the hosts "%s" with %j', (hosts, flags, message) => {
  expect(() => plan(hosts, flags)).toThrow(message);
});

test.each([
  'a.example,b.example,c.example',
  '10.0.0.1 10.0.0.2 10.0.0.3 10.0.0.4 10.0.0.5',
  'fd00::1 [fd00::2] fd00::3',
])('the nodes, the gateway and the backup of %s accept their settings without a warning', (hostList) => {
  const flags = { archive: 's3://traces/a', 'archive-keep': '*=31d', backup: 's3://traces/ab', 'backup-keep': '30d' };
  const { hosts, gateway } = plan(hostList, flags);
  const urls = hosts.map(({ url }) => url);
  const gatewayEnvironment = gateway?.environment ?? {};
  const gatewayConfig = readGatewayConfig({
    flags: {},
    environment: gatewayEnvironment,
    readFile: (path) => (path.endsWith('.crt') ? '-----BEGIN CERTIFICATE-----' : 'token'),
  });
  expect([gatewayConfig.members, listVariableWarnings(gatewayEnvironment, 'gateway')]).toEqual([urls, []]);
  for (const { id, node: environment } of hosts) {
    const { config, warnings } = readNodeConfig({ flags: { data: '/data' }, environment, readFile: () => '' });
    expect([...warnings, ...listVariableWarnings(environment, 'start')]).toEqual([]);
    expect(config).toMatchObject({ id, retention: { ageMs: 30 * dayMs }, archive: { keep: [{ days: 31 }] } });
    expect([config.cluster.size, config.tls?.mode, config.peerTls?.mode]).toEqual([hosts.length, 'require', 'require']);
  }
  const backups = hosts.map(({ backup }) => backup).filter((backup) => backup !== null);
  expect(backups.map((environment) => readCommandSettings(backupSettings, { flags: {}, environment }))).toMatchObject([
    { to: 's3://traces/ab', keep: 30 * dayMs, every: 60_000, url: ['https://127.0.0.1:4318', ...urls.slice(0, -1)] },
  ]);
});

test.each([
  { flags: 'a b c', endpoint: 'a', servers: ['n1'], hasWarning: true },
  { flags: 'a', endpoint: 'a', servers: ['n1'], hasWarning: false },
  { flags: 'a b c --gateway g', endpoint: 'g', servers: ['gateway'], hasWarning: false },
  { flags: 'a b c --gateway localhost', endpoint: 'localhost', servers: ['gateway'], hasWarning: false },
  { flags: 'a b c --shared-name t', endpoint: 't', servers: ['n1', 'n2', 'n3'], hasWarning: false },
  { flags: 'a b c --gateway g,h --shared-name t', endpoint: 't', servers: ['gateway'], hasWarning: false },
])('with `init $flags`, applications use $endpoint', async ({ flags, endpoint, servers, hasWarning }) => {
  const output = join(createTestDirectory('init'), 'cluster');
  const { stderr } = await runCli(['init', ...flags.split(' '), '--retention', '7d', '--output', output]);
  const read = (path: string): string => readFileSync(join(output, path), 'utf8');
  expect(stderr.includes('sdk.env names only n1')).toBe(hasWarning);
  expect(read('sdk.env')).toContain(`ENDPOINT=https://${endpoint}:4318\n`);
  for (const id of servers) expect(new X509Certificate(read(`${id}/tls/tls.crt`)).checkHost(endpoint)).toBe(endpoint);
  expect(read('cli.env').match(/https:/g)).toHaveLength(flags === 'a' ? 1 : 3);
});

test('secrets are private, a host has only its own, and nothing is overwritten', async () => {
  const output = join(createTestDirectory('init'), 'new/cluster');
  const args = ['init', 'a', 'b', 'c', '--archive', '/srv/archive', '--retention', '7d', '--output', output];
  const { code, stdout } = await runCli(args);
  expect(code).toBe(0);
  const listPaths = (): string[] => globSync(join(output, '**')).toSorted();
  const readAll = (): string[] =>
    listPaths().map((path) => (statSync(path).isFile() ? readFileSync(path, 'utf8') : ''));
  expect(listPaths().filter((path) => (statSync(path).mode & 0o077) !== 0 && !path.endsWith('.crt'))).toEqual([]);
  expect(stdout).not.toContain('qrt_');
  expect(readdirSync(join(output, 'n2'), { recursive: true, encoding: 'utf8' }).toSorted().join(' ')).toBe(
    'admin.token auth.json quorate.env start tls tls/ca.crt tls/tls.crt tls/tls.key',
  );
  const { tokens, anonymous } = parseAuthFile(readFileSync(join(output, 'n2/auth.json'), 'utf8'));
  expect([tokens.size, anonymous.roles.size]).toEqual([7, 0]);
  const contents = readAll();
  expect(await runCli(args)).toMatchObject({ code: 1, stderr: expect.stringContaining('already exists') as string });
  expect(readAll()).toEqual(contents);
});

test('rejected settings leave nothing behind, and an empty directory is not reused', async () => {
  const output = join(createTestDirectory('init'), 'cluster');
  expect(await runCli(['init', 'a', 'b', '--retention', '7d', '--output', output])).toMatchObject({ code: 1 });
  expect(existsSync(output)).toBe(false);
  mkdirSync(output, { mode: 0o755 });
  expect(await runCli(['init', 'a', '--retention', '7d', '--output', output])).toMatchObject({ code: 1 });
  expect(readdirSync(output)).toEqual([]);
});
