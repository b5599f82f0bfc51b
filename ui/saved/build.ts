/**
 * Vite plugin that builds the viewer for saved traces. `import page from './saved.tsx?page'` yields the viewer's HTML
 * as a string, with the script and styles inlined. The content security policy allows only that script and those
 * styles, by hash, so span data can never run as code.
 */
import { createHash } from 'node:crypto';
import { build, type InlineConfig, type Plugin } from 'vite';
import { tracePlaceholder } from './saved-trace.ts';

const pageImportSuffix = '?page';
/** Functions in src/otlp/schema.ts. Declaring them pure lets the bundler drop the unused message schemas. */
const schemaBuilders = ['defineMessage', 'scalarField', 'messageField', 'repeatedMessageField'];

/** The classic JSX transform passes children as arguments, which takes fewer bytes than the automatic one. */
const classicJsxOptions = {
  jsx: { runtime: 'classic', pragma: 'jsxElement', pragmaFrag: 'JsxFragment' },
  jsxInject: "import { createElement as jsxElement, Fragment as JsxFragment } from 'preact'",
} as const;

export function createSavedPagePlugin(options: Pick<InlineConfig, 'build'>): Plugin {
  return {
    name: 'saved-page',
    enforce: 'pre',
    async load(id) {
      if (!id.endsWith(pageImportSuffix)) return null;
      return `export default ${JSON.stringify(await buildPage(id.slice(0, -pageImportSuffix.length), options))}`;
    },
  };
}

interface BundleOutput {
  readonly type: string;
  readonly code?: string;
  readonly source?: string;
}

async function buildPage(entryPath: string, options: Pick<InlineConfig, 'build'>): Promise<string> {
  const buildResult = await build({
    ...options,
    configFile: false,
    oxc: classicJsxOptions,
    // A saved file has no URL from which to derive a proxy path.
    define: { 'import.meta.url': '""' },
    logLevel: 'warn',
    build: {
      ...options.build,
      write: false,
      cssCodeSplit: false,
      rolldownOptions: {
        input: entryPath,
        output: { format: 'iife' },
        treeshake: { manualPureFunctions: schemaBuilders },
        optimization: { inlineConst: { mode: 'all', pass: 3 } },
      },
    },
  });
  const [{ output } = { output: [] }] = [buildResult].flat() as readonly { readonly output: readonly BundleOutput[] }[];
  const script = output.find(({ type }) => type === 'chunk')?.code ?? '';
  const style = output.find(({ type }) => type === 'asset')?.source ?? '';
  if (output.length !== 2 || /<\/script|<!--/i.test(script) || /<\/style/i.test(style))
    throw new Error('the saved-trace viewer must build to one script and one style sheet that can be inlined in HTML');
  const toCspHash = (text: string): string => `'sha256-${createHash('sha256').update(text).digest('base64')}'`;
  const policy = [
    "default-src 'none'",
    `script-src ${toCspHash(script)}`,
    `style-src ${toCspHash(style)}`,
    // Allows images embedded in messages.
    'img-src data:',
    "base-uri 'none'",
    "form-action 'none'",
    "require-trusted-types-for 'script'",
    "trusted-types 'none'",
  ].join('; ');
  return `<!doctype html>
<html lang="en">
<head>
<meta charset="utf-8">
<meta http-equiv="content-security-policy" content="${policy}">
<meta name="viewport" content="width=device-width">
<meta name="color-scheme" content="light dark">
<title>Trace · Quorate</title>
<style>${style}</style>
</head>
<body>
<noscript>Enable JavaScript to view this trace. No network connection is needed.</noscript>
<script type="application/json" id="saved">${tracePlaceholder}</script>
<script>${script}</script>
</body>
</html>
`;
}
