import { expect, it } from 'vitest';
import { getJobName } from './jobs.ts';
import { listRequiredJobs } from './required-jobs.ts';

const toPage = (tests: string): string => `| Guarantee | Test |\n| --- | --- |\n| It holds. | ${tests} |\n`;
const listNames = (page?: string): string[] => listRequiredJobs(page).map(getJobName);

it('requires the tests of the manual, Porcupine, a rolling upgrade and planted bugs', () => {
  expect(listNames()).toEqual(
    expect.arrayContaining([
      'test',
      'browser',
      'test/system/kernel-sync.test.ts',
      'test/system/modes.test.ts',
      'test/interop/linearizability.test.ts',
      'test/system/rolling-upgrade.test.ts',
      'test/system/release-data.test.ts',
      'test/sim/plant-rotation.test.ts',
    ]),
  );
});

it('requires only the first test of a guarantee', () => {
  const names = listNames(toPage('`test/system/tls.test.ts`, `test/system/auth.test.ts`'));
  expect(names).toContain('test/system/tls.test.ts');
  expect(names).not.toContain('test/system/auth.test.ts');
});

it('adds no job for a test that `make test` runs', () => {
  expect(listNames(toPage('`test/service/packing.test.ts`'))).not.toContain('test/service/packing.test.ts');
});

it.each([
  ['no table', '# Guarantees\n', 'no table'],
  ['a row without a test file', toPage('`make sim`'), 'cites no test'],
  ['a test that does not exist', toPage('`test/system/missing.test.ts`'), 'missing.test.ts'],
])('rejects a page with %s', (_, page, message) => {
  expect(() => listRequiredJobs(page)).toThrow(message);
});
