/** Turns the arguments of `quorate init` into the settings of each host, and rejects those that contradict each other. */
import { dayMs, minuteMs } from '../../common/units.ts';
import type { ResolvedSettings } from '../../config/command-flags.ts';
import { formatDurationFlag, formatRetentionFlag, splitList } from '../../config/flag-values.ts';
import { type initSettings, parseHostName } from '../commands/server/init-settings.ts';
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

export interface GatewayPlan {
  /** All of them run the same settings. */
  readonly hosts: readonly string[];
  readonly url: string;
  readonly environment: Environment;
}

export interface Deployment {
  readonly hosts: readonly HostPlan[];
  /** A cluster gets the settings of a gateway even without `--gateway`. Null for a single node without that flag. */
  readonly gateway: GatewayPlan | null;
  readonly sharedName: string | null;
  /** The address in `sdk.env`. */
  readonly applicationUrl: string;
}

/** Where systemd and containers find the files of a host. */
export const installDirectory = '/etc/quorate';

const backupEveryMs = minuteMs;
/** By default, the complete state at any time in this period can be restored. */
const restorableMs = 28 * dayMs;

/** Throws ConfigError. */
export function planDeployment(hostArguments: readonly string[], settings: InitSettings): Deployment {
  const hostNames = parseHosts(hostArguments);
  rejectContradictions(settings);
  const hosts = planHosts(hostNames, settings);
  const gateway = planGateway(hosts, settings);
  const sharedName = settings['shared-name'];
  const targets = settings.gateway === null || gateway === null ? hostNames : gateway.hosts;
  if (sharedName === null && (settings.gateway?.length ?? 0) > 1)
    throw new ConfigError('several --gateway hosts require --shared-name, because applications use one address.');
  if (sharedName !== null && hostNames.length > 1 && hostNames.some((host) => hostsOverlap(host, sharedName)))
    throw new ConfigError(`--shared-name ${sharedName} is the host of one node. Use a name that leads to all of them.`);
  if (sharedName !== null && settings.gateway !== null && targets.some(isLoopback) && !hostNames.some(isLoopback))
    throw new ConfigError('--shared-name cannot lead to a --gateway on a loopback address. Omit one of the flags.');
  return { hosts, gateway, sharedName, applicationUrl: formatUrl(sharedName ?? targets[0] ?? '', settings) };
}

function getPorts({ 'base-port': basePort }: InitSettings) {
  return { grpc: basePort, http: basePort + 1, peer: basePort + 2, metrics: basePort + 3 };
}

const formatUrl = (host: string, settings: InitSettings): string =>
  `https://${formatAddress({ host, port: getPorts(settings).http })}`;

/** The host that a server listens on, and the one at which its own machine reaches it. */
const getLocalHosts = (host: string): { readonly listenHost: string; readonly localHost: string } =>
  isLoopback(host) ? { listenHost: host, localHost: host } : { listenHost: allInterfaces, localHost: '127.0.0.1' };

function planGateway(nodes: readonly HostPlan[], settings: InitSettings): GatewayPlan | null {
  if (settings.gateway === null && nodes.length === 1) return null;
  const isNodeHost = (host: string): boolean => nodes.some((node) => hostsOverlap(node.host, host));
  const freeLoopback = [1, 2, 3, 4, 5, 6].map((last) => `127.0.0.${last}`).find((host) => !isNodeHost(host)) ?? '';
  const hosts = settings.gateway ?? [freeLoopback];
  const [firstHost = ''] = hosts;
  const occupiedHost = hosts.find(isNodeHost);
  if (occupiedHost !== undefined)
    throw new ConfigError(
      `--gateway ${occupiedHost} is the host of a node. The gateway needs the same ports, and must outlive the node: use another host.`,
    );
  if (hosts.length > 1 && hosts.some(isLoopback))
    throw new ConfigError('a --gateway on a loopback address cannot be combined with other gateways.');
  if (!isLoopback(firstHost) && nodes.some(({ host }) => isLoopback(host)))
    throw new ConfigError(
      `--gateway ${firstHost} cannot reach nodes on loopback addresses. Use 127.0.0.10, for example.`,
    );
  const { listenHost, localHost } = getLocalHosts(firstHost);
  const ports = getPorts(settings);
  const environment = toEnvironment({
    members: nodes.map(({ url }) => url).join(','),
    http: formatAddress({ host: listenHost, port: ports.http }),
    grpc: formatAddress({ host: listenHost, port: ports.grpc }),
    tls: `${installDirectory}/tls`,
    auth: `${installDirectory}/auth.json`,
    url: formatUrl(localHost, settings),
    'ca-file': `${installDirectory}/tls/ca.crt`,
    'token-file': `${installDirectory}/gateway.token`,
  });
  return { hosts, url: formatUrl(firstHost, settings), environment };
}

function planHosts(hosts: readonly string[], settings: InitSettings): HostPlan[] {
  const { retention, archive, backup } = settings;
  const ports = getPorts(settings);
  const members = hosts.map((host, position) => ({ id: `n${position + 1}`, host }));
  const cluster = members.map(({ id, host }) => `${id}=${formatAddress({ host, port: ports.peer })}`).join(',');
  const getUrl = (host: string): string => formatUrl(host, settings);
  return members.map(({ id, host }, position) => {
    const { listenHost, localHost } = getLocalHosts(host);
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
      retention: formatRetentionFlag(retention),
      archive,
      'archive-keep': settings['archive-keep']?.text ?? null,
      'archive-proofs': settings['archive-proofs'] ? 'true' : null,
      ...connection,
    });
    const backupEnvironment = toEnvironment({
      to: backup,
      every: formatDurationFlag(backupEveryMs),
      'backup-keep': formatRetentionFlag(getBackupKeepMs(settings)),
      metrics: formatAddress({ host: localHost, port: ports.metrics }),
      ...connection,
      url: [localHost, ...hosts.filter((other) => other !== host)].map(getUrl).join(','),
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

function parseHostArgument(text: string): string {
  const host = parseHostName(text);
  if (host instanceof InvalidValue) throw new ConfigError(`${JSON.stringify(text)} ${host.reason}.`);
  return host;
}

function parseHosts(hostArguments: readonly string[]): string[] {
  const hosts = hostArguments.flatMap(splitList).map(parseHostArgument);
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
  const retentionText = `--retention ${formatRetentionFlag(retention)}`;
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
