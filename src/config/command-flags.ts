/** The flags of all commands except `quorate start`, `gateway` and `dev`. */
import { resolve } from 'node:path';
import { roles as allRoles } from './client-roles.ts';
import { groupOrderNames } from '../common/group-orders.ts';
import { limits } from '../common/limits.ts';
import { isNodeId } from '../raft/types.ts';
import {
  parseDurationMs,
  createBooleanParser,
  parseChoice,
  parseCount,
  parseNodeHosts,
  parseNodeId,
  parseTime,
  parseUrl,
} from './flag-values.ts';
import { devSettings } from './dev-flags.ts';
import { gatewaySettings } from './gateway-flags.ts';
import { credentialSettings } from './node-credentials.ts';
import { nodeSettings, parseFile } from './node-flags.ts';
import { ConfigError, readSettings, InvalidValue, describeUnknownVariables } from './settings.ts';
import type { Setting, Settings, SettingSources, SettingValues } from './settings.ts';
import { parseArchiveLocation } from './archive-flags.ts';
import { parseDirectory } from './tls-flags.ts';

/** The settings of all commands, used to recognize boolean flags and environment variables. */
const settingTables: Settings[] = [devSettings, nodeSettings, gatewaySettings];

function registerTable<const Table extends Settings>(settings: Table): Table {
  settingTables.push(settings);
  return settings;
}

/** Settings of every command that connects to a running cluster. */
export const connectionSettings = registerTable({
  url: {
    placeholder: 'URL',
    description: 'HTTP address of any node of the cluster.',
    parse: parseUrl,
    default: 'http://127.0.0.1:4318',
  },
  ...credentialSettings,
});

const jsonSetting: Setting<boolean> = {
  placeholder: '',
  description: 'Prints one JSON object instead of a table.',
  parse: createBooleanParser('json'),
  default: 'false',
};

/** Settings of `quorate trace get`. */
export const traceGetSettings = registerTable({
  ...connectionSettings,
  consistency: {
    placeholder: 'linearizable|stale',
    description:
      '`linearizable`: the answer has every acknowledged span. `stale`: it has what this one node knows, which also works without a leader.',
    parse: (text) => parseChoice(text, ['linearizable', 'stale'] as const),
    default: '<linearizable in mode cp, stale in mode ap>',
  },
  format: {
    placeholder: 'tree|json',
    description: '`tree`: for people. `json`: OTLP JSON, for programs.',
    parse: (text) => parseChoice(text, ['tree', 'json'] as const),
    default: 'tree',
  },
  json: { ...jsonSetting, description: 'The same as `--format json`.' },
});

/** Settings of `quorate trace search`. */
export const searchSettings = registerTable({
  limit: {
    placeholder: 'NUMBER',
    description: 'How many traces are shown at a time.',
    parse: (text) => parseCount(text, { min: 1, max: 1_000_000 }),
    default: '20',
  },
  by: {
    placeholder: 'KEY',
    description:
      'Counts the matching spans of the last hour by the values of an attribute, or of service, version, operation, to, kind or status.',
    parse: (text) =>
      text.trim() === '' ? new InvalidValue('names nothing. Use service, or an attribute such as tenant.id') : text,
    default: '<none>',
  },
  sort: {
    placeholder: groupOrderNames.join('|'),
    description: 'The measure by which the groups of --by are sorted, highest first.',
    parse: (text) => parseChoice(text, groupOrderNames),
    default: 'calls',
  },
  all: {
    placeholder: '',
    description: 'Shows all traces that match, whatever --limit says.',
    parse: createBooleanParser('all'),
    default: 'false',
  },
  archive: {
    placeholder: '',
    description: 'Also searches the archive, which is slower. Narrow the time range if you can.',
    parse: (text) => {
      const isEnabled = createBooleanParser('archive')(text);
      // In a container, commands inherit the node's variables, where QUORATE_ARCHIVE is the archive location.
      return isEnabled instanceof InvalidValue ? false : isEnabled;
    },
    default: 'false',
  },
  from: {
    placeholder: 'TIME',
    description: 'Only traces after this time: an age such as 1h, or a time such as "2026-12-21 13:52".',
    parse: parseTime,
    default: '<the oldest trace>',
  },
  to: {
    placeholder: 'TIME',
    description: 'Only traces before this time.',
    parse: parseTime,
    default: '<the newest trace>',
  },
  json: { ...jsonSetting, description: 'Prints one JSON object for each trace, each on its own line.' },
  ...connectionSettings,
  consistency: traceGetSettings.consistency,
});

