/** The TLS flags of `quorate start`. */
import { resolve } from 'node:path';
import { parseChoice, parseGlob } from './flag-values.ts';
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
  text === '' ? new InvalidValue('is empty. Specify a directory, for example ./data/n1') : resolve(text);

export const tlsSettings = {
  tls: {
    placeholder: 'DIR',
    description:
      'Enables TLS on --http and --grpc. The directory must contain tls.crt and tls.key, plus ca.crt if --client-certificates is set. Certificates are reloaded automatically.',
    parse: parseDirectory,
    default: '<none>',
  },
  'tls-mode': {
    placeholder: tlsModes.join('|'),
    description:
      'Whether clients must use TLS. `require` rejects plaintext connections. `prefer` accepts both TLS and plaintext, and is intended only for migrating clients to TLS.',
    parse: (text) => parseChoice(text, tlsModes),
    default: 'require',
  },
  'client-certificates': {
    placeholder: clientCertificateModes.join('|'),
    description:
      'Whether clients must present a certificate signed by ca.crt. With `optional`, clients can also connect without one. With `required`, clients without a certificate can access only the health probes and the static files of the web UI.',
    parse: (text) => parseChoice(text, clientCertificateModes),
    default: 'none',
  },
  'peer-tls': {
    placeholder: 'DIR',
    description:
      'Enables mutual TLS 1.3 between nodes. The directory must contain tls.crt (issued for the --id of this node), tls.key and ca.crt (the only trusted CA). Certificates are reloaded automatically.',
    parse: parseDirectory,
    default: '<none>',
  },
  'peer-tls-mode': {
    placeholder: tlsModes.join('|'),
    description:
      'Whether peers must use TLS. `require` rejects nodes without --peer-tls. `prefer` accepts them, and is intended only for migrating a running cluster to TLS.',
    parse: (text) => parseChoice(text, tlsModes),
    default: 'require',
  },
  'peer-san': {
    placeholder: 'PATTERN',
    description:
      'Accepts peer certificates whose SAN matches this pattern, for example spiffe://mesh/*/quorate, in addition to those issued for the node ID. `*` matches any text. A certificate that matches the pattern is valid for any node.',
    parse: parseGlob,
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
      `--${orphanFlag} requires --${requiredFlag}. Specify --${requiredFlag} DIR, the directory containing the certificates for this node.`,
    );
}
