/** Finds the test files of the deep tier. */
import { existsSync, globSync, readFileSync } from 'node:fs';
import { dirname, join } from 'node:path';

const root = join(import.meta.dirname, '../..');

/** Returns all tests in test/system, and every test that imports test/support/depth.ts. */
export function deepFiles(): readonly string[] {
  return globSync('test/**/*.test.ts', { cwd: root })
    .filter((file) => file.startsWith('test/system/') || listImports(file).includes('test/support/depth.ts'))
    .toSorted();
}

/** Returns the project files that `file` imports directly. All paths are relative to the repository root. */
export function listImports(file: string): readonly string[] {
  const path = join(root, file);
  const text = existsSync(path) ? readFileSync(path, 'utf8') : '';
  return Array.from(text.matchAll(/ from '(\.[^']+)'/g), ([, imported = '']) => join(dirname(file), imported));
}
