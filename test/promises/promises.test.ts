/**
 * Command lines, configuration files, clients and dashboards that follow the manual of the last release must keep
 * working (docs/upgrade.md). The text files in this directory are generated from the code, and list the interface of that
 * release and everything added since. `UPDATE=1` adds new entries, and never removes one. Delete a line by hand if no
 * release documented it, or if users gain from its removal and CHANGELOG.md gives the upgrade step.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';
import { listCommandLineContract } from './command-lines.ts';
import { listFileContract } from './files.ts';
import { listHttpContract } from './http-api.ts';

const shouldUpdate = process.env['UPDATE'] === '1';

/**
 * Whether `lines` covers `line`. A field recorded as null may have any type, and a list of strings may be empty in this
 * run.
 */
function covers(lines: ReadonlySet<string>, line: string): boolean {
  if (lines.has(line) || lines.has(line.replace(/\[\]: string$/, '[]: nothing'))) return true;
  const [, field] = /^(.*): null$/.exec(line) ?? [];
  return (
    field !== undefined &&
    [...lines].some((candidate) => candidate.startsWith(field) && /[:.[]/.test(candidate.charAt(field.length)))
  );
}

test.each([
  ['command-lines', listCommandLineContract],
  ['files', listFileContract],
  ['http-api', listHttpContract],
] as const)('the interface matches %s.txt', async (name, listContract) => {
  const file = join(import.meta.dirname, `${name}.txt`);
  const recorded = new Set(readFileSync(file, 'utf8').trimEnd().split('\n'));
  const listMissing = (lines: ReadonlySet<string>): string[] => [...recorded].filter((line) => !covers(lines, line));
  let rounds = 0;
  const isComplete = (lines: ReadonlySet<string>): boolean => {
    rounds += 1;
    return listMissing(lines).length === 0 && (!shouldUpdate || rounds > 5);
  };
  const actual = new Set(await listContract(isComplete));
  // If a field was recorded as null, its actual type depends on what happens in the cluster.
  const wasNull = (line: string): boolean => recorded.has(line.replace(/: \w+$/, ': null'));
  const added = [...actual].filter(
    (line) => !line.endsWith('[]: nothing') && !covers(recorded, line) && !wasNull(line),
  );
  if (shouldUpdate) writeFileSync(file, `${[...recorded, ...added].toSorted().join('\n')}\n`);
  expect(
    listMissing(actual),
    `these parts of the public interface were removed or changed: restore them. If the last release did not document one, or CHANGELOG.md gives its upgrade step, delete its line from test/promises/${name}.txt`,
  ).toEqual([]);
  expect(shouldUpdate ? [] : added, 'new entries: record them with `UPDATE=1 npx vitest run test/promises`').toEqual(
    [],
  );
});
