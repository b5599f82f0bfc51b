/** The flags of all commands except `quorate start`, `gateway` and `dev`. */
import { resolve } from 'node:path';
import { roles as allRoles } from './client-roles.ts';
import { groupOrderNames } from '../common/group-orders.ts';
import { limits } from '../common/limits.ts';
import { anyTenant, invalidTenantNameMessage, isTenantName } from '../common/tenants.ts';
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

export const tenantSettings = {
  tenant: {
    placeholder: 'NAME',
    description:
      'Tenant to use, sent as the X-Scope-OrgID header. Read requests accept several tenants, as in "prod|staging".',
    parse: (text) => {
      const names = [...new Set(text.split('|').map((name) => name.trim()))];
      return names.every(isTenantName)
        ? names
        : new InvalidValue(`is not a valid tenant. Separate several with "|". Each name ${invalidTenantNameMessage}`);
    },
    default: "<the client's tenants>",
  },
} as const satisfies Settings;

/** Settings of every command that connects to a running cluster. */
export const connectionSettings = registerTable({
  url: {
    placeholder: 'URL',
    description: 'URL of any node in the cluster.',
    parse: parseUrl,
    default: 'http://127.0.0.1:4318',
  },
  ...credentialSettings,
  ...tenantSettings,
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
      'Read consistency. `linearizable` includes every acknowledged span. `stale` reads the local data of one node, and works without a leader.',
    parse: (text) => parseChoice(text, ['linearizable', 'stale'] as const),
    default: '<linearizable in cp mode, stale in ap mode>',
  },
  format: {
    placeholder: 'tree|json|logs',
    description:
      'Output format: `tree` for a readable span tree, `json` for the spans as OTLP JSON, or `logs` for the log records as OTLP JSON.',
    parse: (text) => parseChoice(text, ['tree', 'json', 'logs'] as const),
    default: 'tree',
  },
  json: { ...jsonSetting, description: 'Shorthand for `--format json`.' },
});

/** Settings of `quorate trace search`. */
export const searchSettings = registerTable({
  limit: {
    placeholder: 'NUMBER',
    description: 'Maximum number of traces to show.',
    parse: (text) => parseCount(text, { min: 1, max: 1_000_000 }),
    default: '20',
  },
  by: {
    placeholder: 'KEY',
    description:
      'Groups the matching spans (by default, those of the last hour) by an attribute, or by `service`, `version`, `operation`, `to`, `kind` or `status`, and counts each group.',
    parse: (text) =>
      text.trim() === ''
        ? new InvalidValue('is empty. Use a field such as service, or an attribute such as tenant.id')
        : text,
    default: '<none>',
  },
  sort: {
    placeholder: groupOrderNames.join('|'),
    description: 'Sorts the --by groups by this measure, highest first.',
    parse: (text) => parseChoice(text, groupOrderNames),
    default: 'calls',
  },
  all: {
    placeholder: '',
    description: 'Shows all matching traces, ignoring --limit.',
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
    description: 'Start of the time range: an age such as 1h, or a timestamp such as "2026-12-21 13:52".',
    parse: parseTime,
    default: '<the oldest trace>',
  },
  to: {
    placeholder: 'TIME',
    description: 'End of the time range, in the same format as --from.',
    parse: parseTime,
    default: '<the newest trace>',
  },
  json: { ...jsonSetting, description: 'Prints one JSON object per trace, one per line.' },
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
        ? new InvalidValue('is empty and would match every trace. Specify a query, for example user.id=4711')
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
    description: 'Skips the confirmation prompt if exactly this many traces match. Intended for scripts.',
    parse: (text) => parseCount(text, { min: 1, max: limits.deletionTracesMax }),
    default: '<none>',
  },
  from: {
    ...searchSettings.from,
    description: 'With --where, matches only spans that started after this time: an age such as 1h, or a timestamp.',
  },
  to: {
    ...searchSettings.to,
    description: 'With --where, matches only spans that started before this time: an age such as 1h, or a timestamp.',
  },
  ...connectionSettings,
});

