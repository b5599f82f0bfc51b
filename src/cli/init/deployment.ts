/** Turns the arguments of `quorate init` into the settings of each host, and rejects those that contradict each other. */
import { isIP } from 'node:net';
import { dayMs, minuteMs } from '../../common/units.ts';
import type { ResolvedSettings } from '../../config/command-flags.ts';
import { formatDurationFlag, parseHost, splitList } from '../../config/flag-values.ts';
import type { initSettings } from '../commands/server/init-settings.ts';
import { ConfigError, InvalidValue, rejectOrphanFlags, toVariableName } from '../../config/settings.ts';
import { allInterfaces, hostsOverlap, isLoopback } from '../../platform/hosts.ts';
import { formatAddress } from '../../platform/pipe.ts';

export type InitSettings = ResolvedSettings<typeof initSettings>;
export type Environment = Readonly<Record<string, string>>;

export interface HostPlan {
  readonly id: string;
  readonly host: string;
  /** The address of the node for clients on any machine. */
  readonly url: string;
  readonly node: Environment;
  /** Null unless this host runs the backup. */
  readonly backup: Environment | null;
}

/** Where systemd and containers find the files of a host. */
export const installDirectory = '/etc/quorate';

const backupEveryMs = minuteMs;
/** By default, the complete state at any time in this period can be restored. */
const restorableMs = 28 * dayMs;

/** Throws ConfigError. */
export function planDeployment(hostArguments: readonly string[], settings: InitSettings): HostPlan[] {
  const hosts = parseHosts(hostArguments);
  rejectContradictions(settings);
  const { retention, archive, backup, 'base-port': basePort } = settings;
  const ports = { grpc: basePort, http: basePort + 1, peer: basePort + 2, metrics: basePort + 3 };
  const members = hosts.map((host, position) => ({ id: `n${position + 1}`, host }));
  const cluster = members.map(({ id, host }) => `${id}=${formatAddress({ host, port: ports.peer })}`).join(',');
  const getUrl = (host: string): string => `https://${formatAddress({ host, port: ports.http })}`;
  return members.map(({ id, host }, position) => {
    const [listenHost, localHost] = isLoopback(host) ? [host, host] : [allInterfaces, '127.0.0.1'];
    // For the backup, the health check of a container, and the upgrade check of the Debian package.
    const connection = {
      url: getUrl(localHost),
      'ca-file': `${installDirectory}/tls/ca.crt`,
      'token-file': `${installDirectory}/admin.token`,
    };
    const node = toEnvironment({
      id,
      cluster,
      http: formatAddress({ host: listenHost, port: ports.http }),
      grpc: formatAddress({ host: listenHost, port: ports.grpc }),
      tls: `${installDirectory}/tls`,
      'peer-tls': `${installDirectory}/tls`,
      auth: `${installDirectory}/auth.json`,
      retention: formatDurationFlag(retention),
      archive,
      'archive-keep': settings['archive-keep']?.text ?? null,
      'archive-proofs': settings['archive-proofs'] ? 'true' : null,
      ...connection,
    });
    const backupEnvironment = toEnvironment({
      to: backup,
      every: formatDurationFlag(backupEveryMs),
      'backup-keep': formatDurationFlag(getBackupKeepMs(settings)),
      metrics: formatAddress({ host: localHost, port: ports.metrics }),
      ...connection,
    });
    const runsBackup = backup !== null && position === members.length - 1;
    return { id, host, url: getUrl(host), node, backup: runsBackup ? backupEnvironment : null };
  });
}

export const getBackupKeepMs = (settings: InitSettings): number =>
  settings['backup-keep'] ?? Math.min(settings.retention + restorableMs, 36_500 * dayMs);

const toEnvironment = (values: Readonly<Record<string, string | null>>): Environment =>
  Object.fromEntries(
    Object.entries(values).flatMap(([name, value]) => (value === null ? [] : [[toVariableName(name), value]])),
  );

function parseHosts(hostArguments: readonly string[]): string[] {
  const hosts = hostArguments.flatMap(splitList).map((text) => {
    const host = parseHost(text.toLowerCase().replace(/^\[(.*)\]$/, '$1'));
    if (host instanceof InvalidValue) throw new ConfigError(`${JSON.stringify(text)} ${host.reason}.`);
    // The name becomes part of certificates, environment files and printed commands.
    if (isIP(host) === 0 && !/^(?![\d.]+$)[a-z\d][a-z\d._-]*(?<!\.)$/.test(host))
      throw new ConfigError(`${JSON.stringify(text)} is not a valid host. Use a plain hostname or IP address.`);
    return host;
  });
  const localHint = 'For three nodes on this machine, use 127.0.0.1 127.0.0.2 127.0.0.3.';
  if (![1, 3, 5].includes(hosts.length))
    throw new ConfigError(
      `one, three or five hosts are required, but got ${hosts.length}. Example: quorate init 10.0.0.1 10.0.0.2 10.0.0.3 --retention 30d`,
    );
  const duplicate = hosts.find((host, position) => hosts.slice(0, position).some((other) => hostsOverlap(host, other)));
  if (duplicate !== undefined)
    throw new ConfigError(`${duplicate} repeats an earlier host, but each node needs its own. ${localHint}`);
  const [loopback, other] = [hosts.find(isLoopback), hosts.find((host) => !isLoopback(host))];
  if (loopback !== undefined && other !== undefined)
    throw new ConfigError(`${other} cannot reach a node at ${loopback}. Use addresses that all hosts can reach.`);
  return hosts;
}

const contains = (parent: string, child: string): boolean => `${child}/`.startsWith(`${parent}/`);

function rejectContradictions(settings: InitSettings): void {
  const { retention, archive, backup } = settings;
  const values = Object.fromEntries(Object.entries(settings).filter(([, value]) => value !== null));
  if (archive === null) rejectOrphanFlags(values, ['archive-keep', 'archive-proofs'], 'archive', 'with a destination');
  if (backup === null) rejectOrphanFlags(values, ['backup-keep'], 'backup', 'with a destination');
  const retentionText = `--retention ${formatDurationFlag(retention)}`;
  const shortRule = settings['archive-keep']?.rules.find(({ days }) => days * dayMs <= retention);
  if (shortRule !== undefined)
    throw new ConfigError(
      `--archive-keep ${shortRule.service}=${shortRule.days}d is not longer than ${retentionText}, so the archive would keep nothing that the nodes have lost. Use a longer period.`,
    );
  if (backup === null) return;
  if (getBackupKeepMs(settings) < retention)
    throw new ConfigError(
      `--backup-keep is shorter than ${retentionText}, but a restore needs all spans that have not expired. Use a longer period, or omit the flag.`,
    );
  if (retention <= backupEveryMs)
    throw new ConfigError(`with ${retentionText}, spans expire before the next backup. Use more than a minute.`);
  if (archive !== null && (contains(archive, backup) || contains(backup, archive)))
    throw new ConfigError('--archive and --backup overlap. Use separate directories or prefixes.');
}
