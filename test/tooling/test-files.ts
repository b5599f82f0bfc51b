/** The files of `make test FULL=1`, and the fixed rule by which `make test` selects the quick ones. */
import { globSync } from 'node:fs';
import { join } from 'node:path';
import { deepOnlyFiles, listImports } from './deep-files.ts';

const root = join(import.meta.dirname, '../..');

/** The directories whose tests have their own make targets. */
export const separateSuites = ['system', 'browser', 'containers', 'interop', 'packages'].map(
  (directory) => `test/${directory}/**`,
);

/** These run although they may be slow: Raft, the simulator, a real cluster's failover, and the check for stale pages. */
const essentialPaths = [
  'test/raft/',
  'test/sim/campaign.test.ts',
  'test/stories/leader-killed.test.ts',
  'test/tooling/generated-pages.test.ts',
  // All tests of these two modules are slow by the rule.
  'test/backup/object-stores.test.ts',
  'test/object-store/bucket-store.test.ts',
];

/** A test is slow if it, or one of its helpers, imports one of these. */
const slowImports = new Set([
  // They start a process, a server or a simulated cluster.
  'node:child_process',
  'src/cli/dev/local-cluster.ts',
  'src/gateway.ts',
  'src/node.ts',
  'src/replication/raft-node.ts',
  'src/service/trace-store.ts',
  // Tests that scale with the depth of the run have many inputs.
  'test/support/depth.ts',
]);
const slowName = /(differential|\.slow)\.test\.ts$/;

/** Lists the files of `make test FULL=1`. */
export const listTestFiles = (): string[] =>
  globSync('test/**/*.test.ts', { cwd: root, exclude: [...separateSuites, ...deepOnlyFiles] }).toSorted();

export function selectQuickFiles(files: readonly string[], readImports = listImports): string[] {
  const importsByFile = new Map<string, readonly string[]>();
  const isSlow = (file: string): boolean => {
    // A Set also iterates over the members that are added on the way.
    const reached = new Set([file]);
    for (const path of reached)
      if (!path.startsWith('src/'))
        for (const imported of importsByFile.getOrInsertComputed(path, readImports)) reached.add(imported);
    return slowName.test(file) || !reached.isDisjointFrom(slowImports);
  };
  return files.filter((file) => essentialPaths.some((path) => file.startsWith(path)) || !isSlow(file));
}
