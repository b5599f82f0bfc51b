/**
 * Lists the keys of the JSON configuration files, and the names in cluster/ that operators' own files and scripts
 * depend on.
 */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { parse, parseAllDocuments } from 'yaml';
import { createBackupMetrics } from '../../src/cli/backup/backup-metrics.ts';
import { parseAuthFile } from '../../src/config/auth-file.ts';
import { cellStates, parseCellsFile } from '../../src/config/cells-file.ts';
import { roles } from '../../src/config/client-roles.ts';
import { parseOidcFile } from '../../src/config/oidc-file.ts';

const clusterDirectory = join(import.meta.dirname, '../../cluster');
const readClusterFile = (name: string): string => readFileSync(join(clusterDirectory, name), 'utf8');

export function listFileContract(): string[] {
  const compose = readClusterFile('compose.yaml');
  const { services, volumes } = parse(compose, { merge: true }) as { services: object; volumes: object };
  const composeNames = [...Object.keys(services), ...Object.keys(volumes).map((name) => `volume ${name}`)];
  const unitLines = ['quorate@.service', 'quorate-backup@.service'].flatMap((unit) =>
    (readClusterFile(`systemd/${unit}`).match(/^(ExecStart|EnvironmentFile|\w+Directory)=.*/gm) ?? []).map(
      (line) => `${unit}: ${line}`,
    ),
  );
  // The Kubernetes alerts file is generated from prometheus/alerts.yaml, and the sidecar is only an example.
  const manifests = globSync(['k8s/**/*.yaml', 'prometheus/alerts.yaml'], { cwd: clusterDirectory }).filter(
    (name) => !/monitoring.alerts|sidecar/.test(name),
  );
  return [
    ...listAcceptedKeys('--auth', parseAuthFile, [
      '[]',
      '{"tokens":[0]}',
      '{"certificates":[0]}',
      '{"people":[0]}',
      '{"anonymous":"read","tenantLimits":[0]}',
    ]),
    ...roles.map((role) => `--auth: role ${role}`),
    ...listAcceptedKeys('--oidc', parseOidcFile, ['[]', '{"issuers":[0]}']),
    ...listAcceptedKeys('--cells', parseCellsFile, ['[]', '{"cells":[0]}']),
    ...cellStates.map((state) => `--cells: state ${state}`),
    ...[...composeNames, ...(compose.match(/\$\{\w+|127\.0\.0\.1:\d+:\d+/g) ?? [])].map(
      (item) => `compose.yaml: ${item}`,
    ),
    ...unitLines,
    ...createBackupMetrics()
      .registry.getMetricsAsArray()
      .map(({ name }) => `backup --metrics: ${name}`),
    ...manifests.flatMap((name) =>
      parseAllDocuments(readClusterFile(name)).flatMap((item) => [...walkManifestNames(item.toJS(), `${name}:`)]),
    ),
  ];
}

/** Lists the keys that a configuration parser accepts. Its error message names them when a value is not an object. */
function listAcceptedKeys(flag: string, parser: (text: string) => unknown, invalidInputs: readonly string[]): string[] {
  return invalidInputs.flatMap((text) => {
    try {
      parser(text);
    } catch (error) {
      const [, location, keys] = / *(\S+) must be an object: valid keys are (.*)/.exec((error as Error).message) ?? [];
      if (keys !== undefined) return keys.split(', ').map((key) => `${flag}: ${location} "${key}"`);
    }
    throw new Error(`the parser of ${flag} did not list its valid keys for ${text}`);
  });
}

/** Yields the names, ports and paths in a manifest, each prefixed with the identifiers of its enclosing objects. */
function* walkManifestNames(value: unknown, prefix: string): Generator<string, void, void> {
  if (typeof value !== 'object' || value === null) return;
  const { metadata, ...rest } = value as { readonly metadata?: { readonly name?: string } } & Record<string, unknown>;
  const { kind, name = metadata?.name, alert, containerPort, port = containerPort, mountPath, severity } = rest;
  const identifiers = [kind, name, alert, typeof port === 'number' && port, mountPath, severity].filter(
    (item) => typeof item === 'string' || typeof item === 'number',
  );
  const path = [prefix, ...identifiers].join(' ');
  if (identifiers.length > 0) yield path;
  for (const item of Object.values(rest)) yield* walkManifestNames(item, path);
}
