/** Every known bug of other Raft implementations is either covered by a test or documented as impossible here. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { impossibleBugs, knownBugs } from '../raft/known-bugs.ts';
import { plantedBugs } from '../sim/plants.ts';
import { findCitedNames } from './cited-names.ts';

const testRoot = join(import.meta.dirname, '..');
const read = (file: string): string => readFileSync(join(testRoot, file), 'utf8');
const files = readdirSync(testRoot, { recursive: true, encoding: 'utf8' });

/** Removes comment lines, so that only citations in test titles count. */
const stripComments = (text: string): string => text.replaceAll(/^\s*(?:\/?\*|\/\/).*$/gm, '');

it('every known bug is cited by a test title, a scenario or a planted bug, or is listed as impossible', () => {
  const cited = [
    ...files.filter((file) => file.endsWith('.test.ts')).map((file) => stripComments(read(file))),
    ...files.filter((file) => /^raft\/scenarios\/.*\.txt$/.test(file)).map((file) => read(file)),
    ...plantedBugs.map(({ from }) => from),
  ].flatMap((text) => findCitedNames('bug', text));
  expect(cited.length).toBeGreaterThan(0);
  const uncited = Object.keys(knownBugs).filter((bug) => !cited.includes(bug) && !(bug in impossibleBugs));
  expect(uncited).toEqual([]);
});
