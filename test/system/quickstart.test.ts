/**
 * Runs the README's quick start verbatim: `quorate dev`, an export with curl, a lookup through another node, the
 * cluster status, and Ctrl-C. The trace must survive a restart.
 */
import { execFile } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, expect, it } from 'vitest';
import { BootstrapProcess, findFreeBasePort } from './bootstrap-process.ts';
import { sendLogs } from '../support/json-logs.ts';

const root = join(import.meta.dirname, '../..');
const readme = readFileSync(join(root, 'README.md'), 'utf8');

let data: string;
let bootstrap: BootstrapProcess | undefined;
beforeEach(() => {
  data = mkdtempSync(join(tmpdir(), 'quorate-newcomer-'));
});
afterEach(async () => {
  await bootstrap?.stop();
  rmSync(data, { recursive: true });
});

/** Returns the part of the README's script from `from` to `to`, rewritten to use the ports of this test. */
function extractCommand(from: string, to: string, base: number): string {
  const start = readme.indexOf(from);
  const end = readme.indexOf(to, start);
  if (start < 0 || end < 0) throw new Error(`the README has no ${from}`);
  const script = readme.slice(start, end);
  return script.replaceAll(
    /127\.0\.0\.1:43(\d)8/g,
    (_, tensDigit: string) => `127.0.0.1:${base + 10 * (Number(tensDigit) - 1) + 1}`,
  );
}

function runShell(script: string, environment: Record<string, string> = {}): Promise<string> {
  return new Promise((resolve, reject) => {
    execFile(
      'bash',
      ['--norc', '-euc', script],
      { cwd: root, env: { ...process.env, ...environment } },
      (error, stdout, stderr) => {
        if (error === null) resolve(stdout);
        else reject(new Error(`${script}\n${stdout}${stderr}`));
      },
    );
  });
}

it('the quick start stores a trace that another node returns, before and after a restart', async () => {
  const base = await findFreeBasePort();
  const start = async (): Promise<void> => {
    const args = ['dev', '--base-port', String(base), '--data', data];
    bootstrap = new BootstrapProcess(args, {}, join(root, 'bin/quorate'));
    await bootstrap.waitForOutput(/Three nodes are running/);
  };
  await start();
  const response = await runShell(extractCommand('now=$(date', '\n\nbin/quorate trace get', base));
  expect(JSON.parse(response)).toEqual({});
  expect(await sendLogs(`http://127.0.0.1:${base + 1}`, [{ trace: 'a', body: 'an ordinary log line' }])).toEqual({});

  const lookupCommand = extractCommand('bin/quorate trace get', 'bin/quorate cluster status', base);
  const tree = await runShell(lookupCommand);
  expect(tree).toMatch(
    /^trace 4bf92f3577b34da6a3ce929d0e0e4736\n1 span, 1 service, 120 ms, [^]*\n\nshop {2}GET \/checkout +120 ms +█+\n$/,
  );

  const status = await runShell('bin/quorate cluster status', { QUORATE_URL: `http://127.0.0.1:${base + 1}` });
  expect(status).toMatch(/^mode cp, leader n[123], term \d+, commit \d+, format level \d+, reported by n1$/m);
  expect(status.match(/ (leader|follower) +(not )?ready +yes /g)).toHaveLength(3);

  expect(await bootstrap?.stop()).toBe(0);
  await start();
  expect(await runShell(lookupCommand)).toBe(tree);
});