/** Settings of `quorate deletions`. */
export const deletionsSettings = registerTable({
  export: {
    placeholder: 'FILE',
    description: 'Writes the IDs of all deleted traces to a file, for `quorate restore --deletions`.',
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
    description: 'Removes the member even if it holds the only copy of some spans (`ap` mode). Those spans are lost.',
    parse: createBooleanParser('force'),
    default: 'false',
  },
});

/** Settings of `quorate cluster transfer`. */
export const transferSettings = registerTable({
  to: {
    placeholder: 'ID',
    description: 'Node to transfer leadership to.',
    parse: parseNodeId,
    default: '<the most up-to-date voter>',
  },
  ...connectionSettings,
});

/** Settings of `quorate ready`. */
export const readySettings = registerTable({
  ...connectionSettings,
  url: { ...connectionSettings.url, description: 'URL of the node to check.' },
});

/** Settings of `quorate cluster ok-to-stop`. */
export const okToStopSettings = registerTable({
  ...connectionSettings,
  url: { ...connectionSettings.url, description: 'URL of the node to be stopped.' },
  wait: {
    placeholder: 'AGE',
    description: 'How long to wait for the node to become safe to stop. The command fails if this timeout expires.',
    parse: parseDurationMs,
    default: '5m',
  },
  all: {
    placeholder: '',
    description: 'Allows all nodes to stop, for a full cluster shutdown.',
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
    description: 'URL of any node in a running cluster. Compares the data on all of its nodes.',
    parse: parseUrl,
    default: '<none>',
  },
  ...credentialSettings,
  ...tenantSettings,
  json: jsonSetting,
});

