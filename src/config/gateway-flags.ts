/** The flags of `quorate gateway`. Flags that are shared with `quorate start` have the same meaning. */
import { defaultLogPolicy } from '../common/log-policy.ts';
import { parseUrl, splitList, createChoiceSetting, createFileSetting } from './flag-values.ts';
import { credentialSettings, type NodeCredentials, readNodeCredentials } from './node-credentials.ts';
import { resolveLimits } from './limit-flags.ts';
import { rejectOidcWithoutAuth, rejectPortConflicts, type NodeConfig } from './node-config.ts';
import { checkSettings, nodeSettings } from './node-flags.ts';
import { ConfigError, toVariableName, readSettings, InvalidValue, getDefaultValue } from './settings.ts';
import type { Settings, SettingSources } from './settings.ts';
import { resolveClientTls } from './tls-flags.ts';

type Headers = Readonly<Record<string, string>>;

const routingPolicies = ['trace', 'load'] as const;
export type RoutingPolicy = (typeof routingPolicies)[number];

/** The validated settings of `quorate gateway`. */
export interface GatewayConfig extends Pick<
  NodeConfig,
  | 'http'
  | 'grpc'
  | 'corsOrigins'
  | 'hostNames'
  | 'maxConnectionAgeMs'
  | 'maxQueryMs'
  | 'auth'
  | 'oidc'
  | 'tls'
  | 'logLevel'
  | 'limits'
> {
  /** HTTP addresses of the nodes of a single cluster, or null if `cells` is set. */
  readonly members: readonly string[] | null;
  /** Path of the file that lists several clusters, or null if `members` is set. */
  readonly cells: string | null;
  readonly routing: RoutingPolicy;
  /** Which OTLP log records the gateway sends to the nodes. Each node then applies its own `--logs` setting. */
  readonly logs: NodeConfig['logs'];
  /** The OTLP/HTTP endpoints to which metrics and logs are forwarded. */
  readonly signalForwarding: {
    readonly metrics: string | null;
    readonly logs: string | null;
    readonly headers?: { readonly metrics: Headers; readonly logs: Headers };
  };
  /** The credentials with which the gateway connects to the nodes. */
  readonly nodeCredentials: NodeCredentials;
}

function parseUrls(text: string): readonly string[] | InvalidValue {
  const urls = splitList(text).map(parseUrl);
  const validUrls = urls.filter((url) => typeof url === 'string');
  return validUrls.length === urls.length &&
    validUrls.length > 0 &&
    validUrls.every((url) => new URL(url).pathname === '/')
    ? [...new Set(validUrls)]
    : new InvalidValue(
        'is not a valid list of URLs. Use comma-separated node URLs, for example http://10.0.0.1:4318,http://10.0.0.2:4318',
      );
}

const { http, grpc, tls, auth } = nodeSettings;

const createSignalUrlSetting = (signal: string, example: string, note: string) => ({
  kind: 'scalar' as const,
  placeholder: 'URL',
  description: `OTLP/HTTP endpoint to forward ${signal} to, for example ${example}. ${note}`,
  parse: parseUrl,
  default: '<none>',
});

