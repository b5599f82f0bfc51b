/**
 * The flags of `quorate start`. These tables define the command line, the `QUORATE_*` variables, the config file, their
 * validation, and docs/configuration.md.
 */
import { resolve } from 'node:path';
import {
  type ClientLimits,
  defaultFreeSpaceThreshold,
  type FreeSpaceThreshold,
  limits,
  type RetentionLimits,
} from '../common/limits.ts';
import { logPolicies, type LogPolicy } from '../common/log-policy.ts';
import type { RedactionRules } from '../otlp/redaction/redaction-rules.ts';
import { hostsOverlap, isIpLiteral, isLoopback, isWildcard, toListenAddress } from '../platform/hosts.ts';
import { type Address, formatAddress } from '../platform/pipe.ts';
import { type Mode, modes } from '../raft/types.ts';
import { type ArchiveConfig, parseKeepRules, parseArchiveLocation } from './archive-flags.ts';
import {
  parseAddress,
  parseDurationMs,
  parseAttributeNames,
  createBooleanParser,
  parseBytes,
  parseChoice,
  parseCluster,
  parseCount,
  parseFreeSpace,
  parseHost,
  parseNodeId,
  parseOrigins,
  parseUrl,
} from './flag-values.ts';
import { type NatsConfig, resolveNatsConfig, natsSettings } from './nats-flags.ts';
import { limitSettings, resolveLimits } from './limit-flags.ts';
import {
  type CamelCaseValues,
  toCamelCaseValues,
  assertParsed,
  ConfigError,
  toVariableName,
  readSettings,
  InvalidValue,
  type Setting,
  type Settings,
  type SettingSources,
  type SettingValues,
} from './settings.ts';
import {
  type ClientTlsConfig,
  resolveClientTls,
  parseDirectory,
  type PeerTlsConfig,
  resolvePeerTls,
  tlsSettings,
} from './tls-flags.ts';
import { getManualPagePath } from '../common/program-files.ts';

/** The validated settings of `quorate start`. */
export interface NodeConfig extends CamelCaseValues<typeof authSettings>, CamelCaseValues<typeof telemetrySettings> {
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
  /** Whether every client may select any tenant. */
  readonly trustsTenantHeader: boolean;
  /** Approximate time after which clients are asked to reconnect. */
  readonly maxConnectionAgeMs: number;
  /** TLS for client connections, or null for plaintext. */
  readonly tls: ClientTlsConfig | null;
  /** Mutual TLS between nodes, or null for unauthenticated plaintext. */
  readonly peerTls: PeerTlsConfig | null;
  /** Null if NATS is not configured. */
  readonly nats: NatsConfig | null;
  /** The addresses that this node advertises to peers and to HTTP clients. */
  readonly advertised: { readonly peer: Address; readonly http: Address };
  readonly logs: LogPolicy;
  /** The redaction applied to spans before they are stored, or null for none. */
  readonly redaction: RedactionRules | null;
  /** Additional addresses at which a compatibility API is served without its path prefix, such as `/tempo`. */
  readonly toolPorts: Partial<Record<Tool, Address>>;
  readonly logLevel: LogLevel;
  readonly retention: RetentionLimits;
  /** Null if packing is off. */
  readonly packAfterMs: number | null;
  /** Null if this node was started without `--archive`. */
  readonly archive: ArchiveConfig | null;
  readonly freeSpaceMin: FreeSpaceThreshold;
  readonly limits: ClientLimits;
}

export const logLevels = ['trace', 'debug', 'info', 'warn', 'error', 'silent'] as const;
export type LogLevel = (typeof logLevels)[number];

/** The tools whose APIs a node serves under `/tempo`, `/jaeger` and `/zipkin`. */
const tools = ['tempo', 'jaeger', 'zipkin'] as const;
type Tool = (typeof tools)[number];

/** `defaultPort` is the port that the tool itself uses, and appears only in the help text. */
function createToolPortSetting(name: string, defaultPort: number) {
  const parse = (text: string): number | InvalidValue => parseCount(text, { min: 1, max: 65_535 });
  const description = `Additional port that serves the ${name} API without the \`/${name.toLowerCase()}\` path prefix. The standard ${name} port is ${defaultPort}.`;
  return { placeholder: 'PORT', description, parse, default: '<none>' };
}

export const parseFile = (text: string): string | InvalidValue =>
  text === '' ? new InvalidValue('is empty. Specify a file path') : resolve(text);

