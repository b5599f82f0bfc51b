import { mkdirSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it } from 'vitest';
import { createTestDirectory } from '../support/fixtures.ts';
import { findDependents, selectAffectedFiles } from './affected-files.ts';

const sources = {
  'src/shop/price.ts': '',
  'src/shop/cart.ts': "import { price } from './price.ts';",
  'src/shop/job.ts': '',
  'src/server.ts': "import { cart } from './shop/cart.ts'; new Worker(new URL('shop/job.ts', import.meta.url));",
  'test/shop/cart.test.ts': "import { cart } from '../../src/shop/cart.ts';",
  'test/shop/types.test.ts': "import type { Price } from '../../src/shop/price.ts';",
  'test/web/direct.test.ts': "import { price } from '../../src/shop/price.ts';",
  'test/web/server.test.ts': "import { server } from '../../src/server.ts';",
};
const testFiles = Object.keys(sources).filter((file) => file.startsWith('test/'));

it.each([
  { changed: 'src/shop/price.ts', selected: ['shop/cart', 'web/direct'], omitted: ['web/server'] },
  { changed: 'src/shop/job.ts', selected: [], omitted: ['web/server'] },
  { changed: 'test/web/server.test.ts', selected: ['web/server'], omitted: [] },
  {
    changed: 'package-lock.json',
    selected: [],
    omitted: ['shop/cart', 'shop/types', 'web/direct', 'web/server'],
  },
  { changed: 'LICENSE', selected: [], omitted: [] },
])('a change to $changed runs $selected, and omits $omitted', ({ changed, selected, omitted }) => {
  const root = createTestDirectory('affected-files');
  for (const [file, source] of Object.entries(sources)) {
    mkdirSync(join(root, dirname(file)), { recursive: true });
    writeFileSync(join(root, file), source);
  }
  const toPath = (name: string): string => `test/${name}.test.ts`;
  expect(selectAffectedFiles(testFiles, [changed], findDependents(root, Object.keys(sources)))).toEqual({
    selected: selected.map(toPath),
    omitted: omitted.map(toPath),
  });
});
