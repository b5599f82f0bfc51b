/** All style sheets of views get onto one page, one after the other, and stay there. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';

const folder = join(import.meta.dirname, '../../ui');

/** The classes with which selectors begin. Paper has no other views. */
function classesOf(file: string): string[] {
  const [screen = ''] = readFileSync(join(folder, file), 'utf8').split('@media print');
  const selectors = Array.from(screen.matchAll(/([^{}]+)\{/g), ([, text = '']) => text.split(',')).flat();
  return selectors.flatMap((selector) => /^\s*\.([\w-]+)(?![\w.-])/.exec(selector)?.[1] ?? []);
}

test('no view changes how the waterfall of a trace looks', () => {
  const its = new Set(globSync('trace/**/*.css', { cwd: folder }).flatMap(classesOf));
  expect(its.size).toBeGreaterThan(20);
  const others = globSync('{views,shared,charts}/**/*.css', { cwd: folder });
  const clashes = others.flatMap((file) =>
    classesOf(file).flatMap((name) => (its.has(name) ? [`${file}: .${name}`] : [])),
  );
  expect(clashes).toEqual([]);
});

test('no screen is too small for a menu: what is in it has no key', () => {
  const sheets = globSync('{*,{shared,charts,shell,search-box,trace,views}/**/*}.css', { cwd: folder });
  const hidden = sheets.flatMap((file) =>
    Array.from(readFileSync(join(folder, file), 'utf8').matchAll(/([^{}]+)\{[^{}]*display: none/g), ([, text = '']) =>
      text.trim(),
    ),
  );
  expect(hidden.length).toBeGreaterThan(10);
  expect(hidden.filter((selector) => /\.menu|summary/.test(selector))).toEqual([]);
});
