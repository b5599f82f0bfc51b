/** Installs the official DuckDB command-line client. */
import { join } from 'node:path';
import { install, pythonCommand, type Skip } from './install.ts';

/** Returns the path of the executable. Calls `skip` with the reason if it cannot be installed. */
export async function installDuckDbCli(skip: Skip): Promise<string> {
  const directory = await install(
    {
      name: 'duckdb-cli-2.0.1',
      command: pythonCommand,
      args: ['-m', 'pip', 'install', '--quiet', '--target', '.', '--no-deps', 'duckdb-cli==2.0.1'],
    },
    skip,
  );
  return join(directory, 'duckdb_cli/duckdb');
}