/** Settings of `quorate trace tail`. */
export const tailSettings = registerTable({
  json: searchSettings.json,
  ...connectionSettings,
});

/** Settings of `quorate trace delete`. */
export const deleteSettings = registerTable({
  where: {
    placeholder: 'CONDITION',
    description:
      'Deletes all traces that match a search query, for example user.id=4711. See search.md for the syntax.',
    parse: (text) =>
      text.trim() === ''
        ? new InvalidValue('is empty, and would match every trace. Use for example user.id=4711')
        : text,
    default: '<none>',
  },
  ticket: {
    placeholder: 'TEXT',
    description:
      'Reason for the deletion, for example the ticket DSR-812. It is stored permanently, so do not include personal data.',
    parse: (text) => text,
    default: '<none>',
  },
  confirm: {
    placeholder: 'NUMBER',
    description:
      'Deletes without a prompt if this is the number of matching traces, for use in scripts. Without this flag, the command asks for confirmation.',
    parse: (text) => parseCount(text, { min: 1, max: limits.deletionTracesMax }),
    default: '<none>',
  },
  from: { ...searchSettings.from, description: 'With --where, only traces after this time.' },
  to: { ...searchSettings.to, description: 'With --where, only traces before this time.' },
  ...connectionSettings,
});

/** Settings of `quorate deletions`. */
export const deletionsSettings = registerTable({
  export: {
    placeholder: 'FILE',
    description: 'Writes the ids of all deleted traces to a file, for `quorate restore --deletions`.',
    parse: parseFile,
    default: '<no file>',
  },
  json: jsonSetting,
  ...connectionSettings,
});

/** Settings of `quorate services`. */
export const servicesSettings = registerTable({
  last: {
    placeholder: 'AGE',
    description: 'Time range that the statistics cover, ending now, for example 15m or 24h.',
    parse: parseDurationMs,
    default: '1h',
  },
  json: jsonSetting,
  ...connectionSettings,
});

/** Settings of `quorate cluster remove` and `replace`. */
export const removeMemberSettings = registerTable({
  ...connectionSettings,
  force: {
    placeholder: '',
    description: 'Removes the member even if only its disk has some spans (mode ap). They are lost.',
    parse: createBooleanParser('force'),
    default: 'false',
  },
});

/** Settings of `quorate cluster transfer`. */
export const transferSettings = registerTable({
  to: {
    placeholder: 'ID',
    description: 'The node that becomes the leader.',
    parse: parseNodeId,
    default: '<the voter that has most of the log>',
  },
  ...connectionSettings,
});

/** Settings of `quorate cluster ok-to-stop`. */
export const okToStopSettings = registerTable({
  ...connectionSettings,
  url: { ...connectionSettings.url, description: 'HTTP address of the node that is to stop.' },
  wait: {
    placeholder: 'AGE',
    description: 'How long to wait until it is safe to stop the node. The command fails after this time.',
    parse: parseDurationMs,
    default: '5m',
  },
  all: {
    placeholder: '',
    description: 'Lets all nodes stop, to shut down the whole cluster.',
    parse: createBooleanParser('all'),
    default: 'false',
  },
});

/** Settings of the commands that inspect a data directory or compare the nodes of a cluster. */
const maintenanceSettings = registerTable({
  data: {
    ...nodeSettings.data,
    description: 'Data directory of a stopped node.',
    default: '<none>',
  },
  url: {
    placeholder: 'URL',
    description: 'HTTP address of any node of a running cluster. Its nodes are compared.',
    parse: parseUrl,
    default: '<none>',
  },
  ...credentialSettings,
  json: jsonSetting,
});

