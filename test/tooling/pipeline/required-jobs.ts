/** The jobs that every CI run includes. The table in docs/guarantees.md determines most of them. */
import { readFileSync } from 'node:fs';
import { listImports } from '../deep-files.ts';
import { listTestFiles } from '../test-files.ts';
import { listJobs, type Job } from './jobs.ts';

const otherRequiredFiles = [
  'test/interop/linearizability.test.ts',
  'test/system/release-data.test.ts',
  'test/system/release-cases.test.ts',
  'test/system/release-clients.test.ts',
  'test/system/rolling-upgrade.test.ts',
  'test/system/backup-upgrade.test.ts',
  'test/system/level-17-upgrade.test.ts',
  'test/sim/plant-rotation.test.ts',
];

/** Returns the first test file of each guarantee. Throws if the table is missing, or a row cites no file. */
function parseGuaranteeTests(page: string): string[] {
  const rows = /^\| Guarantee +\|.*\n.*\n((?:\|.*\n)+)/m.exec(page)?.[1]?.trimEnd().split('\n');
  if (rows === undefined) throw new Error('docs/guarantees.md has no table of guarantees');
  return rows.map((row) => {
    const file = /`(test\/[^`]+\.test\.ts)`/.exec(row.split('|').at(-2) ?? '')?.[1];
    if (file === undefined) throw new Error(`a guarantee cites no test file: ${row}`);
    return file;
  });
}

/** Lists the required jobs in execution order. Throws if no job runs the test of a guarantee. */
export function listRequiredJobs(guaranteesPage = readFileSync('docs/guarantees.md', 'utf8')): Job[] {
  const jobs = listJobs();
  const testJobFiles = listTestFiles();
  const files = [...parseGuaranteeTests(guaranteesPage), ...otherRequiredFiles].filter(
    (file) => !testJobFiles.includes(file),
  );
  return [
    ...jobs.filter(({ stage }) => stage === 'test' || stage === 'browser'),
    ...Array.from(new Set(files), (file): Job => {
      const job = jobs.find(({ id }) => id === file);
      if (job === undefined) throw new Error(`${file} is required, but is not a unit, deep or interop test`);
      return listImports(file).includes('test/support/reduced-size.ts') ? { ...job, isReduced: true } : job;
    }),
  ];
}
