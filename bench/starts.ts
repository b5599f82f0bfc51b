/**
 * `make starts`: what a node costs until it is ready, from the sources and from lib/, which the packages hold. The rounds alternate.
 * Each node is new and alone, and the compiled code of the round before is cached.
 */
import { cpSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { LocalCluster } from '../cluster/local-cluster.ts';
import { thisVersion } from '../cluster/local-process.ts';
import { natural } from './harness/command-line.ts';
import { cpuUs, memoryMiB } from './harness/measure.ts';
import { spread } from './harness/statistics.ts';
import { table } from './harness/table.ts';

const { values } = parseArgs({ options: { rounds: { type: 'string', default: '10' } } });
const rounds = natural(values, 'rounds');
const root = join(import.meta.dirname, '..');
const directory = mkdtempSync(join(tmpdir(), 'quorate-starts-'));
for (const part of ['bin/quorate', 'lib', 'package.json'])
  cpSync(join(root, part), join(directory, part), { recursive: true });

interface Start {
  readonly ms: number;
  readonly cpuMs: number;
  readonly memoryMiB: number;
}

async function start(program: string, data: string): Promise<Start> {
  const cluster = await LocalCluster.prepare({ data, nodes: 1 });
  const [node] = cluster.nodes;
  if (node === undefined) throw new Error('a cluster without a node');
  node.program = program;
  const sinceMs = performance.now();
  try {
    await node.start();
    const pid = node.process?.pid ?? 0;
    return { ms: performance.now() - sinceMs, cpuMs: cpuUs(pid) / 1_000, memoryMiB: memoryMiB(pid) };
  } finally {
    await cluster.stop();
  }
}

const programs = { 'the sources': thisVersion, 'a package': join(directory, 'bin/quorate') };
const measured = Object.entries(programs).map(([name, program]) => ({ name, program, starts: [] as Start[] }));
try {
  // The first round fills the caches, and does not count.
  for (let round = 0; round <= rounds; round += 1)
    for (const [at, { program, starts }] of measured.entries()) {
      const one = await start(program, join(directory, `data-${round}-${at}`));
      if (round > 0) starts.push(one);
    }
} finally {
  rmSync(directory, { recursive: true });
}
const rows = measured.map(({ name, starts }) => [
  name,
  ...(['ms', 'cpuMs', 'memoryMiB'] as const).map((field) => spread(starts.map((one) => one[field])).median.toFixed(0)),
]);
console.log(table(['median to /readyz', 'ms', 'ms of CPU', 'MiB'], rows).join('\n'));