const bootstrapSettings = {
  id: {
    placeholder: 'ID',
    description: 'ID of this node, for example n1. It must be unique in the cluster and cannot be changed later.',
    parse: parseNodeId,
  },
  data: {
    placeholder: 'DIR',
    description:
      'Data directory, for example ./data/n1. It is created if it does not exist, and must not be shared with another node.',
    parse: parseDirectory,
  },
  cluster: {
    placeholder: 'ID=HOST:PORT,...',
    description:
      'Initial members of a new cluster, with their peer addresses. Use the same list on every node. Three or five nodes are recommended.',
    parse: parseCluster,
    default: '<required, unless --join is given>',
  },
  join: {
    placeholder: 'HOST:PORT',
    description:
      'Joins a running cluster through the peer address of any member. The new node then waits until you add it with `quorate cluster add`.',
    parse: parseAddress,
    default: '<none>',
  },
  mode: {
    placeholder: modes.join('|'),
    description:
      'Replication mode of a new cluster. In `cp` mode, spans are acknowledged once a quorum has them on disk. In `ap` mode, they are acknowledged as soon as a single node has them. An existing cluster keeps its mode. See modes.md.',
    parse: (text) => parseChoice(text, modes),
    default: 'cp',
  },
} as const satisfies Settings;

const addressSettings = {
  http: {
    placeholder: 'HOST:PORT',
    description: 'Listen address for OTLP/HTTP, the web UI and the API. `localhost` binds both 127.0.0.1 and ::1.',
    parse: parseAddress,
    default: 'localhost:4318',
  },
  grpc: {
    placeholder: 'HOST:PORT',
    description: 'Listen address for OTLP/gRPC.',
    parse: parseAddress,
    default: 'localhost:4317',
  },
  peer: {
    placeholder: 'HOST:PORT',
    description:
      'Listen address for traffic from other nodes. If you specify a hostname, the node listens on all interfaces. Required with --join, where it is also the address that the other nodes connect to.',
    parse: parseAddress,
    default: "<this node's port in --cluster, bound to all interfaces unless its address there is a loopback address>",
  },
  advertise: {
    placeholder: 'HOST',
    description:
      'Host that clients and the CLI use to reach this node, for example n1.example.com. With --join, the other nodes also use it.',
    parse: parseHost,
    default: '<the host in --cluster or --peer>',
  },
} as const satisfies Settings;

const clientSettings = {
  'cors-origins': {
    placeholder: 'ORIGIN,...|*',
    description:
      'Browser origins that may send and read spans (CORS), for example https://shop.example. `*` allows all origins.',
    parse: parseOrigins,
    default: '<none>',
  },
  'max-connection-age': {
    placeholder: 'AGE',
    description:
      'Approximate maximum age of a client connection. Clients then reconnect, which spreads the load to new nodes.',
    parse: parseDurationMs,
    default: '5m',
  },
} as const satisfies Settings;

const authSettings = {
  auth: {
    placeholder: 'FILE',
    description:
      'JSON file that defines client tokens and roles. Changes are reloaded automatically. Without this file, every client has full access. See security.md.',
    parse: parseFile,
    default: '<none>',
  },
  'tenant-header': {
    placeholder: '',
    description:
      'Lets every client select any tenant with the X-Scope-OrgID header. Use it behind a proxy that authenticates clients and sets the header. Cannot be combined with --auth. See tenants.md.',
    parse: createBooleanParser('tenant-header'),
    default: 'false',
  },
  'tenant-bytes-per-second': {
    placeholder: 'SIZE',
    description:
      'Per-tenant ingest rate limit on this node, in decompressed bytes per second. Requires --tenant-header. If you use --auth, set "tenantLimits" in the auth file instead.',
    parse: parseBytes,
    default: '<none>',
  },
  oidc: {
    placeholder: 'FILE',
    description:
      'JSON file that configures an OpenID Connect provider, so that users can sign in through the web UI or with `quorate login`. Requires --auth. See sign-in.md.',
    parse: parseFile,
    default: '<none>',
  },
  audit: {
    placeholder: 'FILE',
    description:
      'Audit log file, with one JSON line for each request that reads spans, changes the cluster or is denied. Without this flag, these lines go to the main log.',
    parse: parseFile,
    default: '<none>',
  },
} as const satisfies Settings;

