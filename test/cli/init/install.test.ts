/** `start systemd` and `start docker` install into a temporary root, with mocks of the privileged programs. */
import { spawnSync } from 'node:child_process';
import { cpSync, existsSync, mkdirSync, readdirSync, readFileSync, statSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, test } from 'vitest';
import { inputFileSettings } from '../../../src/cli/init/file-settings.ts';
import { toVariableName } from '../../../src/config/settings.ts';
import { createTestDirectory } from '../../support/fixtures.ts';
import { runCli } from '../run-quorate.ts';

const cluster = join(createTestDirectory('install', afterAll), 'cluster');
beforeAll(async () => {
  expect(
    await runCli(['init', 'a', '--gateway', 'g', '--retention', '7d', '--backup', 's3://backups', '--output', cluster]),
  ).toMatchObject({ code: 0 });
});

const mocks = {
  id: 'echo 0',
  sleep: '',
  quorate: '',
  setpriv: 'exit 1',
  systemctl: 'case $1 in show) echo 7 ;; *start) echo "$*" >>"$ROOT/started" ;; esac',
  docker: 'case $* in run*) echo "$*" >>"$ROOT/started" ;; image*) echo sha256:0 ;; *State.Pid*) echo 7 ;; esac',
  // Ignores owners, and rejects a pipe as the Rust coreutils do.
  install: `for word; do
    shift
    if [ -p "$word" ]; then exit 1; fi
    if [ -n "$skip" ]; then skip=; else case $word in -g | -o) skip=1 ;; *) set -- "$@" "$word" ;; esac; fi
  done
  PATH=\${PATH#*:} exec install "$@"`,
};

/** Prepares a host as the Debian package leaves it. `files` are appended to those in the directory `id`. */
function createHost(files: Readonly<Record<string, string>> = {}, id = 'n1') {
  const root = createTestDirectory('host');
  const relocate = (text: string): string => text.replaceAll(/\/(?:etc\/(?:quorate|systemd)|usr\/lib)\b/g, `${root}$&`);
  const append = (path: string, text: string, mode = 0o600): void => {
    mkdirSync(dirname(join(root, path)), { recursive: true });
    writeFileSync(join(root, path), relocate(text), { flag: 'a', mode });
  };
  const read = (path: string): string => readFileSync(join(root, path), 'utf8');
  cpSync(join(cluster, id), join(root, 'host'), { recursive: true });
  for (const name of readdirSync(join(root, 'host')).filter((file) => /^start$|\.env$/.test(file)))
    writeFileSync(join(root, 'host', name), relocate(read(`host/${name}`)));
  for (const [path, text] of Object.entries(files)) append(`host/${path}`, text);
  for (const [name, body] of Object.entries(mocks)) append(`bin/${name}`, `#!/bin/sh\n${body}\n`, 0o700);
  for (const path of [
    'usr/lib/systemd/system/quorate.service',
    'usr/lib/quorate/quorate.env',
    'etc/quorate/quorate.env',
  ])
    append(path, '# The default.\n');
  const env = { PATH: `${root}/bin:${process.env['PATH']}`, ROOT: root };
  return {
    root,
    read,
    append,
    start: (...args: string[]) => spawnSync('sh', [join(root, 'host/start'), ...args], { env, encoding: 'utf8' }),
  };
}

describe.runIf(process.platform === 'linux').each(['systemd', 'docker'])('start %s', (mode) => {
  test('installs every file that a setting names, and no other', () => {
    const variables = [...inputFileSettings.map(toVariableName), 'AWS_CA_BUNDLE'];
    expect(variables).toEqual(expect.arrayContaining(['QUORATE_ALERT_RULES', 'QUORATE_OUTBOUND_TLS', 'QUORATE_CELLS']));
    const named = [...variables.map((name) => `files/${name}`), 'certs/a/ca.crt', 'sso.json', 'session.key', 'b.pem'];
    const host = createHost({
      ...Object.fromEntries([...named, 'notes.txt'].map((path) => [path, 'text'])),
      'quorate.env': `${variables.map((name) => `${name}="/etc/quorate/files/${name}"\n`).join('')}QUORATE_TLS=/etc/quorate/certs/\n`,
      'files/QUORATE_CONFIG': '{ "oidc":\n"/etc/quorate/sso.json" }',
      'sso.json': '{ "signIn": { "keyFile": "/etc/quorate/session.key" } }',
      'backup.env': 'NODE_EXTRA_CA_CERTS=/etc/quorate/b.pem\n',
    });
    expect(host.start(mode)).toMatchObject({ status: 0, stderr: '' });
    for (const path of named) {
      expect(host.read(`etc/quorate/${path}`)).toBe(host.read(`host/${path}`));
      expect(statSync(join(host.root, 'etc/quorate', path)).mode & 0o777).toBe(0o640);
    }
    expect(existsSync(join(host.root, 'etc/quorate/notes.txt'))).toBe(false);
  });

  test('replaces an added file only with --update', () => {
    const host = createHost({ 'quorate.env': 'QUORATE_PRICES=/etc/quorate/prices.json\n', 'prices.json': '1' });
    expect(host.start(mode).status).toBe(0);
    host.append('host/prices.json', '2');
    expect(host.start(mode)).toMatchObject({ status: 1, stderr: expect.stringContaining('prices.json') as string });
    expect([host.start(mode, '--update').status, host.read('etc/quorate/prices.json')]).toEqual([0, '12']);
  });

  test('accepts a file that only the host has', () => {
    const host = createHost({ 'quorate.env': 'QUORATE_REDACT_KEY_FILE=/etc/quorate/redact.key\n' });
    host.append('etc/quorate/redact.key', 'key');
    expect(host.start(mode)).toMatchObject({ status: 0, stderr: '' });
  });

  test.each([
    'QUORATE_PRICES=/etc/quorate/missing.json',
    'QUORATE_PRICES=/etc/quorate/../prices.json',
    'QUORATE_PRICES=/etc/quorate/my prices.json',
    'QUORATE_PRICES=prices.json',
    'QUORATE_PRICES=/home/ada/prices.json',
    // A container cannot see this file, and the mock of setpriv denies access to it.
    'QUORATE_PRICES=/bin/sh',
    'QUORATE_AUDIT=/etc/quorate/prices.json',
  ])('changes nothing if the service could not use %s', (line) => {
    const host = createHost({ 'quorate.env': `${line}\n`, 'prices.json': '', 'my prices.json': '' });
    const fileName = line.replace(/.*[/=]/, '');
    expect(host.start(mode)).toMatchObject({ status: 1, stderr: expect.stringContaining(fileName) as string });
    expect(readdirSync(join(host.root, 'etc/quorate'))).toEqual(['quorate.env']);
    expect(existsSync(join(host.root, 'started'))).toBe(false);
  });

  test('runs the gateway', () => {
    const host = createHost({}, 'gateway');
    expect(host.start(mode)).toMatchObject({ status: 0, stderr: '' });
    expect(host.read('etc/quorate/gateway.token')).toBe(host.read('host/gateway.token'));
    const commandFile = mode === 'docker' ? 'started' : 'etc/systemd/system/quorate.service.d/gateway.conf';
    expect(host.read(commandFile)).toMatch(/quorate gateway\n$/);
  });
});
