/** TLS on a cluster of real processes: new authorities, impostors, and the way from a cluster without TLS to one with it. */
import { cpSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { LocalCluster } from '../../cluster/local-cluster.ts';
import { LocalNode } from '../../cluster/local-node.ts';
import type { KeyPair } from '../../src/cli/commands/auth/certificate-authority.ts';
import { TestAuthority, trustForTests, writeCertificates } from '../support/certificates.ts';
import { type Settings, TestCluster } from '../support/cluster.ts';
import { smallExport } from '../support/otlp-workload.ts';
import { eventually, QuorateClient } from '../support/quorate-client.ts';
import { BootstrapProcess, findFreeBasePort } from './bootstrap-process.ts';
import { run } from '../cli/run-quorate.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { Traffic } from '../support/traffic.ts';

const ids = ['n1', 'n2', 'n3'];

/** The directories of the certificates of each node. */
class Certificates {
  readonly #directory = mkdtempSync(join(tmpdir(), 'quorate-certificates-'));
  readonly #pairs = new Map<string, KeyPair>();

  remove(): void {
    rmSync(this.#directory, { recursive: true });
  }

  of(id: string): string {
    return join(this.#directory, id);
  }

  /** New certificates for all nodes. */
  async issue(authority: TestAuthority): Promise<void> {
    for (const id of ids) this.#pairs.set(id, await authority.node(id));
  }

  write(trusted: string): void {
    for (const [id, pair] of this.#pairs) writeCertificates(this.of(id), pair, trusted);
  }

  settings(id: string): Settings {
    return { QUORATE_TLS: this.of(id), QUORATE_PEER_TLS: this.of(id) };
  }
}

async function certificatesOf(authority: TestAuthority): Promise<Certificates> {
  const certificates = new Certificates();
  onTestFinished(() => certificates.remove());
  await certificates.issue(authority);
  certificates.write(authority.certificate);
  return certificates;
}

/** Clients that never send anything twice. Half of their requests open a connection of their own. */
class StrictClients {
  readonly failures: string[] = [];
  done = 0;
  readonly #random = new SeededRandom(3);
  readonly #running: Promise<void>[];
  #isStopped = false;

  constructor(nodes: readonly LocalNode[]) {
    this.#running = nodes.flatMap((node) => [this.#work(node, false), this.#work(node, true)]);
  }

  async more(requests: number): Promise<void> {
    const enough = this.done + requests;
    await eventually(`${requests} more requests`, async () => this.done >= enough, { timeoutMs: 60_000 });
  }

  async stop(): Promise<void> {
    this.#isStopped = true;
    await Promise.all(this.#running);
  }

  async #work({ id, http: url }: LocalNode, isKept: boolean): Promise<void> {
    let client = new QuorateClient({ id, url });
    while (!this.#isStopped) {
      const { body, traceId, spanIds } = smallExport(this.#random, { spans: 2 });
      const { outcome, why } = await client.export(body);
      const found = await client.spanIds(traceId).catch(String);
      if (outcome !== 'ok' || found.length !== spanIds.length)
        this.failures.push(`${id}: ${why}, then ${String(found)}`);
      this.done += 1;
      if (isKept) continue;
      client.close();
      client = new QuorateClient({ id, url });
    }
    client.close();
  }
}

/** Makes a node look at its files, and waits until it uses them. */
async function reread(node: LocalNode): Promise<void> {
  const reports = (): string[] =>
    ['--tls', '--peer-tls'].map(
      (flag) => node.lastLines.findLast((line) => line.includes(`the certificates of ${flag} have`)) ?? '',
    );
  const before = reports();
  await node.kill('SIGHUP');
  await eventually(`${node.id} uses the new files`, async () => reports().every((line, at) => line !== before[at]));
}

test('the authority is replaced in three steps under load: no request fails, and nobody is elected', async () => {
  const [old, next] = [await TestAuthority.create(), await TestAuthority.create()];
  trustForTests(old, next);
  const certificates = await certificatesOf(old);
  const cluster = await TestCluster.start({ settings: (id) => certificates.settings(id) });
  onTestFinished(() => cluster.stop());
  const before = await cluster.leader();
  const [restarted, ...served] = cluster.nodes.toSorted((node) => (node.id === before.id ? 1 : -1));
  if (restarted === undefined) throw new Error('there is no node');
  const clients = new StrictClients(served);
  await clients.more(50);
  const both = old.certificate + next.certificate;
  const steps = [
    async () => certificates.write(both),
    async () => {
      await certificates.issue(next);
      certificates.write(both);
    },
    async () => certificates.write(next.certificate),
  ];
  for (const step of steps) {
    await step();
    for (const node of cluster.nodes) {
      await reread(node);
      await clients.more(10);
    }
    // Open connections between nodes go on. So one node connects again to all others, and they to it.
    await restarted.stop();
    await restarted.start();
    await clients.more(50);
  }
  await clients.stop();
  expect(clients.failures).toEqual([]);
  expect(await cluster.leader()).toEqual(before);
});

test('whoever has the data of n1 and a valid certificate of n2 is not n1, also after n1 has moved', async () => {
  const authority = await TestAuthority.create();
  trustForTests(authority);
  const certificates = await certificatesOf(authority);
  const cluster = await TestCluster.start({ settings: (id) => certificates.settings(id) });
  onTestFinished(() => cluster.stop());
  const n1 = cluster.node('n1');
  await n1.stop();

  /** n1 with other addresses. */
  const elsewhere = async (data: string, settings: Settings): Promise<LocalNode> => {
    const { nodes } = await LocalCluster.prepare({ data: cluster.directory, nodes: 1 });
    const [{ options: { grpc, http, peer } } = raise()] = nodes;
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
  const why = 'it says that it is n1, but its certificate is for n2';
  const assertRefused = async (impostor: LocalNode): Promise<void> => {
    impostor.spawn();
    const isRefused = async (): Promise<boolean> =>
      impostor.lastLines.some((line) => line.includes(`refused this node: ${why}`));
    await eventually('the refusal', isRefused);
    expect(await impostor.isReady()).toBe(false);
    await impostor.stop();
  };

  const stolen = join(cluster.directory, 'stolen');
  cpSync(n1.data, stolen, { recursive: true });
  // Without --peer-san, a node with a certificate of another one does not even start.
  const impostor = await elsewhere(stolen, { ...certificates.settings('n2'), QUORATE_PEER_SAN: 'n2' });
  const noticed = Promise.all(['n2', 'n3'].map((id) => cluster.node(id).waitForLine(`this node refused n1: ${why}`)));
  await assertRefused(impostor);
  await noticed;

  const moved = await elsewhere(n1.data, certificates.settings('n1'));
  await moved.start();
  await assertRefused(impostor);
  expect(await moved.isReady()).toBe(true);
});

test('a node whose certificate the others do not trust waits until they do', async () => {
  const [old, next] = [await TestAuthority.create(), await TestAuthority.create()];
  trustForTests(old, next);
  const certificates = await certificatesOf(old);
  const cluster = await TestCluster.start({ settings: (id) => certificates.settings(id) });
  onTestFinished(() => cluster.stop());
  const n3 = cluster.node('n3');
  await n3.stop();
  const both = old.certificate + next.certificate;
  writeCertificates(certificates.of('n3'), await next.node('n3'), both);
  n3.spawn();
  await Promise.all(['n1', 'n2'].map((id) => n3.waitForLine(`${id} refused this node: the certificate for n3`)));
  for (const id of ['n1', 'n2']) {
    writeFileSync(join(certificates.of(id), 'ca.crt'), both);
    await reread(cluster.node(id));
  }
  await n3.waitUntilReady();
});

test('a running cluster changes to TLS, node by node and under load: nothing acked is missing', async () => {
  const authority = await TestAuthority.create();
  trustForTests(authority);
  const certificates = await certificatesOf(authority);
  const cluster = await TestCluster.start();
  onTestFinished(() => cluster.stop());
  const traffic = new Traffic(cluster, 17);
  traffic.start();
  await traffic.moreAcks(100);
  const restartAll = async (modes: Settings): Promise<void> => {
    for (const node of cluster.nodes) {
      expect(await node.stop()).toBe('exit code 0');
      node.environment = { ...certificates.settings(node.id), ...modes };
      await node.start();
      await traffic.moreAcks(30);
    }
  };
  await restartAll({ QUORATE_TLS_MODE: 'prefer', QUORATE_PEER_TLS_MODE: 'prefer' });
  // The clients of this test still connect without TLS.
  await restartAll({ QUORATE_TLS_MODE: 'prefer' });
  await traffic.finish();
  const secure = new StrictClients(cluster.nodes);
  await secure.more(50);
  await secure.stop();
  expect(secure.failures).toEqual([]);
});

test('cluster/bootstrap --tls starts a cluster with TLS, and prints a command that reaches it', async () => {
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
  const [found, status] = await Promise.all(commands.map(async (command) => run(command.split(' '))));
  expect(found).toMatchObject({ code: 0 });
  expect(status).toMatchObject({ code: 0, stdout: expect.stringContaining('https://localhost:') });
});

function raise(): never {
  throw new Error('there is no node');
}
