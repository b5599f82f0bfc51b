/** Resolves the flags of `quorate start` into a node's configuration, and rejects combinations that cannot work. */
import {
  type ClientLimits,
  defaultFreeSpaceThreshold,
  type FreeSpaceThreshold,
  limits,
  type RetentionLimits,
} from '../common/limits.ts';
import { defaultLogPolicy, type LogPolicy } from '../common/log-policy.ts';
import type { RedactionRules } from '../otlp/redaction/redaction-rules.ts';
import { hostsOverlap, isIpLiteral, isLoopback, isWildcard, toListenAddress } from '../platform/hosts.ts';
import { type Address, formatAddress } from '../platform/pipe.ts';
import type { Mode } from '../raft/types.ts';
import type { ArchiveConfig } from './archive-flags.ts';
import { type NatsConfig, resolveNatsConfig } from './nats-flags.ts';
import { resolveLimits } from './limit-flags.ts';
import {
  authSettings,
  configFileSetting,
  type LogLevel,
  nodeSettings,
  telemetrySettings,
  type Tool,
  tools,
} from './node-flags.ts';
import {
  type CamelCaseValues,
  toCamelCaseValues,
  ConfigError,
  toVariableName,
  readSettings,
  type SettingSources,
  type SettingValues,
  getDefaultValue,
  rejectOrphanFlags,
  readFlagFile,
} from './settings.ts';
import { type ClientTlsConfig, resolveClientTls, type PeerTlsConfig, resolvePeerTls } from './tls-flags.ts';
import { getManualPagePath } from '../common/program-files.ts';
import { alertSettings } from './alert-flags.ts';

/** The validated settings of `quorate start`. */
export interface NodeConfig
  extends
    CamelCaseValues<typeof authSettings>,
    CamelCaseValues<typeof telemetrySettings>,
    CamelCaseValues<typeof alertSettings> {
  readonly id: string;
  /** Absolute path of the data directory. */
  readonly data: string;
  /**
   * The peer addresses of all members by node ID, including this node. After bootstrap, the log determines membership,
   * and this map only supplies addresses (rule B1 in docs/protocol.md). Empty for a joining node.
   */
  readonly cluster: ReadonlyMap<string, Address>;
  /** The peer address of any member if this node is joining, or null if it is in `cluster`. */
  readonly join: Address | null;
  /** The mode of a new cluster, or null for the default, CP. An existing cluster keeps its mode (rule H13). */
  readonly mode: Mode | null;
  /** The listen address of the HTTP API. */
  readonly http: Address;
  /** The listen address for OTLP/gRPC. */
  readonly grpc: Address;
  /** The listen address for peer connections. */
  readonly peer: Address;
  /** The origins that CORS allows. `*` allows every origin. */
  readonly corsOrigins: readonly string[];
  /** The names under which clients may reach this server, in lowercase: its own, and those of `--allowed-hosts`. */
  readonly hostNames: readonly string[];
  /** Whether every client may select any tenant. */
  readonly trustsTenantHeader: boolean;
  /** Approximate time after which clients are asked to reconnect. */
  readonly maxConnectionAgeMs: number;
  readonly maxQueryMs: number;
  /** TLS for client connections, or null for plaintext. */
  readonly tls: ClientTlsConfig | null;
  /** Mutual TLS between nodes, or null for unauthenticated plaintext. */
  readonly peerTls: PeerTlsConfig | null;
  /** Null if NATS is not configured. */
  readonly nats: NatsConfig | null;
  /** The addresses that this node advertises to peers and to HTTP clients. */
  readonly advertised: { readonly peer: Address; readonly http: Address };
  /** Which OTLP log records are stored. */
  readonly logs: LogPolicy;
  /** The redaction applied to spans before they are stored, or null for none. */
  readonly redaction: RedactionRules | null;
  /** The settings of the safety policy that this node may weaken, as `SETTING:VERSION`. */
  readonly policyConfirmations: readonly string[];
  /** Additional listeners that serve a compatibility API at `/` instead of under its prefix (such as `/tempo`). */
  readonly toolPorts: Partial<Record<Tool, Address>>;
  readonly logLevel: LogLevel;
  readonly retention: RetentionLimits;
  /** Null if packing is off. */
  readonly packAfterMs: number | null;
  /** Null lets the cluster raise its format level as far as all members can read. */
  readonly maxFormatLevel: number | null;
  /** Null selects the default, which depends on the machine. */
  readonly columnCacheBytes: number | null;
  /** Null selects a default that follows the available cores. */
  readonly workerCount: number | null;
  /** Null if this node was started without `--archive`. */
  readonly archive: ArchiveConfig | null;
  readonly freeSpaceMin: FreeSpaceThreshold;
  readonly limits: ClientLimits;
}

