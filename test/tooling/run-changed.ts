/**
 * `make test-changed`: runs the static checks and the tests that the uncommitted changes affect.
 *
 * --base COMMIT  also counts the commits since COMMIT as changes
 * --full         runs every affected file, instead of the closest ones
 */
import { spawnSync } from 'node:child_process';
import { existsSync } from 'node:fs';
import { parseArgs } from 'node:util';
import { findDependents, selectAffectedFiles } from './affected-files.ts';
import { listWorkTreeChanges, listWorkTreeFiles } from './pipeline/git-tree.ts';
import { listJobs } from './pipeline/jobs.ts';
import { hasChangedInput } from './pipeline/relevance.ts';
import { listTestFiles } from './test-files.ts';

/** A change to one of these can alter the lint or format result of any file. */
const checkInputs =
  /^(package-lock\.json|oxlint\.config\.ts|\.oxfmtrc\.json|test\/tooling\/(lint-rules|layering)\.ts)$/;

const { values } = parseArgs({ options: { base: { type: 'string', default: 'HEAD' }, full: { type: 'boolean' } } });

/** Exits if the command fails. */
function run(command: string, args: readonly string[]): void {
  const { status } = spawnSync(command, args, { stdio: 'inherit' });
  if (status !== 0) process.exit(status ?? 1);
}

const changedFiles = listWorkTreeChanges('.', values.base);
if (changedFiles.length === 0) {
  console.log(`nothing has changed since ${values.base}; use BASE=commit to test earlier commits`);
  process.exit(0);
}

const dependents = findDependents('.', [...new Set([...listWorkTreeFiles('.'), ...changedFiles])]);
const { selected, omitted } = selectAffectedFiles(listTestFiles(), changedFiles, dependents);
const files = values.full === true ? [...selected, ...omitted] : selected;
console.log(`changed files: ${changedFiles.length}, affected test files: ${selected.length + omitted.length}`);
if (values.full !== true && omitted.length > 0) {
  const groups = Map.groupBy(omitted, (file) => file.split('/')[1]);
  console.log(
    `omitting ${omitted.length} files that may depend on the changes indirectly; FULL=1 includes them: ` +
      Array.from(groups, ([directory, group]) => `${directory} ${group.length}`).join(', '),
  );
}
const slowJobs = listJobs().filter((job) => job.stage !== 'test' && hasChangedInput(job, changedFiles));
if (slowJobs.length > 0) console.log(`not running these slower jobs: ${slowJobs.map(({ id }) => id).join(', ')}`);

const checkedFiles = changedFiles.some((path) => checkInputs.test(path)) ? [] : changedFiles.filter(existsSync);
run('make', ['--no-print-directory', 'check', `CHECKED_FILES=${checkedFiles.join(' ')}`]);
if (files.length > 0)
  run(process.execPath, [
    'test/tooling/run-tests.ts',
    'unit',
    'sim',
    'stories',
    ...files.map((file) => `--only=${file}`),
  ]);
