import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, it } from 'vitest';
import { gatewaySettings } from '../../src/config/gateway-flags.ts';
import { flagGroups, startSettings } from '../../src/config/node-flags.ts';
import { limits, settableLimits, documentedLimits } from '../../src/common/limits.ts';
import { explainedLimits, generatedPages } from './generated-pages.ts';

const root = join(import.meta.dirname, '../..');

for (const { path, text } of generatedPages()) {
  it(`${path} says what the code says (else: make docs)`, () => {
    expect(readFileSync(join(root, path), 'utf8')).toBe(text);
  });
}

it('every limit is explained', () => {
  const explained = explainedLimits();
  expect([...explained.keys()]).toEqual(Object.keys(limits));
  expect([...explained].filter(([, comment]) => comment === '')).toEqual([]);
});

it('each limit that a node can name in a refusal has a flag or stands in docs/limits.md', () => {
  const known: readonly string[] = [...settableLimits, ...documentedLimits];
  const sources = globSync('src/**/*.ts', { cwd: root }).map((path) => readFileSync(join(root, path), 'utf8'));
  const named = sources.flatMap((source) => [...source.matchAll(/\blimit: '(\w+)'/g)].map(([, name = '']) => name));
  expect(named.length).toBeGreaterThan(5);
  expect(named.filter((name) => !known.includes(name))).toEqual([]);
});

it('a limit is fixed or has a flag', () => {
  const settable: readonly string[] = settableLimits;
  expect(documentedLimits.filter((name) => settable.includes(name))).toEqual([]);
  expect(new Set(documentedLimits).size).toBe(documentedLimits.length);
});

it('each flag of quorate start is in one group', () => {
  expect(Object.values(flagGroups).flat().toSorted()).toEqual(Object.keys(startSettings).toSorted());
});

it('docs/configuration.md names each flag of the gateway', () => {
  const page = generatedPages().find(({ path }) => path === 'docs/configuration.md')?.text;
  const section = page?.split(/^## /m).find((text) => text.startsWith('quorate gateway')) ?? '';
  expect(Object.keys(gatewaySettings).filter((name) => !section.includes(`\`--${name}`))).toEqual([]);
});
