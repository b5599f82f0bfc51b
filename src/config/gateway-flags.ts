/** Every flag of `quorate gateway`. Those that a node has, too, mean the same. */
import type { ClientLimits } from '../common/limits.ts';
import type { Address } from '../platform/pipe.ts';
import { parseUrl, partsOf } from './flag-values.ts';
import { accessSettings, type NodeAccess, readNodeAccess } from './node-access.ts';
import { limitsOf } from './limit-flags.ts';
import {
  connectionAgeOf,
  refuseOidcAlone,
  refuseSharedPorts,
  type LogLevel,
  nodeSettings,
  parseFile,
} from './node-flags.ts';
import { assertParsed, ConfigError, environmentName, readSettings, Refusal } from './settings.ts';
import type { Setting, SettingSources } from './settings.ts';
import { type ClientTlsConfig, clientTlsOf } from './tls-flags.ts';

type Headers = Readonly<Record<string, string>>;

/** The settings of `quorate gateway`, checked. */
export interface GatewayConfig {
  /** HTTP addresses of nodes of one cluster; null: `cells` names several. */
  readonly members: readonly string[] | null;
  /** Path of the file that names the clusters; null: there is one. */
  readonly cells: string | null;
  /** Where other signals go, by OTLP/HTTP; null: they are refused. */
  readonly signals: {
    readonly metrics: string | null;
    readonly logs: string | null;
    readonly headers?: { readonly metrics: Headers; readonly logs: Headers };
  };
  readonly http: Address;
  readonly grpc: Address;
  readonly corsOrigins: readonly string[];
  /** How long clients keep a connection, about. */
  readonly connectionAgeMs: number;
  /** Path of the file that says who may do what; null: the gateway lets everybody in. */
  readonly auth: string | null;
  /** Path of the file with the identity providers; null: there are none. */
  readonly oidc: string | null;
  readonly tls: ClientTlsConfig | null;
  /** How the gateway gets into the nodes. */
  readonly access: NodeAccess;
  readonly logLevel: LogLevel;
  readonly limits: ClientLimits;
}

function parseUrls(text: string): readonly string[] | Refusal {
  const urls = partsOf(text).map(parseUrl);
  const known = urls.filter((url) => typeof url === 'string');
  return known.length === urls.length && known.length > 0 && known.every((url) => new URL(url).pathname === '/')
    ? [...new Set(known)]
    : new Refusal(
        'is not URL,URL,... Use HTTP addresses of nodes, for example http://10.0.0.1:4318,http://10.0.0.2:4318',
      );
}

const { http, grpc, tls, auth } = nodeSettings;

const otherSignal = (signal: string, example: string) => ({
  placeholder: 'URL',
  description: `OTLP/HTTP endpoint that gets ${signal}, for example ${example}. Without this flag, the gateway refuses ${signal}.`,
  parse: parseUrl,
  default: '<none>',
});

