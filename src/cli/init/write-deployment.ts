/** Writes the directory of `quorate init`. It is new and private, and is removed again if a step fails. */
import { copyFile, mkdir, rename, rm, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { toError } from '../../common/errors.ts';
import type { GrantedRole } from '../../config/client-roles.ts';
import { CommandError } from '../command.ts';
import { createCertificates } from '../commands/auth/certificates-create.ts';
import { createToken } from '../commands/auth/token-create.ts';
import { quoteForShell } from '../../common/shell-words.ts';
import type { Deployment, Environment } from './deployment.ts';
import { startScript } from './start-script.ts';

const bucketHint = `
# The bucket needs these variables, unless the machine has a role.
#AWS_REGION=eu-west-1
#AWS_ACCESS_KEY_ID=
#AWS_SECRET_ACCESS_KEY=
# For a store other than Amazon S3:
#AWS_ENDPOINT_URL=
`;

const sdkHint = `# The SDKs for .NET and Rust need ca.crt in the system's trust store, and .NET needs OTEL_EXPORTER_OTLP_CERTIFICATE unset.
# Python needs it in REQUESTS_CA_BUNDLE, if that is set. See \`quorate docs deploy\`.
`;

export const usesBucket = (environment: Environment | null): boolean =>
  Object.values(environment ?? {}).some((value) => value.startsWith('s3://'));

const formatEnvironmentFile = (environment: Environment): string =>
  Object.entries(environment)
    .map(([name, value]) => `${name}=${value}\n`)
    .join('') + (usesBucket(environment) ? bucketHint : '');

const formatExports = (environment: Environment): string =>
  Object.entries(environment)
    .map(([name, value]) => `export ${name}=${quoteForShell(value)}\n`)
    .join('');

/** Throws CommandError. */
export async function writeDeployment(directory: string, deployment: Deployment): Promise<void> {
  const toWriteError = (error: unknown): CommandError =>
    new CommandError(`cannot write ${directory}: ${toError(error).message}`);
  const created = await mkdir(dirname(directory), { recursive: true })
    .then(() => mkdir(directory, { recursive: true, mode: 0o700 }))
    .catch((error: unknown) => {
      throw toWriteError(error);
    });
  if (created === undefined)
    throw new CommandError(`${directory} already exists, and init overwrites nothing: choose another --output`);
  try {
    await writeFiles(directory, deployment);
  } catch (error) {
    await rm(directory, { recursive: true, force: true });
    throw toWriteError(error);
  }
}

async function writeFiles(directory: string, deployment: Deployment): Promise<void> {
  const { hosts, gateway, sharedName, applicationUrl } = deployment;
  const write = (path: string, text: string, mode = 0o600): Promise<void> =>
    writeFile(join(directory, path), text, { mode, flush: true });
  const entries: object[] = [];
  const writeToken = async (name: string, roles: readonly GrantedRole[], path = `${name}.token`): Promise<string> => {
    const { token, entry } = createToken(name, { roles });
    entries.push(entry);
    await write(path, `${token}\n`);
    return token;
  };
  const ca = join(directory, 'ca');
  const caFile = join(directory, 'ca.crt');
  const sharedNames = sharedName === null ? [] : [sharedName];
  const namesById = new Map(hosts.map(({ id, host }) => [id, [host, ...sharedNames]]));
  if (gateway !== null) namesById.set('gateway', [...gateway.hosts, ...sharedNames]);
  await createCertificates({ ca, nodes: namesById, clients: [] });
  await copyFile(join(ca, 'ca.crt'), caFile);
  await writeToken('operator', ['read', 'admin']);
  await writeToken('prometheus', ['metrics']);
  const writerToken = await writeToken('applications', ['write']);
  for (const id of namesById.keys()) {
    await mkdir(join(directory, id), { mode: 0o700 });
    await rename(join(ca, id), join(directory, id, 'tls'));
    await write(`${id}/start`, startScript, 0o700);
  }
  for (const { id, node, backup } of hosts) {
    await writeToken(id, ['read', 'admin'], `${id}/admin.token`);
    await write(`${id}/quorate.env`, formatEnvironmentFile(node));
    if (backup !== null) await write(`${id}/backup.env`, formatEnvironmentFile(backup));
  }
  if (gateway !== null) {
    // Every client has its own token, so the gateway needs this one only for its probes.
    await writeToken('gateway', ['read'], 'gateway/gateway.token');
    await write('gateway/quorate.env', formatEnvironmentFile(gateway.environment));
  }
  for (const id of namesById.keys())
    await write(`${id}/auth.json`, `${JSON.stringify({ tokens: entries }, null, 2)}\n`);
  const cli = {
    QUORATE_URL: hosts.map(({ url }) => url).join(','),
    QUORATE_CA_FILE: caFile,
    QUORATE_TOKEN_FILE: join(directory, 'operator.token'),
  };
  const sdk = {
    OTEL_EXPORTER_OTLP_ENDPOINT: applicationUrl,
    OTEL_EXPORTER_OTLP_PROTOCOL: 'http/protobuf',
    OTEL_EXPORTER_OTLP_CERTIFICATE: caFile,
    OTEL_EXPORTER_OTLP_HEADERS: `authorization=Bearer%20${writerToken}`,
    OTEL_METRICS_EXPORTER: 'none',
  };
  await write('cli.env', formatExports(cli));
  await write('sdk.env', sdkHint + formatExports(sdk));
  await write('.gitignore', '*\n');
}
