/**
 * The flags of `quorate start`. These tables define the command line, the `QUORATE_*` variables, the config file and
 * docs/configuration.md. node-config.ts checks the flags against each other.
 */
import { defaultLogPolicy, logPolicies } from '../common/log-policy.ts';
import { minWritableFormatLevel, supportedFormatLevels } from '../raft/format-level.ts';
import { modes } from '../raft/types.ts';
import {
  diagnoseRetentionRules,
  hasAllRetentionRules,
  parseRetentionRules,
  parseArchiveLocation,
} from './archive-flags.ts';
import {
  parseAddress,
  parseDurationMs,
  createAttributeNamesSetting,
  parseStorageSize,
  parseCluster,
  parseCount,
  parseFreeSpace,
  parseHost,
  parseHostNameList,
  parseNodeId,
  parseOrigins,
  parseRetentionMs,
  parseUrl,
  createBooleanSetting,
  createFileSetting,
  createChoiceSetting,
  parseFile,
  parseDirectory,
  splitList,
} from './flag-values.ts';
import { natsSettings } from './nats-flags.ts';
import { limitSettings } from './limit-flags.ts';
import { InvalidValue, type Settings } from './settings.ts';
import { tlsSettings } from './tls-flags.ts';
import { policySettings, retentionSettings } from '../common/safety-policy.ts';
import { alertSettings } from './alert-flags.ts';

const logLevels = ['trace', 'debug', 'info', 'warn', 'error', 'silent'] as const;
export type LogLevel = (typeof logLevels)[number];

/** The tracing backends whose compatibility APIs a node serves under `/tempo`, `/jaeger` and `/zipkin`. */
export const tools = ['tempo', 'jaeger', 'zipkin'] as const;
export type Tool = (typeof tools)[number];

/** `defaultPort` is the port that the tool itself uses, and appears only in the help text. */
function createToolPortSetting(name: string, defaultPort: number) {
  const parse = (text: string): number | InvalidValue => parseCount(text, { min: 1, max: 65_535 });
  const description = `Additional port that serves the ${name} API without the \`/${name.toLowerCase()}\` path prefix. The standard ${name} port is ${defaultPort}.`;
  return { kind: 'scalar' as const, placeholder: 'PORT', description, parse, default: '<none>' };
}

const bootstrapSettings = {
  id: {
    kind: 'scalar',
    placeholder: 'ID',
    description: 'ID of this node, for example n1. It must be unique in the cluster and cannot be changed later.',
    parse: parseNodeId,
  },
  data: {
    kind: 'scalar',
    placeholder: 'DIR',
    description:
      'Data directory, for example ./data/n1. It is created if it does not exist, and must not be shared with another node.',
    parse: parseDirectory,
  },
  cluster: {
    kind: 'list',
    placeholder: 'ID=HOST:PORT,...',
    description:
      'Initial members of a new cluster, with their peer addresses. Use the same list on every node. Three or five nodes are recommended.',
    parse: parseCluster,
    default: '<required, unless --join is given>',
  },
  join: {
    kind: 'scalar',
    placeholder: 'HOST:PORT',
    description:
      'Joins a running cluster through the peer address of any member. The new node then waits until you add it with `quorate cluster add`.',
    parse: parseAddress,
    default: '<none>',
  },
  mode: createChoiceSetting(
    modes,
    'cp',
    'Replication mode of a new cluster. In `cp` mode, spans are acknowledged once a quorum has them on disk. In `ap` mode, they are acknowledged as soon as a single node has them. An existing cluster keeps its mode. See modes.md.',
  ),
} as const satisfies Settings;

const addressSettings = {
  http: {
    kind: 'scalar',
    placeholder: 'HOST:PORT',
    description:
      'Listen address for OTLP/HTTP, the web UI and the API. `localhost` binds both 127.0.0.1 and ::1, and `[::]` binds all IPv4 and IPv6 addresses.',
    parse: parseAddress,
    default: 'localhost:4318',
  },
  grpc: {
    kind: 'scalar',
    placeholder: 'HOST:PORT',
    description: 'Listen address for OTLP/gRPC.',
    parse: parseAddress,
    default: 'localhost:4317',
  },
  peer: {
    kind: 'scalar',
    placeholder: 'HOST:PORT',
    description:
      'Listen address for traffic from other nodes. If you specify a hostname, the node listens on all interfaces. An address other than loopback requires --peer-tls or --allow-insecure-peers. Required with --join, where it is also the address that the other nodes connect to.',
    parse: parseAddress,
    default:
      "<this node's port in --cluster, on all interfaces, or on loopback if --cluster lists a loopback address for this node>",
  },
  advertise: {
    kind: 'scalar',
    placeholder: 'HOST',
    description:
      'Host that clients and the CLI use to reach this node, for example n1.example.com. With --join, the other nodes also use it.',
    parse: parseHost,
    default: '<the host in --cluster or --peer>',
  },
} as const satisfies Settings;

