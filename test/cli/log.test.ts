/** The logger of a node or gateway. It runs in a child process, because it writes to stdout and flushes at exit. */
import { execFileSync, spawnSync, type SpawnSyncReturns } from 'node:child_process';
import { closeSync, openSync } from 'node:fs';
import { devNull } from 'node:os';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { createTestDirectory } from '../support/fixtures.ts';
import { hangTimeoutMs } from '../support/timeouts.ts';

const moduleUrl = new URL('../../src/cli/log.ts', import.meta.url);

function runWithLogger(statements: string, stdout: number | 'pipe'): SpawnSyncReturns<string> {
  const script = `import { createLogger } from ${JSON.stringify(moduleUrl)};
    const log = createLogger({ id: 'n1', level: 'info' });
    log.info('first');
    log.info('second');
    ${statements}`;
  return spawnSync(process.execPath, ['--input-type=module', '--eval', script], {
    stdio: ['ignore', stdout, 'pipe'],
    encoding: 'utf8',
    maxBuffer: Infinity,
    timeout: hangTimeoutMs,
    killSignal: 'SIGKILL',
  });
}

const scenarios = [
  ['keeps running', "setTimeout(() => log.info('third'), 10);"],
  ['exits', "log.info('third'); process.exit(0);"],
  ['logs a fatal error', "log.fatal('third'); process.exit(0);"],
] as const;

test.each(scenarios)('an unwritable stdout neither crashes nor blocks a process that %s', (_, statements) => {
  // Every write to a read-only descriptor fails, as on a full disk.
  const stdout = openSync(devNull, 'r');
  onTestFinished(() => closeSync(stdout));
  expect(runWithLogger(statements, stdout).status).toBe(0);
});

test('reports dropped lines once on stderr', () => {
  const stdout = openSync(devNull, 'r');
  onTestFinished(() => closeSync(stdout));
  expect(runWithLogger('', stdout).stderr.match(/dropping log lines/g)).toHaveLength(1);
});

test.each(scenarios)('writes every line of a process that %s', (_, statements) => {
  const { stdout } = runWithLogger(statements, 'pipe');
  expect(stdout.match(/first|second|third/g)?.toSorted()).toEqual(['first', 'second', 'third']);
});

const logMegabytes = (count: number): string => `for (let n = 0; n < ${count}; n += 1) log.info('x'.repeat(1e6));`;

test.each(scenarios)('writes a backlog that exceeds the pipe buffer for a process that %s', (_, statements) => {
  const { stdout } = runWithLogger(`${logMegabytes(2)} ${statements}`, 'pipe');
  expect(stdout.length).toBeGreaterThan(2e6);
  expect(stdout).toContain('third');
});

test.each([
  { scenario: 'calls exit', statements: `${logMegabytes(1)} process.exit(0);`, reason: 'has stalled' },
  { scenario: 'fills the queue, and then has nothing to do', statements: logMegabytes(20), reason: 'not keeping up' },
])('a stalled reader causes dropped lines, and does not block a process that $scenario', ({ statements, reason }) => {
  const path = join(createTestDirectory('log'), 'pipe');
  execFileSync('mkfifo', [path]);
  // This descriptor is also the pipe's only reader, and nothing reads from it.
  const stdout = openSync(path, 'r+');
  onTestFinished(() => closeSync(stdout));
  const { status, stderr } = runWithLogger(statements, stdout);
  expect([status, stderr]).toEqual([0, expect.stringContaining(reason)]);
});

test('marks the place in the log where lines were dropped', () => {
  const { stdout } = runWithLogger(logMegabytes(20), 'pipe');
  const messages = stdout.split('\n').flatMap((line) => (line === '' ? [] : (JSON.parse(line) as { msg: string }).msg));
  expect(messages.findIndex((message) => message.startsWith('dropped log lines'))).toBe(messages.length - 1);
});
