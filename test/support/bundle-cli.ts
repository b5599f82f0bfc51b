/**
 * Global setup of the `unit` project: bundles the `quorate` command into a temporary directory. The CLI tests start the
 * command over a hundred times, and without a bundle, about half of each start is spent loading modules. The tests in
 * test/stories and the deep tier run the unbundled sources.
 */
import { cpSync, mkdirSync, mkdtempSync, readFileSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { pathToFileURL } from 'node:url';
import { type Plugin, rolldown } from 'rolldown';
import type { TestProject } from 'vitest/node';

declare module 'vitest' {
  interface ProvidedContext {
    /** The path of the bundled command. */
    bundledCli?: string;
  }
}

const root = join(import.meta.dirname, '../..');

/** Keeps `import.meta` pointing at the source file, so that the bundle finds workers and assets in the checkout. */
const sourceLocationsPlugin: Plugin = {
  name: 'source-locations',
  transform: {
    filter: { code: 'import.meta.' },
    handler: (code, id) =>
      code
        .replaceAll('import.meta.url', JSON.stringify(pathToFileURL(id).href))
        .replaceAll('import.meta.dirname', JSON.stringify(dirname(id))),
  },
};

/**
 * The name of the timeout constant to extend in each source file. These constants limit the wait for a node or for
 * optional output, and a busy machine would exceed them.
 */
const timeoutConstants: Readonly<Record<string, string>> = {
  [join(root, 'src/cli/commands/trace/trace-search.ts')]: 'histogramTimeoutMs',
  [join(root, 'src/cli/client/fetch-json.ts')]: 'clientTimeoutMs',
  [join(root, 'src/cli/commands/trace/trace-get.ts')]: 'baselineTimeoutMs',
};

const extendedTimeoutsPlugin: Plugin = {
  name: 'extended-timeouts',
  transform: {
    filter: { id: Object.keys(timeoutConstants) },
    handler(code, id) {
      const declaration = `const ${timeoutConstants[id]} = `;
      if (!code.includes(declaration)) throw new Error(`${id} does not declare ${timeoutConstants[id]}`);
      return code.replace(declaration, `${declaration}20 * `);
    },
  },
};

async function writeBundle(directory: string): Promise<void> {
  const bundle = await rolldown({
    cwd: root,
    input: { quorate: 'src/cli/quorate.ts' },
    platform: 'node',
    plugins: [sourceLocationsPlugin, extendedTimeoutsPlugin],
    // These libraries load native code or worker scripts from their own directories.
    external: ['level', 'classic-level', 'msgpackr', 'pino', 'pino-pretty', 'ws'],
    logLevel: 'warn',
  });
  await bundle.write({ dir: join(directory, 'lib'), format: 'esm' });
  await bundle.close();
}

export async function setup(project: TestProject): Promise<() => void> {
  // The directory has the layout of an installed package, which bin/quorate recognizes.
  const directory = mkdtempSync(join(tmpdir(), 'quorate-cli-'));
  for (const folder of ['bin', 'lib']) mkdirSync(join(directory, folder));
  cpSync(join(root, 'package.json'), join(directory, 'package.json'));
  // The compile cache is keyed by path, so a shared cache would grow with every run.
  const launcher = readFileSync(join(root, 'bin/quorate'), 'utf8').replace(
    '\n',
    `\nexport NODE_COMPILE_CACHE='${join(directory, 'cache')}'\n`,
  );
  writeFileSync(join(directory, 'bin/quorate'), launcher, { mode: 0o755 });
  symlinkSync(join(root, 'node_modules'), join(directory, 'node_modules'));
  symlinkSync(process.execPath, join(directory, 'lib/node'));
  await writeBundle(directory);
  project.onTestsRerun(() => writeBundle(directory));
  project.provide('bundledCli', join(directory, 'bin/quorate'));
  return () => rmSync(directory, { recursive: true, force: true });
}