const clientSettings = {
  'cors-origins': {
    kind: 'list',
    placeholder: 'ORIGIN,...|*',
    description:
      "Browser origins that may send and read spans (CORS), for example https://shop.example. `*` allows all origins. Administration also requires --auth and an administrator's credentials.",
    parse: parseOrigins,
    default: '<none>',
  },
  'allowed-hosts': {
    kind: 'list',
    placeholder: 'HOST,...',
    description:
      'Host names under which a proxy forwards requests to this server, for example traces.example.com. Without --auth, a server on a loopback address rejects other names in the Host header, except its own, so that a web page cannot reach it through DNS rebinding.',
    parse: parseHostNameList,
    default: '<none>',
  },
  'max-connection-age': {
    kind: 'scalar',
    placeholder: 'AGE',
    description:
      'Approximate maximum age of a client connection. When a connection reaches this age, the client reconnects, which spreads the load to new nodes.',
    parse: parseDurationMs,
    default: '5m',
  },
  'max-query-time': {
    kind: 'scalar',
    placeholder: 'AGE',
    description:
      'Longest time for a query from the CLI, the web UI, Grafana or a request with `timeout`. An unfinished query then fails, or returns a result that is marked as incomplete.',
    parse: parseDurationMs,
    default: '30m',
  },
} as const satisfies Settings;

export const authSettings = {
  auth: createFileSetting(
    'JSON file that defines client tokens and roles. The file is reloaded when it changes. Without it, every client has full access. See security.md.',
  ),
  'tenant-header': createBooleanSetting(
    'Lets every client select any tenant with the X-Scope-OrgID header. Use it behind a proxy that authenticates clients and sets the header. Cannot be combined with --auth. See tenants.md.',
  ),
  'tenant-bytes-per-second': {
    kind: 'scalar',
    placeholder: 'SIZE',
    description:
      'Per-tenant ingest rate limit on this node, in decompressed bytes per second. Requires --tenant-header. If you use --auth, set "tenantLimits" in the auth file instead.',
    parse: parseStorageSize,
    default: '<none>',
  },
  oidc: createFileSetting(
    'JSON file that configures an OpenID Connect provider, so that users can sign in through the web UI or with `quorate login`. Requires --auth. See sign-in.md.',
  ),
  audit: createFileSetting(
    'Audit log file, with one JSON line for each request that reads spans or makes an administrative change, and for each denied request. Without this flag, these lines go to the main log.',
  ),
} as const satisfies Settings;

const redactionSettings = {
  logs: createChoiceSetting(
    logPolicies,
    defaultLogPolicy,
    'Which OTLP log records to store with their traces. `events` stores exception and event records that belong to a span, `all` stores every record that has a trace ID, and `off` stores none. Log records can contain sensitive data, such as LLM prompts. See logs.md.',
  ),
  redact: {
    ...createAttributeNamesSetting(
      'Attributes to remove before spans are stored, for example user.email,http.request.header.*. Use the same --redact flags on all nodes.',
    ),
    onRepeat: 'combine',
  },
  'redact-hash': {
    ...createAttributeNamesSetting(
      'Attributes whose values are replaced with a keyed hash. Equal values produce equal hashes. Requires --redact-key-file.',
    ),
    onRepeat: 'combine',
  },
  'redact-key-file': {
    ...createFileSetting(
      'File containing the secret key for --redact-hash: at least 32 characters, for example from `openssl rand -hex 32`. Use the same key on all nodes.',
    ),
    requires: 'redact-hash',
  },
  'redact-cards': createBooleanSetting(
    'Masks payment card numbers in all strings and numeric values before spans are stored.',
  ),
  'redact-prompts': createBooleanSetting(
    'Removes all text from GenAI spans and from all log records before they are stored, including error messages and custom attributes. Numeric values are kept, as are the names of models, agents, tools, users and conversations. See redaction.md.',
  ),
  'redact-keep': createAttributeNamesSetting(
    'Additional attributes that --redact-prompts keeps on GenAI spans and log records, for example tenant.id,app.*.',
  ),
  'confirm-policy-change': {
    kind: 'list',
    placeholder: 'SETTING:VERSION,...',
    description:
      "Allows this node to weaken settings of the cluster's safety policy, for example auth:1 to run without --auth, redaction:1 to change the hash key, or retention:1 to shorten --retention without the other voters. `quorate cluster status` and the node's errors show the values. Each confirms only one change.",
    parse: parsePolicyConfirmations,
    default: '<none>',
  },
} as const satisfies Settings;

