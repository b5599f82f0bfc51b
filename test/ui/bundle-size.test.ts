/** Enforces size budgets for the initial page, and for what each lazily loaded view or worker adds. */
import { globSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { expect, test } from 'vitest';

const distDirectory = join(import.meta.dirname, '../../ui/dist');
const maxInitialBytes = 60_000;
const maxLazyBytes = 25_000;
/** The budget for the complete viewer that a saved trace embeds. It is loaded only when a trace is saved. */
const maxSavedViewerBytes = 51_500;
const maxTraceWorkerBytes = 25_600;

function getMaxBytes(files: readonly string[]): number {
  if (files.some((file) => file.includes('/save-'))) return maxSavedViewerBytes;
  return files.some((file) => file.includes('/worker-')) ? maxTraceWorkerBytes : maxLazyBytes;
}

const readAsset = (file: string): string => readFileSync(join(distDirectory, file), 'utf8');
const sumGzippedBytes = (files: readonly string[]): number =>
  files.reduce((sum, file) => sum + gzipSync(readAsset(file)).length, 0);

test('keeps the gzipped bundles within their budgets', () => {
  const html = readAsset('index.html');
  const files = globSync('assets/*', { cwd: distDirectory });
  const initial = files.filter((file) => html.includes(file));
  expect(initial.length).toBeGreaterThan(1);
  expect(sumGzippedBytes(['index.html', ...initial])).toBeLessThan(maxInitialBytes);

  // Vite emits one list of all dependency files, and each view refers to its files by index.
  const main = initial.map(readAsset).find((text) => text.includes('__vite__mapDeps')) ?? '';
  const listed = Array.from(main.matchAll(/"\.\/([^"/]+\.(?:js|css))"/g), ([, file]) => `assets/${file}`);
  const views = Array.from(main.matchAll(/__vite__mapDeps\(\[([\d,]+)\]\)/g), ([, indexes = '']) =>
    indexes.split(',').map((index) => listed[Number(index)] ?? ''),
  );
  expect(views.length).toBeGreaterThan(4);
  const others = files.filter((file) => !initial.includes(file) && !listed.includes(file)).map((file) => [file]);
  const tooLarge = [...views, ...others]
    .map((needed) => needed.filter((file) => !initial.includes(file)))
    .map((added) => ({ added, bytes: sumGzippedBytes(added) }))
    .filter(({ added, bytes }) => bytes > getMaxBytes(added));
  expect(tooLarge).toEqual([]);
});

// The type check must allow these methods, because it covers the server's modules whose types the UI imports.
test.each(['.getOrInsert', '.toHex('])('bundles no call of %s, which older browsers lack', (call) => {
  const scripts = globSync('assets/*.js', { cwd: distDirectory });
  expect(scripts.length).toBeGreaterThan(4);
  expect(scripts.filter((file) => readAsset(file).includes(call))).toEqual([]);
});
