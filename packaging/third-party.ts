/**
 * Lists the libraries that are bundled in lib/: their license texts, and a CycloneDX software bill of materials for
 * scanners.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

export interface Library {
  readonly name: string;
  readonly version: string;
  /** An SPDX license expression. */
  readonly license: string;
  readonly text: string;
  /** The package URL, for components that are not npm packages. */
  readonly purl?: string;
}

/**
 * Packages that are compiled into the web UI, the manual or the WebAssembly module, which the build only copies. The
 * import rules prevent the UI from using any others.
 */
const compiledIn = ['preact', '@preact/signals', '@preact/signals-core', 'marked', 'minisearch', 'assemblyscript'];

/** The authors of packages that declare a license but include no license file. */
const authors: Readonly<Record<string, string>> = { 'abstract-logging': 'James Sumners' };

/** Native libraries that are vendored in an npm package. */
const nativeParts = [
  {
    name: 'leveldb',
    version: '1.20',
    license: 'BSD-3-Clause',
    file: 'classic-level/deps/leveldb/leveldb-1.20/LICENSE',
  },
  { name: 'snappy', version: '1.1.4', license: 'BSD-3-Clause', file: 'classic-level/deps/snappy/snappy/COPYING' },
];

/** Returns the packages to which the modules belong. Throws if a package's license text is unknown. */
export function collectLibraries(root: string, modules: readonly string[]): readonly Library[] {
  const resolvePackagePath = (name: string): string => join(root, 'node_modules', name);
  const bundled = modules.flatMap((id) => /^[^\0].*\/node_modules\/(?:@[^/]+\/)?[^/]+/.exec(id)?.[0] ?? []);
  const folders = new Set([...bundled, ...compiledIn.map(resolvePackagePath)]);
  const packages = [...folders].map((path): Library => {
    const { name, version, license } = JSON.parse(readFileSync(join(path, 'package.json'), 'utf8')) as Library;
    const file = readdirSync(path).find((entry) => /^(licen[cs]e|copying)/i.test(entry));
    if (file !== undefined) return { name, version, license, text: readFileSync(join(path, file), 'utf8') };
    // Some AWS SDK packages omit the license file that the others include.
    if (name.startsWith('@aws-sdk/') && license === 'Apache-2.0')
      return { name, version, license, text: readFileSync(resolvePackagePath('@aws-sdk/core/LICENSE'), 'utf8') };
    const author = authors[name];
    if (author === undefined || license !== 'MIT')
      throw new Error(`${name} has no license file. Determine its license, and add it to packaging/third-party.ts.`);
    const mit = readFileSync(resolvePackagePath('pino/LICENSE'), 'utf8');
    const text = `Copyright (c) ${author}\n\n${mit.slice(mit.indexOf('Permission is hereby'))}`;
    return { name, version, license, text };
  });
  const natives = nativeParts.map(({ file, ...part }): Library => {
    const purl = `pkg:github/google/${part.name}@${part.version}`;
    return { ...part, purl, text: readFileSync(resolvePackagePath(file), 'utf8') };
  });
  // A package may be installed twice.
  const unique = new Map([...packages, ...natives].map((library) => [`${library.name}@${library.version}`, library]));
  return [...unique.values()].toSorted((a, b) => (a.name < b.name ? -1 : 1));
}

export const formatLicenses = (libraries: readonly Library[]): string =>
  libraries
    .map(({ name, version, license, text }) => `${name} ${version} (${license})\n\n${text.trim()}\n`)
    .join(`\n${'-'.repeat(80)}\n`);

export function createBillOfMaterials(root: string, libraries: readonly Library[]): object {
  const { name, version, license } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as Library;
  const toComponent = (pkg: Omit<Library, 'text'>, type: string): object => ({
    type,
    'bom-ref': `${pkg.name}@${pkg.version}`,
    name: pkg.name,
    version: pkg.version,
    licenses: [/ (OR|AND) /.test(pkg.license) ? { expression: pkg.license } : { license: { id: pkg.license } }],
    purl: pkg.purl ?? `pkg:npm/${pkg.name.replace('@', '%40')}@${pkg.version}`,
  });
  return {
    bomFormat: 'CycloneDX',
    specVersion: '1.6',
    version: 1,
    metadata: { component: toComponent({ name, version, license }, 'application') },
    components: libraries.map((library) => toComponent(library, 'library')),
  };
}