const setupHint = '`quorate init` creates all settings of a new cluster, and `quorate dev` runs one to try out.';

/** Returns the configuration of a node, and warnings about settings that are valid but risky. Throws ConfigError. */
export function readNodeConfig(sources: SettingSources): { config: NodeConfig; warnings: string[] } {
  const { values, origins: valueOrigins } = readSettings(nodeSettings, sources, configFileSetting);
  rejectOidcWithoutAuth(values);
  if (values['alert-rules'] === undefined)
    rejectOrphanFlags(values, ['alertmanager', 'alert-webhook', 'alert-gateway'], 'alert-rules', 'FILE');
  if (values['alert-gateway'] === undefined) rejectOrphanFlags(values, ['alert-gateway-token'], 'alert-gateway', 'URL');
  if (values['tenant-header'] === true && values.auth !== undefined)
    throw new ConfigError(
      '--tenant-header and --auth are mutually exclusive. To let a client select any tenant, set "tenants": ["*"] in its entry in the --auth file.',
    );
  if (values['tenant-bytes-per-second'] !== undefined && values['tenant-header'] !== true)
    throw new ConfigError(
      '--tenant-bytes-per-second requires --tenant-header. If you use --auth, set "tenantLimits" in the auth file instead.',
    );
  const getRequired = <Name extends 'id' | 'data'>(name: Name) => {
    const value = values[name];
    if (value !== undefined) return value as Exclude<typeof value, undefined>;
    const { placeholder } = nodeSettings[name];
    throw new ConfigError(
      `--${name} is required. Specify --${name} ${placeholder} or set ${toVariableName(name)}. ${setupHint}`,
    );
  };
  const id = getRequired('id');
  const data = getRequired('data');
  const { cluster, join = null } = values;
  if (cluster === undefined && join === null) {
    throw new ConfigError(
      `--cluster or --join is required. To start a new cluster, specify the same --cluster ${nodeSettings.cluster.placeholder} (or ${toVariableName('cluster')}) on every node. To add this node to a running cluster, specify --join HOST:PORT. ${setupHint}`,
    );
  }
  if (cluster !== undefined && join !== null)
    throw new ConfigError(
      '--cluster and --join are mutually exclusive. Use --cluster to start a new cluster, or --join to add this node to a running cluster.',
    );
  const selfAddress = cluster?.get(id) ?? values.peer;
  if (cluster === undefined && selfAddress === undefined) {
    throw new ConfigError(
      '--join requires --peer. Specify --peer HOST:PORT, the address at which the other nodes can reach this node.',
    );
  }
  if (selfAddress === undefined || (cluster !== undefined && !cluster.has(id))) {
    throw new ConfigError(
      `--id: ${JSON.stringify(id)}${valueOrigins['id'] ?? ''} is not in --cluster, which lists ${[...(cluster?.keys() ?? [])].join(', ')}. Specify one of these IDs, or use --join instead of --cluster to add a new node to a running cluster.`,
    );
  }
  const http = values.http ?? getDefaultValue(nodeSettings.http);
  const { peer: peerFlag } = values;
  const peer =
    peerFlag !== undefined && isIpLiteral(peerFlag.host) ? peerFlag : toListenAddress(peerFlag ?? selfAddress);
  const grpc = values.grpc ?? getDefaultValue(nodeSettings.grpc);
  const toolAddresses = tools.flatMap((tool) => {
    const port = values[`${tool}-port`];
    return port === undefined ? [] : [[tool, { host: http.host, port }] as const];
  });
  rejectPortConflicts({
    http,
    grpc,
    peer,
    ...Object.fromEntries(toolAddresses.map(([tool, address]) => [`${tool}-port`, address])),
  });
  const advertised = resolveAdvertisedAddresses(http, selfAddress, cluster === undefined, values.advertise);
  const warnings: string[] = [];
  const exposedListeners = Object.entries({ http, grpc }).filter(([, { host }]) => !isLoopback(host));
  if (values.auth === undefined && values['client-certificates'] !== 'required' && exposedListeners.length > 0) {
    const flags = exposedListeners.map(([name, address]) => `--${name} ${formatAddress(address)}`).join(' and ');
    warnings.push(
      `Anyone who can reach ${flags} can read and write all spans and reconfigure the cluster. Use --auth FILE to require authentication (${getManualPagePath('security')}).`,
    );
  }
  // 0 for a joining node, which does not know the size of its cluster.
  const clusterSize = cluster?.size ?? 0;
  if (clusterSize !== 1 && isLoopback(http.host) && !isLoopback(advertised.http.host)) {
    warnings.push(
      `--http ${formatAddress(http)} accepts only local connections, so \`quorate cluster status\` and \`quorate verify\` cannot reach ${id} from other machines. Use --http 0.0.0.0:${http.port} to accept remote connections.`,
    );
  }
  if (clusterSize > 0 && clusterSize % 2 === 0) {
    warnings.push(
      `A cluster of ${clusterSize} nodes tolerates no more failures than one of ${clusterSize - 1}. Use ${clusterSize - 1} or ${clusterSize + 1} nodes.`,
    );
  } else if (clusterSize === 1) {
    warnings.push(
      'A single-node cluster loses its spans if the disk fails. Use three nodes for data that you need to keep.',
    );
  }
  const config = {
    ...toCamelCaseValues(authSettings, values),
    ...toCamelCaseValues(telemetrySettings, values),
    ...toCamelCaseValues(alertSettings, values),
    id,
    data,
    cluster: cluster ?? new Map<string, Address>(),
    join,
    mode: values.mode ?? null,
    http,
    grpc,
    peer,
    corsOrigins: values['cors-origins'] ?? [],
    hostNames: [id, advertised.http.host, ...(values['allowed-hosts'] ?? [])].map((name) => name.toLowerCase()),
    trustsTenantHeader: values['tenant-header'] ?? false,
    maxQueryMs: values['max-query-time'] ?? getDefaultValue(nodeSettings['max-query-time']),
    maxConnectionAgeMs: values['max-connection-age'] ?? getDefaultValue(nodeSettings['max-connection-age']),
    tls: resolveClientTls(values),
    peerTls: resolvePeerTls(values),
    nats: resolveNatsConfig(values),
    advertised,
    logs: values.logs ?? defaultLogPolicy,
    redaction: resolveRedactionRules(values, sources.readFile),
    policyConfirmations: values['confirm-policy-change'] ?? [],
    toolPorts: Object.fromEntries(toolAddresses),
    logLevel: values['log-level'] ?? nodeSettings['log-level'].default,
    retention: { ageMs: values.retention ?? null, bytes: values['retention-bytes'] ?? null },
    maxFormatLevel: values['max-format-level'] ?? null,
    packAfterMs: values['pack-after'] === 'off' ? null : (values['pack-after'] ?? limits.packAfterMs),
    workerCount: values.workers ?? null,
    columnCacheBytes: values['column-cache'] ?? null,
    archive: resolveArchiveConfig(values),
    freeSpaceMin: values['free-space-min'] ?? defaultFreeSpaceThreshold,
    limits: resolveLimits(values),
  };
  if (config.peerTls === null && !isLoopback(peer.host) && values['allow-insecure-peers'] !== true)
    throw new ConfigError(
      `Anyone who can reach the peer port at ${formatAddress(peer)} could impersonate a node, and read and write all spans. Use --peer-tls DIR to authenticate peers (${getManualPagePath('security')}). If only the members can reach that port, specify --allow-insecure-peers or set ${toVariableName('allow-insecure-peers')}=true.`,
    );
  return { config, warnings };
}

