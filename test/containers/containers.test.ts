/**
 * The container image, and scenarios that need containers: real partitions, address changes, a memory limit, and image
 * upgrades (docs/deploy.md).
 */
import { execFileSync, spawnSync } from 'node:child_process';
import { appendFileSync, chmodSync, existsSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { beforeAll, describe, expect, onTestFinished, test } from 'vitest';
import { allocateNodePorts } from '../../src/cli/dev/local-ports.ts';
import { supportedFormatLevels } from '../../src/raft/format-level.ts';
import { runCli } from '../cli/run-quorate.ts';
import { archiveSettings, checkArchiveSearch } from '../packages/archive-search.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { GrpcClient } from '../support/grpc-client.ts';
import { OtlpWorkload, createSmallExport } from '../support/otlp-workload.ts';
import { eventually, QuorateClient } from '../support/quorate-client.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { TrafficGenerator } from '../support/traffic.ts';
import { BootstrapProcess, findFreeBasePort } from '../system/bootstrap-process.ts';
import { ContainerCluster } from './container-cluster.ts';
import { buildImage, buildPrometheusImage, buildReleaseImage } from './images.ts';

const cleanExit = { exitCode: 0, oomKilled: false };
/** The load test ends after this time, or after `maxExports` exports of 512 spans. */
const loadMs = 20_000;
const maxExports = 20_000;
const succeeds = (command: string, arg: string): boolean => spawnSync(command, [arg]).status === 0;
const canRun = process.getuid?.() === 0 && succeeds('apt-get', '--version') && succeeds('docker', 'info');
if (!canRun)
  console.log(
    'The container tests are skipped: they need root on Debian and a Docker engine (`make test-containers`).',
  );

describe.skipIf(!canRun)('containers', () => {
  let image = '';
  beforeAll(() => {
    image = buildImage();
  });

  const start = async (nodeImage = image): Promise<ContainerCluster> => {
    const cluster = await ContainerCluster.start(nodeImage);
    onTestFinished(async () => cluster.remove());
    return cluster;
  };

  test('the image is under 110 MB compressed, has no shell, and runs as non-root', () => {
    const bytes = execFileSync('bash', [
      '--norc',
      '-o',
      'pipefail',
      '-c',
      `docker save ${image} | gzip --fast | wc --bytes`,
    ]);
    expect(Number(bytes)).toBeLessThan(110_000_000);
    const run = (...args: readonly string[]): string =>
      spawnSync('docker', ['run', '--rm', '--read-only', ...args], { encoding: 'utf8' }).stderr;
    expect(run('--entrypoint', 'sh', image)).toContain('not found');
    expect(run('--entrypoint', 'quorate', image, 'ready')).toContain('failed to connect to http://127.0.0.1:4318');
    expect(execFileSync('docker', ['inspect', '--format', '{{.Config.User}}', image], { encoding: 'utf8' })).toBe(
      '65532:65532\n',
    );
  });

  test('a node with a read-only root searches its archive with the bundled DuckDB', async () => {
    const [ports] = await allocateNodePorts(1);
    const settings = {
      ...archiveSettings,
      QUORATE_ID: 'n1',
      QUORATE_CLUSTER: 'n1=127.0.0.1:4319',
      QUORATE_DATA: '/data/node',
      QUORATE_ARCHIVE: '/data/archive',
    };
    const variables = Object.entries(settings).map(([key, value]) => `--env=${key}=${value}`);
    const args = [
      'run',
      '--rm',
      '--detach',
      '--read-only',
      '--memory=1g',
      `--publish=127.0.0.1:${ports?.http}:4318`,
      ...variables,
      image,
    ];
    const name = execFileSync('docker', args, { encoding: 'utf8' }).trim();
    onTestFinished(() => void spawnSync('docker', ['rm', '--force', '--volumes', name]));
    await checkArchiveSearch(`http://127.0.0.1:${ports?.http}`);
  });

  // The script uses fixed names, which must not belong to a real installation.
  const hasInstallation = (): boolean =>
    existsSync('/etc/quorate') ||
    ['quorate', 'quorate-backup'].some((name) =>
      ['container', 'volume'].some((kind) => spawnSync('docker', [kind, 'inspect', name]).status === 0),
    );

  test('the directory of `quorate init` runs a healthy node and its backup', async ({ skip }) => {
    skip(hasInstallation(), 'Quorate is installed on this machine');
    const directory = createTestDirectory('init');
    chmodSync(directory, 0o755);
    const [output, backup] = [join(directory, 'cluster'), join(directory, 'backup')];
    const flags = ['--retention', '7d', '--backup', backup, '--base-port', String(await findFreeBasePort())];
    expect(await runCli(['init', '127.0.0.1', ...flags, '--output', output])).toMatchObject({ code: 0 });
    onTestFinished(() => {
      spawnSync('docker', ['rm', '--force', 'quorate', 'quorate-backup']);
      spawnSync('docker', ['volume', 'rm', 'quorate', 'quorate-backup']);
      rmSync('/etc/quorate', { recursive: true, force: true });
    });
    for (let attempt = 0; attempt < 2; attempt += 1)
      execFileSync(join(output, 'n1/start'), ['docker'], { env: { ...process.env, IMAGE: image } });
    const runInNode = (...args: string[]) => spawnSync('docker', ['exec', 'quorate', 'quorate', ...args]);
    await eventually('the health check', async () => runInNode('ready').status === 0);
    await eventually('the backup', async () => runInNode('cluster', 'status').stdout.includes(`in ${backup}`));
    appendFileSync(join(output, 'n1/quorate.env'), 'QUORATE_RETENTION="soon"\n');
    const invalid = spawnSync(join(output, 'n1/start'), ['docker', '--update'], {
      env: { ...process.env, IMAGE: image },
    });
    expect([invalid.status, String(invalid.stderr)]).toEqual([1, expect.stringContaining('"soon"')]);
    appendFileSync(join(output, 'n1/quorate.env'), 'QUORATE_RETENTION="9d"\n');
    execFileSync(join(output, 'n1/start'), ['docker', '--update'], { env: { ...process.env, IMAGE: image } });
    await eventually('the new retention', async () => runInNode('cluster', 'status').stdout.includes('retention: 9d'));
    expect(String(runInNode('cluster', 'status').stdout)).toContain(`in ${backup}`);
  });

  test('`quorate dev` runs with a read-only root, and its published ports are reachable', async () => {
    const [ports] = await allocateNodePorts(1);
    const publish = ['--publish', `127.0.0.1:${ports?.http}:4318`, '--publish', `127.0.0.1:${ports?.grpc}:4317`];
    const args = ['run', '--rm', '--detach', '--read-only', ...publish, image, 'dev', '--sample'];
    const name = execFileSync('docker', args, { encoding: 'utf8' }).trim();
    const readLogs = (): string => execFileSync('docker', ['logs', name], { encoding: 'utf8' });
    onTestFinished(() => void spawnSync('docker', ['rm', '--force', '--volumes', name]));
    await eventually('three nodes', async () => readLogs().includes('Three nodes are running'), { timeoutMs: 60_000 });
    expect(readLogs()).toContain('Web UI    http://localhost:4318/');
    const fetchTraces = async (): Promise<string> =>
      (await fetch(`http://127.0.0.1:${ports?.http}/api/v1/traces`)).text();
    await eventually('a trace of the sample', async () => (await fetchTraces()).includes('POST /checkout'));
    const grpc = new GrpcClient(`127.0.0.1:${ports?.grpc}`);
    onTestFinished(() => grpc.close());
    const { body, traceId } = createSmallExport(new SeededRandom(9), { spans: 1 });
    expect(await grpc.export(body)).toMatchObject({ code: 0 });
    expect((await fetch(`http://127.0.0.1:${ports?.http}/api/v1/traces/${traceId}`)).status).toBe(200);
    expect(await (await fetch(`http://127.0.0.1:${ports?.http}/ui/`)).text()).toContain('<script');
    // PID 1 receives the signal and stops all nodes, with exit code 0.
    execFileSync('docker', ['stop', '--time', '30', name]);
  });

  test('during a partition, the minority rejects spans in CP mode, both sides accept them in AP mode, and none are lost', async () => {
    const cluster = await start();
    const random = new SeededRandom(1);
    const sent: { readonly traceId: string; readonly spanIds: readonly string[] }[] = [];
    const send = async (id: string): Promise<string> => {
      const { traceId, spanIds, body } = createSmallExport(random, { spans: 3 });
      const { outcome, detail } = await cluster.client(id).export(body);
      if (outcome === 'ok') sent.push({ traceId, spanIds });
      return outcome === 'ok' ? outcome : detail;
    };
    const switchMode = async (mode: string): Promise<void> => {
      await eventually(`mode ${mode}`, async () => {
        await cluster.client('n1').sendAdminRequest('POST', '/api/v1/cluster/mode', { mode });
        const views = await Promise.all(cluster.clients.map(async (client) => client.fetchClusterView()));
        return views.every((view) => view?.mode === mode);
      });
    };

    cluster.isolate('n3');
    await eventually('the majority to accept spans', async () => (await send('n1')) === 'ok');
    expect(await send('n2')).toBe('ok');
    expect(await send('n3')).toMatch(/^503 /);
    cluster.heal('n3');
    await eventually('n3 to accept spans again', async () => (await send('n3')) === 'ok');

    await switchMode('ap');
    cluster.isolate('n3');
    for (let count = 0; count < 20; count += 1) for (const id of cluster.ids) expect(await send(id)).toBe('ok');
    cluster.heal('n3');
    await switchMode('cp');
    for (const client of cluster.clients)
      for (const { traceId, spanIds } of sent)
        expect((await client.fetchSpanIds(traceId)).toSorted()).toEqual(spanIds.toSorted());
  });

  test('two members rejoin with new IP addresses', async () => {
    const cluster = await start();
    const traffic = new TrafficGenerator(cluster, 3);
    traffic.start();
    await traffic.waitForAcks(50);
    const getAddress = (id: string): string => cluster.getAddress(id);
    // Docker assigns the lowest free address, so the two swap addresses if the node with the higher one starts first.
    const moved = ['n2', 'n3'].toSorted((a, b) => getAddress(b).localeCompare(getAddress(a)));
    const before = moved.map(getAddress);
    for (const id of moved) expect(await cluster.stop(id)).toEqual(cleanExit);
    for (const id of moved) await cluster.startNode(id, image);
    expect(moved.map(getAddress)).toEqual(before.toReversed());
    await traffic.waitForAcks(50, ['n2']);
    await traffic.waitForAcks(50, ['n3']);
    await traffic.finish();
  });

  test('full load and a read of a large trace stay within 512 MB, and the nodes stop cleanly', async () => {
    const cluster = await start();
    const workload = new OtlpWorkload({ seed: 4, batches: 64, spansPerBatch: 512, startMs: Date.now() });
    const acked: number[] = [];
    let next = 0;
    let deadlineMs = 0;
    const send = async (): Promise<void> => {
      while (performance.now() < deadlineMs && next < maxExports) {
        const index = next++;
        const { outcome } = await cluster.client(cluster.ids[index % 3] ?? '').export(workload.body(index));
        if (outcome === 'ok') acked.push(index);
      }
    };
    const largeTraceId = new SeededRandom(4).bytes(16).toString('hex');
    for (let part = 0; part < 5; part += 1) {
      const { body } = createSmallExport(new SeededRandom(part), { spans: 20_000, traceId: largeTraceId });
      await eventually(
        'a part of the large trace',
        async () => (await cluster.client('n2').export(body)).outcome === 'ok',
        { timeoutMs: 60_000 },
      );
    }
    // A busy node may reject the read, so continue until the trace has been returned at least once.
    const read = async (): Promise<void> => {
      for (let hasTrace = false; performance.now() < deadlineMs || !hasTrace;) {
        const response = await fetch(`${cluster.client('n2').url}/api/v1/traces/${largeTraceId}`);
        hasTrace ||= (await response.arrayBuffer()).byteLength > 20_000_000;
      }
    };
    deadlineMs = performance.now() + loadMs;
    await Promise.all([read(), ...Array.from({ length: 24 }, send)]);
    expect(acked.length).toBeGreaterThan(100);

    for (const id of cluster.ids) expect(await cluster.stop(id)).toEqual(cleanExit);
    await Promise.all(cluster.ids.map(async (id) => cluster.startNode(id, image)));
    for (const index of acked) {
      const { traceId, spanId } = workload.ids(index, 0);
      const id = cluster.ids[index % 3] ?? '';
      expect(await cluster.client(id).fetchSpanIds(traceId)).toContain(spanId.toString('hex'));
    }
  });

  test('a rolling upgrade from 1.2.0 under load loses nothing', async () => {
    const cluster = await start(buildReleaseImage('1.2.0'));
    const traffic = new TrafficGenerator(cluster, 5);
    traffic.start();
    for (const id of cluster.ids) {
      await traffic.waitForAcks(50);
      expect(await cluster.stop(id)).toEqual(cleanExit);
      await cluster.startNode(id, image);
    }
    await traffic.waitForAcks(50);
    const { acked } = await traffic.finish();
    expect(acked).toBeGreaterThan(200);
    expect(await cluster.client('n1').fetchClusterView()).toMatchObject({ formatLevel: supportedFormatLevels.newest });
  });

  test('cluster/bootstrap --docker starts three nodes behind a gateway, and Prometheus scrapes them', async () => {
    const environment = { PROMETHEUS_IMAGE: buildPrometheusImage() };
    const compose = ['--file', 'cluster/compose.yaml'];
    onTestFinished(() => void execFileSync('docker-compose', [...compose, 'down', '--volumes'], { stdio: 'ignore' }));
    const running = new BootstrapProcess(['--docker'], environment);
    const areAllScraped = async (): Promise<boolean> => {
      const response = await fetch('http://127.0.0.1:9090/api/v1/query?query=sum(up{job="quorate"})').catch(() => null);
      return response !== null && (await response.text()).includes('"3"]');
    };
    await eventually('three nodes in Prometheus', areAllScraped, { timeoutMs: 120_000, intervalMs: 500 });
    const gateway = new QuorateClient({ id: 'gateway', url: 'http://127.0.0.1:4348' });
    const { body, traceId, spanIds } = createSmallExport(new SeededRandom(6), { spans: 2 });
    await eventually('the gateway to accept spans', async () => (await gateway.export(body)).outcome === 'ok', {
      timeoutMs: 120_000,
    });
    expect((await gateway.fetchSpanIds(traceId)).toSorted()).toEqual(spanIds.toSorted());
    gateway.close();
    const healthy = ['ps', '--quiet', '--filter', 'name=cluster_', '--filter', 'health=healthy'];
    await eventually(
      'the health checks of four containers',
      async () => execFileSync('docker', healthy, { encoding: 'utf8' }).split('\n').length === 5,
      { timeoutMs: 120_000, intervalMs: 500 },
    );
    expect(await running.stop()).toBe(0);
    expect(execFileSync('docker', ['ps', '--quiet', '--filter', 'name=cluster_'], { encoding: 'utf8' })).toBe('');
  });
});