const redactionSettings = {
  logs: {
    placeholder: logPolicies.join('|'),
    description:
      'Which OTLP log records to store with their traces: exception and event records that belong to a span, all records that have a trace ID, or none. Records can contain prompts. See logs.md.',
    parse: (text) => parseChoice(text, logPolicies),
    default: 'events',
  },
  redact: {
    placeholder: 'KEY,...',
    description:
      'Attributes to remove before spans are stored, for example user.email,http.request.header.*. Use the same --redact flags on all nodes.',
    parse: parseAttributeNames,
    default: '<none>',
  },
  'redact-hash': {
    placeholder: 'KEY,...',
    description:
      'Attributes whose values are replaced with a keyed hash. Equal values produce equal hashes. Requires --redact-key-file.',
    parse: parseAttributeNames,
    default: '<none>',
  },
  'redact-key-file': {
    placeholder: 'FILE',
    description:
      'File containing the secret key for --redact-hash: at least 32 characters, for example from `openssl rand -hex 32`. Use the same key on all nodes.',
    parse: parseFile,
    default: '<none>',
  },
  'redact-cards': {
    placeholder: '',
    description: 'Masks payment card numbers in all strings before spans are stored.',
    parse: createBooleanParser('redact-cards'),
    default: 'false',
  },
  'redact-prompts': {
    placeholder: '',
    description:
      'Removes all text from GenAI spans and from all log records before they are stored, including error messages and custom attributes. Numeric values are kept, as are the names of models, agents, tools, users and conversations. See agents.md.',
    parse: createBooleanParser('redact-prompts'),
    default: 'false',
  },
  'redact-keep': {
    placeholder: 'KEY,...',
    description:
      'Additional attributes that --redact-prompts keeps on GenAI spans and log records, for example tenant.id,app.*.',
    parse: parseAttributeNames,
    default: '<none>',
  },
} as const satisfies Settings;

function parsePackAfter(text: string): number | 'off' | InvalidValue {
  if (/^off$/i.test(text)) return 'off';
  const ageMs = parseDurationMs(text);
  return ageMs instanceof InvalidValue
    ? new InvalidValue('is not valid. Use an age from 1s to 36500d, such as 5m, or use off to turn packing off')
    : ageMs;
}

const storageSettings = {
  retention: {
    placeholder: 'AGE',
    description: 'How long spans are kept, for example 7d or 90m. Use the same value on all nodes.',
    parse: parseDurationMs,
    default: '<forever>',
  },
  'retention-bytes': {
    placeholder: 'BYTES',
    description: 'Log size above which the oldest spans expire, for example 50GB. Use the same value on all nodes.',
    parse: parseBytes,
    default: '<no limit>',
  },
  'pack-after': {
    placeholder: 'AGE|off',
    description:
      'Age at which this node rewrites spans as packs, which take about a third of the space and are faster to search. If set to `off`, the node stops writing new packs but still reads existing ones.',
    parse: parsePackAfter,
    default: '5m',
  },
  archive: {
    placeholder: 'DIR|s3://BUCKET/PREFIX',
    description:
      'Archives spans as Parquet files in an S3 bucket, or in a directory that all nodes share. Spans do not expire until they are archived. Use the same value on all nodes. See archive.md.',
    parse: parseArchiveLocation,
    default: '<none>',
  },
  'archive-every': {
    placeholder: 'AGE',
    description:
      'How often a new archive file is written. A file is written earlier if enough spans have accumulated. Use the same value on all nodes.',
    parse: parseDurationMs,
    default: '1h',
  },
  'archive-keep': {
    placeholder: 'SERVICE=AGE,...',
    description:
      'Archive retention period for each service, in whole days, for example payment=400d,*=30d. `*` matches all other services. A rule such as *=7d@staging applies to one tenant, and takes precedence over the rules without a tenant. A trace is kept for the longest period that applies to any of its services. Changes apply only to new files.',
    parse: parseKeepRules,
    default: '<forever>',
  },
  'archive-proofs': {
    placeholder: '',
    description:
      'Records hashes of archived traces, so that `quorate trace prove` can show an auditor that a trace has not changed since a checkpoint. Applies only to new archive files, and requires --archive. Use the same value on all nodes. See proofs.md.',
    parse: createBooleanParser('archive-proofs'),
    default: 'false',
  },
  duckdb: {
    placeholder: 'FILE',
    description:
      'Path to the DuckDB executable used for archive searches. DuckDB is included in every package except the npm package.',
    parse: parseFile,
    default: '<the bundled DuckDB, or duckdb on the PATH>',
  },
  'free-space-min': {
    placeholder: 'PERCENT|BYTES',
    description:
      'Minimum free disk space, for example 5% or 2GiB. The node rejects exports when free space falls below this threshold. At least 64MiB is always kept free.',
    parse: parseFreeSpace,
    default: '<5%, but at most 2GiB>',
  },
} as const satisfies Settings;