/** The form of OTEL_EXPORTER_OTLP_HEADERS. */
function parseHeaders(text: string): Headers | Refusal {
  const pairs = text.split(',').map((pair) => /^\s*([\w!#$%&'*+.^`|~-]+)\s*=(.*)$/.exec(pair)?.slice(1) ?? []);
  try {
    const headers = pairs.map(([name = '', value = '']) => [name.toLowerCase(), decodeURIComponent(value.trim())]);
    if (headers.every(([name, value = '']) => name !== '' && /^[\t\x20-\x7e]*$/.test(value)))
      return Object.fromEntries(headers) as Headers;
  } catch {
    // A value has a % that begins no byte.
  }
  return new Refusal('is not NAME=VALUE,... Write %25 for %, %2C for a comma, and %20 for a space');
}

const signalHeaders = (signal: string) => ({
  placeholder: 'NAME=VALUE,...',
  description: `Headers for --${signal}-to, as in OTEL_EXPORTER_OTLP_HEADERS.`,
  parse: parseHeaders,
  default: '<none>',
});

export const gatewaySettings = {
  members: {
    placeholder: 'URL,...',
    description: 'HTTP addresses of nodes, for example http://10.0.0.1:4318,http://10.0.0.2:4318. Two are enough.',
    parse: parseUrls,
    default: '<required, or --cells>',
  },
  cells: {
    placeholder: 'FILE',
    description:
      'JSON file that lists several clusters (cells), each with its name, state and node URLs. Use it instead of --members. Changes are reloaded automatically. See cells.md.',
    parse: parseFile,
    default: '<none>',
  },
  'metrics-to': otherSignal('metrics', 'http://prometheus:9090/api/v1/otlp'),
  'metrics-headers': signalHeaders('metrics'),
  'logs-to': otherSignal('logs', 'http://loki:3100/otlp'),
  'logs-headers': signalHeaders('logs'),
  http: {
    ...http,
    description: 'Where the gateway listens for OTLP/HTTP, the web UI and the API. `localhost` is 127.0.0.1 and ::1.',
  },
  grpc: { ...grpc, description: 'Where the gateway listens for OTLP/gRPC.' },
  tls,
  'tls-mode': nodeSettings['tls-mode'],
  'client-certificates': nodeSettings['client-certificates'],
  'cors-origins': nodeSettings['cors-origins'],
  'max-connection-age': nodeSettings['max-connection-age'],
  auth: {
    ...auth,
    description:
      'JSON file with tokens and roles of clients, as on the nodes. Without it, the nodes alone check each client.',
  },
  oidc: nodeSettings.oidc,
  ...accessSettings,
  'token-file': {
    ...accessSettings['token-file'],
    description:
      'File with the token of this gateway, for nodes with --auth. It needs the roles write and read. Only a gateway with --auth sends spans in its own name.',
  },
  'log-level': nodeSettings['log-level'],
  'request-bytes-max': nodeSettings['request-bytes-max'],
  'inflation-ratio-max': nodeSettings['inflation-ratio-max'],
  'admission-bytes-max': nodeSettings['admission-bytes-max'],
  'headers-timeout-ms': nodeSettings['headers-timeout-ms'],
  'request-timeout-ms': nodeSettings['request-timeout-ms'],
  'connections-per-source-max': nodeSettings['connections-per-source-max'],
  'spans-per-request-max': {
    ...nodeSettings['spans-per-request-max'],
    description:
      'Spans of one request while spans are routed to cells by trace ID. Further spans are rejected. Use the same value as on the nodes.',
  },
} as const satisfies Record<string, Setting<unknown>>;

/** The configuration of a gateway. Throws ConfigError. */
export function readGatewayConfig(sources: SettingSources): GatewayConfig {
  const { values } = readSettings(gatewaySettings, sources);
  const { members = null, cells = null } = values;
  refuseOidcAlone(values);
  if (members === null && cells === null)
    throw new ConfigError(
      `--members is missing. Give --members http://HOST:4318 with the address of a node, or set ${environmentName('members')}.`,
    );
  if (members !== null && cells !== null)
    throw new ConfigError(
      '--members and --cells are both given. Keep --members for one cluster, or --cells for several.',
    );
  const address = (name: 'http' | 'grpc'): Address =>
    values[name] ?? assertParsed(nodeSettings[name].parse(nodeSettings[name].default));
  const listening = { http: address('http'), grpc: address('grpc') };
  refuseSharedPorts(listening);
  return {
    members,
    cells,
    ...listening,
    signals: {
      metrics: values['metrics-to'] ?? null,
      logs: values['logs-to'] ?? null,
      headers: { metrics: values['metrics-headers'] ?? {}, logs: values['logs-headers'] ?? {} },
    },
    corsOrigins: values['cors-origins'] ?? [],
    connectionAgeMs: connectionAgeOf(values),
    auth: values.auth ?? null,
    oidc: values.oidc ?? null,
    tls: clientTlsOf(values),
    access: readNodeAccess(sources),
    logLevel: values['log-level'] ?? nodeSettings['log-level'].default,
    limits: limitsOf(values),
  };
}
