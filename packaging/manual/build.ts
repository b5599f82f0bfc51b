/** Builds the manual into ui/manual/dist, which every node serves under /ui/docs/ and every package contains. */
import { mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { build } from 'vite';
import { compileOptions } from '../../ui/vite.config.ts';
import { renderSite } from './render-site.ts';

const root = join(import.meta.dirname, '../..');
const siteDirectory = join(root, 'ui/manual/dist');

const { files } = renderSite(root);
rmSync(siteDirectory, { recursive: true, force: true });
await build({
  configFile: false,
  root: join(root, 'ui/manual'),
  logLevel: 'warn',
  build: {
    ...compileOptions.build,
    outDir: join(siteDirectory, 'assets'),
    lib: { entry: 'main.ts', formats: ['iife'], name: 'manual', fileName: () => 'manual.js', cssFileName: 'manual' },
  },
});
for (const [path, content] of files) {
  mkdirSync(dirname(join(siteDirectory, path)), { recursive: true });
  writeFileSync(join(siteDirectory, path), content);
}
