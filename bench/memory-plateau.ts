/**
 * Shows whether a node's memory reaches a plateau: sends exports of one span to a package that packs and expires them,
 * and prints one line per minute.
 */
import { tmpdir } from 'node:os';
import { parseArgs } from 'node:util';
import { currentProgramPath } from '../src/cli/dev/local-process.ts';
import { fetchMetric } from '../test/support/metrics.ts';
import { sendSmallExports } from '../test/support/small-exports.ts';
import { parsePositiveInteger } from './harness/command-line.ts';
import { getPid, readMemoryMiB } from './harness/measure.ts';
import { toPackagedProgram } from './harness/package.ts';
import { sum } from './harness/statistics.ts';
import { Testbed } from './harness/testbed.ts';

const { values } = parseArgs({
  options: { minutes: { type: 'string', default: '30' }, rate: { type: 'string', default: '5000' } },
});
const minutes = parsePositiveInteger(values, 'minutes');
const exportsPerSecond = parsePositiveInteger(values, 'rate');
const settings = { QUORATE_COLUMN_CACHE: '32MiB', QUORATE_WORKERS: '1', QUORATE_RETENTION: '5min' };
const sampleIntervalMs = 200;

await Testbed.run({ parentDirectory: tmpdir(), nodeCount: 1, packAfter: '20s' }, async (testbed) => {
  const program = toPackagedProgram(currentProgramPath, testbed.directory);
  const node = (await testbed.startCluster(settings, 'plateau', { program })).node('n1');
  const load = { url: `${node.http}/v1/traces`, format: 'protobuf', connections: 256, exportsPerSecond } as const;
  console.log('minute, acknowledged, failed, packs, lowest and highest anonymous MiB');
  for (let minute = 1; minute <= minutes; minute += 1) {
    const samplesMiB: number[] = [];
    const timer = setInterval(() => samplesMiB.push(readMemoryMiB(getPid(node))), sampleIntervalMs);
    const { latenciesMs, failures } = await sendSmallExports({ ...load, seconds: 60 }).finally(() =>
      clearInterval(timer),
    );
    const counts = [latenciesMs.length, sum(Object.values(failures)), await fetchMetric(node.http, 'quorate_packs')];
    console.log([minute, ...counts, Math.min(...samplesMiB), Math.max(...samplesMiB)].map(Math.round).join(', '));
  }
});
