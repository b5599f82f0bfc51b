/**
 * The flags of `quorate start`. These tables define the command line, the `QUORATE_*` variables, the config file, their
 * validation, and docs/configuration.md.
 */
import { resolve } from 'node:path';
import {
  type ClientLimits,
  defaultFreeSpaceThreshold,
  type FreeSpaceThreshold,
  type RetentionLimits,
} from '../common/limits.ts';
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
  /** The redaction applied to spans before they are stored, or null for none. */
  readonly redaction: RedactionRules | null;
  /** Additional addresses at which a compatibility API is served without its path prefix, such as `/tempo`. */
  readonly toolPorts: Partial<Record<Tool, Address>>;
  readonly logLevel: LogLevel;
  readonly retention: RetentionLimits;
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
  const description = `Serves the API of ${name} here, too, without \`/${name.toLowerCase()}\`. ${name} itself uses ${defaultPort}.`;
  return { placeholder: 'PORT', description, parse, default: '<none>' };
}

export const parseFile = (text: string): string | InvalidValue =>
  text === '' ? new InvalidValue('is not a file. Use the path of a file') : resolve(text);

const bootstrapSettings = {
  id: {
    placeholder: 'ID',
    description: 'Name of this node, for example n1. Each node has its own name, and keeps it.',
    parse: parseNodeId,
  },
  data: {
    placeholder: 'DIR',
    description: 'Directory for the data of this node alone, for example ./data/n1. The node creates it.',
    parse: parseDirectory,
  },
  cluster: {
    placeholder: 'ID=HOST:PORT,...',
    description:
      'All nodes of a new cluster, each with the address where the other nodes reach it. Give every node the same list. Use three or five nodes.',
    parse: parseCluster,
    default: '<required, unless --join is given>',
  },
  join: {
    placeholder: 'HOST:PORT',
    description:
      'Joins a running cluster: the address of any of its nodes, as in their --cluster. The new node then waits for `quorate cluster add`.',
    parse: parseAddress,
    default: '<none>',
  },
  mode: {
    placeholder: modes.join('|'),
    description:
      'When a new cluster acknowledges spans. `cp`: a majority of the nodes has them on disk. `ap`: one node has them. See modes.md. An existing cluster keeps its mode.',
    parse: (text) => parseChoice(text, modes),
    default: 'cp',
  },
} as const satisfies Settings;

const addressSettings = {
  http: {
    placeholder: 'HOST:PORT',
    description:
      'Where this node listens for OTLP/HTTP, the web UI, lookups and commands. `localhost` is 127.0.0.1 and ::1.',
    parse: parseAddress,
    default: 'localhost:4318',
  },
  grpc: {
    placeholder: 'HOST:PORT',
    description: 'Where this node listens for OTLP/gRPC.',
    parse: parseAddress,
    default: 'localhost:4317',
  },
  peer: {
    placeholder: 'HOST:PORT',
    description:
      'Where this node listens for the other nodes. A host name stands for all interfaces. With --join, it is required: the address where the others reach this node.',
    parse: parseAddress,
    default: '<the port in --cluster, on all interfaces unless the address there is loopback>',
  },
  advertise: {
    placeholder: 'HOST',
    description:
      'Host where clients and commands reach this node, for example n1.example.com. With --join, the other nodes use it, too.',
    parse: parseHost,
    default: '<the host in --cluster or --peer>',
  },
} as const satisfies Settings;

const clientSettings = {
  'cors-origins': {
    placeholder: 'ORIGIN,...|*',
    description: 'Web pages that may send and read spans, for example https://shop.example. `*`: all pages.',
    parse: parseOrigins,
    default: '<none>',
  },
  'max-connection-age': {
    placeholder: 'AGE',
    description: 'Clients are asked to connect again after about this time, so that new nodes get their share.',
    parse: parseDurationMs,
    default: '5m',
  },
} as const satisfies Settings;

const authSettings = {
  auth: {
    placeholder: 'FILE',
    description:
      'JSON file with the tokens and roles of clients. Changes are reloaded automatically. Without this file, every client has full access. See security.md.',
    parse: parseFile,
    default: '<none>',
  },
  oidc: {
    placeholder: 'FILE',
    description:
      'JSON file that configures an OpenID Connect provider, so that users can sign in to the web UI and with `quorate login`. Requires --auth. See sign-in.md.',
    parse: parseFile,
    default: '<none>',
  },
  audit: {
    placeholder: 'FILE',
    description:
      'File for the audit log: one JSON line for each read of spans, each change to the cluster and each rejected request. Without this flag, these lines go to the main log.',
    parse: parseFile,
    default: '<none>',
  },
} as const satisfies Settings;

