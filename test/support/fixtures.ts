/** Fixtures that are cleaned up automatically when the test finishes. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, onTestFinished, vi } from 'vitest';
import { TestCluster, type TestClusterOptions } from './cluster.ts';
import { restoreLimits } from './time-limits.ts';

/**
 * Gives the nodes, gateways and clients of this test file the deadlines of production, instead of extended ones. Call it
 * at the top of a file that waits for a deadline, or depends on the timing of failover or load shedding.
 */
export function useProductionDeadlines(): void {
  restoreLimits();
  vi.stubEnv('EXTEND_DEADLINES', '0');
  afterAll(() => void vi.unstubAllEnvs());
}

export async function startTestCluster(options: TestClusterOptions = {}): Promise<TestCluster> {
  const cluster = await TestCluster.start(options);
  onTestFinished(async () => cluster.stop());
  return cluster;
}

/** Creates an empty directory. Pass `afterAll` as `registerCleanup` to share it among all tests of a file. */
export function createTestDirectory(
  name: string,
  registerCleanup: (remove: () => void) => void = onTestFinished,
): string {
  const directory = mkdtempSync(join(tmpdir(), `quorate-${name}-`));
  registerCleanup(() => rmSync(directory, { recursive: true, force: true }));
  return directory;
}
