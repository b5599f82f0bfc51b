/** Tests the parser for `perf report`, and per-thread CPU accounting on this process. */
import { expect, test } from 'vitest';
import { readCpuUsByGroup, parsePerfReport } from '../../bench/profiling/thread-groups.ts';

test('skips comments in a perf report, merges unresolved addresses, and sorts by overhead', () => {
  const text = [
    '# Overhead\tCommand\tSymbol',
    '     5.00%\tMainThread  \t[.] 0x00007f0000000010',
    '    10.75%\tV8Worker    \t[.] v8::internal::Sweeper::RawSweep',
    '     7.00%\tMainThread  \t[.] 0x00007f0000000020',
    '     2.00%\tlibuv-worker\t[k] finish_task_switch.isra.0',
    '',
  ].join('\n');
  expect(parsePerfReport(text)).toEqual([
    { group: 'MainThread', symbol: 'compiled JavaScript', percent: 12 },
    { group: 'V8Worker', symbol: 'v8::internal::Sweeper::RawSweep', percent: 10.75 },
    { group: 'libuv-worker', symbol: 'finish_task_switch.isra.0', percent: 2 },
  ]);
});

test.runIf(process.platform === 'linux')(
  'reports named thread groups with nonzero total CPU time for this process',
  () => {
    const groups = readCpuUsByGroup(process.pid);
    expect([...groups.keys()].every((name) => name.length > 0 && !name.includes('('))).toBe(true);
    expect([...groups.values()].reduce((sum, us) => sum + us, 0)).toBeGreaterThan(0);
  },
);
