/** Measures how fast a cluster archives a backlog, which the leader shares with its followers. */
import { rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { formatCount } from '../../src/common/format.ts';
import { eventually } from '../../test/support/quorate-client.ts';
import { logProgress } from '../harness/command-line.ts';
import type { SectionContext } from '../harness/section-context.ts';
import { openLoop, spansPerBatch } from '../load/load-messages.ts';
import { fetchArchivedSpanCount } from './beside-archive.ts';

export interface ArchiveBacklogResult {
  readonly spans: number;
  readonly spansPerSecond: number;
}

/** About 20,000 spans per second, and 100,000 per file. */
const [bytesPerSecond, archiveInterval] = [6e6, '5s'];

export async function measureArchiveBacklog({ testbed, seconds }: SectionContext): Promise<ArchiveBacklogResult> {
  // The archive cannot be created while a file is in its place.
  const location = join(testbed.directory, 'backlog-files');
  writeFileSync(location, '');
  const system = await testbed.startQuorate(
    { QUORATE_ARCHIVE: location, QUORATE_ARCHIVE_EVERY: archiveInterval },
    { name: 'backlog' },
  );
  await system.setBatchSize(spansPerBatch);
  logProgress('building a backlog');
  await system.runLoad({ seconds, ...openLoop(bytesPerSecond) });
  rmSync(location);
  const sampleAt = async (minSpans: number) => {
    await eventually('the archive to advance', async () => (await fetchArchivedSpanCount(system)) >= minSpans, {
      timeoutMs: 1_800_000,
    });
    return { atMs: performance.now(), spans: await fetchArchivedSpanCount(system) };
  };
  // The leader writes the first file alone, after a backoff.
  const [start, end] = [await sampleAt(1), await sampleAt(system.acked.spans)];
  await system.cluster.stop();
  const spans = end.spans - start.spans;
  return { spans, spansPerSecond: (1_000 * spans) / (end.atMs - start.atMs) };
}

export const renderArchiveBacklog = ({ spans, spansPerSecond }: ArchiveBacklogResult): string[] => [
  `A backlog of ${formatCount(spans)} spans was archived at ${formatCount(Math.round(spansPerSecond))} spans/s.`,
];
