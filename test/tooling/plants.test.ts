/**
 * Checks that every planted bug (test/support/plant.ts) still applies: its search string must occur exactly once. The
 * tests that run the bugs would detect this too, but minutes later and one at a time.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { runInNewContext } from 'node:vm';
import { describe, expect, it } from 'vitest';
import { plantedDecoderBugs } from '../fuzz/plants.ts';
import { plantedBugs } from '../sim/plants.ts';
import type { Plant } from '../support/plant.ts';

const root = join(import.meta.dirname, '../..');
const read = (file: string): string => readFileSync(join(root, file), 'utf8');

const sources = readdirSync(join(root, 'test'), { recursive: true, encoding: 'utf8' })
  .filter((file) => file.endsWith('.ts') && file !== join('tooling', 'plants.test.ts'))
  .map((file) => join('test', file));

const literal = /'(?:[^'\\]|\\.)*'|"(?:[^"\\]|\\.)*"|`(?:[^`\\]|\\.)*`/;
const plantPattern = new RegExp(String.raw`\bfile:\s*(${literal.source}|\w+),\s*find:\s*(${literal.source})`, 'g');

/** Extracts the plants that a source file defines. Their `file` may be a constant declared in the same source file. */
function extractPlants(source: string): Pick<Plant, 'file' | 'find'>[] {
  const resolveConstant = (name: string): string =>
    new RegExp(String.raw`const ${name} = (${literal.source});`).exec(source)?.[1] ??
    `'${name}, which is not a constant'`;
  return [...source.matchAll(plantPattern)].map(([, file = '', find = '']) => ({
    file: String(runInNewContext(/^\w+$/.test(file) ? resolveConstant(file) : file)),
    find: String(runInNewContext(find)),
  }));
}

const plants = sources.flatMap((source) => extractPlants(read(source)).map((plant) => ({ source, ...plant })));

describe('the search string of a planted bug occurs exactly once', () => {
  it.each(plants)('$source: $find', ({ file, find }) => {
    expect(read(file).split(find)).toHaveLength(2);
  });
});

it('the source scan finds every plant', () => {
  const expectedCounts = sources.map((source) => ({
    source,
    plants: read(source).match(/(?<!readonly )\breplace:/g)?.length ?? 0,
  }));
  expect(sources.map((source) => ({ source, plants: extractPlants(read(source)).length }))).toEqual(expectedCounts);
  const exportedPlants = [...plantedBugs, ...plantedDecoderBugs].map(({ file, find }) => `${file}: ${find}`);
  expect(plants.map(({ file, find }) => `${file}: ${find}`)).toEqual(expect.arrayContaining(exportedPlants));
});

it('the replacement of a planted bug uses only private members that exist', () => {
  const missingMembers = [...plantedBugs, ...plantedDecoderBugs].flatMap(({ file, replace }) => {
    const members = new Set(read(file).match(/#\w+/g));
    const usedMembers = replace.match(/(?<=\.)#\w+/g) ?? [];
    return usedMembers.filter((member) => !members.has(member)).map((member) => `${file}: ${member}`);
  });
  expect(missingMembers).toEqual([]);
});
