/** TLS on a cluster of real processes: CA rotation, impersonation, and migration from plaintext. */
import { cpSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { LocalCluster } from '../../src/cli/dev/local-cluster.ts';
import { LocalNode } from '../../src/cli/dev/local-node.ts';
import type { CertificateWithKey } from '../../src/cli/commands/auth/certificate-authority.ts';
import { TestAuthority, trustAuthorities, writeCertificates } from '../support/certificates.ts';
import { type NodeEnvironment, TestCluster } from '../support/cluster.ts';
import { createSmallExport } from '../support/otlp-workload.ts';
import { eventually, QuorateClient } from '../support/quorate-client.ts';
import { BootstrapProcess, findFreeBasePort } from './bootstrap-process.ts';
import { runCli } from '../cli/run-quorate.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { TrafficGenerator } from '../support/traffic.ts';

const ids = ['n1', 'n2', 'n3'];

/** Manages a certificate directory for each node. */
class Certificates {
  readonly #directory = mkdtempSync(join(tmpdir(), 'quorate-certificates-'));
  readonly #pairs = new Map<string, CertificateWithKey>();

  remove(): void {
    rmSync(this.#directory, { recursive: true });
  }

  getDirectory(id: string): string {
    return join(this.#directory, id);
  }

  /** Issues new certificates for all nodes. */
  async issue(authority: TestAuthority): Promise<void> {
    for (const id of ids) this.#pairs.set(id, await authority.issueNodeCertificate(id));
  }

  write(caBundle: string): void {
    for (const [id, pair] of this.#pairs) writeCertificates(this.getDirectory(id), pair, caBundle);
  }

  settings(id: string): NodeEnvironment {
    return { QUORATE_TLS: this.getDirectory(id), QUORATE_PEER_TLS: this.getDirectory(id) };
  }
}

async function createCertificates(authority: TestAuthority): Promise<Certificates> {
  const certificates = new Certificates();
  onTestFinished(() => certificates.remove());
  await certificates.issue(authority);
  certificates.write(authority.certificate);
  return certificates;
}

/** Clients that never retry. Half of them open a new connection for each request. */
class StrictClients {
  readonly failures: string[] = [];
  completed = 0;
  readonly #random = new SeededRandom(3);
  readonly #running: Promise<void>[];
  #isStopped = false;

  constructor(nodes: readonly LocalNode[]) {
    this.#running = nodes.flatMap((node) => [this.#work(node, false), this.#work(node, true)]);
  }

  async waitForRequests(requests: number): Promise<void> {
    const target = this.completed + requests;
    await eventually(`${requests} more requests`, async () => this.completed >= target);
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#running);
  }

  async #work({ id, http: url }: LocalNode, reusesConnection: boolean): Promise<void> {
    let client = new QuorateClient({ id, url });
    while (!this.#isStopped) {
      const { body, traceId, spanIds } = createSmallExport(this.#random, { spans: 2 });
      const { outcome, detail: reason } = await client.export(body);
      const result = await client.fetchSpanIds(traceId).catch(String);
      if (outcome !== 'ok' || result.length !== spanIds.length)
        this.failures.push(`${id}: ${reason}, then ${String(result)}`);
      this.completed += 1;
      if (reusesConnection) continue;
      client.close();
      client = new QuorateClient({ id, url });
    }
    client.close();
  }
}

/** Makes a node reload its certificates, and waits until it has done so. */
async function reloadCertificates(node: LocalNode): Promise<void> {
  const getReloadLines = (): string[] =>
    ['--tls', '--peer-tls'].map(
      (flag) =>
        node.lastLines.findLast((line) => line.includes(`the ${flag} certificates`) && !line.includes('failed')) ?? '',
    );
  const before = getReloadLines();
  await node.kill('SIGHUP');
  await eventually(`${node.id} uses the new files`, async () =>
    getReloadLines().every((line, index) => line !== before[index]),
  );
}

test('rotating the CA in three steps under load causes no failed request and no election', async () => {
  const [oldCa, newCa] = [await TestAuthority.create(), await TestAuthority.create()];
  trustAuthorities(oldCa, newCa);
  const certificates = await createCertificates(oldCa);
  const cluster = await TestCluster.start({ settings: (id) => certificates.settings(id) });
  onTestFinished(() => cluster.stop());
  const before = await cluster.leader();
  const followerToRestart = cluster.nodes.find(({ id }) => id !== before.id);
  const stableNodes = cluster.nodes.filter((node) => node !== followerToRestart);
  if (followerToRestart === undefined) throw new Error('there is no node');
  const clients = new StrictClients(stableNodes);
  await clients.waitForRequests(50);
  const bundle = oldCa.certificate + newCa.certificate;
  const steps = [
    async () => certificates.write(bundle),
    async () => {
      await certificates.issue(newCa);
      certificates.write(bundle);
    },
    async () => certificates.write(newCa.certificate),
  ];
  for (const step of steps) {
    await step();
    for (const node of cluster.nodes) {
      await reloadCertificates(node);
      await clients.waitForRequests(10);
    }
    // Existing peer connections are unaffected by a reload, so restart one node to force new handshakes in both
    // directions.
    await followerToRestart.stop();
    await followerToRestart.start();
    await clients.waitForRequests(50);
  }
  await clients.stop();
  expect(clients.failures).toEqual([]);
  expect(await cluster.leader()).toEqual(before);
});

test('rejects an impostor with the data of n1 and the certificate of n2, even after n1 changes its address', async () => {
  const authority = await TestAuthority.create();
  trustAuthorities(authority);
  const certificates = await createCertificates(authority);
  const cluster = await TestCluster.start({ settings: (id) => certificates.settings(id) });
  onTestFinished(() => cluster.stop());
  const n1 = cluster.node('n1');
  await n1.stop();

  /** Creates a node with the ID n1 on new addresses. */
  const createRelocatedN1 = async (data: string, settings: NodeEnvironment): Promise<LocalNode> => {
    const { nodes } = await LocalCluster.prepare({ data: cluster.directory, nodes: 1 });
    const [{ options: { grpc, http, peer } } = throwMissingNode()] = nodes;
    const members = {
      cluster: `n1=${peer},${ids
        .slice(1)
        .map((id) => `${id}=${cluster.node(id).peer}`)
        .join(',')}`,
    };
    const node = new LocalNode({ id: 'n1', data, grpc, http, peer, members, environment: settings });
    onTestFinished(async () => void (await node.stop()));
    return node;
  };
  const reason = 'the peer claims to be n1, but its certificate is for n2';
  const assertRejected = async (impostor: LocalNode): Promise<void> => {
    impostor.spawn();
    const isRejected = async (): Promise<boolean> =>
      impostor.lastLines.some((line) => line.includes('rejected by') && line.includes(reason));
    await eventually('the rejection', isRejected);
    expect(await impostor.isReady()).toBe(false);
    await impostor.stop();
  };

  const stolen = join(cluster.directory, 'stolen');
  cpSync(n1.data, stolen, { recursive: true });
  // Without --peer-san, a node with another node's certificate fails at startup.
  const impostor = await createRelocatedN1(stolen, { ...certificates.settings('n2'), QUORATE_PEER_SAN: 'n2' });
  const loggedByPeers = Promise.all(
    ['n2', 'n3'].map((id) => cluster.node(id).waitForLine(`rejected peer n1: ${reason}`)),
  );
  await assertRejected(impostor);
  await loggedByPeers;

  const moved = await createRelocatedN1(n1.data, certificates.settings('n1'));
  await moved.start();
  await assertRejected(impostor);
  expect(await moved.isReady()).toBe(true);
});

test('a node with an untrusted certificate waits until its peers trust it', async () => {
  const [oldCa, newCa] = [await TestAuthority.create(), await TestAuthority.create()];
  trustAuthorities(oldCa, newCa);
  const certificates = await createCertificates(oldCa);
  const cluster = await TestCluster.start({ settings: (id) => certificates.settings(id) });
  onTestFinished(() => cluster.stop());
  const n3 = cluster.node('n3');
  await n3.stop();
  const bundle = oldCa.certificate + newCa.certificate;
  writeCertificates(certificates.getDirectory('n3'), await newCa.issueNodeCertificate('n3'), bundle);
  n3.spawn();
  await Promise.all(['n1', 'n2'].map((id) => n3.waitForLine(`rejected by ${id}: the certificate for n3`)));
  for (const id of ['n1', 'n2']) {
    writeFileSync(join(certificates.getDirectory(id), 'ca.crt'), bundle);
    await reloadCertificates(cluster.node(id));
  }
  await n3.waitUntilReady();
});

test('migrates a running cluster to TLS node by node under load, without losing acknowledged spans', async () => {
  const authority = await TestAuthority.create();
  trustAuthorities(authority);
  const certificates = await createCertificates(authority);
  const cluster = await TestCluster.start();
  onTestFinished(() => cluster.stop());
  const traffic = new TrafficGenerator(cluster, 17);
  traffic.start();
  await traffic.waitForAcks(100);
  const restartAll = async (modes: NodeEnvironment): Promise<void> => {
    for (const node of cluster.nodes) {
      expect(await node.stop()).toBe('exit code 0');
      node.environment = { ...certificates.settings(node.id), ...modes };
      await node.start();
      await traffic.waitForAcks(30);
    }
  };
  await restartAll({ QUORATE_TLS_MODE: 'prefer', QUORATE_PEER_TLS_MODE: 'prefer' });
  // The clients of this test still connect without TLS.
  await restartAll({ QUORATE_TLS_MODE: 'prefer' });
  await traffic.finish();
  const tlsClients = new StrictClients(cluster.nodes);
  await tlsClients.waitForRequests(50);
  await tlsClients.stop();
  expect(tlsClients.failures).toEqual([]);
});

test('cluster/bootstrap --tls starts a cluster with TLS, and prints commands that connect to it', async () => {
  const directory = mkdtempSync(join(tmpdir(), 'quorate-bootstrap-'));
  const bootstrap = new BootstrapProcess([
    '--tls',
    '--data',
    directory,
    '--base-port',
    String(await findFreeBasePort()),
  ]);
  onTestFinished(async () => {
    await bootstrap.stop();
    rmSync(directory, { recursive: true });
  });
  await bootstrap.waitForOutput(/bin\/quorate cluster status .*\n/);
  const commands = Array.from(bootstrap.output.matchAll(/bin\/quorate (.*)\n/g), ([, command = '']) => command);
  expect(commands).toHaveLength(2);
  const [result, status] = await Promise.all(commands.map(async (command) => runCli(command.split(' '))));
  expect(result).toMatchObject({ code: 0 });
  expect(status).toMatchObject({ code: 0, stdout: expect.stringContaining('https://localhost:') });
});

function throwMissingNode(): never {
  throw new Error('there is no node');
}
