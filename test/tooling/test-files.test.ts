import { expect, it } from 'vitest';
import { modules } from './layering.ts';
import { listTestFiles, selectQuickFiles } from './test-files.ts';

const importsByFile: Record<string, string[]> = {
  'test/a/pure.test.ts': ['test/a/helper.ts', 'src/a/parser.ts'],
  'test/a/helper.ts': ['test/a/pure.test.ts', 'node:fs'],
  'src/a/parser.ts': ['node:child_process'],
  'test/a/process.test.ts': ['node:child_process'],
  'test/a/server.test.ts': ['test/a/test-node.ts'],
  'test/a/test-node.ts': ['src/node.ts'],
  'test/raft/deep.test.ts': ['test/support/depth.ts'],
};

it.each([
  ['test/a/pure.test.ts', true],
  ['test/a/process.test.ts', false],
  ['test/a/server.test.ts', false],
  ['test/a/large.slow.test.ts', false],
  ['test/a/parser-differential.test.ts', false],
  ['test/raft/deep.test.ts', true],
])('selects %s: %s', (file, isQuick) => {
  expect(selectQuickFiles([file], (path) => importsByFile[path] ?? [])).toEqual(isQuick ? [file] : []);
});

it("covers Raft's safety, the simulator, the loss of a leader, stale pages and every module", () => {
  const files = selectQuickFiles(listTestFiles());
  expect(files).toEqual(
    expect.arrayContaining([
      'test/raft/paper-safety.test.ts',
      'test/raft/random-schedule.test.ts',
      'test/sim/campaign.test.ts',
      'test/stories/leader-killed.test.ts',
      'test/tooling/generated-pages.test.ts',
    ]),
  );
  expect(modules.filter((name) => !files.some((file) => file.startsWith(`test/${name}/`)))).toEqual([]);
});
