/** Fixtures that are cleaned up automatically when the test finishes. */
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { onTestFinished } from 'vitest';
import { TestCluster, type TestClusterOptions } from './cluster.ts';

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
