/** The flags of `quorate init`, from which src/cli/init plans a deployment. */
import { isIP } from 'node:net';
import { parseRetentionRules } from '../../../config/archive-flags.ts';
import { createBooleanSetting, parseCount, parseDirectory, parseHost, splitList } from '../../../config/flag-values.ts';
import { nodeSettings } from '../../../config/node-flags.ts';
import { InvalidValue, defineSettings } from '../../../config/settings.ts';
import { backupSettings } from '../data/backup.ts';

/** systemd and Docker disagree about quotes and escapes, and Docker splits the path of a volume at a colon. */
const rejectSpecialCharacters = (text: string, allowed: string): InvalidValue | null =>
  [...text].every((character) => /\w/.test(character) || allowed.includes(character))
    ? null
    : new InvalidValue(`contains a space or a special character. Use letters, digits and _${allowed}`);

/** A relative path would refer to the working directory of `init`, which the hosts do not have. */
const parseLocationWith =
  (parse: (text: string) => string | InvalidValue) =>
  (text: string): string | InvalidValue => {
    const location = parse(text);
    if (location instanceof InvalidValue) return location;
    if (!/^(?:s3:\/)?\/./.test(text))
      return new InvalidValue('is neither an absolute path nor a bucket. Use /srv/DIRECTORY or s3://BUCKET/PREFIX');
    return rejectSpecialCharacters(location.replace(/^s3:/, ''), './@+=-') ?? location;
  };

/** Accepts only plain names, because they become part of certificates, environment files and printed commands. */
export function parseHostName(text: string): string | InvalidValue {
  const host = parseHost(text.toLowerCase().replace(/^\[(.*)\]$/, '$1'));
  if (host instanceof InvalidValue || isIP(host) !== 0 || /^(?![\d.]+$)[a-z\d][a-z\d._-]*(?<!\.)$/.test(host))
    return host;
  return new InvalidValue('is not a valid host. Use a plain hostname or IP address');
}

function parseHostNames(text: string): string[] | InvalidValue {
  const hosts: string[] = [];
  for (const host of splitList(text).map(parseHostName)) {
    if (host instanceof InvalidValue) return host;
    hosts.push(host);
  }
  return hosts.length > 0 ? hosts : new InvalidValue('is empty. Specify a host name or an IP address');
}

export const initSettings = defineSettings({
  retention: {
    ...nodeSettings.retention,
    description: 'How long the nodes keep spans, for example 30d.',
    default: '<required>',
    requiredHint: 'AGE, the time for which the nodes keep spans, for example 30d',
  },
  archive: {
    ...nodeSettings.archive,
    description: 'Archives spans as Parquet files in an S3 bucket, or in a directory that all hosts share.',
    parse: parseLocationWith(nodeSettings.archive.parse),
  },
  'archive-keep': {
    ...nodeSettings['archive-keep'],
    description: 'Archive retention period for each service, in whole days, for example payment=400d,*=90d.',
    parse: (text: string) => {
      const rules = parseRetentionRules(text);
      return rules instanceof InvalidValue ? rules : (rejectSpecialCharacters(text, './@+=-:,*') ?? { text, rules });
    },
  },
  'archive-proofs': createBooleanSetting(
    'Records the hashes that `quorate trace prove` needs. They cannot be added to existing archive files later.',
  ),
  backup: {
    kind: 'scalar',
    placeholder: backupSettings.to.placeholder,
    description: 'Backs up the cluster every minute, to a bucket or to a directory on the last host.',
    parse: parseLocationWith(backupSettings.to.parse),
    default: '<none>',
  },
  'backup-keep': {
    kind: 'scalar',
    placeholder: 'AGE',
    description: 'How long the backup keeps spans. It must be at least --retention.',
    parse: backupSettings.keep.parse,
    default: '<28 days longer than --retention>',
  },
  gateway: {
    kind: 'list',
    placeholder: 'HOST,...',
    description:
      'Hosts that run a gateway, which gives applications one address for all nodes. Use 127.0.0.1 for a gateway on each application host. Several hosts require --shared-name.',
    parse: parseHostNames,
    default: '<none>',
  },
  'shared-name': {
    kind: 'scalar',
    placeholder: 'HOST',
    description:
      'DNS name or load balancer that leads to all gateways, or without --gateway to all nodes, on the same ports. Applications use it, and the certificates contain it.',
    parse: parseHostName,
    default: '<none>',
  },
  output: {
    kind: 'scalar',
    placeholder: 'DIR',
    description: 'Directory to create. It must not exist yet.',
    parse: parseDirectory,
    default: 'quorate-cluster',
  },
  'base-port': {
    kind: 'scalar',
    placeholder: 'PORT',
    description: 'gRPC port of every node. HTTP, the peers and the metrics of the backup use the next three ports.',
    parse: (text: string) => parseCount(text, { min: 1_024, max: 65_532 }),
    default: '4317',
  },
});
