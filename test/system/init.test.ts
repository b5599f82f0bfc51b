/** The commands that `quorate init` prints run three secured nodes and a backup. */
import { execFile } from 'node:child_process';
import { readFileSync, rmSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { promisify } from 'node:util';
import { expect, onTestFinished, test } from 'vitest';
import { createCleanEnvironment, quorateExecutable, runCli } from '../cli/run-quorate.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { eventually } from '../support/quorate-client.ts';
import { BootstrapProcess, findFreeBasePort } from './bootstrap-process.ts';

/** Takes all its settings from the environment. */
const application = `
  import { OTLPTraceExporter } from '@opentelemetry/exporter-trace-otlp-proto';
  import { TracerProvider, SimpleSpanProcessor } from '@opentelemetry/sdk-trace';
  const provider = new TracerProvider({ spanProcessors: [new SimpleSpanProcessor({ exporter: new OTLPTraceExporter() })] });
  provider.getTracer('shop').startSpan('first payment').end();
  await provider.shutdown();`;

test.runIf(process.platform === 'linux')(
  'an SDK stores a span, which the CLI finds and which a restore of the backup brings back',
  async () => {
    const directory = createTestDirectory('init');
    const [output, backup, basePort] = [
      join(directory, "team's cluster"),
      join(directory, 'backup'),
      await findFreeBasePort(),
    ];
    const { stdout: steps } = await runCli([
      ...['init', '127.0.0.1', '127.0.0.2', '127.0.0.3', '--retention', '7d', '--backup', backup],
      ...['--output', output, '--base-port', String(basePort)],
    ]);
    const commands = Array.from(steps.matchAll(/^ {5}(.*)$/gm), ([, command = '']) => command);
    const [status = '', loadSdkSettings = ''] = commands.slice(4);
    const env = { ...createCleanEnvironment(), PATH: `${dirname(quorateExecutable)}:${process.env['PATH']}` };
    const start = (command = ''): BootstrapProcess => {
      const child = new BootstrapProcess(['-c', `exec env ${command}`], {}, 'sh', env);
      onTestFinished(async () => {
        child.process.kill();
        await child.exited;
      });
      return child;
    };
    const run = async (script: string, ...args: string[]): Promise<string> =>
      (await promisify(execFile)('sh', ['-c', script, ...args], { env, cwd: import.meta.dirname })).stdout;
    const nodes = commands.slice(0, 3).map(start);
    await eventually(
      'three ready nodes',
      async () => (await run(status).catch(() => '')).match(/ ready /g)?.length === 3,
    );
    expect(nodes.flatMap(({ output: log }) => log.match(/^Warning.*|Anyone who.*/gm) ?? [])).toEqual([]);

    await run(`${loadSdkSettings} && "$0" --input-type=module -e "$1"`, process.execPath, application);
    const search = status.replace('cluster status', 'trace search --json');
    expect(await run(search)).toContain('first payment');
    await expect(run(search.replace('&&', '&& unset QUORATE_TOKEN_FILE &&'))).rejects.toThrow('token');

    const backupProcess = start(commands[3]);
    await backupProcess.waitForOutput(/backup complete/);
    expect(await runCli(['backup', 'verify', backup])).toMatchObject({ code: 0 });
    expect(await run(status)).toContain(`in ${backup}`);

    // The steps that `restore` prints, and that docs/backup.md gives.
    for (const child of [backupProcess, ...nodes]) child.process.kill('SIGKILL');
    await Promise.all(nodes.map(({ exited }) => exited));
    for (const id of ['n1', 'n2', 'n3']) rmSync(join(output, id, 'data'), { recursive: true });
    const restored = await runCli(['restore', '--from', backup, '--data', join(output, 'n1/data')]);
    const guide = readFileSync(join(import.meta.dirname, '../../docs/backup.md'), 'utf8');
    for (const step of ['and wait until it is ready', 'other nodes with empty data directories', 'cluster add ID'])
      for (const text of [restored.stdout, guide]) expect(text).toContain(step);
    const tryCommand = (command: string): Promise<string> =>
      run(status.replace('cluster status', command)).catch(() => '');
    start(commands[0]);
    await eventually('the restored node', async () => (await tryCommand('ready')) !== '');
    for (const command of commands.slice(1, 3)) start(command);
    await eventually('three voters', async () => {
      const text = await tryCommand('cluster status');
      for (const [command] of text.matchAll(/cluster add n\d/g)) await tryCommand(command);
      return text.match(/ ready +yes /g)?.length === 3;
    });
    expect(await run(search)).toContain('first payment');
  },
);
