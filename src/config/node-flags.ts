/**
 * Every flag of `quorate start`. The flags, the `QUORATE_*` environment, the config file, validation and
 * docs/configuration.md are all made from this table.
 */
import { resolve } from 'node:path';
import { type ClientLimits, defaultFreeSpaceMin, type FreeSpaceMin, type RetentionLimits } from '../common/limits.ts';
import type { RedactionRules } from '../otlp/redaction/redaction-rules.ts';
import { hostsOverlap, isLiteral, isLoopback, isWildcard, listeningFor } from '../platform/hosts.ts';
import { type Address, formatAddress } from '../platform/pipe.ts';
import { type Mode, modes } from '../raft/types.ts';
import { type ArchiveConfig, parseKeepRules, parsePlace } from './archive-flags.ts';
import {
  parseAddress,
  parseAge,
  parseAttributeNames,
  parseBare,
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
import { type NatsConfig, natsOf, natsSettings } from './nats-flags.ts';
import { limitSettings, limitsOf } from './limit-flags.ts';
import {
  type AsGiven,
  asGiven,
  assertParsed,
  ConfigError,
  environmentName,
  readSettings,
  Refusal,
  type Setting,
  type Settings,
  type SettingSources,
  type Values,
} from './settings.ts';
import {
  type ClientTlsConfig,
  clientTlsOf,
  parseDirectory,
  type PeerTlsConfig,
  peerTlsOf,
  tlsSettings,
} from './tls-flags.ts';
import { manualPage } from '../common/own-files.ts';

/** The settings of `quorate start`, checked. */
export interface NodeConfig extends AsGiven<typeof access>, AsGiven<typeof telemetry> {
  readonly id: string;
  /** Absolute path of the data directory. */
  readonly data: string;
  /**
   * Peer addresses of all members by node id, including this node. Once the cluster is founded, the log says who is a
   * member, and these are only addresses (rule B1). Empty for a node that joins.
   */
  readonly cluster: ReadonlyMap<string, Address>;
  /** The peer address of any member, for a node that joins; null for a node that is in `cluster`. */
  readonly join: Address | null;
  /** The mode of a new cluster; null: CP. An existing cluster keeps its own (rule H13). */
  readonly mode: Mode | null;
  /** Where the HTTP API listens. */
  readonly http: Address;
  /** Where OTLP/gRPC listens. */
  readonly grpc: Address;
  /** Where this node listens for the other nodes. */
  readonly peer: Address;
  /** Origins of the web pages that may use this node; `*` allows every origin. */
  readonly corsOrigins: readonly string[];
  /** How long clients keep a connection, about. */
  readonly connectionAgeMs: number;
  /** How clients connect; null: without TLS. */
  readonly tls: ClientTlsConfig | null;
  /** How this node and the other ones know each other; null: they do not, and connect without TLS. */
  readonly peerTls: PeerTlsConfig | null;
  /** null: the node has nothing to do with NATS. */
  readonly nats: NatsConfig | null;
  /** The addresses that this node tells others: one for the other nodes, one for clients of its HTTP API. */
  readonly advertised: { readonly peer: Address; readonly http: Address };
  /** What is taken out of spans before they are stored; null: nothing. */
  readonly redaction: RedactionRules | null;
  /** Where the API of another tool is also served without its prefix, such as `/tempo`. */
  readonly toolPorts: Partial<Record<Tool, Address>>;
  readonly logLevel: LogLevel;
  readonly retention: RetentionLimits;
  /** null: there is no archive, or this node does not see to it. */
  readonly archive: ArchiveConfig | null;
  readonly freeSpaceMin: FreeSpaceMin;
  readonly limits: ClientLimits;
}

export const logLevels = ['trace', 'debug', 'info', 'warn', 'error', 'silent'] as const;
export type LogLevel = (typeof logLevels)[number];

/** Tools whose API a node serves below `/tempo`, `/jaeger` and `/zipkin`. */
const tools = ['tempo', 'jaeger', 'zipkin'] as const;
type Tool = (typeof tools)[number];

/** `usual`: the port of that tool. */
function toolPort(name: string, usual: number) {
  const parse = (text: string): number | Refusal => parseCount(text, { least: 1, most: 65_535 });
  const description = `Serves the API of ${name} here, too, without \`/${name.toLowerCase()}\`. ${name} itself uses ${usual}.`;
  return { placeholder: 'PORT', description, parse, default: '<none>' };
}

export const parseFile = (text: string): string | Refusal =>
  text === '' ? new Refusal('is not a file. Use the path of a file') : resolve(text);

const founding = {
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

const addresses = {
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

const clients = {
  'cors-origins': {
    placeholder: 'ORIGIN,...|*',
    description: 'Web pages that may send and read spans, for example https://shop.example. `*`: all pages.',
    parse: parseOrigins,
    default: '<none>',
  },
  'max-connection-age': {
    placeholder: 'AGE',
    description: 'Clients are asked to connect again after about this time, so that new nodes get their share.',
    parse: parseAge,
    default: '5m',
  },
} as const satisfies Settings;

const access = {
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

const sensitive = {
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
    parse: parseBare('redact-cards'),
    default: 'false',
  },
  'redact-prompts': {
    placeholder: '',
    description:
      'Removes all text from GenAI spans before they are stored, including error messages and custom attributes. Numbers and the names of models, agents, tools, users and conversations are kept. See agents.md.',
    parse: parseBare('redact-prompts'),
    default: 'false',
  },
  'redact-keep': {
    placeholder: 'KEY,...',
    description: 'Additional attributes that --redact-prompts keeps on GenAI spans, for example tenant.id,app.*.',
    parse: parseAttributeNames,
    default: '<none>',
  },
} as const satisfies Settings;

const storage = {
  retention: {
    placeholder: 'AGE',
    description: 'How long spans are kept, for example 7d or 90m, on all nodes alike.',
    parse: parseAge,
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
    parse: parsePlace,
    default: '<none>',
  },
  'archive-every': {
    placeholder: 'AGE',
    description:
      'How often a new archive file is written. A file is written earlier if enough spans have accumulated. Use the same value on all nodes.',
    parse: parseAge,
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
    parse: parseBare('archive-proofs'),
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

const telemetry = {
  'self-traces': {
    placeholder: 'self|URL',
    description:
      'Makes spans of the lookups, searches, slow exports and cluster changes of this node, at most ten a second. `self`: stored here, as the service `quorate`. URL: sent there by OTLP/HTTP.',
    parse: (text) => {
      const url = text === 'self' ? text : parseUrl(text);
      return url instanceof Refusal
        ? new Refusal('is neither self nor an HTTP address. Use for example self or http://127.0.0.1:4318')
        : url;
    },
    default: '<none>',
  },
  'service-graph': {
    placeholder: '',
    description:
      'Adds metrics for the Grafana service graph to /metrics: calls between services, with their failures and durations. Use the same value on all nodes. See grafana.md.',
    parse: parseBare('service-graph'),
    default: 'false',
  },
  'watch-changes': {
    placeholder: '',
    description:
      'Checks recent traces every minute for changes, such as a rise in errors or latency, and reports each new change as an event and in /metrics. Use the same value on all nodes. See events.md.',
    parse: parseBare('watch-changes'),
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

const toolPorts = {
  'tempo-port': toolPort('Tempo', 3_200),
  'jaeger-port': toolPort('Jaeger', 16_686),
  'zipkin-port': toolPort('Zipkin', 9_411),
} as const satisfies Settings;

const logging = {
  'log-level': {
    placeholder: logLevels.join('|'),
    description: 'Minimum severity of the messages that are logged.',
    parse: (text) => parseChoice(text, logLevels),
    default: 'info',
  },
} as const satisfies Settings;

/** Of several wrong settings, a node names the first one in this order. */
export const nodeSettings = {
  ...founding,
  ...addresses,
  ...tlsSettings,
  ...natsSettings,
  ...clients,
  ...access,
  ...sensitive,
  ...storage,
  ...telemetry,
  ...toolPorts,
  ...logging,
  ...limitSettings,
};

/** The path of the config file. It cannot be set in that file. */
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
  'To start a node': namesIn(founding, { config: configFileSetting }),
  Addresses: namesIn(addresses, clients),
  Storage: namesIn(storage),
  Security: namesIn(tlsSettings, access),
  'Sensitive data': namesIn(sensitive),
  'Logs and metrics': namesIn(logging, telemetry),
  'Other tools': namesIn(toolPorts, natsSettings),
  'Limits (the defaults suit nearly everybody)': namesIn(limitSettings),
};

function namesIn(...tables: readonly Settings[]): string[] {
  return tables.flatMap((table) => Object.keys(table));
}

/** The configuration of a node, and warnings about settings that are allowed but unwise. Throws ConfigError. */
export function readNodeConfig(sources: SettingSources): { config: NodeConfig; warnings: string[] } {
  const { values, origins } = readSettings(nodeSettings, sources, configFileSetting);
  refuseOidcAlone(values);
  const required = <Name extends 'id' | 'data'>(name: Name) => {
    const value = values[name];
    if (value !== undefined) return value as Exclude<typeof value, undefined>;
    const { placeholder } = nodeSettings[name];
    throw new ConfigError(`--${name} is missing. Give --${name} ${placeholder} or set ${environmentName(name)}.`);
  };
  const id = required('id');
  const data = required('data');
  const { cluster, join = null } = values;
  if (cluster === undefined && join === null) {
    throw new ConfigError(
      `--cluster is missing. For a new cluster, give --cluster ${nodeSettings.cluster.placeholder} or set ${environmentName('cluster')}, the same on every node. To add this node to a running cluster, give --join HOST:PORT instead.`,
    );
  }
  if (cluster !== undefined && join !== null)
    throw new ConfigError(
      '--cluster and --join are both given. Give --cluster alone to start a new cluster, or --join alone to add this node to a running cluster.',
    );
  const own = cluster?.get(id) ?? values.peer;
  if (cluster === undefined && own === undefined) {
    throw new ConfigError(
      '--peer is missing. With --join, give --peer HOST:PORT, the address where the other nodes reach this node.',
    );
  }
  if (own === undefined || (cluster !== undefined && !cluster.has(id))) {
    throw new ConfigError(
      `--id: ${JSON.stringify(id)}${origins['id'] ?? ''} is not in --cluster, which lists ${[...(cluster?.keys() ?? [])].join(', ')}. Give the id of one of these nodes, or use --join instead of --cluster to add a new node to a running cluster.`,
    );
  }
  const http = values.http ?? assertParsed(parseAddress(nodeSettings.http.default));
  const { peer: asked } = values;
  const peer = asked !== undefined && isLiteral(asked.host) ? asked : listeningFor(asked ?? own);
  const grpc = values.grpc ?? assertParsed(parseAddress(nodeSettings.grpc.default));
  const ofTools = tools.flatMap((tool) => {
    const port = values[`${tool}-port`];
    return port === undefined ? [] : [[tool, { host: http.host, port }] as const];
  });
  refuseSharedPorts({ http, grpc, peer, ...Object.fromEntries(ofTools.map(([tool, at]) => [`${tool}-port`, at])) });
  const advertised = advertisedAt({ http, own, isJoining: cluster === undefined }, values.advertise);
  const warnings: string[] = [];
  const open = Object.entries({ http, grpc }).filter(([, { host }]) => !isLoopback(host));
  if (values.auth === undefined && values['client-certificates'] !== 'required' && open.length > 0) {
    const flags = open.map(([name, address]) => `--${name} ${formatAddress(address)}`).join(' and ');
    warnings.push(
      `Everybody who reaches ${flags} may read all spans, write, and change the cluster. Use --auth FILE to change that (${manualPage('security')}).`,
    );
  }
  const guards = values.auth !== undefined || values.tls !== undefined;
  if (guards && values['peer-tls'] === undefined && !isLoopback(peer.host)) {
    warnings.push(
      `Everybody who reaches --peer ${formatAddress(peer)} can pass for a node, and so read and write all spans. Use --peer-tls DIR to prevent that (${manualPage('security')}).`,
    );
  }
  const size = cluster?.size ?? 0;
  if (size !== 1 && isLoopback(http.host) && !isLoopback(advertised.http.host)) {
    warnings.push(
      `Only this machine reaches --http ${formatAddress(http)}, so \`quorate cluster status\` and \`quorate verify\` on other machines get no answer from ${id}. Use --http 0.0.0.0:${http.port} to change that.`,
    );
  }
  if (size > 0 && size % 2 === 0) {
    warnings.push(
      `A cluster of ${size} nodes survives no more failures than one of ${size - 1}. Use ${size - 1} or ${size + 1} nodes.`,
    );
  } else if (size === 1) {
    warnings.push(
      'A cluster of one node loses its spans when its disk fails. Use three nodes for spans that you want to keep.',
    );
  }
  const config = {
    ...asGiven(access, values),
    ...asGiven(telemetry, values),
    id,
    data,
    cluster: cluster ?? new Map<string, Address>(),
    join,
    mode: values.mode ?? null,
    http,
    grpc,
    peer,
    corsOrigins: values['cors-origins'] ?? [],
    connectionAgeMs: connectionAgeOf(values),
    tls: clientTlsOf(values),
    peerTls: peerTlsOf(values),
    nats: natsOf(values),
    advertised,
    redaction: redactionOf(values, sources.readFile),
    toolPorts: Object.fromEntries(ofTools),
    logLevel: values['log-level'] ?? nodeSettings['log-level'].default,
    retention: { ageMs: values.retention ?? null, bytes: values['retention-bytes'] ?? null },
    archive: archiveOf(values),
    freeSpaceMin: values['free-space-min'] ?? defaultFreeSpaceMin,
    limits: limitsOf(values),
  };
  return { config, warnings };
}

function archiveOf({
  archive: place,
  'archive-every': everyMs,
  'archive-keep': keep,
  'archive-proofs': proofs,
  duckdb,
}: Values<typeof nodeSettings>): NodeConfig['archive'] {
  const usual = assertParsed(parseAge(storage['archive-every'].default));
  if (place !== undefined)
    return { place, everyMs: everyMs ?? usual, keep: keep ?? [], proofs: proofs ?? false, duckdb: duckdb ?? null };
  const strays = Object.entries({
    '--archive-every': everyMs,
    '--archive-keep': keep,
    '--archive-proofs': proofs === true ? proofs : undefined,
    '--duckdb': duckdb,
  }).filter(([, value]) => value !== undefined);
  const [[stray] = []] = strays;
  if (stray === undefined) return null;
  throw new ConfigError(`--archive is missing. ${stray} has no effect without it: give --archive, too.`);
}

/** Without roles, nobody who signs in could do anything. */
export function refuseOidcAlone({
  auth,
  oidc,
}: {
  readonly auth?: string | undefined;
  readonly oidc?: string | undefined;
}): void {
  if (oidc !== undefined && auth === undefined)
    throw new ConfigError(`--oidc needs --auth FILE, whose "people" say who may do what (${manualPage('sign-in')}).`);
}

export const connectionAgeOf = (values: { readonly 'max-connection-age'?: number | undefined }): number =>
  values['max-connection-age'] ?? assertParsed(parseAge(nodeSettings['max-connection-age'].default));

const hashKeyCharactersMin = 32;

function redactionOf(values: Values<typeof nodeSettings>, readFile: SettingSources['readFile']): RedactionRules | null {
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
  if (key.length < hashKeyCharactersMin || key.includes('\uFFFD'))
    throw new ConfigError(
      `--redact-key-file: the file ${file} does not hold ${hashKeyCharactersMin} characters of text or more. Make a key, for example with \`openssl rand -hex 32\`.`,
    );
  return { remove, hash, hashKey: new TextEncoder().encode(key), cards, prompts, keep };
}

/** The addresses that a node tells others. `own` is its address in --cluster or, if it joins, its --peer. */
function advertisedAt(
  { http, own, isJoining }: { readonly http: Address; readonly own: Address; readonly isJoining: boolean },
  host: string | undefined,
): NodeConfig['advertised'] {
  const peer = isJoining && host !== undefined ? { host, port: own.port } : own;
  if (isJoining && isWildcard(peer.host)) {
    throw new ConfigError(
      `--advertise is missing. The other nodes cannot reach this node at ${peer.host}: give --advertise HOST, its name or address.`,
    );
  }
  const isReachable = !isWildcard(http.host) && (!isLoopback(http.host) || isLoopback(peer.host));
  const reached = isWildcard(peer.host) ? 'localhost' : peer.host;
  return { peer, http: { host: host ?? (isReachable ? http.host : reached), port: http.port } };
}

export function refuseSharedPorts(listening: Readonly<Record<string, Address>>): void {
  const taken: { readonly name: string; readonly address: Address }[] = [];
  for (const [name, address] of Object.entries(listening)) {
    const { port } = address;
    const other = taken.find((one) => one.address.port === port && hostsOverlap(one.address.host, address.host));
    if (other !== undefined && port !== 0) {
      throw new ConfigError(`--${other.name} and --${name} both listen at port ${port}; give each a port of its own.`);
    }
    taken.push({ name, address });
  }
}