const redactionSettings = {
  redact: {
    placeholder: 'KEY,...',
    description:
      'Attributes that are not stored, for example user.email,http.request.header.*. Give all nodes the same --redact flags.',
    parse: parseAttributeNames,
    default: '<none>',
  },
  'redact-hash': {
    placeholder: 'KEY,...',
    description: 'Attributes whose values are replaced by a hash. Equal values stay equal. Needs --redact-key-file.',
    parse: parseAttributeNames,
    default: '<none>',
  },
  'redact-key-file': {
    placeholder: 'FILE',
    description:
      'Secret key for --redact-hash, the same on all nodes: 32 characters or more, for example from `openssl rand -hex 32`.',
    parse: parseFile,
    default: '<none>',
  },
  'redact-cards': {
    placeholder: '',
    description: 'Masks payment card numbers in all texts.',
    parse: createBooleanParser('redact-cards'),
    default: 'false',
  },
  'redact-prompts': {
    placeholder: '',
    description:
      'Removes all text from GenAI spans before they are stored, including error messages and custom attributes. Numbers and the names of models, agents, tools, users and conversations are kept. See agents.md.',
    parse: createBooleanParser('redact-prompts'),
    default: 'false',
  },
  'redact-keep': {
    placeholder: 'KEY,...',
    description: 'Additional attributes that --redact-prompts keeps on GenAI spans, for example tenant.id,app.*.',
    parse: parseAttributeNames,
    default: '<none>',
  },
} as const satisfies Settings;

const storageSettings = {
  retention: {
    placeholder: 'AGE',
    description: 'How long spans are kept, for example 7d or 90m, on all nodes alike.',
    parse: parseDurationMs,
    default: '<forever>',
  },
  'retention-bytes': {
    placeholder: 'BYTES',
    description: 'Size of the log above which the oldest spans expire, for example 50GB, on all nodes alike.',
    parse: parseBytes,
    default: '<no limit>',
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
      'How long the archive keeps traces, by service and in whole days, for example payment=400d,*=30d. `*` matches all other services. A trace is kept for the longest period that applies to any of its services. Changes apply only to new files.',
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
      'Path of a DuckDB executable to search the archive with. All packages except that of npm include DuckDB, and do not need this flag.',
    parse: parseFile,
    default: '<the bundled one, or on the PATH>',
  },
  'free-space-min': {
    placeholder: 'PERCENT|BYTES',
    description: 'The node refuses exports while less of its disk is free, for example 5%. 64MiB are always kept free.',
    parse: parseFreeSpace,
    default: '<5%, but at most 2GiB>',
  },
} as const satisfies Settings;