/** Settings of `quorate verify`. */
export const verifySettings = registerTable({
  ...maintenanceSettings,
  'skip-archive': {
    placeholder: '',
    description: 'With --url, only compares the nodes. Otherwise every archive file is downloaded and verified.',
    parse: createBooleanParser('skip-archive'),
    default: 'false',
  },
});

/** Settings of `quorate reindex`. */
export const reindexSettings = registerTable({
  data: { ...maintenanceSettings.data, requiredHint: 'DIR, the data directory of a stopped node' },
});

/** Settings of `quorate export`. */
export const exportSettings = registerTable({
  ...reindexSettings,
  ...connectionSettings,
  url: { ...connectionSettings.url, description: 'HTTP address of the node that gets the spans.' },
});

/** Settings of `quorate import`. */
export const importSettings = registerTable({
  from: {
    placeholder: 'URL',
    description: 'Address of a running Jaeger, Tempo, Zipkin or Quorate. Its traces are taken, in place of files.',
    parse: parseUrl,
    default: '<none>',
  },
  'from-headers': {
    placeholder: 'FILE',
    description: 'File with headers for --from, one in each line, for example `X-Scope-OrgID: shop`.',
    parse: (text) => resolve(text),
    default: '<none>',
  },
  last: {
    placeholder: 'AGE',
    description: 'How far back the traces of --from go.',
    parse: parseDurationMs,
    default: '30d',
  },
  ...connectionSettings,
  url: { ...connectionSettings.url, description: 'HTTP address of the node that gets the spans.' },
});

/** Settings of `quorate recover`. */
export const recoverSettings = registerTable({
  data: {
    placeholder: 'DIR,...',
    description:
      'Data directories of stopped nodes of the cluster, with commas between them. Give all that are left, or copies of them.',
    parse: (text) => {
      const directories = text.split(',');
      return directories.includes('')
        ? new InvalidValue('is not a list of directories. Use DIR or DIR,DIR,...')
        : directories.map((path) => resolve(path));
    },
    requiredHint: 'DIR, the data directory of a stopped node',
  },
  keep: {
    placeholder: 'ID',
    description: 'The node whose data is kept.',
    parse: parseNodeId,
    default: '<the node with the longest log>',
  },
  cluster: {
    ...nodeSettings.cluster,
    description:
      'Addresses of all voters, as `quorate start` had them. The command makes sure that none of them still runs.',
    default: '<the addresses in the log>',
  },
  'accept-loss': {
    placeholder: '',
    description: 'Keeps the data of --keep although another node has more. The difference is lost.',
    parse: createBooleanParser('accept-loss'),
    default: 'false',
  },
  yes: {
    placeholder: '',
    description: 'Changes the data directory. Without --yes the command only shows what it would do.',
    parse: createBooleanParser('yes'),
    default: 'false',
  },
});

/** Settings of the commands that change the archive and require `--yes`. */
export const archiveChangeSettings = registerTable({
  yes: {
    placeholder: '',
    description: 'Applies the change. Without --yes the command only shows what it would do.',
    parse: createBooleanParser('yes'),
    default: 'false',
  },
  ...connectionSettings,
});

/** Settings of `quorate archive take-over`. */
export const takeOverSettings = registerTable({
  'accept-loss': {
    placeholder: '',
    description:
      'Takes over a location that has no quorate-archive.json and lacks archived files, such as a new, empty one. The missing files are dropped from the archive.',
    parse: createBooleanParser('accept-loss'),
    default: 'false',
  },
  'in-place': {
    placeholder: '',
    description:
      'Does not rename the files of a previous cluster that ran 0.6.0 or older. Use it only if that cluster can never run again, because it could still delete them.',
    parse: createBooleanParser('in-place'),
    default: 'false',
  },
  ...archiveChangeSettings,
});

