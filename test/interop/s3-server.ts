/** Runs a real S3 server (MinIO) on localhost until the test ends. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { AwsClient } from 'aws4fetch';
import { onTestFinished } from 'vitest';
import { allocatePort } from '../../src/cli/dev/local-ports.ts';
import { eventually } from '../support/quorate-client.ts';
import { install, type Skip } from './install.ts';

interface S3Server {
  readonly endpoint: string;
  readonly client: AwsClient;
  /** Environment variables that point Quorate at the server. */
  readonly environment: Readonly<Record<string, string>>;
}

/** `dataDir` must not exist yet. */
export async function startS3(
  dataDir: string,
  skip: Skip,
  registerCleanup: (stop: () => Promise<void>) => void = onTestFinished,
): Promise<S3Server> {
  const script = 'micromamba create --yes --prefix "$PWD" --override-channels --channel conda-forge minio-server';
  const installDir = await install({ name: 'minio', command: 'sh', args: ['-c', script] }, skip);
  const [port, consolePort] = [await allocatePort(), await allocatePort()];
  const keys = { accessKeyId: 'quorate', secretAccessKey: 'quorate-secret' };
  mkdirSync(dataDir);
  const server = spawn(
    join(installDir, 'bin/minio'),
    ['server', dataDir, '--address', `127.0.0.1:${port}`, '--console-address', `127.0.0.1:${consolePort}`],
    {
      env: {
        ...process.env,
        MINIO_UPDATE: 'off',
        MINIO_ROOT_USER: keys.accessKeyId,
        MINIO_ROOT_PASSWORD: keys.secretAccessKey,
      },
      stdio: 'ignore',
    },
  );
  registerCleanup(async () => {
    const exited = once(server, 'exit');
    if (server.kill('SIGKILL')) await exited;
  });
  const endpoint = `http://127.0.0.1:${port}`;
  const client = new AwsClient({ ...keys, service: 's3', region: 'us-east-1', retries: 0 });
  // The server reports itself as live before it accepts requests, so probe with a real request.
  const isReady = async (): Promise<boolean> => (await client.fetch(endpoint).catch(() => null))?.ok === true;
  await eventually('the S3 server', isReady, { timeoutMs: 60_000 });

  const environment = {
    AWS_ENDPOINT_URL: endpoint,
    AWS_ACCESS_KEY_ID: keys.accessKeyId,
    AWS_SECRET_ACCESS_KEY: keys.secretAccessKey,
    AWS_CONFIG_FILE: '/dev/null',
    AWS_SHARED_CREDENTIALS_FILE: '/dev/null',
  };
  return { endpoint, client, environment };
}
