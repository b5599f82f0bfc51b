/**
 * `quorate certificates create`: creates the certificate directories for `--tls`, `--peer-tls` and clients. The first
 * run also creates the CA that signs them. Later runs reuse it, which is how certificates are renewed.
 */
import { existsSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import { dayMs, hourMs } from '../../../common/units.ts';
import { parseNodeHosts, parseDirectory } from '../../../config/flag-values.ts';
import { ConfigError, InvalidValue, defineSettings } from '../../../config/settings.ts';
import { toDiskError } from '../../../platform/real/system-error.ts';
import { isNodeId } from '../../../raft/types.ts';
import type { CertificateWithKey, ValidityPeriod } from './certificate-authority.ts';
import { defineCommand, CommandError, formatDocsCommand } from '../../command.ts';
import { formatTable } from '../../output/table.ts';
import { writeFileAtomically, readTextFile } from '../../files.ts';

const authorityValidityDays = 3_650;
const certificateValidityDays = 365;
/** Added to every node certificate, so that local clients can connect. */
const loopbackNames = ['localhost', '127.0.0.1', '::1'];

const certificateSettings = defineSettings({
  ca: {
    kind: 'scalar',
    placeholder: 'DIR',
    description:
      'Directory for the CA and the certificates that it signs. A new CA is created if the directory does not contain one. Each node and client gets its own subdirectory.',
    parse: parseDirectory,
    requiredHint: 'DIR, the CA directory, which is created if it does not exist',
  },
  node: {
    kind: 'list',
    placeholder: 'ID=HOST,...',
    description: 'Node IDs and the hosts that clients use to reach them. Also accepts the value of --cluster.',
    parse: parseNodeHosts,
    default: '<none>',
  },
  client: {
    kind: 'list',
    placeholder: 'NAME,...',
    description: 'Names of clients to issue certificates for, for example collector. Used with --client-certificates.',
    parse: (text) => {
      const names = text.split(',').map((name) => name.trim());
      return names.every(isNodeId)
        ? names
        : new InvalidValue(
            'is not a valid list of names. Separate names with commas. Each must start with a letter or digit, and have at most 63 letters, digits, dots, dashes or underscores',
          );
    },
    default: '<none>',
  },
});

export const certificatesCreate = defineCommand({
  command: 'create',
  describe: 'Create node and client certificates, and the CA that signs them',
  settings: certificateSettings,
  examples: {
    '$0 certificates create --ca certificates --node n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3': '',
    '$0 start --id n1 --tls certificates/n1 --peer-tls certificates/n1 ...': '',
  },
  epilogue: `${formatDocsCommand('security')} explains how to use, renew and replace certificates.`,
  run: async ({ ca, node, client }) => {
    const [nodes, clients] = [node ?? new Map<string, string[]>(), client ?? []];
    if (nodes.size + clients.length === 0) throw new ConfigError('--node ID=HOST,... or --client NAME,... is required');
    const duplicateName = clients.find((name) => nodes.has(name));
    if (duplicateName !== undefined)
      throw new ConfigError(
        `${duplicateName} appears in both --node and --client: use a different name for the client`,
      );
    const { isNewAuthority, certificates } = await createCertificates({ ca, nodes, clients });
    const rows = certificates.map(({ directory, expiresAt, names }) => [
      directory,
      expiresAt.toISOString().slice(0, 10),
      names.join(', '),
    ]);
    const key = join(ca, 'ca.key');
    const keyWarning = isNewAuthority
      ? `\n\nCreated a new CA, which existing nodes and clients do not trust.\nKeep ${key} secret and safe: it signs all certificates.`
      : '';
    process.stdout.write(`${formatTable(['DIRECTORY', 'VALID UNTIL', 'NAMES'], rows)}${keyWarning}\n`);
  },
});

interface CertificateSettings {
  /** The directory of the CA. */
  readonly ca: string;
  /** The hosts of each node, by node ID. */
  readonly nodes: ReadonlyMap<string, readonly string[]>;
  readonly clients: readonly string[];
}

interface CreatedCertificates {
  readonly isNewAuthority: boolean;
  readonly certificates: readonly {
    readonly directory: string;
    readonly expiresAt: Date;
    readonly names: readonly string[];
  }[];
}

/** Creates a subdirectory of `ca` for each node and client. */
export async function createCertificates(settings: CertificateSettings): Promise<CreatedCertificates> {
  const { ca: directory, nodes, clients } = settings;
  // Loaded on demand, because the library is large and no other command needs it.
  const { createAuthority, issueCertificate } = await import('./certificate-authority.ts');
  const existingAuthority = readAuthority(directory);
  const authority = existingAuthority ?? (await createAuthority(createValidity(authorityValidityDays)));
  await mkdir(directory, { recursive: true, mode: 0o700 }).catch((error: unknown) => {
    throw toDiskError(error, directory, '--ca');
  });
  if (existingAuthority === null) await writeCertificateAndKey(directory, 'ca', authority);
  const requests = [
    ...[...nodes].map(([id, hosts]) => ({
      id,
      names: [...new Set([id, ...hosts, ...loopbackNames])],
      purposes: ['server', 'client'] as const,
    })),
    ...clients.map((id) => ({ id, names: [id], purposes: ['client'] as const })),
  ];
  const validity = createValidity(certificateValidityDays);
  for (const { id, names, purposes } of requests) {
    const subdirectory = join(directory, id);
    await mkdir(subdirectory, { recursive: true, mode: 0o700 });
    await writeFileAtomically(join(subdirectory, 'ca.crt'), authority.certificate, 0o644);
    await writeCertificateAndKey(subdirectory, 'tls', await issueCertificate(authority, { names, purposes, validity }));
  }
  return {
    isNewAuthority: existingAuthority === null,
    certificates: requests.map(({ id, names }) => ({
      directory: join(directory, id),
      expiresAt: validity.notAfter,
      names,
    })),
  };
}

/** Returns the CA that an earlier run created, or null if there is none. */
function readAuthority(directory: string): CertificateWithKey | null {
  const [certificatePath, keyPath] = [join(directory, 'ca.crt'), join(directory, 'ca.key')];
  if (!existsSync(certificatePath) && !existsSync(keyPath)) return null;
  // A directory with only one of the two files may belong to a node, whose peers would not trust a new CA.
  if (!existsSync(certificatePath) || !existsSync(keyPath))
    throw new CommandError(
      `${directory} must contain both ca.crt and ca.key: set --ca to the directory of an existing CA, or to a new directory`,
    );
  return { certificate: readTextFile(certificatePath), key: readTextFile(keyPath) };
}

/** Returns a validity period that starts an hour in the past, to allow for clock skew. */
const createValidity = (days: number): ValidityPeriod => ({
  notBefore: new Date(Date.now() - hourMs),
  notAfter: new Date(Date.now() + days * dayMs),
});

/** A running node may reload these files at any time. */
async function writeCertificateAndKey(
  directory: string,
  name: 'ca' | 'tls',
  { certificate, key }: CertificateWithKey,
): Promise<void> {
  await writeFileAtomically(join(directory, `${name}.key`), key, 0o600);
  await writeFileAtomically(join(directory, `${name}.crt`), certificate, 0o644);
}
