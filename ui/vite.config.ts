/** Builds the web UI into ui/dist, which every node serves under /ui/. */
import { defineConfig, type UserConfig } from 'vite';
import { createSavedPagePlugin } from './saved/build.ts';

export const compileOptions = {
  oxc: { jsx: { runtime: 'automatic', importSource: 'preact' } },
  // The first browser versions that support light-dark() and module workers. Older ones are unsupported.
  build: { target: ['chrome123', 'firefox120', 'safari17.5'] },
} satisfies UserConfig;

export default defineConfig(({ command }) => ({
  ...compileOptions,
  // Relative, because a proxy may serve the UI under a path prefix.
  base: command === 'build' ? './' : '/ui/',
  plugins: [createSavedPagePlugin({ build: compileOptions.build })],
  build: {
    ...compileOptions.build,
    // The content security policy (src/api/ui/security-policy.ts) forbids `data:` fonts and styles.
    assetsInlineLimit: 0,
    modulePreload: { polyfill: false },
    reportCompressedSize: true,
    // By default, the modules that the first page shares with lazily loaded views become a dozen tiny files.
    rolldownOptions: { output: { codeSplitting: { groups: [{ name: 'app', tags: ['$initial'] }] } } },
  },
  // Vite keeps tree-shaking annotations in a worker, although nothing bundles it again.
  worker: { format: 'es', rolldownOptions: { output: { minify: true, comments: { annotation: false } } } },
  // `npx vite ui` serves this directory, and proxies the API and the manual to a running node.
  server: { proxy: { '^/(api|ui/docs)': process.env['QUORATE_URL'] ?? 'http://127.0.0.1:4318' } },
}));
