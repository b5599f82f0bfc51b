/** The flags of `quorate verify`, `reindex`, `export`, `import`, `recover`, `backup` and `restore`. */
import { resolve } from 'node:path';
import { parseDestination } from './archive-flags.ts';
import {
  parseAddress,
  createChoiceSetting,
  parseDurationMs,
  parseNodeId,
  parseTime,
  parseUrl,
  createBooleanSetting,
  parseFile,
} from './flag-values.ts';
import { credentialSettings } from './node-credentials.ts';
import { nodeSettings } from './node-flags.ts';
import { InvalidValue, defineSettings } from './settings.ts';
import { tenantSettings, connectionSettings, jsonSetting } from './client-flags.ts';

/** Settings of `quorate verify`. */
export const verifySettings = defineSettings({
  data: {
    ...nodeSettings.data,
    description: 'Data directory of a stopped node.',
    default: '<none>',
  },
  url: {
    kind: 'scalar',
    placeholder: 'URL',
    description: 'URL of any node in a running cluster. Compares the data on all of its nodes.',
    parse: parseUrl,
    default: '<none>',
  },
  ...credentialSettings,
  ...tenantSettings,
  json: jsonSetting,
  'skip-archive': createBooleanSetting(
    'With --url, skips the archive and only compares the nodes. By default, every archive file is downloaded and verified.',
  ),
});

/** Settings of `quorate reindex`. */
export const reindexSettings = defineSettings({
  data: { ...verifySettings.data, requiredHint: 'DIR, the data directory of a stopped node' },
});

/** Settings of `quorate export`. */
export const exportSettings = defineSettings({
  ...reindexSettings,
  ...connectionSettings,
  url: { ...connectionSettings.url, description: 'URL of the node to send the spans to.' },
  tenant: {
    ...tenantSettings.tenant,
    description:
      'Sends only the spans of these tenants, as in "prod|staging". Each span is sent to its original tenant.',
    default: '<all>',
  },
});

/** Settings of `quorate import`. */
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
  url: { ...connectionSettings.url, description: 'URL of the node to send the spans to.' },
});

/** Settings of `quorate recover`. */
export const recoverSettings = defineSettings({
  data: {
    kind: 'list',
    placeholder: 'DIR,...',
    onRepeat: 'combine',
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
    kind: 'scalar',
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
  'accept-loss': createBooleanSetting(
    'Recovers from the node specified by --keep even if another node has more data, or the list of legal holds is incomplete. The additional data and the missing holds are lost.',
  ),
  yes: createBooleanSetting(
    'Performs the recovery, which modifies the data directory. Without --yes, the command is a dry run.',
  ),
});

const backupLocationSetting = {
  kind: 'scalar',
  placeholder: 'DIR|s3://BUCKET/PREFIX',
  parse: (text: string): string | InvalidValue => {
    const location = parseDestination(text);
    if (location instanceof InvalidValue) return new InvalidValue(location.reason.replace('archive', 'backup'));
    // URLs normalize such segments, but listings do not.
    return /^s3:\/\/.*\/\.{0,2}(?:\/|$)/.test(location)
      ? new InvalidValue('has an empty, `.` or `..` segment. Use a plain prefix, such as s3://backups/quorate')
      : location;
  },
  requiredHint: 'DIR or s3://BUCKET/PREFIX, the backup location',
} as const;

/** Settings of `quorate backup`. */
export const backupSettings = defineSettings({
  to: {
    ...backupLocationSetting,
    description:
      'Backup directory or bucket. If it contains an earlier backup, only new data is added. A bucket uses the same AWS_* variables as an archive.',
  },
  every: {
    kind: 'scalar',
    placeholder: 'AGE',
    description: 'Keeps running, and repeats the backup at this interval, for example 1m. Failed runs are retried.',
    parse: parseDurationMs,
    default: '<run once>',
  },
  keep: {
    kind: 'scalar',
    placeholder: 'AGE',
    description:
      'Removes log files older than this, for example 35d. Spans that the cluster still has are kept longer, with a warning. Deletions, legal holds and spans that await archiving are always kept. Its environment variable is QUORATE_BACKUP_KEEP.',
    variableStem: 'backup-keep',
    parse: parseDurationMs,
    default: '<keep everything>',
  },
  'prune-unexpired': {
    ...createBooleanSetting(
      'Applies --keep even to spans that the cluster still has. A restore then lacks those spans.',
    ),
    requires: 'keep',
  },
  'accept-loss': createBooleanSetting(
    'Checks all files, and continues without the damaged ones that cannot be copied again. Also acknowledges all gaps, so that `quorate backup verify` succeeds.',
  ),
  metrics: {
    kind: 'scalar',
    placeholder: 'HOST:PORT',
    description: 'With --every, serves Prometheus metrics at /metrics on this address, without TLS or authentication.',
    parse: parseAddress,
    requires: 'every',
    default: '<none>',
  },
  ...connectionSettings,
});

/** Settings of `quorate restore`. */
export const restoreSettings = defineSettings({
  from: {
    ...backupLocationSetting,
    description: 'Backup directory or bucket. A bucket uses the same AWS_* variables as an archive, and is only read.',
  },
  data: {
    ...nodeSettings.data,
    description: 'Data directory to restore into. It must be empty or not exist yet.',
    requiredHint: 'DIR, the data directory to create',
  },
  id: {
    kind: 'scalar',
    placeholder: 'ID',
    description:
      'ID of the node that will use the restored data. Start the other nodes with empty data directories, and have them join this node.',
    parse: parseNodeId,
    default: 'n1',
  },
  until: {
    kind: 'scalar',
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
    kind: 'scalar',
    placeholder: 'FILE',
    description:
      'File from `quorate deletions --export FILE`. The traces it lists are not restored, even if they were deleted after the backup was taken.',
    parse: parseFile,
    default: '<the deletions recorded in the backup>',
    onRepeat: 'reject',
  },
  'accept-loss': createBooleanSetting(
    'Restores the spans after a gap or a damaged file, without the earlier ones. Also restores if the list of legal holds is missing, in which case you must place the holds again, and allows --until and --deletions to discard spans of held traces.',
  ),
});