function resolveArchiveConfig(values: SettingValues<typeof nodeSettings>): NodeConfig['archive'] {
  const { archive: location, 'archive-keep': keep = [], 'archive-proofs': proofs = false, duckdb = null } = values;
  const everyMs = values['archive-every'] ?? getDefaultValue(nodeSettings['archive-every']);
  const { 'archive-rules': rulesFile } = values;
  if (location !== undefined)
    return {
      location,
      everyMs,
      keep,
      proofs,
      duckdb,
      ...(rulesFile !== undefined && { rulesFile }),
    };
  const hint = 'with a directory or an S3 bucket';
  rejectOrphanFlags(
    values,
    ['archive-every', 'archive-keep', 'archive-rules', 'archive-proofs', 'duckdb'],
    'archive',
    hint,
  );
  return null;
}

/**
 * Throws ConfigError if `--oidc` is set without `--auth`, because users who sign in get their permissions from the
 * `--auth` file.
 */
export function rejectOidcWithoutAuth({ auth, oidc }: Readonly<Record<'auth' | 'oidc', string | undefined>>): void {
  if (oidc !== undefined && auth === undefined)
    throw new ConfigError(
      `--oidc requires --auth FILE, whose "people" list assigns roles to users (${getManualPagePath('sign-in')}).`,
    );
}