const telemetrySettings = {
  'self-traces': {
    placeholder: 'self|URL',
    description:
      'Records up to ten spans per second for lookups, searches, slow exports and cluster changes on this node. `self` stores the spans in this cluster under the service name `quorate`. A URL sends them to that OTLP/HTTP endpoint.',
    parse: (text) => {
      const url = text === 'self' ? text : parseUrl(text);
      return url instanceof InvalidValue
        ? new InvalidValue('is not valid. Use self, or an OTLP/HTTP URL such as http://127.0.0.1:4318')
        : url;
    },
    default: '<none>',
  },
  'service-graph': {
    placeholder: '',
    description:
      'Exposes Grafana service graph metrics at /metrics, covering call counts, failures and durations between services. Use the same value on all nodes. See grafana.md.',
    parse: createBooleanParser('service-graph'),
    default: 'false',
  },
  'watch-changes': {
    placeholder: '',
    description:
      'Checks recent traces every minute for changes, such as a rise in errors or latency. Each new change is published as an event and exposed in /metrics. Use the same value on all nodes. See events.md.',
    parse: createBooleanParser('watch-changes'),
    default: 'false',
  },
  'change-webhook': {
    placeholder: 'FILE',
    description:
      'File that configures a webhook for detected changes: the URL on the first line, followed by optional HTTP headers, one per line. Implies --watch-changes.',
    parse: parseFile,
    default: '<none>',
  },
  prices: {
    placeholder: 'FILE',
    description:
      'JSON file with the token prices of AI models, in the LiteLLM format (model_prices_and_context_window.json). Quorate uses it to calculate the cost of model calls. See agents.md.',
    parse: parseFile,
    default: '<none>',
  },
} as const satisfies Settings;

const toolPortSettings = {
  'tempo-port': createToolPortSetting('Tempo', 3_200),
  'jaeger-port': createToolPortSetting('Jaeger', 16_686),
  'zipkin-port': createToolPortSetting('Zipkin', 9_411),
} as const satisfies Settings;

const loggingSettings = {
  'log-level': {
    placeholder: logLevels.join('|'),
    description: 'Minimum severity of the messages that are logged.',
    parse: (text) => parseChoice(text, logLevels),
    default: 'info',
  },
} as const satisfies Settings;

/** The settings of a node. If several are invalid, the first in this order is reported. */
export const nodeSettings = {
  ...bootstrapSettings,
  ...addressSettings,
  ...tlsSettings,
  ...natsSettings,
  ...clientSettings,
  ...authSettings,
  ...redactionSettings,
  ...storageSettings,
  ...telemetrySettings,
  ...toolPortSettings,
  ...loggingSettings,
  ...limitSettings,
};

/** The `--config` flag, which cannot itself be set in the config file. */
export const configFileSetting: Setting<string> = {
  placeholder: 'FILE',
  description: 'JSON configuration file. Keys are flag names without the leading dashes.',
  parse: parseFile,
  default: '<none>',
};

/** Every flag of `quorate start`. */
export const startSettings = { ...nodeSettings, config: configFileSetting };

/** The groups in which `quorate start --help` and docs/configuration.md show these flags. */
export const flagGroups: Readonly<Record<string, readonly string[]>> = {
  'Starting a node': listFlagNames(bootstrapSettings, { config: configFileSetting }),
  Addresses: listFlagNames(addressSettings, clientSettings),
  Storage: listFlagNames(storageSettings),
  Security: listFlagNames(tlsSettings, authSettings),
  'Sensitive data': listFlagNames(redactionSettings),
  'Logs and metrics': listFlagNames(loggingSettings, telemetrySettings),
  Integrations: listFlagNames(toolPortSettings, natsSettings),
  'Limits (the defaults rarely need changing)': listFlagNames(limitSettings),
};

function listFlagNames(...tables: readonly Settings[]): string[] {
  return tables.flatMap((table) => Object.keys(table));
}

