/**
 * `quorate certificates create`: makes the directories that `--tls` and `--peer-tls` take, and those of clients. The
 * first run also makes the authority (CA) that signs them. Later runs use it again, and so renew certificates.
 */
import { existsSync } from 'node:fs';
import { mkdir, readFile, rename, writeFile } from 'node:fs/promises';
import { join } from 'node:path';
import { dayMs } from '../../../common/units.ts';
import { certificateSettings } from '../../../config/command-flags.ts';
import { ConfigError } from '../../../config/settings.ts';
import { decodeTextFile } from '../../../platform/text-file.ts';
import { toDiskError } from '../../../platform/real/system-error.ts';
import type { KeyPair } from './certificate-authority.ts';
import { command, CommandError } from '../../command.ts';
import { formatTable } from '../../output/table.ts';
import { manualPage } from '../../../common/program-files.ts';

const authorityDays = 3_650;
const certificateDays = 365;
/** Every node can be reached so from its own machine. */
const ownMachine = ['localhost', '127.0.0.1', '::1'];

export const certificatesCreate = command({
  command: 'create',
  describe: 'Make certificates for nodes and clients, and the authority (CA) that signs them',
  settings: certificateSettings,
  examples: {
    '$0 certificates create --ca certificates --node n1=10.0.0.1,n2=10.0.0.2,n3=10.0.0.3': '',
    '$0 start --id n1 --tls certificates/n1 --peer-tls certificates/n1 ...': '',
  },
  epilogue: `${manualPage('security')} explains how to use, renew and replace certificates.`,
  run: async ({ ca, node, client }) => {
    const [nodes, clients] = [node ?? new Map<string, string[]>(), client ?? []];
    if (nodes.size + clients.length === 0)
      throw new ConfigError('--node is missing. Give --node ID=HOST,... for nodes, or --client NAME,... for clients.');
    const both = clients.find((name) => nodes.has(name));
    if (both !== undefined)
      throw new ConfigError(`${both} is in --node and in --client. Give the client another name.`);
    const { isNew, made } = await createCertificates({ ca, nodes, clients });
    const rows = made.map(({ directory, until, names }) => [
      directory,
      until.toISOString().slice(0, 10),
      names.join(', '),
    ]);
    const key = join(ca, 'ca.key');
    const keep = isNew ? `\n\nKeep ${key} secret and safe: it signs all certificates.` : '';
    process.stdout.write(`${formatTable(['DIRECTORY', 'VALID UNTIL', 'NAMES'], rows)}${keep}\n`);
  },
});

interface CertificateSettings {
  /** The directory of the authority. */
  readonly ca: string;
  /** The hosts of each node. */
  readonly nodes: ReadonlyMap<string, readonly string[]>;
  readonly clients: readonly string[];
}

interface Made {
  /** Whether there is a new authority. */
  readonly isNew: boolean;
  readonly made: readonly { readonly directory: string; readonly until: Date; readonly names: readonly string[] }[];
}

/** Makes a directory in `ca` for each node and client. */
export async function createCertificates({ ca: directory, nodes, clients }: CertificateSettings): Promise<Made> {
  // Its library is large, and all other commands do without it.
  const { createAuthority, issue } = await import('./certificate-authority.ts');
  const known = await authorityIn(directory);
  const authority = known ?? (await createAuthority(validFor(authorityDays)));
  await mkdir(directory, { recursive: true, mode: 0o700 }).catch((error: unknown) => {
    throw toDiskError(error, directory, '--ca');
  });
  if (known === null) await writePair(directory, 'ca', authority);
  const wanted = [
    ...[...nodes].map(([id, hosts]) => ({
      id,
      names: [...new Set([id, ...hosts, ...ownMachine])],
      purposes: ['server', 'client'] as const,
    })),
    ...clients.map((id) => ({ id, names: [id], purposes: ['client'] as const })),
  ];
  const validity = validFor(certificateDays);
  for (const { id, names, purposes } of wanted) {
    const own = join(directory, id);
    await mkdir(own, { recursive: true, mode: 0o700 });
    await replaceFile(join(own, 'ca.crt'), authority.certificate);
    await writePair(own, 'tls', await issue(authority, { names, purposes, validity }));
  }
  return {
    isNew: known === null,
    made: wanted.map(({ id, names }) => ({ directory: join(directory, id), until: validity.to, names })),
  };
}

/** The authority that an earlier run made; null if there is none. */
async function authorityIn(directory: string): Promise<KeyPair | null> {
  const [certificate, key] = ['ca.crt', 'ca.key'].map((name) => join(directory, name));
  if (certificate === undefined || key === undefined || (!existsSync(certificate) && !existsSync(key))) return null;
  // For example the directory of a node. A new authority in its place would be one that nobody trusts.
  if (!existsSync(certificate) || !existsSync(key))
    throw new CommandError(
      `${directory} does not hold both ca.crt and ca.key. Give --ca the directory where the authority was made, or a new one.`,
    );
  return { certificate: decodeTextFile(await readFile(certificate)), key: decodeTextFile(await readFile(key)) };
}

/** From an hour ago, because clocks differ. */
const validFor = (days: number): { readonly from: Date; readonly to: Date } => ({
  from: new Date(Date.now() - dayMs / 24),
  to: new Date(Date.now() + days * dayMs),
});

async function writePair(directory: string, name: 'ca' | 'tls', { certificate, key }: KeyPair): Promise<void> {
  await replaceFile(join(directory, `${name}.key`), key);
  await replaceFile(join(directory, `${name}.crt`), certificate);
}

/** A running node may read the file at any time, and must not find half of it. */
async function replaceFile(path: string, text: string): Promise<void> {
  await writeFile(`${path}.new`, text, { mode: path.endsWith('.key') ? 0o600 : 0o644 });
  await rename(`${path}.new`, path);
}
