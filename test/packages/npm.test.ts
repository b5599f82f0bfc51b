/** The npm package, installed offline and outside the checkout. */
import { execFile, spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { afterAll, beforeAll, expect, test } from 'vitest';
import { commandNames } from '../../src/cli/command-tree.ts';
import { eventually } from '../support/quorate-client.ts';
import { runSmokeTest, isRunning, npmPackage } from './packages.ts';

const run = promisify(execFile);
const root = join(import.meta.dirname, '../..');

const project = mkdtempSync(join(tmpdir(), 'quorate-npm-'));
const environment = { PATH: `${dirname(process.execPath)}:/usr/bin:/bin`, HOME: project };
const installed = join(project, 'node_modules/quorate');
const program = join(project, 'node_modules/.bin/quorate');
let npmOutput = '';

async function install(...flags: readonly string[]): Promise<string> {
  const args = ['install', '--offline', '--cache', join(project, 'cache'), '--no-fund', ...flags, npmPackage];
  const { stdout, stderr } = await run('npm', args, { cwd: project });
  return stdout + stderr;
}
beforeAll(async () => {
  writeFileSync(join(project, 'package.json'), '{ "type": "module" }');
  npmOutput = await install('--no-audit');
});
afterAll(() => rmSync(project, { recursive: true, force: true }));

test('has no dependencies or scripts, and lists its bundled libraries', () => {
  expect(npmOutput).toMatch(/^\s*added 1 package in \S+\s*$/);
  const manifest = Object.keys(JSON.parse(readFileSync(join(installed, 'package.json'), 'utf8')) as object);
  expect(manifest.filter((field) => /dependencies|scripts/i.test(field))).toEqual([]);
  const { components } = JSON.parse(readFileSync(join(installed, 'lib/sbom.cdx.json'), 'utf8')) as {
    readonly components: readonly { readonly name: string; readonly version: string }[];
  };
  const names = components.map(({ name }) => name);
  expect(new Set(components.map(({ name, version }) => `${name}@${version}`)).size).toBe(names.length);
  expect(names).toEqual(
    expect.arrayContaining(['fastify', 'classic-level', 'leveldb', 'yargs', 'preact', 'minisearch', 'ws']),
  );
  const licenses = readFileSync(join(installed, 'lib/THIRD-PARTY.txt'), 'utf8');
  for (const { name, version } of components) expect(licenses).toContain(`${name} ${version} (`);
});

test('runs three nodes when installed globally', async () => {
  const prefix = join(project, 'global');
  await install('--global', '--prefix', prefix);
  await runSmokeTest(join(prefix, 'bin/quorate'), environment);
});

test('prints the same help pages and errors as the checkout', async () => {
  const captureOutput = async (command: string, args: readonly string[]): Promise<string> => {
    const outcome: unknown = await run(command, args, { env: environment }).catch((error: unknown) => error);
    const { stdout, stderr } = outcome as { readonly stdout: string; readonly stderr: string };
    // The package prints absolute paths to the docs, so its lines wrap differently.
    return (stdout + stderr).replaceAll(`${installed}/`, '').replaceAll(/\s+/g, ' ');
  };
  const compare = async (...args: readonly string[]): Promise<string> => {
    const [fromCheckout, fromPackage] = await Promise.all([
      captureOutput(join(root, 'bin/quorate'), args),
      captureOutput(program, args),
    ]);
    expect(fromPackage, args.join(' ')).toBe(fromCheckout);
    return fromCheckout;
  };
  const listCommands = async (group: string): Promise<readonly string[]> => {
    const help = await compare(group.trim(), '--help');
    const [, list = ''] = /Commands: (.*?) Options:/.exec(help) ?? [];
    return Array.from(list.matchAll(new RegExp(`quorate ${group}([a-z-]+) `, 'g')), ([, name]) => `${group}${name}`);
  };
  const subcommands = await Promise.all(['cluster ', 'trace '].map(listCommands));
  expect(subcommands.flat().length).toBeGreaterThan(8);
  for (const name of [...commandNames, ...subcommands.flat()]) await compare(...name.split(' '), '--help');
  for (const args of [
    [],
    ['--help'],
    ['start', '--help-all'],
    ['docs', 'threat-model'],
    ['strat'],
    ['start', '--data', 'x'],
    ['--version'],
  ])
    await compare(...args);
  expect(await compare('verify', '--data', '/nowhere')).toContain('/nowhere');
});

test('the public types of startCluster are unchanged', async () => {
  await expect(readFileSync(join(installed, 'lib/index.d.ts'), 'utf8')).toMatchFileSnapshot('public-types.txt');
});

test('the example test in docs/install.md compiles and passes, and a killed test leaves no node running', async () => {
  const page = readFileSync(join(installed, 'docs/install.md'), 'utf8');
  const [, example = ''] = /```ts\n(import assert[^]*?)```/.exec(page) ?? [];
  const file = join(project, 'example.test.ts');
  writeFileSync(file, example);
  symlinkSync(join(root, 'node_modules/@types'), join(project, 'node_modules/@types'));
  symlinkSync(join(root, 'node_modules/undici-types'), join(project, 'node_modules/undici-types'));
  const compilerFlags = [
    '--noEmit',
    '--strict',
    '--module',
    'nodenext',
    '--target',
    'es2024',
    '--lib',
    'es2024,esnext.disposable',
  ];
  await run(join(root, 'node_modules/.bin/tsc'), [...compilerFlags, '--types', 'node', file], { cwd: project });
  await run(process.execPath, [file], { cwd: project });

  const keepAlive = `console.log(cluster.nodes.length, 'nodes'); setInterval(() => undefined, 1_000);`;
  writeFileSync(
    file,
    `import { startCluster } from 'quorate'; const cluster = await startCluster({ nodes: 3 }); ${keepAlive}`,
  );
  const killed = spawn(process.execPath, [file], { cwd: project, stdio: ['ignore', 'pipe', 'inherit'] });
  await once(killed.stdout, 'data');
  const children = readFileSync(`/proc/${killed.pid}/task/${killed.pid}/children`, 'utf8');
  const nodes = children.trim().split(' ').map(Number);
  expect(nodes).toHaveLength(3);
  killed.kill('SIGKILL');
  await eventually('all nodes to exit', async () => !nodes.some(isRunning));
});

test("the nodes of startCluster do not load the application's instrumentation", async () => {
  const [file, hook, log] = ['instrumented.mjs', 'hook.cjs', 'loaded.log'].map((name) => join(project, name)) as [
    string,
    string,
    string,
  ];
  writeFileSync(hook, `require('node:fs').appendFileSync(${JSON.stringify(log)}, 'loaded\\n');`);
  writeFileSync(file, `import { startCluster } from 'quorate'; await (await startCluster()).stop();`);
  await run(process.execPath, [file], { cwd: project, env: { ...process.env, NODE_OPTIONS: `--require=${hook}` } });
  expect(readFileSync(log, 'utf8')).toBe('loaded\n');
});
