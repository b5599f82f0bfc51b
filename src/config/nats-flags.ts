/** The NATS flags of `quorate start`. */
import { ConfigError, InvalidValue, type SettingValues, type Settings, rejectOrphanFlags } from './settings.ts';
import { createFileSetting, splitList } from './flag-values.ts';

export interface NatsConfig {
  /** Addresses in the form `host:port`. */
  readonly servers: readonly string[];
  readonly isTls: boolean;
  /** Path of a credentials file, or null to connect without credentials. */
  readonly credentials: string | null;
  /** The subject on which events are published. */
  readonly subject: string;
  /** The subject from which exports are consumed, or null to disable ingest from NATS. */
  readonly ingest: string | null;
}

type Servers = Pick<NatsConfig, 'servers' | 'isTls'>;

const defaultPort = '4222';

/** Rejects URLs with credentials, because other users can see the flags of a process. */
function parseServers(text: string): Servers | InvalidValue {
  // Throw, because the error for an `InvalidValue` would quote the password. Test for `@` rather than parse the URL,
  // because a password with special characters makes the URL invalid.
  if (text.includes('@'))
    throw new ConfigError(
      '--nats must not contain credentials, because other users could see them in the process list. Put USER:PASSWORD or the token in a file and use --nats-credentials FILE.',
    );
  const urls = splitList(text).map((server) => URL.parse(server.includes('://') ? server : `nats://${server}`));
  const isServerUrl = (url: URL | null): url is URL =>
    url !== null && /^(?:nats|tls):$/.test(url.protocol) && url.hostname !== '' && /^\/?$/.test(url.pathname);
  if (urls.length === 0 || !urls.every(isServerUrl))
    return new InvalidValue(
      'is not a valid NATS URL. Use nats://HOST:PORT or tls://HOST:PORT, for example nats://10.0.0.9:4222',
    );
  return {
    servers: urls.map(({ hostname, port }) => `${hostname}:${port || defaultPort}`),
    isTls: urls.some(({ protocol }) => protocol === 'tls:'),
  };
}

const parseSubject = (text: string): string | InvalidValue =>
  /^[^\s.*>]+(?:\.[^\s.*>]+)*$/.test(text)
    ? text
    : new InvalidValue('is not a valid NATS subject. Use dot-separated tokens without the wildcards * and >');

export const natsSettings = {
  nats: {
    kind: 'list',
    placeholder: 'URL,...',
    description:
      'Publishes events about new spans to these NATS JetStream servers, for example nats://10.0.0.9:4222. Use tls:// for TLS. Use the same --nats flags on all nodes. See events.md.',
    parse: parseServers,
    default: '<none>',
  },
  'nats-subject': {
    kind: 'scalar',
    placeholder: 'SUBJECT',
    description:
      'NATS subject to publish events on. It must belong to a JetStream stream, and be unique to this cluster.',
    parse: parseSubject,
    default: 'quorate.events.committed',
  },
  'nats-credentials': createFileSetting(
    'File containing NATS credentials: USER:PASSWORD, a token, or the contents of a .creds file.',
  ),
  'nats-ingest': {
    kind: 'scalar',
    placeholder: 'SUBJECT',
    description: 'Ingests OTLP exports from the JetStream stream that captures this subject, for example otel.spans.',
    parse: parseSubject,
    default: '<none>',
  },
} as const satisfies Settings;

/** Returns null if NATS is not configured. Throws ConfigError. */
export function resolveNatsConfig(values: SettingValues<typeof natsSettings>): NatsConfig | null {
  const {
    nats,
    'nats-subject': subject,
    'nats-credentials': credentials = null,
    'nats-ingest': ingest = null,
  } = values;
  if (nats !== undefined)
    return { ...nats, credentials, subject: subject ?? natsSettings['nats-subject'].default, ingest };
  const hint = 'URL, for example nats://10.0.0.9:4222';
  rejectOrphanFlags(values, ['nats-subject', 'nats-credentials', 'nats-ingest'], 'nats', hint);
  return null;
}