function parsePolicyConfirmations(text: string): readonly string[] | InvalidValue {
  const confirmations = splitList(text);
  const settings = [...policySettings, ...retentionSettings];
  // Retention has version 0 for as long as it has never been limited.
  const pattern = new RegExp(`^(?:(?:${settings.join('|')}):[1-9]\\d{0,8}|(?:${retentionSettings.join('|')}):0)$`);
  if (confirmations.every((confirmation) => pattern.test(confirmation))) return confirmations;
  return new InvalidValue(
    `is not a list of SETTING:VERSION, such as redaction:1. The settings are ${settings.join(', ')}, and \`quorate cluster status\` shows their versions`,
  );
}

function parsePackAfter(text: string): number | 'off' | InvalidValue {
  if (/^off$/i.test(text)) return 'off';
  const ageMs = parseDurationMs(text);
  return ageMs instanceof InvalidValue
    ? new InvalidValue('is not valid. Use an age from 1s to 36500d, such as 5m, or use off to turn packing off')
    : ageMs;
}

const storageSettings = {
  retention: {
    kind: 'scalar',
    placeholder: 'AGE',
    description:
      'How long spans are kept, for example 90min, 7d, 6mo or 7y. A month is 31 days, and a year 366. A shorter value takes effect once all voters have it.',
    parse: parseRetentionMs,
    default: '<forever>',
  },
  'retention-bytes': {
    kind: 'scalar',
    placeholder: 'BYTES',
    description:
      'Raft log size above which the oldest spans expire, for example 50GB. A smaller value takes effect once all voters have it.',
    parse: parseStorageSize,
    default: '<no limit>',
  },
  'pack-after': {
    kind: 'scalar',
    placeholder: 'AGE|off',
    description:
      'Age at which this node rewrites spans as packs, which take about a third of the space and are faster to search. If set to `off`, the node stops writing new packs but still reads existing ones.',
    parse: parsePackAfter,
    default: '30s',
  },
  'max-format-level': {
    kind: 'scalar',
    placeholder: 'LEVEL',
    description:
      'Keeps the whole cluster at this format level, so that you can try this version and go back. With 16 on any voter, every node can still restart on Quorate 1.2.0. Remove the flag to complete the upgrade. See upgrade.md.',
    parse: (text: string) => parseCount(text, { min: minWritableFormatLevel, max: supportedFormatLevels.newest }),
    default: '<no limit>',
  },
  'column-cache': {
    kind: 'scalar',
    placeholder: 'BYTES',
    description:
      "Memory for the columns that queries read, including those of recent spans, for example 512MiB. Half is for columns (about 25 MiB per million spans), and half for spans that are not packed yet (30 MiB per million). The default is 10% of the machine's memory or of the container's limit, from 32MiB to 2GiB.",
    parse: parseStorageSize,
    default: '<10% of memory>',
  },
  workers: {
    kind: 'scalar',
    placeholder: 'NUMBER',
    description:
      "Maximum number of threads for scans and packing, from 1 to 48. They start when needed. The default is one less than the machine's cores or the container's CPU limit, from 1 to 16, and at most one per 384MiB of memory.",
    parse: (text: string) => parseCount(text, { min: 1, max: 48 }),
    default: '<cores - 1>',
  },
  archive: {
    kind: 'scalar',
    placeholder: 'DIR|s3://BUCKET/PREFIX',
    description:
      'Archives spans as Parquet files in an S3 bucket, or in a directory that all nodes share. Spans do not expire until they are archived. Use the same value on all nodes. See retention.md.',
    parse: parseArchiveLocation,
    default: '<none>',
  },
  'archive-every': {
    kind: 'scalar',
    placeholder: 'AGE',
    description:
      'How often a new archive file is written. A file is written earlier if enough spans have accumulated. Use the same value on all nodes.',
    parse: parseDurationMs,
    default: '1h',
  },
  'archive-keep': {
    kind: 'list',
    placeholder: 'SERVICE=AGE,...',
    description:
      'Archive retention period for each service, in whole days, for example payment=7y,*=30d. `*` matches all other services. A rule such as *=7d@staging applies to one tenant, and takes precedence over the rules without a tenant. A trace is kept for the longest period that applies to any of its services. Shorter periods take effect once all voters have the same rules. New rules can take up to two --archive-every intervals to apply, and never affect existing files.',
    parse: parseRetentionRules,
    diagnose: diagnoseRetentionRules,
    onRepeat: 'reject',
    isFullOverride: hasAllRetentionRules,
    default: '<forever>',
  },
  'archive-rules': createFileSetting(
    'YAML file of rules that keep archived traces for longer than --archive-keep if they match a query or fall into a sample. It is read at startup. Removing, editing or shortening a rule requires --confirm-policy-change. See retention.md.',
  ),
  'archive-proofs': createBooleanSetting(
    'Records hashes of archived traces, so that `quorate trace prove` can show an auditor that a trace has not changed since a checkpoint. Applies only to new archive files, and requires --archive. Use the same value on all nodes. See holds.md.',
  ),
  duckdb: {
    kind: 'scalar',
    placeholder: 'FILE',
    description:
      'Path to the DuckDB executable used for archive searches. DuckDB is included in every package except the npm package.',
    parse: parseFile,
    default: '<the bundled DuckDB, or duckdb on the PATH>',
  },
  'free-space-min': {
    kind: 'scalar',
    placeholder: 'PERCENT|BYTES',
    description:
      'Minimum free disk space, for example 5% or 2GiB. The node rejects exports when free space falls below this threshold. The threshold is at least 64MiB, or one-eighth of the disk size if the disk is smaller than 512MiB.',
    parse: parseFreeSpace,
    default: '<5%, but at most 2GiB>',
  },
} as const satisfies Settings;