const ticketSetting = {
  placeholder: 'TICKET',
  parse: (text: string) =>
    text.trim() === '' ? new InvalidValue('is empty. Give for example "case 12"') : text.trim(),
};

/** Settings of `quorate archive accept`. */
export const archiveAcceptSettings = registerTable({
  ticket: {
    ...ticketSetting,
    description: 'Why the file is accepted, for example "case 12". It is written to the audit log.',
    requiredHint: 'TICKET, why the file is accepted',
  },
  lost: {
    placeholder: '',
    description: 'Accepts that the file is permanently lost, and removes it from the archive.',
    parse: createBooleanParser('lost'),
    default: 'false',
  },
  ...archiveChangeSettings,
});

/** Settings of `quorate trace hold`. */
export const holdSettings = registerTable({
  ticket: {
    ...ticketSetting,
    description: 'Why the trace is held, for example "case 12".',
    requiredHint: 'TICKET, why the trace is held',
  },
  ...connectionSettings,
});

/** Settings of `quorate trace release`. */
export const releaseSettings = registerTable({
  ticket: {
    ...ticketSetting,
    description: 'The hold that ends, if the trace is held for several tickets.',
    default: '<none>',
  },
  ...connectionSettings,
});

/** Settings of `quorate trace holds`. */
export const holdsSettings = registerTable({
  json: { ...jsonSetting, description: 'Prints one JSON object for each hold, each on its own line.' },
  ...connectionSettings,
});

/** Settings of `quorate proof verify`. */
export const proofSettings = registerTable({
  checkpoint: {
    placeholder: 'FILE',
    description: 'Lines that `quorate checkpoint` has printed. The auditor keeps them.',
    parse: parseFile,
    requiredHint: 'FILE, with the checkpoints of the auditor',
  },
});

/** Settings of `quorate backup`. */
export const backupSettings = registerTable({
  to: {
    placeholder: 'DIR',
    description: 'Directory of the backup. If it holds an earlier backup, only new data is added.',
    parse: parseDirectory,
    requiredHint: 'DIR, the directory of the backup',
  },
  ...connectionSettings,
});

/** Settings of `quorate archive write`. */
export const archiveWriteSettings = registerTable({
  to: {
    placeholder: 'DIR|s3://BUCKET/PREFIX',
    description: 'Place of the archive. If it has earlier files, only new spans are added.',
    parse: parseArchiveLocation,
    requiredHint: 'DIR or s3://BUCKET/PREFIX, the place of the archive',
  },
  ...connectionSettings,
});

/** Settings of `quorate restore`. */
export const restoreSettings = registerTable({
  from: {
    placeholder: 'DIR',
    description: 'Directory of the backup.',
    parse: parseDirectory,
    requiredHint: 'DIR, the directory of the backup',
  },
  data: {
    ...nodeSettings.data,
    description: 'New data directory. It must be empty, or not exist yet.',
    requiredHint: 'DIR, the data directory that is made',
  },
  id: {
    placeholder: 'ID',
    description: 'The node that the data directory is for. The other nodes join it with empty directories.',
    parse: parseNodeId,
    default: 'n1',
  },
  until: {
    placeholder: 'TIME|INDEX',
    description:
      'Restores the cluster as it was then: an age such as 2h, a time such as "2026-12-21 13:52", or the index of a log entry.',
    parse: (text): { readonly index: number } | { readonly timeMs: number } | InvalidValue => {
      if (/^\d{1,15}$/.test(text)) return { index: Number(text) };
      const time = parseTime(text);
      const isNs = typeof time === 'string' && /^\d+$/.test(time);
      const timeMs = isNs ? Number(time) / 1e6 : typeof time === 'string' ? Date.parse(time) : Number.NaN;
      return Number.isNaN(timeMs)
        ? new InvalidValue('is neither a time nor an index. Use 2h, "2026-12-21 13:52", or the index of a log entry')
        : { timeMs };
    },
    default: '<the end of the backup>',
  },
  deletions: {
    placeholder: 'FILE',
    description:
      'Traces that were deleted after the backup, from `quorate deletions --export FILE`. They are not restored.',
    parse: parseFile,
    default: '<those that the backup knows>',
  },
  'accept-loss': {
    placeholder: '',
    description: 'Restores although the backup lacks the list of legal holds. The holds must then be placed again.',
    parse: createBooleanParser('accept-loss'),
    default: 'false',
  },
});

