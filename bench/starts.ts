/**
 * `make starts`: measures a node's startup time, CPU and memory, alternating between the sources and the packaged build
 * in lib/. Each start is a fresh single-node cluster, with the compile cache warmed by the previous round.
 */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { parseArgs } from 'node:util';
import { LocalCluster } from '../src/cli/dev/local-cluster.ts';
import { currentProgramPath } from '../src/cli/dev/local-process.ts';
import { parsePositiveInteger } from './harness/command-line.ts';
import { readCpuUs, readMemoryMiB, getPid, timeMs } from './harness/measure.ts';
import { toPackagedProgram } from './harness/package.ts';
import { median } from './harness/statistics.ts';
import { formatTable } from './harness/table.ts';

const { values } = parseArgs({ options: { rounds: { type: 'string', default: '10' } } });
const rounds = parsePositiveInteger(values, 'rounds');
const directory = mkdtempSync(join(tmpdir(), 'quorate-starts-'));

interface StartupCost {
  readonly ms: number;
  readonly cpuMs: number;
  readonly memoryMiB: number;
}

async function measureStartup(program: string, dataDir: string): Promise<StartupCost> {
  const cluster = await LocalCluster.prepare({ data: dataDir, nodes: 1 });
  const node = cluster.node('n1');
  node.program = program;
  try {
    const ms = await timeMs(() => node.start());
    const pid = getPid(node);
    return { ms, cpuMs: readCpuUs(pid) / 1_000, memoryMiB: readMemoryMiB(pid) };
  } finally {
    await cluster.stop();
  }
}

const programs = {
  'from source': currentProgramPath,
  'packaged build': toPackagedProgram(currentProgramPath, directory),
};
const results = Object.entries(programs).map(([name, program]) => ({ name, program, starts: [] as StartupCost[] }));
try {
  // Round 0 warms the caches and is discarded.
  for (let round = 0; round <= rounds; round += 1)
    for (const [index, { program, starts }] of results.entries()) {
      const cost = await measureStartup(program, join(directory, `data-${round}-${index}`));
      if (round > 0) starts.push(cost);
    }
} finally {
  rmSync(directory, { recursive: true });
}
const rows = results.map(({ name, starts }) => [
  name,
  ...(['ms', 'cpuMs', 'memoryMiB'] as const).map((field) => median(starts.map((cost) => cost[field])).toFixed(0)),
]);
console.log(formatTable(['startup to /readyz, median', 'ms', 'CPU ms', 'MiB'], rows).join('\n'));
