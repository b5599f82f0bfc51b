/** The TLS flags of `quorate start`. */
import { resolve } from 'node:path';
import { parseChoice, parsePattern } from './flag-values.ts';
import { ConfigError, InvalidValue, type Setting, type SettingValues } from './settings.ts';

/** `prefer` also accepts plaintext connections, for use while a running cluster or its clients migrate to TLS. */
const tlsModes = ['require', 'prefer'] as const;
export type TlsMode = (typeof tlsModes)[number];

/**
 * Whether a client may (`optional`) or must (`required`) present a certificate. In both modes, an invalid one is
 * rejected.
 */
const clientCertificateModes = ['none', 'optional', 'required'] as const;

export interface ClientTlsConfig {
  /** The directory with the certificates. */
  readonly directory: string;
  readonly mode: TlsMode;
  readonly clientCertificates: (typeof clientCertificateModes)[number];
}

export interface PeerTlsConfig {
  /** The directory with the certificates. */
  readonly directory: string;
  readonly mode: TlsMode;
  /** Matches subject alternative names that are valid for any node. If null, each certificate must name its node. */
  readonly san: RegExp | null;
}

export const parseDirectory = (text: string): string | InvalidValue =>
  text === '' ? new InvalidValue('is not a directory. Use for example ./data/n1') : resolve(text);

export const tlsSettings = {
  tls: {
    placeholder: 'DIR',
    description:
      'Takes only TLS at --http and --grpc. The directory holds tls.crt, tls.key and, for --client-certificates, ca.crt. New files count without a restart.',
    parse: parseDirectory,
    default: '<none>',
  },
  'tls-mode': {
    placeholder: tlsModes.join('|'),
    description:
      '`require`: all clients must use TLS. `prefer`: clients without TLS get in, too. Use `prefer` only while you change clients to TLS.',
    parse: (text) => parseChoice(text, tlsModes),
    default: 'require',
  },
  'client-certificates': {
    placeholder: clientCertificateModes.join('|'),
    description:
      'Whether clients show a certificate, which ca.crt must have signed. `optional`: they may. `required`: clients without a certificate only get probes and the files of the web UI.',
    parse: (text) => parseChoice(text, clientCertificateModes),
    default: 'none',
  },
  'peer-tls': {
    placeholder: 'DIR',
    description:
      'The nodes speak TLS 1.3 with one another. The directory holds tls.crt, which names the --id of this node, tls.key, and ca.crt, the only authority that is trusted. New files count without a restart.',
    parse: parseDirectory,
    default: '<none>',
  },
  'peer-tls-mode': {
    placeholder: tlsModes.join('|'),
    description:
      '`require`: all nodes must use --peer-tls. `prefer`: nodes without it may connect, too. Use `prefer` only while you change a running cluster to TLS.',
    parse: (text) => parseChoice(text, tlsModes),
    default: 'require',
  },
  'peer-san': {
    placeholder: 'PATTERN',
    description:
      'Also accepts nodes whose certificate has a name like this in place of their --id, for example spiffe://mesh/*/quorate. `*` stands for any text. Any node can use such a certificate.',
    parse: parsePattern,
    default: '<none>',
  },
} as const satisfies Record<string, Setting<unknown>>;

type TlsValues = SettingValues<typeof tlsSettings>;

/** Returns null if clients connect without TLS. Throws ConfigError. */
export function resolveClientTls(values: Partial<TlsValues>): ClientTlsConfig | null {
  const { tls: directory, 'tls-mode': mode = 'require', 'client-certificates': clientCertificates = 'none' } = values;
  if (directory !== undefined) return { directory, mode, clientCertificates };
  rejectOrphanFlags(values, 'tls', ['tls-mode', 'client-certificates']);
  return null;
}

/** Returns null if peers connect without TLS. Throws ConfigError. */
export function resolvePeerTls(values: TlsValues): PeerTlsConfig | null {
  const { 'peer-tls': directory, 'peer-tls-mode': mode = 'require', 'peer-san': san = null } = values;
  if (directory !== undefined) return { directory, mode, san };
  rejectOrphanFlags(values, 'peer-tls', ['peer-tls-mode', 'peer-san']);
  return null;
}

/**
 * Rejects flags that depend on the absent `requiredFlag`. Ignoring them would let the operator assume a protection that
 * is not in effect.
 */
function rejectOrphanFlags(
  values: Partial<TlsValues>,
  requiredFlag: string,
  dependentFlags: readonly (keyof TlsValues)[],
): void {
  const orphanFlag = dependentFlags.find((name) => values[name] !== undefined);
  if (orphanFlag !== undefined)
    throw new ConfigError(
      `--${requiredFlag} is missing. With --${orphanFlag}, give --${requiredFlag} DIR, the directory with the certificates of this node.`,
    );
}
