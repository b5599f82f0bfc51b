/** Tests that a killed archive process leaves no spans in the node's data directory. */
import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { afterAll, expect, onTestFinished, test } from 'vitest';
import { createArchiveOptions, createArchiveReader } from '../../../src/archive/process/archive-processes.ts';
import { silentLogger } from '../../../src/common/logger.ts';
import type { ArchivedFile } from '../../../src/store/log/archive-record.ts';
import { createTestDirectory } from '../../support/fixtures.ts';

const dataDir = createTestDirectory('archive-processes', afterAll);
const config = { location: join(dataDir, 'files'), everyMs: 1_000, keep: [], duckdb: null };
const missingFile = { name: 'keep=always/date=2026-12-17/687f40c2-000000000004-000000000009' } as ArchivedFile;

/** Returns the ID of the child of this process that has `argument` on its command line. */
function findChildPid(argument: string): number {
  const [child] =
    execFileSync('ps', ['-A', '-ww', '-o', 'pid=', '-o', 'ppid=', '-o', 'args='], { encoding: 'utf8' })
      .split('\n')
      .map((line) => line.trim().split(/\s+/))
      .find(([, parent, ...args]) => Number(parent) === process.pid && args.includes(argument)) ?? [];
  if (child === undefined) throw new Error(`no child process has the argument ${argument}`);
  return Number(child);
}

async function startWriter(): Promise<void> {
  const { worker } = createArchiveOptions(config, dataDir, silentLogger);
  onTestFinished(() => worker.close());
  await worker.hasFiles([]);
}

async function startReader(): Promise<void> {
  const reader = createArchiveReader(config, dataDir, silentLogger);
  onTestFinished(() => reader.close());
  await expect(reader.inspect(missingFile)).rejects.toThrow('does not contain an archive');
}

test.each([
  { name: 'writer', subdirectory: 'archive-drafts', start: startWriter },
  { name: 'reader', subdirectory: 'archive/searches', start: startReader },
])('the temporary files of a killed $name process are deleted without a restart', async ({ subdirectory, start }) => {
  mkdirSync(config.location, { recursive: true });
  await start();
  const directory = join(dataDir, subdirectory);
  mkdirSync(directory, { recursive: true });
  writeFileSync(join(directory, 'spans.parquet'), 'spans');
  process.kill(findChildPid(directory), 'SIGKILL');
  await expect.poll(() => readdirSync(directory)).toEqual([]);
});
