/** `quorate help`, `--help-all` and `quorate docs`. */
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { commandNames } from '../../../../src/cli/command-tree.ts';
import { expandHelpArguments } from '../../../../src/cli/commands/help/help.ts';
import { startSettings } from '../../../../src/config/node-flags.ts';
import { runCli } from '../../run-quorate.ts';

const root = join(import.meta.dirname, '../../../..');
const findMatches = (text: string, pattern: RegExp): string[] =>
  Array.from(text.matchAll(pattern), ([, match = '']) => match);

test('lists every command once, under a heading', async () => {
  const { code, stdout } = await runCli(['help']);
  expect(code).toBe(0);
  expect(findMatches(stdout, /^ {2}([a-z]+) /gm)).toEqual(commandNames);
  expect(findMatches(stdout, /^(\w+):$/gm)).toEqual(
    expect.arrayContaining(['Run', 'Query', 'Records', 'Operate', 'Access', 'Repair']),
  );
});

test('`help COMMAND` prints the same as `COMMAND --help`', async () => {
  const [actual, expected] = await Promise.all([runCli(['help', 'trace', 'get']), runCli(['trace', 'get', '--help'])]);
  expect(actual).toEqual(expected);
  expect(actual.stdout).toMatch(/^quorate trace get/);
});

test('`start --help` shows the common flags, and `--help-all` shows all', async () => {
  const listFlags = async (flag: string): Promise<string[]> =>
    findMatches((await runCli(['start', flag])).stdout, /^ {2}--([\w-]+) {2}/gm);
  const [common, all] = await Promise.all([listFlags('--help'), listFlags('--help-all')]);
  expect(common).toEqual(expect.arrayContaining(['id', 'data', 'cluster', 'help-all']));
  expect(common.length).toBeLessThan(25);
  expect(all).toEqual(expect.arrayContaining(Object.keys(startSettings)));
});

test('treats --help-all after -- as an argument', () => {
  const args = ['trace', 'search', '--', '--help-all'];
  expect(expandHelpArguments(args, commandNames)).toEqual(args);
});

test('`docs` lists the pages, and the location of the static site', async () => {
  const { stdout } = await runCli(['docs']);
  expect(findMatches(stdout, /^ {2}(\S+) /gm)).toEqual(expect.arrayContaining(['holds', 'changelog', 'threat-model']));
  expect(stdout).toMatch(/^file:.*\/index\.html$/m);
});

test.each([
  ['security', 'docs/security.md'],
  ['SECURITY.md', 'SECURITY.md'],
  ['protocol', 'docs/protocol.md'],
  ['Legal holds and proofs', 'docs/holds.md'],
  ['/opt/quorate/docs/holds.md#anchor', 'docs/holds.md'],
])('`docs %s` prints %s', async (page, path) => {
  expect(await runCli(['docs', page])).toEqual({ code: 0, stdout: readFileSync(join(root, path), 'utf8'), stderr: '' });
});

test.each([
  [['docs', 'hodls'], 'quorate docs holds'],
  [['docs', '../package.json'], '`quorate docs`'],
  [['help', 'nonsense'], '`quorate help`'],
])('%j fails, and suggests %s', async (args, hint) => {
  expect(await runCli(args)).toEqual({ code: 1, stdout: '', stderr: expect.stringContaining(hint) });
});
