/**
 * Runs the SQL from standard input with the bundled DuckDB library, and then prints the file named by the first
 * argument. This is a separate process, so that a query can be killed and its memory is released afterward.
 */
import { readFile } from 'node:fs/promises';
import { createRequire } from 'node:module';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import type * as DuckDb from '@duckdb/node-bindings';
import { toError } from '../../common/errors.ts';
import { duckDbBindingUrl } from '../../common/program-files.ts';

try {
  const duckdb = createRequire(import.meta.url)(fileURLToPath(duckDbBindingUrl)) as typeof DuckDb;
  const config = duckdb.create_config();
  duckdb.set_config(config, 'threads', '1');
  const connection = await duckdb.connect(await duckdb.open(':memory:', config));
  await duckdb.query(connection, await text(process.stdin));
  process.stdout.write(await readFile(process.argv[2] ?? ''));
} catch (error) {
  process.stderr.write(toError(error).message);
  process.exitCode = 1;
}
