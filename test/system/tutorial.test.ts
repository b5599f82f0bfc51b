/**
 * Runs every command of docs/records.md, in order and verbatim except for the ports, and checks the results that the
 * page describes. A command is repeated only where the page tells the reader to wait.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { delimiter, join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { BootstrapProcess, findFreeBasePort } from './bootstrap-process.ts';

const root = join(import.meta.dirname, '../..');
const page = readFileSync(join(root, 'docs/records.md'), 'utf8');
const [adaTraceId, bobTraceId] = ['a'.repeat(32), 'b'.repeat(32)];
const polling = { interval: 1_000 };

interface Outcome {
  readonly exitCode: number | string;
  /** Both stdout and stderr. */
  readonly output: string;
}

let directory: string;
let cluster: BootstrapProcess | undefined;
beforeEach(() => {
  directory = mkdtempSync(join(tmpdir(), 'quorate-tutorial-'));
});
afterEach(async () => {
  await cluster?.stop();
  rmSync(directory, { recursive: true });
});

const runShell = (script: string, environment: Record<string, string>): Promise<Outcome> =>
  new Promise((resolve) => {
    const options = { cwd: directory, env: { ...process.env, ...environment } };
    execFile('bash', ['--norc', '-euc', script], options, (error, stdout, stderr) => {
      resolve({ exitCode: error === null ? 0 : (error.code ?? 'killed'), output: stdout + stderr });
    });
  });

const toOutcome = (exitCode: number, output: RegExp | string = ''): object => ({
  exitCode,
  output: expect.stringMatching(output) as unknown,
});

it('the tutorial stores, alerts on, reports on, archives, holds and proves a payment, and erases another', async () => {
  const basePort = await findFreeBasePort();
  const address = `127.0.0.1:${basePort + 1}`;
  const path = { PATH: [join(root, 'bin'), process.env['PATH']].join(delimiter) };
  const scripts = Array.from(page.matchAll(/^```sh\n(.*?)^```$/gms), ([, script = '']) =>
    script.replaceAll('127.0.0.1:4318', address),
  );
  /** Returns the page's next script, which must contain `text`. */
  const takeScript = (text: string): string => {
    const script = scripts.shift() ?? '';
    expect(script).toContain(text);
    return script;
  };
  const run = (script: string): Promise<Outcome> => runShell(script, { ...path, QUORATE_URL: `http://${address}` });
  const expectNext = async (text: string, exitCode: number, output?: RegExp | string): Promise<void> => {
    expect(await run(takeScript(text))).toEqual(toOutcome(exitCode, output));
  };
  const repeatNextUntil = async (text: string, output: RegExp): Promise<void> => {
    const script = takeScript(text);
    await expect.poll(() => run(script), polling).toEqual(toOutcome(0, output));
  };

  await expectNext('rules.yaml', 0);
  // With `exec`, the signal that stands for Ctrl-C reaches the command instead of the shell.
  const startScript = `cd "$0"\n${takeScript('quorate dev').replace('quorate dev', 'exec quorate dev')}`;
  const startEnvironment = { ...path, QUORATE_BASE_PORT: String(basePort) };
  cluster = new BootstrapProcess(['-euc', startScript, directory], startEnvironment, 'bash');
  await cluster.waitForOutput(/Three nodes are running/);
  expect(cluster.output).toContain(`:${basePort + 1}/`);

  await expectNext('curl', 0);
  await expectNext('sh send-span.sh', 0, /^(\{\}\n){3}$/);
  await expectNext(`trace get ${adaTraceId}`, 0, /payment +charge/);

  await repeatNextUntil('alert list', new RegExp(`firing .* 1 open trace\n[^]*${adaTraceId}`));

  await expectNext('trace aggregate', 0, /^ada +19\.95 +1\nbob +5\.25 +1\n\(total\) +25\.2 +2$/m);
  await expectNext('trace export', 0);
  const rows = readFileSync(join(directory, 'payments.csv'), 'utf8').trim().split(/\r?\n/);
  expect(rows.map((row) => row.split(',').slice(1).join(',')).toSorted()).toEqual([
    `${adaTraceId},ada,19.95`,
    `${bobTraceId},bob,5.25`,
    'trace_id,customer.id,amount',
  ]);

  await repeatNextUntil('quorate archive', / 3 spans /);
  await expectNext('--from 30d', 0, /^ +25\.2 +2$/m);

  await expectNext('trace hold', 0, 'CASE-12');
  await expectNext(`trace delete ${adaTraceId}`, 1, /409.*CASE-12/);

  await expectNext('checkpoint', 0);
  await expectNext('proof verify', 0, 'unchanged since the checkpoint');

  await expectNext('trace delete --where', 0, '1 trace with 2 spans');
  await expectNext(`trace get ${bobTraceId}`, 1, 'not found');
  await repeatNextUntil('deletions 1', /^n1, n2, n3 +purged .*\narchive .*, purged /m);
  await expectNext('proof verify', 0, 'unchanged since the checkpoint');

  expect(scripts).toEqual([]);
  expect(await cluster.stop()).toBe(0);
});