const telemetrySettings = {
  'self-traces': {
    placeholder: 'self|URL',
    description:
      'Makes spans of the lookups, searches, slow exports and cluster changes of this node, at most ten a second. `self`: stored here, as the service `quorate`. URL: sent there by OTLP/HTTP.',
    parse: (text) => {
      const url = text === 'self' ? text : parseUrl(text);
      return url instanceof InvalidValue
        ? new InvalidValue('is neither self nor an HTTP address. Use for example self or http://127.0.0.1:4318')
        : url;
    },
    default: '<none>',
  },
  'service-graph': {
    placeholder: '',
    description:
      'Adds metrics for the Grafana service graph to /metrics: calls between services, with their failures and durations. Use the same value on all nodes. See grafana.md.',
    parse: createBooleanParser('service-graph'),
    default: 'false',
  },
  'watch-changes': {
    placeholder: '',
    description:
      'Checks recent traces every minute for changes, such as a rise in errors or latency, and reports each new change as an event and in /metrics. Use the same value on all nodes. See events.md.',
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
  description: 'JSON file with settings. Its keys are these flags without the leading dashes.',
  parse: parseFile,
  default: '<none>',
};

/** Every flag of `quorate start`. */
export const startSettings = { ...nodeSettings, config: configFileSetting };

/** The groups in which `quorate start --help` and docs/configuration.md show these flags. */
export const flagGroups: Readonly<Record<string, readonly string[]>> = {
  'To start a node': listFlagNames(bootstrapSettings, { config: configFileSetting }),
  Addresses: listFlagNames(addressSettings, clientSettings),
  Storage: listFlagNames(storageSettings),
  Security: listFlagNames(tlsSettings, authSettings),
  'Sensitive data': listFlagNames(redactionSettings),
  'Logs and metrics': listFlagNames(loggingSettings, telemetrySettings),
  'Other tools': listFlagNames(toolPortSettings, natsSettings),
  'Limits (the defaults suit nearly everybody)': listFlagNames(limitSettings),
};

function listFlagNames(...tables: readonly Settings[]): string[] {
  return tables.flatMap((table) => Object.keys(table));
}

/** Returns the configuration of a node, and warnings about settings that are valid but risky. Throws ConfigError. */
export function readNodeConfig(sources: SettingSources): { config: NodeConfig; warnings: string[] } {
  const { values, origins } = readSettings(nodeSettings, sources, configFileSetting);
  rejectOidcWithoutAuth(values);
  const getRequired = <Name extends 'id' | 'data'>(name: Name) => {
    const value = values[name];
    if (value !== undefined) return value as Exclude<typeof value, undefined>;
    const { placeholder } = nodeSettings[name];
    throw new ConfigError(`--${name} is missing. Give --${name} ${placeholder} or set ${toVariableName(name)}.`);
  };
  const id = getRequired('id');
  const data = getRequired('data');
  const { cluster, join = null } = values;
  if (cluster === undefined && join === null) {
    throw new ConfigError(
      `--cluster is missing. For a new cluster, give --cluster ${nodeSettings.cluster.placeholder} or set ${toVariableName('cluster')}, the same on every node. To add this node to a running cluster, give --join HOST:PORT instead.`,
    );
  }
  if (cluster !== undefined && join !== null)
    throw new ConfigError(
      '--cluster and --join are both given. Give --cluster alone to start a new cluster, or --join alone to add this node to a running cluster.',
    );
  const selfAddress = cluster?.get(id) ?? values.peer;
  if (cluster === undefined && selfAddress === undefined) {
    throw new ConfigError(
      '--peer is missing. With --join, give --peer HOST:PORT, the address where the other nodes reach this node.',
    );
  }
  if (selfAddress === undefined || (cluster !== undefined && !cluster.has(id))) {
    throw new ConfigError(
      `--id: ${JSON.stringify(id)}${origins['id'] ?? ''} is not in --cluster, which lists ${[...(cluster?.keys() ?? [])].join(', ')}. Give the id of one of these nodes, or use --join instead of --cluster to add a new node to a running cluster.`,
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
      `Everybody who reaches ${flags} may read all spans, write, and change the cluster. Use --auth FILE to change that (${getManualPagePath('security')}).`,
    );
  }
  const hasClientSecurity = values.auth !== undefined || values.tls !== undefined;
  if (hasClientSecurity && values['peer-tls'] === undefined && !isLoopback(peer.host)) {
    warnings.push(
      `Everybody who reaches --peer ${formatAddress(peer)} can pass for a node, and so read and write all spans. Use --peer-tls DIR to prevent that (${getManualPagePath('security')}).`,
    );
  }
  const clusterSize = cluster?.size ?? 0;
  if (clusterSize !== 1 && isLoopback(http.host) && !isLoopback(advertised.http.host)) {
    warnings.push(
      `Only this machine reaches --http ${formatAddress(http)}, so \`quorate cluster status\` and \`quorate verify\` on other machines get no answer from ${id}. Use --http 0.0.0.0:${http.port} to change that.`,
    );
  }
  if (clusterSize > 0 && clusterSize % 2 === 0) {
    warnings.push(
      `A cluster of ${clusterSize} nodes survives no more failures than one of ${clusterSize - 1}. Use ${clusterSize - 1} or ${clusterSize + 1} nodes.`,
    );
  } else if (clusterSize === 1) {
    warnings.push(
      'A cluster of one node loses its spans when its disk fails. Use three nodes for spans that you want to keep.',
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
    maxConnectionAgeMs: resolveMaxConnectionAgeMs(values),
    tls: resolveClientTls(values),
    peerTls: resolvePeerTls(values),
    nats: resolveNatsConfig(values),
    advertised,
    redaction: resolveRedactionRules(values, sources.readFile),
    toolPorts: Object.fromEntries(toolAddresses),
    logLevel: values['log-level'] ?? nodeSettings['log-level'].default,
    retention: { ageMs: values.retention ?? null, bytes: values['retention-bytes'] ?? null },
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
  throw new ConfigError(`--archive is missing. ${orphanFlag} has no effect without it: give --archive, too.`);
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
      `--oidc needs --auth FILE, whose "people" say who may do what (${getManualPagePath('sign-in')}).`,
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
      '--redact-keep requires --redact-prompts: it lists attributes that this flag does not remove.',
    );
  if (remove.length + hash.length === 0 && !cards && !prompts) return null;
  if (hash.length === 0) return { remove, hash, hashKey: new Uint8Array(0), cards, prompts, keep };
  if (file === undefined)
    throw new ConfigError(
      '--redact-key-file is missing. --redact-hash needs a secret key: give --redact-key-file FILE, the same key on all nodes.',
    );
  let key: string;
  try {
    key = readFile(file).trim();
  } catch (error) {
    throw new ConfigError(
      `--redact-key-file: the file ${file} cannot be read (${(error as Error).message}). Give the path of a file that this user can read.`,
    );
  }
  if (key.length < minHashKeyLength || key.includes('\uFFFD'))
    throw new ConfigError(
      `--redact-key-file: the file ${file} does not hold ${minHashKeyLength} characters of text or more. Make a key, for example with \`openssl rand -hex 32\`.`,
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
      `--advertise is missing. The other nodes cannot reach this node at ${peer.host}: give --advertise HOST, its name or address.`,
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
        `--${conflict.name} and --${name} both listen at port ${port}; give each a port of its own.`,
      );
    }
    boundAddresses.push({ name, address });
  }
}
