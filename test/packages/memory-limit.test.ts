/** A node with default settings works under the smallest memory limit that docs/sizing.md allows. */
import { existsSync, mkdirSync, readFileSync, rmdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, onTestFinished, test } from 'vitest';
import { toPackagedProgram } from '../../bench/harness/package.ts';
import { LocalCluster } from '../../src/cli/dev/local-cluster.ts';
import { currentProgramPath } from '../../src/cli/dev/local-process.ts';
import { dayMs, MiB } from '../../src/common/units.ts';
import { listCgroupDirectories, systemCgroupPaths } from '../../src/platform/real/cgroups.ts';
import { createTestDirectory } from '../support/fixtures.ts';
import { packLog, waitUntilIndexed } from '../support/node-packing.ts';
import { OtlpWorkload } from '../support/otlp-workload.ts';
import { eventually, QuorateClient } from '../support/quorate-client.ts';
import { sendSmallExports } from '../support/small-exports.ts';

const limitMiB = Number(/smallest memory limit\b.*?(\d+) MiB/.exec(readFileSync('docs/sizing.md', 'utf8'))?.[1]);
/** More than the node remembers of recent spans, and enough for several runs. */
const smallExportCount = 1_200_000;
const largeExports = { count: 800, spans: 512, inFlight: 16 };

/** Creates a child of this process's cgroup, with the limit and no swap. Returns null if that is not permitted. */
function createLimitedCgroup(): string | null {
  const [parent] = listCgroupDirectories('memory', systemCgroupPaths);
  if (parent === undefined) return null;
  const directory = join(parent, `quorate-test-${process.pid}`);
  try {
    mkdirSync(directory);
  } catch {
    return null;
  }
  onTestFinished(() => rmdirSync(directory));
  const limitBytes = String(limitMiB * MiB);
  const settings = Object.entries({
    'memory.max': limitBytes,
    'memory.swap.max': '0',
    'memory.limit_in_bytes': limitBytes,
    'memory.swappiness': '0',
  }).filter(([file]) => existsSync(join(directory, file)));
  for (const [file, value] of settings) writeFileSync(join(directory, file), value);
  return settings.length > 0 ? directory : null;
}

test(`ingests, packs, indexes and counts spans within ${limitMiB} MiB`, async ({ skip }) => {
  const cgroup = createLimitedCgroup() ?? skip('creating a cgroup with a memory limit requires root');
  const directory = createTestDirectory('memory-limit');
  const cluster = await LocalCluster.prepare({
    nodes: 1,
    data: join(directory, 'data'),
    environment: { QUORATE_PACK_AFTER: '5s' },
    wrapper: () => ['sh', '-c', 'echo $$ >"$0" && exec "$@"', join(cgroup, 'cgroup.procs')],
  });
  onTestFinished(async () => void (await cluster.stop()));
  const node = cluster.node('n1');
  node.program = toPackagedProgram(currentProgramPath, directory);
  await node.start();

  let spanCount = 0;
  const load = { url: `${node.http}/v1/traces`, format: 'protobuf', connections: 256 } as const;
  while (spanCount < smallExportCount) {
    // Each round has new connections, because the node closes them after five minutes.
    const exportCount = Math.min(200_000, smallExportCount - spanCount);
    const { latenciesMs, failures } = await sendSmallExports({ ...load, exportCount });
    // A busy machine can cause load shedding, but no other failure.
    expect(Object.keys(failures).filter((status) => status !== '503')).toEqual([]);
    spanCount += latenciesMs.length;
  }

  const client = new QuorateClient({ id: node.id, url: node.http });
  const workload = new OtlpWorkload({ seed: 1, batches: 32, spansPerBatch: largeExports.spans, startMs: Date.now() });
  const bodies = Array.from({ length: largeExports.count }, (_, index) => index)
    .values()
    .map((index) => workload.body(index));
  const sendLargeExports = async (): Promise<void> => {
    for (const body of bodies)
      await eventually('an acknowledgment', async () => (await client.export(body)).outcome === 'ok');
  };
  await Promise.all(Array.from({ length: largeExports.inFlight }, sendLargeExports));
  spanCount += largeExports.count * largeExports.spans;

  const countSpans = async (): Promise<number> => {
    const range = `from=${new Date(Date.now() - dayMs).toISOString()}&to=${new Date(Date.now() + dayMs).toISOString()}`;
    const response = await fetch(`${node.http}/api/v1/aggregate?by=user.id&${range}&timeout=max`);
    const body = (await response.json()) as { total: { spans: number } };
    expect(response.status, JSON.stringify(body)).toBe(200);
    return body.total.spans;
  };
  // An export that got a 503 may have been stored.
  expect(await countSpans()).toBeGreaterThanOrEqual(spanCount);
  await waitUntilIndexed(node);
  await packLog(node);
  await waitUntilIndexed(node);
  expect(await countSpans()).toBeGreaterThanOrEqual(spanCount);
});
