/**
 * Tests the unit in cluster/systemd/ as far as possible without systemd as PID 1. It passes systemd's validation and
 * security analysis, and its command starts a node that survives a reload and stops cleanly.
 */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { createTestDirectory } from '../support/fixtures.ts';
import { eventually } from '../support/quorate-client.ts';
import { findFreeBasePort } from './bootstrap-process.ts';

const root = join(import.meta.dirname, '../..');
const run = promisify(execFile);

/** Writes a copy of the unit that refers to this repository instead of /opt. */
function install(unit = 'quorate'): { directory: string; service: string; text: string } {
  const directory = createTestDirectory('systemd');
  const text = readFileSync(join(root, `cluster/systemd/${unit}@.service`), 'utf8').replaceAll('/opt/quorate', root);
  const service = join(directory, `${unit}@n1.service`);
  writeFileSync(service, text);
  return { directory, service, text };
}

test.each(['quorate', 'quorate-backup'])('systemd accepts %s, and rates its exposure below 3 of 10', async (unit) => {
  const { service } = install(unit);
  const { stderr } = await run('systemd-analyze', ['verify', service]);
  // The output may also mention other units on this machine.
  expect(stderr).not.toContain(`${unit}@n1.service`);
  await run('systemd-analyze', ['security', '--offline=yes', '--threshold=30', '--no-pager', service]);
});

test('a node may lower the priority of its workers', async () => {
  const filters = Array.from(install().text.matchAll(/^SystemCallFilter=(~?)(.*)$/gm));
  let isAllowed = false;
  // Later lines override earlier ones.
  for (const [, negation, list = ''] of filters)
    for (const name of list.split(' ')) {
      const calls = name.startsWith('@') ? (await run('systemd-analyze', ['syscall-filter', name])).stdout : name;
      if (/\bsetpriority\b/.test(calls)) isAllowed = negation === '';
    }
  expect(isAllowed).toBe(true);
});

test('instances of the backup unit share no port, and each has a directory that survives a change of its user ID', () => {
  const directives = install('quorate-backup').text.match(/^\w+=.*/gm) ?? [];
  expect(directives.filter((line) => /metrics/i.test(line))).toEqual([]);
  expect(directives).toEqual(expect.arrayContaining(['StateDirectory=quorate-backup/%i', 'StateDirectoryMode=0700']));
});

test('ExecStart starts a node that survives a reload and stops cleanly', async () => {
  const { directory, text } = install();
  const getDirective = (name: string): string[] =>
    Array.from(text.matchAll(new RegExp(`^${name}=(.*)$`, 'gm')), ([, value = '']) =>
      value.replaceAll('%i', 'n1').replaceAll(/%[SC]/g, directory),
    );
  const base = await findFreeBasePort();
  const [program = '', ...args] = getDirective('ExecStart')[0]?.split(' ') ?? [];
  const node = spawn(program, args, {
    stdio: ['ignore', 'ignore', 'inherit'],
    env: {
      PATH: process.env['PATH'],
      ...Object.fromEntries(getDirective('Environment').map((line) => line.split('='))),
      QUORATE_CLUSTER: `n1=127.0.0.1:${base + 2}`,
      QUORATE_HTTP: `127.0.0.1:${base + 1}`,
      QUORATE_GRPC: `127.0.0.1:${base}`,
    },
  });
  const exited = once(node, 'exit');
  onTestFinished(() => void node.kill('SIGKILL'));
  const isReady = async (): Promise<boolean> => (await fetch(`http://127.0.0.1:${base + 1}/readyz`)).ok;
  await eventually('readiness', async () => isReady().catch(() => false));
  const [reload = ''] = getDirective('ExecReload');
  await run('sh', ['-c', reload], { env: { MAINPID: String(node.pid) } });
  // The signals arrive in order. If the reload had started a shutdown, SIGTERM would be the second signal and cause
  // exit code 1.
  expect(await isReady()).toBe(true);
  node.kill('SIGTERM');
  expect(await exited).toEqual([0, null]);
});
