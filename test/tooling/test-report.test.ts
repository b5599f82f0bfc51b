import { expect, it } from 'vitest';
import { parseReport, type ParsedReport } from './test-report.ts';

const file = (status: string, ...tests: string[]): object => ({
  name: 'a.test.ts',
  status,
  assertionResults: tests.map((test) => ({ status: test })),
});
const parse = (...testResults: object[]): ParsedReport => parseReport(JSON.stringify({ testResults }));
const failWith = (message: string): object => ({
  ...file('failed'),
  assertionResults: [{ status: 'failed', fullName: 'three nodes', failureMessages: [message] }],
});

it('counts passed and failed tests across files', () => {
  const { passed, failures } = parse(file('passed', 'passed', 'passed', 'skipped'), file('failed', 'failed', 'passed'));
  expect([passed, failures.length]).toEqual([3, 1]);
});

it('counts a file that cannot be loaded as one failure', () => {
  expect(parse({ ...file('failed'), message: 'no such module' }).failures).toEqual(['a.test.ts: no such module']);
});

it('counts a hook that fails after its tests as one failure', () => {
  const { passed, failures } = parse(file('failed', 'passed', 'passed'));
  expect([passed, failures.length]).toEqual([2, 1]);
});

it('counts no tests from a file whose worker exited', () => {
  const crashed = { ...file('passed', 'passed', 'pending'), name: 'crashed.test.ts' };
  expect(parse(file('passed', 'passed'), crashed)).toMatchObject({ passed: 1, lost: ['crashed.test.ts'] });
});

it('reports the name, the first line of the error and the location of a failure', () => {
  expect(parse(failWith('gone\n  at a.ts:1:2\n  at test/a.test.ts:7:2')).failures).toEqual([
    'three nodes: gone (a.test.ts:7)',
  ]);
});

it('includes the last output of a process that exited', () => {
  const output = Array.from({ length: 9 }, (_, line) => `line ${line}`).join('\n');
  expect(parse(failWith(`Error: n3 exited:\n${output}\n    at a.test.ts:7:2`)).failures).toEqual([
    'three nodes: Error: n3 exited:\n  line 4\n  line 5\n  line 6\n  line 7\n  line 8 (a.test.ts:7)',
  ]);
});