/** Returns the configuration of a node, and warnings about settings that are valid but risky. Throws ConfigError. */
export function readNodeConfig(sources: SettingSources): { config: NodeConfig; warnings: string[] } {
  const { values, origins } = readSettings(nodeSettings, sources, configFileSetting);
  rejectOidcWithoutAuth(values);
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
    throw new ConfigError(`--${name} is required. Specify --${name} ${placeholder} or set ${toVariableName(name)}.`);
  };
  const id = getRequired('id');
  const data = getRequired('data');
  const { cluster, join = null } = values;
  if (cluster === undefined && join === null) {
    throw new ConfigError(
      `--cluster or --join is required. To start a new cluster, specify the same --cluster ${nodeSettings.cluster.placeholder} (or ${toVariableName('cluster')}) on every node. To add this node to a running cluster, specify --join HOST:PORT.`,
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
      `--id: ${JSON.stringify(id)}${origins['id'] ?? ''} is not in --cluster, which lists ${[...(cluster?.keys() ?? [])].join(', ')}. Specify one of these IDs, or use --join instead of --cluster to add a new node to a running cluster.`,
    );
  }
  const http = values.http ?? assertParsed(parseAddress(nodeSettings.http.default));
  const { peer: peerFlag } = values;
  const peer =
    peerFlag !== undefined && isIpLiteral(peerFlag.host) ? peerFlag : toListenAddress(peerFlag ?? selfAddress);
  const grpc = values.grpc ?? assertParsed(parseAddress(nodeSettings.grpc.default));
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
  const advertised = resolveAdvertisedAddresses(
    { http, selfAddress, isJoining: cluster === undefined },
    values.advertise,
  );
  const warnings: string[] = [];
  const exposedListeners = Object.entries({ http, grpc }).filter(([, { host }]) => !isLoopback(host));
  if (values.auth === undefined && values['client-certificates'] !== 'required' && exposedListeners.length > 0) {
    const flags = exposedListeners.map(([name, address]) => `--${name} ${formatAddress(address)}`).join(' and ');
    warnings.push(
      `Anyone who can reach ${flags} can read and write all spans and reconfigure the cluster. Use --auth FILE to require authentication (${getManualPagePath('security')}).`,
    );
  }
  const hasClientSecurity = values.auth !== undefined || values.tls !== undefined;
  if (hasClientSecurity && values['peer-tls'] === undefined && !isLoopback(peer.host)) {
    warnings.push(
      `Anyone who can reach --peer ${formatAddress(peer)} can impersonate a node, and read and write all spans. Use --peer-tls DIR to authenticate peers (${getManualPagePath('security')}).`,
    );
  }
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
    id,
    data,
    cluster: cluster ?? new Map<string, Address>(),
    join,
    mode: values.mode ?? null,
    http,
    grpc,
    peer,
    corsOrigins: values['cors-origins'] ?? [],
    trustsTenantHeader: values['tenant-header'] ?? false,
    maxConnectionAgeMs: resolveMaxConnectionAgeMs(values),
    tls: resolveClientTls(values),
    peerTls: resolvePeerTls(values),
    nats: resolveNatsConfig(values),
    advertised,
    logs: values.logs ?? 'events',
    redaction: resolveRedactionRules(values, sources.readFile),
    toolPorts: Object.fromEntries(toolAddresses),
    logLevel: values['log-level'] ?? nodeSettings['log-level'].default,
    retention: { ageMs: values.retention ?? null, bytes: values['retention-bytes'] ?? null },
    packAfterMs: values['pack-after'] === 'off' ? null : (values['pack-after'] ?? limits.packAfterMs),
    archive: resolveArchiveConfig(values),
    freeSpaceMin: values['free-space-min'] ?? defaultFreeSpaceThreshold,
    limits: resolveLimits(values),
  };
  return { config, warnings };
}

function resolveArchiveConfig({
  archive: location,
  'archive-every': everyMs,
  'archive-keep': keep,
  'archive-proofs': proofs,
  duckdb,
}: SettingValues<typeof nodeSettings>): NodeConfig['archive'] {
  const defaultEveryMs = assertParsed(parseDurationMs(storageSettings['archive-every'].default));
  if (location !== undefined)
    return {
      location,
      everyMs: everyMs ?? defaultEveryMs,
      keep: keep ?? [],
      proofs: proofs ?? false,
      duckdb: duckdb ?? null,
    };
  const orphanFlags = Object.entries({
    '--archive-every': everyMs,
    '--archive-keep': keep,
    '--archive-proofs': proofs === true ? proofs : undefined,
    '--duckdb': duckdb,
  }).filter(([, value]) => value !== undefined);
  const [[orphanFlag] = []] = orphanFlags;
  if (orphanFlag === undefined) return null;
  throw new ConfigError(`${orphanFlag} requires --archive. Specify --archive with a directory or an S3 bucket.`);
}

