/**
 * `manifest.ts FOLDER` removes the development fields, which npm would warn about, from the package.json of an unpacked
 * npm package. `manifest.ts FOLDER NODE_VERSION DUCKDB_VERSION` adds Node.js and DuckDB to its software bill of
 * materials.
 */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';

const [folder = '.', nodeVersion, duckDbVersion] = process.argv.slice(2);
const developmentFields = ['scripts', 'devDependencies', 'overrides', 'private'];

function editJsonFile(name: string, transform: (content: Record<string, unknown>) => object): void {
  const path = join(folder, name);
  const content = JSON.parse(readFileSync(path, 'utf8')) as Record<string, unknown>;
  writeFileSync(path, `${JSON.stringify(transform(content), null, 2)}\n`);
}

if (nodeVersion === undefined) {
  editJsonFile('package.json', (fields) =>
    Object.fromEntries(Object.entries(fields).filter(([name]) => !developmentFields.includes(name))),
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
  editJsonFile('lib/sbom.cdx.json', (sbom) => ({
    ...sbom,
    components: [...(sbom['components'] as object[]), node, duckDb],
  }));
}
