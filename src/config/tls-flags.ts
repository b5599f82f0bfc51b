/** The TLS flags of `quorate start`. */
import { parseGlob, createBooleanSetting, createChoiceSetting, parseDirectory } from './flag-values.ts';
import { type SettingValues, type Settings, rejectOrphanFlags } from './settings.ts';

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

export const tlsSettings = {
  tls: {
    kind: 'scalar',
    placeholder: 'DIR',
    description:
      'Enables TLS on --http and --grpc. The directory must contain tls.crt and tls.key, plus ca.crt if --client-certificates is set. Certificates are reloaded automatically.',
    parse: parseDirectory,
    default: '<none>',
  },
  'tls-mode': createChoiceSetting(
    tlsModes,
    'require',
    'Whether clients must use TLS. `require` rejects plaintext connections. `prefer` accepts both TLS and plaintext, and is intended only for migrating clients to TLS.',
  ),
  'client-certificates': createChoiceSetting(
    clientCertificateModes,
    'none',
    'Whether clients must present a certificate signed by ca.crt. With `optional`, clients can also connect without one. With `required`, clients without a certificate can access only the health probes and the static files of the web UI.',
  ),
  'peer-tls': {
    kind: 'scalar',
    placeholder: 'DIR',
    description:
      'Enables mutual TLS 1.3 between nodes. The directory must contain tls.crt (issued for the --id of this node), tls.key and ca.crt (the only trusted CA). Certificates are reloaded automatically.',
    parse: parseDirectory,
    default: '<none>',
  },
  'allow-insecure-peers': createBooleanSetting(
    'Lets the peer port listen on an address other than loopback without --peer-tls. Anyone who can reach that port can impersonate a node, and read and write all spans, so use it only where a firewall or a private network admits just the members.',
  ),
  'peer-tls-mode': createChoiceSetting(
    tlsModes,
    'require',
    'Whether peers must use TLS. `require` rejects nodes without --peer-tls. `prefer` accepts them, and is intended only for migrating a running cluster to TLS.',
  ),
  'peer-san': {
    kind: 'scalar',
    placeholder: 'PATTERN',
    description:
      'Accepts peer certificates whose SAN matches this pattern, for example spiffe://mesh/*/quorate, in addition to those issued for the node ID. `*` matches any text. A certificate that matches the pattern is valid for any node.',
    parse: parseGlob,
    default: '<none>',
  },
} as const satisfies Settings;

type TlsValues = SettingValues<typeof tlsSettings>;

const directoryHint = 'DIR, the directory containing the certificates for this node';

/** Returns null if clients connect without TLS. Throws ConfigError. */
export function resolveClientTls(values: Partial<TlsValues>): ClientTlsConfig | null {
  const { tls: directory, 'tls-mode': mode = 'require', 'client-certificates': clientCertificates = 'none' } = values;
  if (directory !== undefined) return { directory, mode, clientCertificates };
  rejectOrphanFlags(values, ['tls-mode', 'client-certificates'], 'tls', directoryHint);
  return null;
}

/** Returns null if peers connect without TLS. Throws ConfigError. */
export function resolvePeerTls(values: TlsValues): PeerTlsConfig | null {
  const { 'peer-tls': directory, 'peer-tls-mode': mode = 'require', 'peer-san': san = null } = values;
  if (directory !== undefined) return { directory, mode, san };
  rejectOrphanFlags(values, ['peer-tls-mode', 'peer-san'], 'peer-tls', directoryHint);
  return null;
}
