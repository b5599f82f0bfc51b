/** The style sheets of all views accumulate on one page and are never unloaded, so they must not interfere. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { expect, test } from 'vitest';

const uiDirectory = join(import.meta.dirname, '../../ui');

/** Returns the leading class of each selector. Print rules are ignored, because only one view is printed. */
function readLeadingClasses(file: string): string[] {
  const [screen = ''] = readFileSync(join(uiDirectory, file), 'utf8').split('@media print');
  const selectors = Array.from(screen.matchAll(/([^{}]+)\{/g), ([, text = '']) => text.split(',')).flat();
  return selectors.flatMap((selector) => /^\s*\.([\w-]+)(?![\w.-])/.exec(selector)?.[1] ?? []);
}

test("does not reuse the trace viewer's class names in other style sheets", () => {
  const traceClasses = new Set(globSync('trace/**/*.css', { cwd: uiDirectory }).flatMap(readLeadingClasses));
  expect(traceClasses.size).toBeGreaterThan(20);
  const others = globSync('{views,shared,charts}/**/*.css', { cwd: uiDirectory });
  const clashes = others.flatMap((file) =>
    readLeadingClasses(file).flatMap((name) => (traceClasses.has(name) ? [`${file}: .${name}`] : [])),
  );
  expect(clashes).toEqual([]);
});

test('never hides a menu on small screens, because its items have no keyboard shortcuts', () => {
  const sheets = globSync('{*,{shared,charts,shell,search-box,trace,views}/**/*}.css', { cwd: uiDirectory });
  const hidden = sheets.flatMap((file) =>
    Array.from(
      readFileSync(join(uiDirectory, file), 'utf8').matchAll(/([^{}]+)\{[^{}]*display: none/g),
      ([, text = '']) => text.trim(),
    ),
  );
  expect(hidden.length).toBeGreaterThan(10);
  expect(hidden.filter((selector) => /\.menu|summary/.test(selector))).toEqual([]);
});