/** Parses headers in the format of OTEL_EXPORTER_OTLP_HEADERS. */
function parseHeaders(text: string): Headers | InvalidValue {
  const pairs = text.split(',').map((pair) => /^\s*([\w!#$%&'*+.^`|~-]+)\s*=(.*)$/.exec(pair)?.slice(1) ?? []);
  try {
    const headers = pairs.map(([name = '', value = '']) => [name.toLowerCase(), decodeURIComponent(value.trim())]);
    if (headers.every(([name, value = '']) => name !== '' && /^[\t\x20-\x7e]*$/.test(value)))
      return Object.fromEntries(headers) as Headers;
  } catch {
    // A value has an invalid percent-encoding.
  }
  return new InvalidValue(
    'is not a valid list of headers. Use NAME=VALUE,... and encode % as %25, a comma as %2C and a space as %20',
  );
}

/** The warnings never quote a value, which may be a secret. */
function diagnoseHeaders(text: string): string[] {
  const names = text.split(',').map((pair) => pair.replace(/=.*/s, '').trim().toLowerCase());
  if (new Set(names).size < names.length) return ['sets a header more than once, and only its last value is used'];
  return /=[^,]*(?:[\s;&|][\w-]+=[^=,]|\s#)/.test(text)
    ? [
        'has a value that seems to include another header or a comment. Separate headers with commas, or percent-encode the value',
      ]
    : [];
}

const createSignalHeadersSetting = (signal: string) => ({
  kind: 'list' as const,
  placeholder: 'NAME=VALUE,...',
  description: `HTTP headers for requests to --${signal}-to, in the format of OTEL_EXPORTER_OTLP_HEADERS.`,
  parse: parseHeaders,
  diagnose: diagnoseHeaders,
  requires: `${signal}-to`,
  default: '<none>',
});

export const gatewaySettings = {
  members: {
    kind: 'list',
    placeholder: 'URL,...',
    description:
      'Node URLs, for example http://10.0.0.1:4318,http://10.0.0.2:4318. The gateway discovers the other members. List at least two, in case one is down at startup.',
    parse: parseUrls,
    default: '<required, unless --cells is given>',
  },
  cells: createFileSetting(
    'JSON file that lists several clusters (cells), each with its name, state and node URLs. Use it instead of --members. The file is reloaded when it changes. See cells.md.',
  ),
  routing: createChoiceSetting(
    routingPolicies,
    'trace',
    'How exports are distributed over --cells. `trace` sends all spans and log records of a trace to one cell. `load` sends each export whole and avoids busy cells, which takes less CPU but splits traces. Cells with per-service --archive-keep rules always use `trace`.',
  ),
  'metrics-to': createSignalUrlSetting(
    'metrics',
    'http://prometheus:9090/api/v1/otlp',
    'Without this flag, the gateway rejects metrics.',
  ),
  'metrics-headers': createSignalHeadersSetting('metrics'),
  logs: {
    ...nodeSettings.logs,
    description:
      'Which OTLP log records to send to the nodes. `events` sends exception and event records that belong to a span, `all` sends every record, and `off` sends none. The nodes then apply their own --logs setting. See gateway.md.',
  },
  'logs-to': createSignalUrlSetting(
    'logs',
    'http://loki:3100/otlp',
    'Records that have a trace ID are stored in Quorate as well, unless --logs is off.',
  ),
  'logs-headers': createSignalHeadersSetting('logs'),
  http,
  grpc,
  tls,
  'tls-mode': nodeSettings['tls-mode'],
  'client-certificates': nodeSettings['client-certificates'],
  'cors-origins': nodeSettings['cors-origins'],
  'allowed-hosts': nodeSettings['allowed-hosts'],
  'max-connection-age': nodeSettings['max-connection-age'],
  'max-query-time': nodeSettings['max-query-time'],
  auth: {
    ...auth,
    description:
      'JSON file that defines client tokens and roles, in the same format as on the nodes. Without it, the gateway leaves authentication to the nodes.',
  },
  oidc: nodeSettings.oidc,
  ...credentialSettings,
  'token-file': {
    ...credentialSettings['token-file'],
    description:
      'File containing the token that the gateway presents to nodes that use --auth. The token needs the `read` and `write` roles. This token is sent with forwarded exports only if the gateway itself runs with --auth; otherwise, the nodes authenticate the client.',
  },
  'log-level': nodeSettings['log-level'],
  ...checkSettings,
  'request-bytes-max': nodeSettings['request-bytes-max'],
  'inflation-ratio-max': nodeSettings['inflation-ratio-max'],
  'admission-bytes-max': nodeSettings['admission-bytes-max'],
  'headers-timeout-ms': nodeSettings['headers-timeout-ms'],
  'request-timeout-ms': nodeSettings['request-timeout-ms'],
  'connections-per-source-max': nodeSettings['connections-per-source-max'],
  'spans-per-request-max': {
    ...nodeSettings['spans-per-request-max'],
    description:
      'Maximum number of spans or log records per request that the gateway can route by trace ID or filter. A larger export goes to one cell, unless it must be filtered or cells have per-service --archive-keep rules, in which case the excess is rejected. Use the same value as on the nodes.',
  },
} as const satisfies Settings;

/** Throws ConfigError. */
export function readGatewayConfig(sources: SettingSources): GatewayConfig {
  const { values } = readSettings(gatewaySettings, sources);
  const { members = null, cells = null } = values;
  rejectOidcWithoutAuth(values);
  if (members === null && cells === null)
    throw new ConfigError(
      `--members is required. Specify the URL of a node with --members http://HOST:4318, or set ${toVariableName('members')}.`,
    );
  if (members !== null && cells !== null)
    throw new ConfigError(
      '--members and --cells are mutually exclusive. Use --members for one cluster, or --cells for several.',
    );
  const listenAddresses = { http: values.http ?? getDefaultValue(http), grpc: values.grpc ?? getDefaultValue(grpc) };
  rejectPortConflicts(listenAddresses);
  return {
    members,
    cells,
    routing: values.routing ?? getDefaultValue(gatewaySettings.routing),
    ...listenAddresses,
    logs: values.logs ?? defaultLogPolicy,
    signalForwarding: {
      metrics: values['metrics-to'] ?? null,
      logs: values['logs-to'] ?? null,
      headers: { metrics: values['metrics-headers'] ?? {}, logs: values['logs-headers'] ?? {} },
    },
    corsOrigins: values['cors-origins'] ?? [],
    hostNames: values['allowed-hosts'] ?? [],
    maxQueryMs: values['max-query-time'] ?? getDefaultValue(nodeSettings['max-query-time']),
    maxConnectionAgeMs: values['max-connection-age'] ?? getDefaultValue(nodeSettings['max-connection-age']),
    auth: values.auth ?? null,
    oidc: values.oidc ?? null,
    tls: resolveClientTls(values),
    nodeCredentials: readNodeCredentials(sources),
    logLevel: values['log-level'] ?? nodeSettings['log-level'].default,
    limits: resolveLimits(values),
  };
}
