/**
 * Lists every command, argument, flag and environment variable of `quorate` and `cluster/bootstrap`, as declared to
 * yargs.
 */
import { execFile } from 'node:child_process';
import { join } from 'node:path';
import { promisify } from 'node:util';
import { listVariableWarnings, settingTables } from '../../src/cli/known-settings.ts';
import { configFileSetting, nodeSettings } from '../../src/config/node-flags.ts';
import { toVariableName } from '../../src/config/settings.ts';

const fakeYargs = new URL('fake-yargs.ts', import.meta.url);

export async function listCommandLineContract(): Promise<string[]> {
  const lines = [
    ...(await listDeclarations('quorate', 'src/cli/main.ts')),
    ...(await listDeclarations('cluster/bootstrap', 'src/cli/dev/bootstrap.ts')),
  ];
  const flags = lines.flatMap((line) => /^quorate .*--(\S+)/.exec(line)?.[1] ?? []);
  const stems = settingTables.flatMap((table) =>
    Object.values(table).flatMap(({ variableStem }) => variableStem ?? []),
  );
  const variables = [...flags, ...stems]
    .map(toVariableName)
    .filter((name) => listVariableWarnings({ [name]: '' }).length === 0);
  const keys = Object.keys(nodeSettings).map((name) => `${configFileSetting.placeholder} of --config: "${name}"`);
  return [...lines, ...variables, ...keys];
}

/** Runs a program with a fake yargs, and returns the commands and flags that it declares. */
async function listDeclarations(name: string, path: string): Promise<string[]> {
  const program = join(import.meta.dirname, '../..', path);
  const { stdout } = await promisify(execFile)(process.execPath, ['--import', fakeYargs.href, program, '--help']);
  return stdout.split('\n').map((line) => name + line);
}
