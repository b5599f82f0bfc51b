/** The memory of a join is proportional to its input. A copy of shared data for each record would need gigabytes. */
import { spawnSync } from 'node:child_process';
import { expect, test } from 'vitest';
import { joinShapes } from './join-shapes.ts';

const counts = [500, 5_000];

test.for(Object.keys(joinShapes))('joins %s at one and ten times the size, under a memory cap', (shape) => {
  const script = `import { joinShape } from ${JSON.stringify(new URL('join-shapes.ts', import.meta.url).href)};
    const startBytes = process.memoryUsage.rss();
    const results = ${JSON.stringify(counts)}.map((count) => joinShape(${JSON.stringify(shape)}, count));
    process.stdout.write(JSON.stringify({ results, addedMiB: (process.memoryUsage.rss() - startBytes) / 2 ** 20 }));`;
  const flags = ['--max-old-space-size=96', '--max-semi-space-size=4', '--input-type=module'];
  const { stdout, stderr, status } = spawnSync(process.execPath, [...flags, '--eval', script], { encoding: 'utf8' });
  expect(status, stderr).toBe(0);
  const { results, addedMiB } = JSON.parse(stdout) as { results: unknown; addedMiB: number };
  const match = shape === 'spans that share an ID' ? 'too-large' : true;
  expect(results).toEqual(counts.map((shownRecords) => ({ shownRecords, canBeListed: true, match })));
  // The heap limit does not cover buffers.
  expect(addedMiB).toBeLessThan(256);
});
