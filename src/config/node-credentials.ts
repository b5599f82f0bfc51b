/** The flags for the credentials with which a command or a gateway connects to a node. */
import { join } from 'node:path';
import { ConfigError, readSettings, type SettingSources, type Settings, readFlagFile } from './settings.ts';
import { createFileSetting, parseFile, parseDirectory } from './flag-values.ts';

export const credentialSettings = {
  'token-file': createFileSetting('File containing a bearer token, for nodes that use --auth.'),
  'ca-file': {
    kind: 'scalar',
    placeholder: 'FILE',
    description: 'PEM file containing the CA certificate used to verify nodes that use --tls.',
    parse: parseFile,
    default: '<the public CAs>',
  },
  certificate: {
    kind: 'scalar',
    placeholder: 'DIR',
    description:
      'Directory containing a client certificate (tls.crt and tls.key), for nodes that use --client-certificates.',
    parse: parseDirectory,
    default: '<none>',
  },
} as const satisfies Settings;

export interface NodeCredentials {
  readonly token: string | null;
  /** The trusted CAs as PEM, or null for the system CAs. */
  readonly ca: string | null;
  /** The client certificate and its key, as PEM. */
  readonly certificate: { readonly cert: string; readonly key: string } | null;
}

/** Reads the credential files. Throws ConfigError, which never quotes their contents. */
export function readNodeCredentials({ flags, environment, readFile }: SettingSources): NodeCredentials {
  const credentialFlags = Object.fromEntries(Object.keys(credentialSettings).map((name) => [name, flags[name]]));
  const { values } = readSettings(credentialSettings, { flags: credentialFlags, environment, readFile });
  const { 'token-file': tokenFile, 'ca-file': caFile, certificate: certificateDir } = values;
  const token = tokenFile === undefined ? null : readFlagFile('token-file', tokenFile, readFile);
  if (token !== null && !/^[\w.~+/-]+=*$/.test(token))
    throw new ConfigError(`--token-file: ${tokenFile} must contain exactly one token, without quotes or other text.`);
  /** Reads a file and checks that it is PEM, because Windows exports certificates as DER by default. */
  const readPem = (name: string, file: string): string => {
    const derHint = 'To convert a DER certificate, run `openssl x509 -inform der -in FILE`.';
    const text = readFlagFile(name, file, readFile, derHint);
    if (text.includes('-----BEGIN ')) return text;
    throw new ConfigError(`--${name}: ${file} is not a PEM file (it has no -----BEGIN line). ${derHint}`);
  };
  const readCertificateFile = (name: string): string => readPem('certificate', join(certificateDir ?? '', name));
  return {
    token,
    ca: caFile === undefined ? null : readPem('ca-file', caFile),
    certificate:
      certificateDir === undefined
        ? null
        : { cert: readCertificateFile('tls.crt'), key: readCertificateFile('tls.key') },
  };
}