export const telemetrySettings = {
  'self-traces': {
    kind: 'scalar',
    placeholder: 'self|URL',
    description:
      "Emits spans for this node's own lookups, searches, slow exports and cluster changes, at up to ten spans per second. `self` stores the spans in this cluster under the service name `quorate`. A URL sends them to that OTLP/HTTP endpoint.",
    parse: (text) => {
      const url = text === 'self' ? text : parseUrl(text);
      return url instanceof InvalidValue
        ? new InvalidValue('is not valid. Use self, or an OTLP/HTTP URL such as http://127.0.0.1:4318')
        : url;
    },
    default: '<none>',
  },
  'service-graph': createBooleanSetting(
    'Exposes Grafana service graph metrics at /metrics, covering call counts, failures and durations between services. Use the same value on all nodes. See grafana.md.',
  ),
  'watch-changes': createBooleanSetting(
    'Checks recent traces every minute for changes, such as a rise in errors or latency. Each new change is published as an event and exposed in /metrics. Use the same value on all nodes. See events.md.',
  ),
  'change-webhook': createFileSetting(
    'File that configures a webhook for detected changes: the URL on the first line, followed by optional HTTP headers and signing secrets (whsec_...), one per line. Implies --watch-changes.',
  ),
  'team-settings': createFileSetting(
    'JSON file with saved searches and a log URL template for all users of the web UI. The file is reloaded when it changes. See web-ui.md.',
  ),
  prices: createFileSetting(
    'JSON file with the token prices of AI models, in the LiteLLM format (model_prices_and_context_window.json). Quorate uses it to calculate the cost of model calls. See agents.md.',
  ),
} as const satisfies Settings;

const toolPortSettings = {
  'tempo-port': createToolPortSetting('Tempo', 3_200),
  'jaeger-port': createToolPortSetting('Jaeger', 16_686),
  'zipkin-port': createToolPortSetting('Zipkin', 9_411),
} as const satisfies Settings;

const loggingSettings = {
  'log-level': createChoiceSetting(logLevels, 'info', 'Minimum severity of the messages that are logged.'),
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
  ...alertSettings,
  ...toolPortSettings,
  ...loggingSettings,
  ...limitSettings,
};

/** The `--config` flag, which cannot itself be set in the config file. */
export const configFileSetting = createFileSetting(
  'JSON configuration file. Keys are flag names without the leading dashes.',
);

/** Makes a server command exit instead of starting. It cannot be set in the config file. */
export const checkSettings = {
  'check-settings': createBooleanSetting(
    'Validates the settings, and for a node the files that they name, and exits with code 0 if they are valid. It opens neither the data directory nor a port, so it can run beside a server that you are about to restart.',
  ),
} as const satisfies Settings;

/** Every flag of `quorate start`. */
export const startSettings = { ...nodeSettings, config: configFileSetting, ...checkSettings };

/** The groups in which `quorate start --help` and docs/configuration.md show these flags. */
export const flagGroups: Readonly<Record<string, readonly string[]>> = {
  'Starting a node': listFlagNames(bootstrapSettings, { config: configFileSetting }, checkSettings),
  Addresses: listFlagNames(addressSettings, clientSettings),
  Storage: listFlagNames(storageSettings),
  Security: listFlagNames(tlsSettings, authSettings),
  'Sensitive data': listFlagNames(redactionSettings),
  'Alert rules': listFlagNames(alertSettings),
  'Logs and metrics': listFlagNames(loggingSettings, telemetrySettings),
  Integrations: listFlagNames(toolPortSettings, natsSettings),
  'Limits (the defaults rarely need changing)': listFlagNames(limitSettings),
};

function listFlagNames(...tables: readonly Settings[]): string[] {
  return tables.flatMap((table) => Object.keys(table));
}
