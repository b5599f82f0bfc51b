/**
 * A real Kubernetes control plane without worker nodes, plus Helm. It creates pod and volume objects, but runs nothing.
 */
import { spawn, spawnSync } from 'node:child_process';
import { generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { allocatePort } from '../../src/cli/dev/local-ports.ts';
import { eventually } from '../support/quorate-client.ts';
import { install, type Skip } from './install.ts';

const version = '1.34.3';
const packages = `kubernetes-server=${version} kubernetes-client=${version} kubernetes-helm=4.2.0 etcd`;

interface CommandResult {
  readonly status: number | null;
  readonly stdout: string;
  readonly stderr: string;
}
export type CommandRunner = (args: readonly string[], input?: string) => CommandResult;

/** Returns the directory that contains `kubectl` and `helm`. */
export async function installKubernetes(skip: Skip): Promise<string> {
  const script = `micromamba create --yes --prefix "$PWD" --override-channels --channel conda-forge ${packages}`;
  return join(await install({ name: `kubernetes-${version}-helm`, command: 'sh', args: ['-c', script] }, skip), 'bin');
}

/** Starts a control plane that stops when the test ends, and returns commands that connect to it. */
export async function startKubernetes(
  binDir: string,
): Promise<{ readonly kubectl: CommandRunner; readonly helm: CommandRunner }> {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-kubernetes-'));
  onTestFinished(() => rmSync(directory, { recursive: true }));
  const startProcess = (name: string, ...flags: readonly string[]): void => {
    const child = spawn(join(binDir, name), flags, { cwd: directory, stdio: 'ignore' });
    onTestFinished(async () => {
      const exited = once(child, 'exit');
      if (child.kill('SIGKILL')) await exited;
    });
  };

  const [etcdPort, etcdPeerPort, apiPort] = [await allocatePort(), await allocatePort(), await allocatePort()];
  const etcdUrl = `http://127.0.0.1:${etcdPort}`;
  const etcdPeerUrl = `http://127.0.0.1:${etcdPeerPort}`;
  startProcess(
    'etcd',
    `--listen-client-urls=${etcdUrl}`,
    `--advertise-client-urls=${etcdUrl}`,
    `--listen-peer-urls=${etcdPeerUrl}`,
    `--initial-advertise-peer-urls=${etcdPeerUrl}`,
    `--initial-cluster=default=${etcdPeerUrl}`,
  );
  writeFileSync(join(directory, 'tokens'), 'secret,admin,admin,system:masters\n');
  const { privateKey } = generateKeyPairSync('rsa', { modulusLength: 2048 });
  writeFileSync(join(directory, 'key'), privateKey.export({ type: 'pkcs8', format: 'pem' }));
  startProcess(
    'kube-apiserver',
    `--etcd-servers=${etcdUrl}`,
    `--secure-port=${apiPort}`,
    '--bind-address=127.0.0.1',
    '--cert-dir=certificates',
    '--token-auth-file=tokens',
    '--service-cluster-ip-range=10.96.0.0/16',
    '--service-account-issuer=https://kubernetes.default.svc',
    '--service-account-key-file=key',
    '--service-account-signing-key-file=key',
  );
  const kubeconfig = join(directory, 'kubeconfig');
  const cluster = { server: `https://127.0.0.1:${apiPort}`, 'insecure-skip-tls-verify': true };
  writeFileSync(
    kubeconfig,
    JSON.stringify({
      clusters: [{ name: 'test', cluster }],
      users: [{ name: 'admin', user: { token: 'secret' } }],
      contexts: [{ name: 'test', context: { cluster: 'test', user: 'admin' } }],
      'current-context': 'test',
    }),
    { mode: 0o600 },
  );
  const createCommand =
    (name: string): CommandRunner =>
    (args, input = '') =>
      spawnSync(join(binDir, name), args, {
        encoding: 'utf8',
        input,
        env: { HOME: directory, KUBECONFIG: kubeconfig },
      });
  const [kubectl, helm] = [createCommand('kubectl'), createCommand('helm')];
  await eventually('the API', async () => kubectl(['get', 'namespace', 'default']).status === 0, {
    timeoutMs: 120_000,
    intervalMs: 500,
  });
  startProcess('kube-controller-manager', `--kubeconfig=${kubeconfig}`, '--secure-port=0', '--leader-elect=false');
  return { kubectl, helm };
}
