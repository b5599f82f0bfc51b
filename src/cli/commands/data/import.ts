/**
 * `quorate import`: imports traces into a cluster, from the files of other programs or from a running Jaeger, Tempo,
 * Zipkin or Quorate.
 */
import { readdirSync, realpathSync, statSync } from 'node:fs';
import { basename, join, resolve } from 'node:path';
import { connectionSettings } from '../../../config/client-flags.ts';
import { createChoiceSetting, parseDurationMs, parseUrl, parseFile } from '../../../config/flag-values.ts';
import { defineSettings } from '../../../config/settings.ts';
import { fetchClusterStatus } from '../../client/cluster-api.ts';
import { CommandError, getArgumentValues } from '../../command.ts';
import { defineClientCommand } from '../../client/client-command.ts';
import { maxOutageMs, type InputFile, ImportRun } from '../../import/import-run.ts';
import { SourceReader } from '../../import/source-reader.ts';
import { readHeadersFile, SourceClient } from '../../import/source-client.ts';
import { fetchExportTenant } from '../../client/tenant-selection.ts';
import { hasErrorCode } from '../../client/fetch-json.ts';

export const importSettings = defineSettings({
  from: {
    kind: 'scalar',
    placeholder: 'URL',
    description: 'URL of a running Jaeger, Tempo, Zipkin or Quorate server to import traces from, instead of files.',
    parse: parseUrl,
    default: '<none>',
  },
  'from-headers': {
    kind: 'scalar',
    placeholder: 'FILE',
    description:
      'File containing HTTP headers for requests to --from, one per line, for example `X-Scope-OrgID: shop`.',
    requires: 'from',
    parse: parseFile,
    default: '<none>',
  },
  last: {
    kind: 'scalar',
    placeholder: 'AGE',
    description: 'How far back to import traces with --from, for example 24h or 7d.',
    parse: parseDurationMs,
    default: '30d',
    requires: 'from',
  },
  logs: createChoiceSetting(
    ['all', 'off'],
    'all',
    'Whether to import the log records that have a trace ID. The nodes also apply their own --logs setting.',
  ),
  ...connectionSettings,
  url: { ...connectionSettings.url, description: 'URLs of one or more nodes of the cluster that receives the spans.' },
});

export const importCommand = defineClientCommand({
  command: 'import [file..]',
  describe: 'Import traces from the OpenTelemetry Collector, Jaeger, Tempo, Zipkin or Quorate',
  args: { file: 'Files or directories to import; use - for standard input' },
  settings: importSettings,
  examples: {
    '$0 import traces*.json --url http://10.0.0.2:4318': '',
    '$0 import --from http://jaeger:16686 --url http://10.0.0.2:4318': '',
  },
  run: async (settings, argv) => {
    const { url, from: sourceUrl, 'from-headers': headersPath, last: lookbackMs, tenant: selectedTenants } = settings;
    const paths = getArgumentValues(argv, 'file', 1);
    if (paths.length === 0 && sourceUrl === null)
      throw new CommandError(
        'a file or --from is required: run `quorate import FILE...` or `quorate import --from URL`',
      );
    if (paths.length > 0 && sourceUrl !== null)
      throw new CommandError('file arguments cannot be combined with --from: run a separate import for --from');
    const files = [...new Map(paths.flatMap(listInputFiles).map((file) => [resolve(file.path), file])).values()];
    const headers = readHeadersFile(headersPath);
    const clusterId = await fetchClusterId(url);
    const tenant = selectedTenants?.[0] ?? (await fetchExportTenant(url));
    const importRun = new ImportRun(
      url,
      clusterId,
      { name: tenant, isExplicit: selectedTenants !== null },
      settings.logs !== 'off',
    );
    for (const signal of ['SIGINT', 'SIGTERM', 'SIGHUP'] as const) process.once(signal, () => importRun.stop());
    try {
      if (sourceUrl === null) await importRun.importFiles(files);
      else {
        const reader = await SourceReader.open(new SourceClient(sourceUrl, headers, maxOutageMs));
        await importRun.importFromServer(reader, sourceUrl, lookbackMs);
      }
    } catch (error) {
      importRun.saveCheckpoints();
      throw error;
    }
    importRun.finish();
  },
});

/** Returns the file at `path`, or all files under it if it is a directory. Throws CommandError. */
function listInputFiles(path: string): readonly InputFile[] {
  if (path === '-') return [{ path, bytes: 0, changedAtMs: 0, isFile: false }];
  try {
    const stats = statSync(path);
    if (stats.isDirectory()) {
      const nestedPaths = listNestedFiles(path, new Set()).toSorted();
      if (nestedPaths.length === 0) throw new CommandError(`directory ${path} contains no files; nothing was imported`);
      return nestedPaths.flatMap(listInputFiles);
    }
    return [{ path, bytes: stats.size, changedAtMs: stats.mtimeMs, isFile: stats.isFile() }];
  } catch (error) {
    if (error instanceof CommandError) throw error;
    const { code, message } = error as NodeJS.ErrnoException;
    throw new CommandError(
      code === 'ENOENT'
        ? `file ${path} not found; nothing was imported`
        : `failed to read ${path} (${message}); nothing was imported`,
    );
  }
}

/** Follows symbolic links, but visits each directory only once. Throws if a directory is unreadable. */
function listNestedFiles(directory: string, visitedPaths: Set<string>): string[] {
  const realPath = realpathSync(directory);
  if (visitedPaths.has(realPath)) return [];
  visitedPaths.add(realPath);
  try {
    return readdirSync(directory).flatMap((name) => {
      const path = join(directory, name);
      // Skip hidden files, which belong to other programs, and dangling symbolic links.
      const stats = name.startsWith('.') ? undefined : statSync(path, { throwIfNoEntry: false });
      if (stats?.isDirectory() === true) return listNestedFiles(path, visitedPaths);
      return stats?.isFile() === true ? [path] : [];
    });
  } catch (error) {
    // `lost+found` belongs to the file system, and only root can read it.
    if (basename(directory) === 'lost+found') return [];
    throw error;
  }
}

/**
 * Returns the ID of the target cluster, or null if the client lacks permission, or the node does not know it yet.
 * Throws CommandError if no node responds.
 */
async function fetchClusterId(url: string): Promise<string | null> {
  try {
    return (await fetchClusterStatus(url)).clusterId;
  } catch (error) {
    if (hasErrorCode(error, 'forbidden')) return null;
    throw error;
  }
}