/**
 * Throws ConfigError if `--oidc` is set without `--auth`, because users who sign in get their permissions from the
 * `--auth` file.
 */
export function rejectOidcWithoutAuth({
  auth,
  oidc,
}: {
  readonly auth?: string | undefined;
  readonly oidc?: string | undefined;
}): void {
  if (oidc !== undefined && auth === undefined)
    throw new ConfigError(
      `--oidc requires --auth FILE, whose "people" list assigns roles to users (${getManualPagePath('sign-in')}).`,
    );
}

export const resolveMaxConnectionAgeMs = (values: { readonly 'max-connection-age'?: number | undefined }): number =>
  values['max-connection-age'] ?? assertParsed(parseDurationMs(nodeSettings['max-connection-age'].default));

const minHashKeyLength = 32;

function resolveRedactionRules(
  values: SettingValues<typeof nodeSettings>,
  readFile: SettingSources['readFile'],
): RedactionRules | null {
  const { redact: remove = [], 'redact-hash': hash = [], 'redact-keep': keep = [] } = values;
  const { 'redact-cards': cards = false, 'redact-prompts': prompts = false } = values;
  const file = values['redact-key-file'];
  if (keep.length > 0 && !prompts)
    throw new ConfigError(
      '--redact-keep requires --redact-prompts: it lists the attributes that --redact-prompts keeps.',
    );
  if (remove.length + hash.length === 0 && !cards && !prompts) return null;
  if (hash.length === 0) return { remove, hash, hashKey: new Uint8Array(0), cards, prompts, keep };
  if (file === undefined)
    throw new ConfigError(
      '--redact-hash requires --redact-key-file. Specify a file containing a secret key, and use the same key on all nodes.',
    );
  let key: string;
  try {
    key = readFile(file).trim();
  } catch (error) {
    throw new ConfigError(
      `--redact-key-file: failed to read ${file} (${(error as Error).message}). Check the path and its permissions.`,
    );
  }
  if (key.length < minHashKeyLength || key.includes('\uFFFD'))
    throw new ConfigError(
      `--redact-key-file: ${file} must contain at least ${minHashKeyLength} characters of text. Generate a key with \`openssl rand -hex 32\`.`,
    );
  return { remove, hash, hashKey: new TextEncoder().encode(key), cards, prompts, keep };
}

/**
 * `selfAddress` is the node's address in `--cluster` or, if it is joining, its `--peer`. `host` is the value of
 * `--advertise`.
 */
function resolveAdvertisedAddresses(
  {
    http,
    selfAddress,
    isJoining,
  }: { readonly http: Address; readonly selfAddress: Address; readonly isJoining: boolean },
  host: string | undefined,
): NodeConfig['advertised'] {
  const peer = isJoining && host !== undefined ? { host, port: selfAddress.port } : selfAddress;
  if (isJoining && isWildcard(peer.host)) {
    throw new ConfigError(
      `--advertise is required because the other nodes cannot reach this node at ${peer.host}. Specify its hostname or IP address with --advertise HOST.`,
    );
  }
  const isReachable = !isWildcard(http.host) && (!isLoopback(http.host) || isLoopback(peer.host));
  const fallbackHost = isWildcard(peer.host) ? 'localhost' : peer.host;
  return { peer, http: { host: host ?? (isReachable ? http.host : fallbackHost), port: http.port } };
}

export function rejectPortConflicts(listenAddresses: Readonly<Record<string, Address>>): void {
  const boundAddresses: { readonly name: string; readonly address: Address }[] = [];
  for (const [name, address] of Object.entries(listenAddresses)) {
    const { port } = address;
    const conflict = boundAddresses.find(
      (entry) => entry.address.port === port && hostsOverlap(entry.address.host, address.host),
    );
    if (conflict !== undefined && port !== 0) {
      throw new ConfigError(
        `--${conflict.name} and --${name} both use port ${port}. Choose a different port for each.`,
      );
    }
    boundAddresses.push({ name, address });
  }
}
