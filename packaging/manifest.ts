/**
 * `manifest.ts FOLDER` makes the package.json in an unpacked npm package that of a package: without the scripts and tools of a checkout,
 * of which npm would warn. `manifest.ts FOLDER NODE_VERSION DUCKDB_VERSION` adds both to its bill of materials.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const [folder = '.', nodeVersion, duckDbVersion] = process.argv.slice(2);
const ofCheckout = ['scripts', 'devDependencies', 'overrides', 'private'];

function change(name: string, how: (content: Record<string, unknown>) => object): void {
  const path = join(folder, name);
  const content = JSON.parse(readFileSync(path, 'utf8')) as Record<string, unknown>;
  writeFileSync(path, `${JSON.stringify(how(content), null, 2)}\n`);
}

if (nodeVersion === undefined) {
  change('package.json', (fields) =>
    Object.fromEntries(Object.entries(fields).filter(([name]) => !ofCheckout.includes(name))),
  );
} else {
  const node = {
    type: 'platform',
    'bom-ref': `node@${nodeVersion}`,
    name: 'node',
    version: nodeVersion,
    licenses: [{ license: { id: 'MIT' } }],
    cpe: `cpe:2.3:a:nodejs:node.js:${nodeVersion}:*:*:*:*:*:*:*`,
    purl: `pkg:generic/node@${nodeVersion}`,
  };
  const duckDb = {
    type: 'library',
    'bom-ref': `@duckdb/node-bindings@${duckDbVersion}`,
    name: '@duckdb/node-bindings',
    version: duckDbVersion,
    licenses: [{ license: { id: 'MIT' } }],
    purl: `pkg:npm/%40duckdb/node-bindings@${duckDbVersion}`,
  };
  change('lib/sbom.cdx.json', (bill) => ({ ...bill, components: [...(bill['components'] as object[]), node, duckDb] }));
}
