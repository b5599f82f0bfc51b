/**
 * Runs the data-driven tests in scenarios/*.txt. Each block has commands, a `----` line, and the expected output.
 * UPDATE=1 rewrites the expected output. Review every change against what Raft requires, not against what the code
 * does.
 */
import { readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, test } from 'vitest';
import { etcdTestCases } from './etcd-test-cases.ts';
import { Harness } from './harness.ts';

const directory = join(import.meta.dirname, 'scenarios');
const shouldUpdate = process.env['UPDATE'] === '1';

/** Returns the script with the actual output of each block in place of the expected output. */
function runScript(script: string): string {
  const harness = new Harness();
  const blocks = script.trimEnd().split(/\n{2,}/);
  const actual = blocks.map((blockText) => {
    const [commands = ''] = blockText.split(/^----$/m);
    const lines = commands.trimEnd().split('\n');
    if (lines.every((line) => line.startsWith('#'))) return lines.join('\n');
    const printed = lines.filter((line) => !line.startsWith('#')).flatMap((line) => harness.run(line));
    return [...lines, '----', ...(printed.length === 0 ? ['ok'] : printed)].join('\n');
  });
  return `${actual.join('\n\n')}\n`;
}

const files = readdirSync(directory).filter((file) => file.endsWith('.txt'));

describe('raft scenarios', () => {
  test.each(files)('%s', (file) => {
    const path = join(directory, file);
    const script = readFileSync(path, 'utf8');
    const actual = runScript(script);
    if (shouldUpdate) writeFileSync(path, actual);
    else expect(actual).toBe(script);
  });
});

describe('the scenario index', () => {
  const index = readFileSync(join(directory, 'README.md'), 'utf8');
  const listedFiles = [...index.matchAll(/`([\w-]+\.txt)`/g)].map(([, file = '']) => file);
  const rows = index.split('\n').map((line) => line.split('|').map((cell) => cell.trim()));

  test('lists exactly the scenario files', () => {
    expect([...new Set(listedFiles)].toSorted()).toEqual(files.toSorted());
  });

  test('covers 41 etcd test cases', () => {
    expect(new Set(etcdTestCases).size).toBe(41);
  });

  test.each(etcdTestCases)('has one row for %s, with a scenario or a reason for its absence', (testCase) => {
    const matchingRows = rows.filter((cells) => cells[1] === `\`${testCase}\``);
    expect(matchingRows).toHaveLength(1);
    const [, , rule, scenario] = matchingRows[0] ?? [];
    expect(rule).not.toBe('');
    expect(scenario).toMatch(/^(`[\w-]+\.txt`(, )?)+$|^not (yet|here): ./);
  });
});
