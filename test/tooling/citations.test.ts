/**
 * Comments, test titles and docs cite protocol rules, simulator invariants and known Raft bugs by ID. Every cited ID
 * must be defined, and every invariant must be checked somewhere. Every function that docs/architecture.md names must
 * exist.
 */
import { execFileSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { knownBugs } from '../raft/known-bugs.ts';
import { invariants } from '../sim/invariants.ts';
import { type CitedKind, findCitedNames } from './cited-names.ts';

const root = join(import.meta.dirname, '../..');
const read = (file: string): string => readFileSync(join(root, file), 'utf8');

const definedNames: Readonly<Record<CitedKind, readonly string[]>> = {
  rule: [...read('docs/protocol.md').matchAll(/^\*\*((?:[A-JPS]|AL|SP|GW|BK)\d+)\b/gm)].map(([, name = '']) => name),
  invariant: Object.keys(invariants),
  bug: Object.keys(knownBugs),
};

const sources = execFileSync('git', ['ls-files', '*.ts', '*.md', '*.txt', 'cluster', 'bin'], {
  cwd: root,
  encoding: 'utf8',
})
  .split('\n')
  .filter((file) => file !== '' && file !== 'test/tooling/citations.test.ts' && existsSync(join(root, file)))
  .map((file) => ({ file, text: read(file) }));

describe.each(['rule', 'invariant', 'bug'] as const)('%s', (kind) => {
  it('citations use only IDs that are defined', () => {
    const cited = sources.flatMap(({ file, text }) => findCitedNames(kind, text).map((name) => ({ file, name })));
    expect(cited.length).toBeGreaterThan(0);
    expect(cited.filter(({ name }) => !definedNames[kind].includes(name))).toEqual([]);
  });
});

it('names are unique across rules, invariants and bugs', () => {
  const all = Object.values(definedNames).flat();
  expect(all.filter((name, index) => all.indexOf(name) !== index)).toEqual([]);
});

it('every invariant is cited by a simulator check or a test', () => {
  const tables = ['test/sim/invariants.ts', 'test/sim/plants.ts'];
  const citedInvariants = sources
    .filter(({ file }) => file.startsWith('test/') && !tables.includes(file))
    .flatMap(({ file, text }) => [
      ...findCitedNames('invariant', text),
      // Matches a message such as `N1: n2 acknowledged locally, ...`, or a bare name passed as an argument.
      ...(file.startsWith('test/sim/') && !file.endsWith('.test.ts')
        ? [...text.matchAll(/['`]([A-Z]\d+)(?:: |')/g)].map(([, name = '']) => name)
        : []),
    ]);
  expect(definedNames.invariant.filter((name) => !citedInvariants.includes(name))).toEqual([]);
});

it('no citation refers to a document outside the repository', () => {
  const externalCitation = /\b(?:protocol [A-I]\d|design \d|measurements [a-z]\b|field-notes \d|field notes \d)/;
  expect(sources.filter(({ text }) => externalCitation.test(text)).map(({ file }) => file)).toEqual([]);
});

it('docs/architecture.md names only files and functions that exist', () => {
  const steps = [...read('docs/architecture.md').matchAll(/`(src\/[\w/.-]+)`: ((?:`#?\w+`(?:, )?)+)/g)];
  expect(steps.length).toBeGreaterThan(20);
  const missing = steps.flatMap(([, file = '', functions = '']) =>
    [...functions.matchAll(/`#?(\w+)`/g)]
      .map(([, name = '']) => name)
      .filter(
        (name) =>
          !existsSync(join(root, file)) ||
          !new RegExp(String.raw`\b${name}[(<]|export const ${name}:`).test(read(file)),
      )
      .map((name) => `${file}: ${name}`),
  );
  expect(missing).toEqual([]);
});