const minHashKeyLength = 32;

function resolveRedactionRules(
  values: SettingValues<typeof nodeSettings>,
  readFile: SettingSources['readFile'],
): RedactionRules | null {
  const { redact: remove = [], 'redact-hash': hash = [], 'redact-keep': keep = [] } = values;
  const { 'redact-cards': cards = false, 'redact-prompts': prompts = false } = values;
  const keyPath = values['redact-key-file'];
  if (keep.length > 0 && !prompts)
    throw new ConfigError(
      '--redact-keep requires --redact-prompts: it lists the attributes that --redact-prompts keeps.',
    );
  if (remove.length + hash.length === 0 && !cards && !prompts) return null;
  if (hash.length === 0) return { remove, hash, hashKey: new Uint8Array(0), cards, prompts, keep };
  if (keyPath === undefined)
    throw new ConfigError(
      '--redact-hash requires --redact-key-file. Specify a file containing a secret key, and use the same key on all nodes.',
    );
  const keyHint = 'Generate a key with `openssl rand -hex 32`.';
  const key = readFlagFile('redact-key-file', keyPath, readFile, keyHint);
  if (key.length < minHashKeyLength)
    throw new ConfigError(
      `--redact-key-file: ${keyPath} must contain at least ${minHashKeyLength} characters of text. ${keyHint}`,
    );
  return { remove, hash, hashKey: new TextEncoder().encode(key), cards, prompts, keep };
}

/**
 * `selfAddress` is the node's address in `--cluster` or, if it is joining, its `--peer`. `advertisedHost` is the value
 * of `--advertise`.
 */
function resolveAdvertisedAddresses(
  http: Address,
  selfAddress: Address,
  isJoining: boolean,
  advertisedHost: string | undefined,
): NodeConfig['advertised'] {
  const peer =
    isJoining && advertisedHost !== undefined ? { host: advertisedHost, port: selfAddress.port } : selfAddress;
  if (isJoining && isWildcard(peer.host)) {
    throw new ConfigError(
      `--advertise is required because the other nodes cannot reach this node at ${peer.host}. Specify its hostname or IP address with --advertise HOST.`,
    );
  }
  const isHttpHostReachable = !isWildcard(http.host) && (!isLoopback(http.host) || isLoopback(peer.host));
  const fallbackHost = isWildcard(peer.host) ? 'localhost' : peer.host;
  return { peer, http: { host: advertisedHost ?? (isHttpHostReachable ? http.host : fallbackHost), port: http.port } };
}

export function rejectPortConflicts(listenAddresses: Readonly<Record<string, Address>>): void {
  const listeners = Object.entries(listenAddresses);
  for (const [index, [name, { host, port }]] of listeners.entries())
    for (const [otherName, other] of listeners.slice(0, index))
      if (port !== 0 && other.port === port && hostsOverlap(other.host, host))
        throw new ConfigError(`--${otherName} and --${name} both use port ${port}. Choose a different port for each.`);
}
