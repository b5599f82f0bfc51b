/** What `quorate init` writes survives the loss of each node in turn, on hosts with limited links. */
import { dirname, join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { createCleanEnvironment, quorateExecutable, runCli } from '../cli/run-quorate.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { canCreateNamespaces, createNetwork, type NamespaceHost } from '../support/network-namespaces.ts';
import { eventually } from '../support/quorate-client.ts';
import { BootstrapProcess } from './bootstrap-process.ts';

/** Ends a span of one trace every 50 ms until SIGTERM, and prints the result of each export. It never resends itself. */
const application = `
  import { randomBytes } from 'node:crypto';
  import { OTLPTraceExporter } from '@opentelemetry/exporter-trace-otlp-proto';
  import { TracerProvider, BatchSpanProcessor } from '@opentelemetry/sdk-trace';
  const exporter = new OTLPTraceExporter();
  const reporter = {
    export: (spans, done) => exporter.export(spans, (result) => {
      console.log(result.code === 0 ? 'acknowledged' : 'lost: ' + result.error);
      done(result);
    }),
    shutdown: () => exporter.shutdown(),
  };
  const idGenerator = { generateTraceId: () => process.argv[1], generateSpanId: () => randomBytes(8).toString('hex') };
  const batching = { scheduledDelayMillis: 100, maxQueueSize: 100_000, exportTimeoutMillis: 120_000 };
  const spanProcessors = [new BatchSpanProcessor({ exporter: reporter, ...batching })];
  const provider = new TracerProvider({ idGenerator, spanProcessors });
  let count = 0;
  const timer = setInterval(() => {
    const attributes = { body: randomBytes(500).toString('hex') };
    provider.getTracer('shop').startSpan('payment-' + count++, { attributes }).end();
  }, 50);
  process.once('SIGTERM', async () => {
    clearInterval(timer);
    await provider.shutdown();
    console.log('sent ' + count);
  });`;

/** The SDK keeps its limit of attempts. Only its time limits are extended, for slow machines. */
const sdkSettings = { OTEL_EXPORTER_OTLP_TIMEOUT: '120000' };
const nodeSettings = { NODE_OPTIONS: `--import=${new URL('../support/extended-deadlines.ts', import.meta.url).href}` };

test.runIf(canCreateNamespaces())('an SDK loses no span through the gateway, and the CLI keeps working', async () => {
  const { clientNamespace, hosts } = createNetwork(3, '4mbit');
  const output = join(createTestDirectory('node-loss'), 'cluster');
  const flags = ['--gateway', '127.0.0.1', '--retention', '7d', '--output', output];
  expect(await runCli(['init', ...hosts.map(({ address }) => address), ...flags])).toMatchObject({
    code: 0,
    stderr: '',
  });

  const PATH = `${dirname(quorateExecutable)}:${process.env['PATH']}:/usr/sbin:/sbin`;
  const env = { ...createCleanEnvironment(), PATH, CLUSTER: output };
  const start = (namespace: string, script: string, settings = {}, ...args: string[]): BootstrapProcess => {
    const child = new BootstrapProcess(['netns', 'exec', namespace, 'sh', '-c', script, ...args], settings, 'ip', env);
    onTestFinished(async () => {
      child.process.kill('SIGKILL');
      await child.exited;
    });
    return child;
  };
  const startNode = ({ namespace }: NamespaceHost, index: number): BootstrapProcess =>
    start(namespace, `exec "$CLUSTER/n${index + 1}/start" node`, nodeSettings);
  const runCommand = (command: string, isDone: (text: string) => boolean): Promise<string> =>
    eventually(`quorate ${command}`, async () => {
      const child = start(clientNamespace, `. "$CLUSTER/cli.env" && exec quorate ${command}`);
      return (await child.exited) === 0 && isDone(child.output) && child.output;
    });
  const waitForThreeNodes = () =>
    runCommand('cluster status', (text) => text.match(/(?:leader|follower) +ready /g)?.length === 3);

  const nodes = hosts.map(startNode);
  await waitForThreeNodes();
  const gateway = start(clientNamespace, 'exec "$CLUSTER/gateway/start" gateway');
  await gateway.waitForOutput(/gateway started/);
  const traceId = 'a'.repeat(32);
  const script = '. "$CLUSTER/sdk.env" && exec "$0" --input-type=module -e "$1" "$2"';
  const sdk = start(clientNamespace, script, sdkSettings, process.execPath, application, traceId);
  const waitForExports = async (): Promise<void> => {
    const countExports = (): number => sdk.output.split('\n').length;
    const target = countExports() + 15;
    await expect.poll(countExports).toBeGreaterThan(target);
    expect(sdk.output).not.toContain('lost');
  };

  for (const [index, host] of hosts.entries()) {
    await waitForExports();
    // As in a power failure, no connection is closed.
    host.setConnected(false);
    nodes[index]?.process.kill('SIGKILL');
    await nodes[index]?.exited;
    await waitForExports();
    await runCommand(`trace get ${traceId}`, (text) => text.includes('payment-'));
    host.setConnected(true);
    nodes[index] = startNode(host, index);
    await waitForThreeNodes();
  }

  sdk.process.kill();
  await sdk.waitForOutput(/sent \d+\n/);
  expect(sdk.output).not.toContain('lost');
  const trace = await runCommand(`trace get ${traceId} --json`, () => true);
  expect(new Set(trace.match(/payment-\d+/g)).size).toBe(Number(/sent (\d+)/.exec(sdk.output)?.[1]));
  expect(gateway.output).not.toMatch(/^Warning/m);
});
