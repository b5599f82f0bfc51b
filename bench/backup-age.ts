/**
 * Measures how the cost of a backup depends on its age, with synthetic one-minute runs in a bucket in memory: the peak
 * memory of a run after `--days`, and the time that a restore of a week waits for a bucket with 100 ms of latency.
 *
 *   node bench/backup-age.ts --days 365
 */
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { parseArgs, promisify } from 'node:util';
import { type BackupLayout, manifestKey } from '../src/backup/manifest.ts';
import { formatBytes, formatCount } from '../src/common/format.ts';
import { writeSyntheticBackup } from '../test/backup/synthetic-backup.ts';
import { createBucketEnvironment } from '../test/object-store/mock-bucket.ts';
import { logProgress, parsePositiveInteger } from './harness/command-line.ts';
import { readChildrenCpuUs } from './harness/measure.ts';
import { MemoryBucket } from './harness/memory-bucket.ts';
import { formatFigure, formatTable } from './harness/table.ts';
import { Testbed } from './harness/testbed.ts';

const { values } = parseArgs({ options: { days: { type: 'string', default: '365' } } });
const [runsPerDay, latencyMs, location] = [1_440, 100, 's3://traces'];
const program = join(import.meta.dirname, '../bin/quorate');
const directory = mkdtempSync(join(tmpdir(), 'quorate-backup-age-'));
process.once('exit', () => rmSync(directory, { recursive: true, force: true }));

/** Returns the peak resident size and the CPU time of the command. */
async function run(args: readonly string[], bucket: MemoryBucket): Promise<{ peakBytes: number; cpuSeconds: number }> {
  const startCpuUs = readChildrenCpuUs();
  const running = promisify(execFile)(program, args, {
    env: { ...process.env, ...createBucketEnvironment(bucket.url) },
  });
  const result = running.then(() => true);
  let peakBytes = 0;
  while (!(await Promise.race([result, sleep(10, false)])))
    try {
      const [, kib = 0] = /VmHWM:\s*(\d+)/.exec(readFileSync(`/proc/${running.child.pid}/status`, 'utf8')) ?? [];
      peakBytes = Math.max(peakBytes, 1_024 * Number(kib));
    } catch {
      // The process has just exited.
    }
  return { peakBytes, cpuSeconds: (readChildrenCpuUs() - startCpuUs) / 1e6 };
}

function writeInto(path: string): (key: string, bytes: Buffer) => void {
  return (key, bytes) => {
    mkdirSync(dirname(join(path, key)), { recursive: true });
    writeFileSync(join(path, key), bytes);
  };
}

const runRows: string[][] = [];
async function measureRuns(days: number, layout: BackupLayout, isLegacy: boolean): Promise<void> {
  const label = `${formatCount(days)} d, ${layout}${isLegacy ? ' of 1.0.0' : ''}`;
  logProgress(label);
  const [bucket, path, lastFilePath] = [
    await MemoryBucket.listen(),
    join(directory, 'backup'),
    join(directory, 'last'),
  ];
  const put = layout === 'bucket' ? bucket.put : writeInto(path);
  const { name, bytes } = writeSyntheticBackup({ fileCount: days * runsPerDay, layout, isLegacy, put });
  writeInto(lastFilePath)(name, bytes);
  await Testbed.run({ parentDirectory: tmpdir(), nodeCount: 1 }, async (testbed) => {
    const node = (await testbed.startQuorate()).cluster.node('n1');
    await node.stop();
    rmSync(node.data, { recursive: true });
    await run(['restore', '--from', lastFilePath, '--data', node.data], bucket);
    await node.start();
    for (const ordinal of isLegacy ? ['first', 'second'] : ['any']) {
      bucket.requestCount = 0;
      const { peakBytes, cpuSeconds } = await run(
        ['backup', '--url', node.http, '--to', layout === 'bucket' ? location : path],
        bucket,
      );
      const manifest = layout === 'bucket' ? bucket.get(manifestKey) : readFileSync(join(path, manifestKey));
      runRows.push([
        label,
        ordinal,
        formatCount(Math.round(peakBytes / 2 ** 20)),
        formatFigure(cpuSeconds),
        formatCount(bucket.requestCount),
        formatBytes(manifest?.length ?? 0),
      ]);
    }
  });
  bucket.close();
  for (const usedPath of [path, lastFilePath]) rmSync(usedPath, { recursive: true, force: true });
}

const days = parsePositiveInteger(values, 'days');
await measureRuns(1, 'bucket', false);
await measureRuns(days, 'bucket', false);
await measureRuns(days, 'directory', false);
await measureRuns(days, 'bucket', true);
console.log(formatTable(['backup', 'run', 'peak MiB', 'CPU seconds', 'requests', 'manifest'], runRows).join('\n'));

const restoreRows: string[][] = [];
for (const [label, isLegacy] of [
  ['backup of 1.0.0', true],
  ['current backup', false],
] as const) {
  logProgress(`restore: ${label}`);
  const [bucket, data] = [await MemoryBucket.listen(), join(directory, label)];
  writeSyntheticBackup({ fileCount: 7 * runsPerDay, layout: 'bucket', isLegacy, put: bucket.put });
  bucket.latencyMs = latencyMs;
  await run(['restore', '--from', location, '--data', data], bucket);
  restoreRows.push([
    label,
    formatCount(bucket.requestCount),
    String(bucket.maxInFlight),
    formatFigure(bucket.busyMs / 1e3),
  ]);
  bucket.close();
}
console.log(
  formatTable(['restore of a week', 'requests', 'most in flight', 'seconds waiting'], restoreRows).join('\n'),
);