/** Settings of `quorate token create`. */
export const tokenSettings = registerTable({
  roles: {
    placeholder: 'ROLE,...',
    description: `What the token allows: ${allRoles.join(', ')}.`,
    parse: (text) => {
      const roles = text.split(',').map((name) => allRoles.find((role) => role === name.trim()));
      const validRoles = roles.filter((role) => role !== undefined);
      return validRoles.length === roles.length
        ? validRoles
        : new InvalidValue(`is not ROLE,ROLE,... Use some of ${allRoles.join(', ')}`);
    },
    requiredHint: `ROLE,... with some of ${allRoles.join(', ')}`,
  },
});

/** Settings of `quorate certificates create`. */
export const certificateSettings = registerTable({
  ca: {
    placeholder: 'DIR',
    description:
      'Directory of the authority (CA), which signs all certificates. It is made if it does not exist. Each node and client gets a directory in it.',
    parse: parseDirectory,
    requiredHint: 'DIR, the directory of the authority. It is made if it does not exist',
  },
  node: {
    placeholder: 'ID=HOST,...',
    description: 'The nodes, and the hosts at which clients reach them. The value of --cluster works, too.',
    parse: parseNodeHosts,
    default: '<none>',
  },
  client: {
    placeholder: 'NAME,...',
    description: 'Clients that get a certificate, for --client-certificates, for example collector.',
    parse: (text) => {
      const names = text.split(',').map((name) => name.trim());
      return names.every(isNodeId)
        ? names
        : new InvalidValue('is not NAME,NAME,... Use letters, digits, dots and dashes');
    },
    default: '<none>',
  },
});

/**
 * Whether `argument` is a flag that takes no value, such as `--yes`. This depends on the command: `--archive` takes a
 * value for `quorate start`, but not for a search.
 */
export const isBooleanFlag = (argument: string, command: string | undefined): boolean =>
  (command === 'start' ? [nodeSettings as Settings] : settingTables).some(
    (settings) => argument.startsWith('--') && settings[argument.slice(2)]?.placeholder === '',
  );

/**
 * Returns a warning for each `QUORATE_*` variable that matches no setting. It may be mistyped, or belong to another
 * program.
 */
export const listVariableWarnings = (environment: SettingSources['environment']): string[] =>
  describeUnknownVariables(Object.keys(environment), [...settingTables.flatMap(Object.keys), 'config']);

/** The values that a command receives. A setting that is unset and has no default is null. */
export type ResolvedSettings<Table extends Settings> = {
  readonly [Name in keyof Table]:
    | NonNullable<SettingValues<Table>[Name]>
    | (Table[Name] extends { readonly requiredHint: string }
        ? never
        : Table[Name] extends { readonly default: `<${string}` }
          ? null
          : never);
};

/** Reads the settings of a command, and applies their defaults. Throws ConfigError. */
export function readCommandSettings<Table extends Settings>(
  settings: Table,
  sources: Omit<SettingSources, 'readFile'>,
): ResolvedSettings<Table> {
  const { values } = readSettings(settings, { ...sources, readFile: () => '{}' });
  const resolved = Object.entries(settings).map(([name, { requiredHint, parse, default: text = '<none>' }]) => {
    if (values[name] === undefined && requiredHint !== undefined)
      throw new ConfigError(`--${name} is missing. Give --${name} ${requiredHint}.`);
    return [name, values[name] ?? (text.startsWith('<') ? null : parse(text))];
  });
  return Object.fromEntries(resolved) as ResolvedSettings<Table>;
}
