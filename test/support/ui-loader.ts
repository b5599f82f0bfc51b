/**
 * Module hooks that let Node.js import the web UI without Vite: JSX is compiled, and style sheets are empty.
 *
 * The UI keeps its state in module-level signals, so every test file gets its own instances of the UI's modules. Vitest
 * imports each test file with a unique query string, and the resolve hook appends it to the URL of every UI module.
 */
import { readFileSync } from 'node:fs';
import { registerHooks } from 'node:module';
import { fileURLToPath } from 'node:url';
import { transformSync } from 'rolldown/utils';

const uiFolders = ['../../ui/', '../ui/'].map((path) => new URL(path, import.meta.url).href);
const isUiModule = (url: string): boolean => uiFolders.some((folder) => url.startsWith(folder));
const compiledByPath = new Map<string, string>();

function compileJsx(path: string): string {
  const cached = compiledByPath.get(path);
  if (cached !== undefined) return cached;
  const { code, errors } = transformSync(path, readFileSync(path, 'utf8'), { jsx: { importSource: 'preact' } });
  if (errors.length > 0) throw new AggregateError(errors, `cannot compile ${path}`);
  compiledByPath.set(path, code);
  return code;
}

registerHooks({
  resolve(specifier, context, nextResolve) {
    const resolved = nextResolve(specifier, context);
    if (!isUiModule(resolved.url) || resolved.url.includes('?') || context.parentURL === undefined) return resolved;
    return { ...resolved, url: resolved.url + new URL(context.parentURL).search };
  },
  load(url, context, nextLoad) {
    const path = isUiModule(url) ? fileURLToPath(url) : '';
    if (path.endsWith('.css')) return { format: 'module', source: '', shortCircuit: true };
    if (path.endsWith('.tsx')) return { format: 'module', source: compileJsx(path), shortCircuit: true };
    return nextLoad(url, context);
  },
});
