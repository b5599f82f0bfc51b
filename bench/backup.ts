/**
 * Measures backups of one node to a versioned bucket in MinIO: an idle run and a run after `--seconds` of traffic at
 * 20,000 spans per second, both with a small backup and with one of `--spans` spans, and then a restore.
 *
 *   node bench/backup.ts --spans 10000000 --seconds 60
 */
import { execFile } from 'node:child_process';
import { rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs, promisify } from 'node:util';
import { formatCount } from '../src/common/format.ts';
import { hourMs } from '../src/common/units.ts';
import { BucketProxy } from '../test/interop/bucket-proxy.ts';
import { startS3 } from '../test/interop/s3-server.ts';
import { exitWithUsageError, logProgress, parsePositiveInteger } from './harness/command-line.ts';
import { readChildrenCpuUs, timeMs } from './harness/measure.ts';
import { formatFigure, formatTable } from './harness/table.ts';
import { Testbed } from './harness/testbed.ts';
import { openLoop, spansPerBatch } from './load/load-messages.ts';

const { values } = parseArgs({
  options: { spans: { type: 'string', default: '10000000' }, seconds: { type: 'string', default: '60' } },
});
const totalSpans = parsePositiveInteger(values, 'spans');
const intervalSpans = 20_000 * parsePositiveInteger(values, 'seconds');
/** The cost of a run depends on the amount of data, so the load is sent faster than in real time. */
const loadSpansPerSecond = 100_000;
const location = 's3://backups/quorate';

await Testbed.run({ parentDirectory: tmpdir(), nodeCount: 1 }, async (testbed) => {
  let stopS3 = (): Promise<void> => Promise.resolve();
  process.once('exit', () => void stopS3());
  const s3 = await startS3(join(testbed.directory, 'minio'), exitWithUsageError, (stop) => (stopS3 = stop));
  // Object Lock implies versioning, and locks nothing by default.
  await s3.client.fetch(`${s3.endpoint}/backups`, {
    method: 'PUT',
    headers: { 'x-amz-bucket-object-lock-enabled': 'true' },
  });
  const proxy = new BucketProxy();
  const env = { ...process.env, ...s3.environment, AWS_ENDPOINT_URL: await proxy.listen(s3.endpoint) };
  const system = await testbed.startQuorate();
  const node = system.cluster.node('n1');
  const rows: string[][] = [];
  const measure = async (label: string, ...args: string[]): Promise<void> => {
    logProgress(label);
    proxy.requests = [];
    const startCpuUs = readChildrenCpuUs();
    const elapsedMs = await timeMs(() =>
      promisify(execFile)(join(import.meta.dirname, '../bin/quorate'), args, { env }),
    );
    const seconds = [elapsedMs / 1e3, (readChildrenCpuUs() - startCpuUs) / 1e6].map(formatFigure);
    rows.push([label, formatCount(system.acked.spans), ...seconds, String(proxy.requests.length)]);
  };
  const backUp = async (label: string, newSpans: number): Promise<void> => {
    for (const target = system.acked.spans + newSpans; target - system.acked.spans > spansPerBatch;) {
      const seconds = Math.min(2, (target - system.acked.spans) / loadSpansPerSecond);
      const { errors } = await system.runLoad({
        ...openLoop(loadSpansPerSecond * system.generator.bytesPerSpan),
        seconds,
      });
      if (Object.keys(errors).length > 0) throw new Error(`exports failed: ${JSON.stringify(errors)}`);
    }
    await measure(label, 'backup', '--url', node.http, '--to', location);
  };

  await system.setBatchSize(spansPerBatch);
  await backUp('first run', 0);
  await measure('process start (--version)', '--version');
  await backUp('idle run', 0);
  await backUp(`${values.seconds} s of traffic`, intervalSpans);
  await backUp('catch-up', totalSpans - 2 * intervalSpans);
  await backUp(`${values.seconds} s of traffic`, intervalSpans);
  await backUp('idle run', 0);
  await node.stop();
  rmSync(node.data, { recursive: true });
  await measure('restore', 'restore', '--from', location, '--data', node.data);
  console.log(formatTable(['step', 'spans in backup', 'seconds', 'CPU seconds', 'requests'], rows).join('\n'));
  node.spawn();
  console.log(
    `The restored node was ready after ${formatFigure((await timeMs(() => node.waitUntilReady(hourMs))) / 1e3)} s.`,
  );
  proxy.close();
  await stopS3();
});