/** Settings of `quorate verify`. */
export const verifySettings = registerTable({
  ...maintenanceSettings,
  'skip-archive': {
    placeholder: '',
    description:
      'With --url, skips the archive and only compares the nodes. By default, every archive file is downloaded and verified.',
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
  url: { ...connectionSettings.url, description: 'URL of the node to send the spans to.' },
  tenant: {
    ...tenantSettings.tenant,
    description: 'Sends only the spans of these tenants, as in "prod|staging". Spans always keep their tenant.',
    default: '<all>',
  },
});

/** Settings of `quorate import`. */
export const importSettings = registerTable({
  from: {
    placeholder: 'URL',
    description: 'URL of a running Jaeger, Tempo, Zipkin or Quorate server to import traces from, instead of files.',
    parse: parseUrl,
    default: '<none>',
  },
  'from-headers': {
    placeholder: 'FILE',
    description:
      'File containing HTTP headers for requests to --from, one per line, for example `X-Scope-OrgID: shop`.',
    parse: (text) => resolve(text),
    default: '<none>',
  },
  last: {
    placeholder: 'AGE',
    description: 'How far back to import traces with --from, for example 24h or 7d.',
    parse: parseDurationMs,
    default: '30d',
  },
  ...connectionSettings,
  url: { ...connectionSettings.url, description: 'URL of the node to send the spans to.' },
});

/** Settings of `quorate recover`. */
export const recoverSettings = registerTable({
  data: {
    placeholder: 'DIR,...',
    description:
      'Comma-separated data directories of the stopped nodes. List every surviving directory, or a copy of it.',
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
    description: 'Node whose data to keep.',
    parse: parseNodeId,
    default: '<the node with the longest log>',
  },
  cluster: {
    ...nodeSettings.cluster,
    description:
      'Addresses of all voters, as passed to `quorate start`. Used to check that none of them is still running.',
    default: '<the addresses in the log>',
  },
  'accept-loss': {
    placeholder: '',
    description: 'Keeps the data of the --keep node even if another node has more. The additional data is lost.',
    parse: createBooleanParser('accept-loss'),
    default: 'false',
  },
  yes: {
    placeholder: '',
    description: 'Modifies the data directory. Without --yes, the command is a dry run.',
    parse: createBooleanParser('yes'),
    default: 'false',
  },
});

/** Settings of the commands that change the archive and require `--yes`. */
export const archiveChangeSettings = registerTable({
  yes: {
    placeholder: '',
    description: 'Applies the change. Without --yes, the command is a dry run.',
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
      'Takes over an archive location that lacks quorate-archive.json and some or all archive files, such as a new, empty location. The missing files are dropped from the archive.',
    parse: createBooleanParser('accept-loss'),
    default: 'false',
  },
  'in-place': {
    placeholder: '',
    description:
      'If the previous cluster ran Quorate 0.6.0 or older, adopts its files in place instead of copying them to new names. Use this flag only if that cluster will never run again, because it could still delete the files.',
    parse: createBooleanParser('in-place'),
    default: 'false',
  },
  ...archiveChangeSettings,
});

const ticketSetting = {
  placeholder: 'TICKET',
  parse: (text: string) =>
    text.trim() === '' ? new InvalidValue('is empty. Specify a ticket, for example "case 12"') : text.trim(),
};

/** Settings of `quorate archive accept`. */
export const archiveAcceptSettings = registerTable({
  ticket: {
    ...ticketSetting,
    description: 'Ticket or reason for accepting the file, for example "case 12". Recorded in the audit log.',
    requiredHint: 'TICKET, the reason for accepting the file',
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
    description: 'Ticket or reason for the legal hold, for example "case 12".',
    requiredHint: 'TICKET, the reason for the legal hold',
  },
  ...connectionSettings,
});

/** Settings of `quorate trace release`. */
export const releaseSettings = registerTable({
  ticket: {
    ...ticketSetting,
    description: 'Ticket of the legal hold to release. Required if the trace has several holds.',
    default: '<none>',
  },
  ...connectionSettings,
});

/** Settings of `quorate trace holds`. */
export const holdsSettings = registerTable({
  json: { ...jsonSetting, description: 'Prints one JSON object per legal hold, one per line.' },
  ...connectionSettings,
});

/** Settings of `quorate proof verify`. */
export const proofSettings = registerTable({
  checkpoint: {
    placeholder: 'FILE',
    description: 'File containing the output of `quorate checkpoint`, as kept by the auditor.',
    parse: parseFile,
    requiredHint: 'FILE, the checkpoints kept by the auditor',
  },
});

/** Settings of `quorate backup`. */
export const backupSettings = registerTable({
  to: {
    placeholder: 'DIR',
    description: 'Backup directory. If it contains an earlier backup, only new data is added.',
    parse: parseDirectory,
    requiredHint: 'DIR, the backup directory',
  },
  ...connectionSettings,
});

/** Settings of `quorate archive write`. */
export const archiveWriteSettings = registerTable({
  to: {
    placeholder: 'DIR|s3://BUCKET/PREFIX',
    description: 'Archive location. If it already contains archive files, only new spans are added.',
    parse: parseArchiveLocation,
    requiredHint: 'DIR or s3://BUCKET/PREFIX, the archive location',
  },
  ...connectionSettings,
});

/** Settings of `quorate restore`. */
export const restoreSettings = registerTable({
  from: {
    placeholder: 'DIR',
    description: 'Backup directory.',
    parse: parseDirectory,
    requiredHint: 'DIR, the backup directory',
  },
  data: {
    ...nodeSettings.data,
    description: 'Data directory to restore into. It must be empty or not exist yet.',
    requiredHint: 'DIR, the data directory to create',
  },
  id: {
    placeholder: 'ID',
    description: 'ID of the node that will use the restored data. The other nodes join it with empty data directories.',
    parse: parseNodeId,
    default: 'n1',
  },
  until: {
    placeholder: 'TIME|INDEX',
    description:
      'Point in time to restore to: an age such as 2h, a timestamp such as "2026-12-21 13:52", or a log index.',
    parse: (text): { readonly index: number } | { readonly timeMs: number } | InvalidValue => {
      if (/^\d{1,15}$/.test(text)) return { index: Number(text) };
      const time = parseTime(text);
      const isNs = typeof time === 'string' && /^\d+$/.test(time);
      const timeMs = isNs ? Number(time) / 1e6 : typeof time === 'string' ? Date.parse(time) : Number.NaN;
      return Number.isNaN(timeMs)
        ? new InvalidValue(
            'is not a valid time or log index. Use an age such as 2h, a timestamp such as "2026-12-21 13:52", or a log index',
          )
        : { timeMs };
    },
    default: '<the end of the backup>',
  },
  deletions: {
    placeholder: 'FILE',
    description:
      'File from `quorate deletions --export FILE`. The traces it lists are not restored, even if they were deleted after the backup was taken.',
    parse: parseFile,
    default: '<the deletions recorded in the backup>',
  },
  'accept-loss': {
    placeholder: '',
    description:
      'Restores even if the list of legal holds is missing from the backup. You must then place the holds again.',
    parse: createBooleanParser('accept-loss'),
    default: 'false',
  },
});

/** Settings of `quorate token create`. */
export const tokenSettings = registerTable({
  roles: {
    placeholder: 'ROLE,...',
    description: `Comma-separated roles to grant: ${allRoles.join(', ')}.`,
    parse: (text) => {
      const roles = text.split(',').map((name) => allRoles.find((role) => role === name.trim()));
      const validRoles = roles.filter((role) => role !== undefined);
      return validRoles.length === roles.length
        ? validRoles
        : new InvalidValue(`is not a valid list of roles. Use one or more of ${allRoles.join(', ')}`);
    },
    requiredHint: `ROLE,... with one or more of ${allRoles.join(', ')}`,
  },
  tenants: {
    placeholder: 'TENANT,...|*',
    description: 'Comma-separated tenants in which the roles apply. `*` grants access to all tenants.',
    parse: (text) => {
      const names = text.split(',').map((name) => name.trim());
      return names.every((name) => name === anyTenant || isTenantName(name))
        ? names
        : new InvalidValue(`is not a valid list of tenants. Each name ${invalidTenantNameMessage}`);
    },
    default: '<the default tenant>',
  },
  writes: {
    placeholder: 'SERVICE,...',
    description: 'Comma-separated services whose spans the client may write. Requires the write role.',
    parse: (text) => {
      const names = text.split(',').map((name) => name.trim());
      return names.includes('')
        ? new InvalidValue('contains an empty service name. Use a list such as cart,pay')
        : names;
    },
    default: '<all services>',
  },
});

/** Settings of `quorate certificates create`. */
export const certificateSettings = registerTable({
  ca: {
    placeholder: 'DIR',
    description:
      'Directory for the CA and the certificates that it signs. A new CA is created if the directory does not contain one. Each node and client gets its own subdirectory.',
    parse: parseDirectory,
    requiredHint: 'DIR, the CA directory, which is created if it does not exist',
  },
  node: {
    placeholder: 'ID=HOST,...',
    description: 'Node IDs and the hosts that clients use to reach them. Also accepts the value of --cluster.',
    parse: parseNodeHosts,
    default: '<none>',
  },
  client: {
    placeholder: 'NAME,...',
    description: 'Names of clients to issue certificates for, for example collector. Used with --client-certificates.',
    parse: (text) => {
      const names = text.split(',').map((name) => name.trim());
      return names.every(isNodeId)
        ? names
        : new InvalidValue(
            'is not a valid list of names. Use comma-separated names made of letters, digits, dots and dashes',
          );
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
      throw new ConfigError(`--${name} is required. Specify --${name} ${requiredHint}.`);
    return [name, values[name] ?? (text.startsWith('<') ? null : parse(text))];
  });
  return Object.fromEntries(resolved) as ResolvedSettings<Table>;
}
