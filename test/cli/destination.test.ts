/** A `--to` in the syntax of scp, rsync or rclone does not become a local directory. */
import assert from 'node:assert';
import { mkdirSync } from 'node:fs';
import { resolve } from 'node:path';
import { expect, test } from 'vitest';
import { backupSettings } from '../../src/cli/commands/data/backup.ts';
import { resolveDestination } from '../../src/cli/destination.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { runCli } from './run-quorate.ts';

function readDestination(text: string, workingDirectory?: string): string {
  const location = backupSettings.to.parse(text);
  assert(typeof location === 'string');
  return resolveDestination(location, workingDirectory);
}

test.for(['user@nas:/backup', 'nas:backup', 'nas:', 'nas::module', '10.0.0.1:~/b', '[fd00::1]:/b', 's3:/bucket'])(
  '%s is rejected unless that directory exists',
  (text) => {
    const directory = createTestDirectory('destination');
    expect(() => readDestination(text, directory)).toThrow('looks like a remote location');
    mkdirSync(resolve(directory, text), { recursive: true });
    expect(readDestination(text, directory)).toBe(resolve(directory, text));
  },
);

test.for(['backup', 'backup-2027-01-03T13:00:00', 'me@work/backup', 'backups/nas:daily', './nas:daily', '/nas:daily'])(
  'the new directory %s is accepted',
  (text) => {
    expect(readDestination(text)).toBe(resolve(text));
  },
);

test('a bucket is accepted', () => {
  expect(readDestination('s3://backups/quorate')).toBe('s3://backups/quorate');
});

test.for([['backup'], ['archive', 'write']])('%s rejects a remote destination before it connects', async (command) => {
  const { code, stderr } = await runCli([...command, '--url', 'http://127.0.0.1:1', '--to', 'user@nas:/backup']);
  expect(stderr).toContain('--to user@nas:/backup looks like a remote location');
  expect(code).not.toBe(0);
});
