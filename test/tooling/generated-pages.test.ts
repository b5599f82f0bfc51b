import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { gatewaySettings } from '../../src/config/gateway-flags.ts';
import { flagGroups, startSettings } from '../../src/config/node-flags.ts';
import { limits, settableLimits, documentedLimits } from '../../src/common/limits.ts';
import { readLimitComments, renderGeneratedPages } from './generated-pages.ts';

const root = join(import.meta.dirname, '../..');
const pages = await renderGeneratedPages();
const sources = globSync('src/**/*.ts', { cwd: root }).map((path) => readFileSync(join(root, path), 'utf8'));

for (const { path, text } of pages) {
  it(`${path} is up to date (if not, run make docs)`, () => {
    expect(readFileSync(join(root, path), 'utf8')).toBe(text);
  });
}

it('every limit has a comment', () => {
  const comments = readLimitComments();
  expect([...comments.keys()]).toEqual(Object.keys(limits));
  expect([...comments].filter(([, comment]) => comment === '')).toEqual([]);
});

it('every limit that an error can name has a flag or is listed in docs/limits.md', () => {
  const publicLimits: readonly string[] = [...settableLimits, ...documentedLimits];
  const referenced = sources.flatMap((source) =>
    [...source.matchAll(/\blimit: '(\w+)'/g)].map(([, name = '']) => name),
  );
  expect(referenced.length).toBeGreaterThan(5);
  expect(referenced.filter((name) => !publicLimits.includes(name))).toEqual([]);
});

it('no limit is both fixed and configurable', () => {
  const settable: readonly string[] = settableLimits;
  expect(documentedLimits.filter((name) => settable.includes(name))).toEqual([]);
  expect(new Set(documentedLimits).size).toBe(documentedLimits.length);
});

it('every flag of quorate start is in exactly one group', () => {
  expect(Object.values(flagGroups).flat().toSorted()).toEqual(Object.keys(startSettings).toSorted());
});

it('docs/configuration.md lists every gateway flag', () => {
  const page = pages.find(({ path }) => path === 'docs/configuration.md')?.text;
  const section = page?.split(/^## /m).find((text) => text.startsWith('quorate gateway')) ?? '';
  expect(Object.keys(gatewaySettings).filter((name) => !section.includes(`\`--${name}`))).toEqual([]);
});

it('docs/metrics.md lists every metric in the source, including those of optional features', () => {
  const page = pages.find(({ path }) => path === 'docs/metrics.md')?.text ?? '';
  const names = sources.flatMap((source) => source.match(/(?<=[' ])(?:quorate|traces)_\w+(?='|: \[)/g) ?? []);
  expect(names.length).toBeGreaterThan(100);
  expect(names.filter((name) => !page.includes(`| \`${name}\` |`))).toEqual([]);
});
