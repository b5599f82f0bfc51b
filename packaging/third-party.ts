/** The libraries inside lib/: their licences for people, and a bill of materials (CycloneDX) for scanners. */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';

export interface Library {
  readonly name: string;
  readonly version: string;
  /** As SPDX writes it. */
  readonly license: string;
  readonly text: string;
  /** Where it comes from, for parts that are no npm packages. */
  readonly purl?: string;
}

/** These are compiled into the web UI and the WebAssembly, which the bundler only copies. The import rules allow the UI no others. */
const compiledIn = ['preact', '@preact/signals', '@preact/signals-core', 'assemblyscript'];

/** Packages that name their licence but have no file of it: who wrote them. */
const authors: Readonly<Record<string, string>> = { 'abstract-logging': 'James Sumners' };

/** Parts in other languages, inside a package. */
const nativeParts = [
  {
    name: 'leveldb',
    version: '1.20',
    license: 'BSD-3-Clause',
    file: 'classic-level/deps/leveldb/leveldb-1.20/LICENSE',
  },
  { name: 'snappy', version: '1.1.4', license: 'BSD-3-Clause', file: 'classic-level/deps/snappy/snappy/COPYING' },
];

/** The packages to which these modules belong. A package without a licence is an error. */
export function librariesOf(root: string, modules: readonly string[]): readonly Library[] {
  const folder = (name: string): string => join(root, 'node_modules', name);
  const bundled = modules.flatMap((id) => /^[^\0].*\/node_modules\/(?:@[^/]+\/)?[^/]+/.exec(id)?.[0] ?? []);
  const folders = new Set([...bundled, ...compiledIn.map(folder)]);
  const packages = [...folders].map((path): Library => {
    const { name, version, license } = JSON.parse(readFileSync(join(path, 'package.json'), 'utf8')) as Library;
    const file = readdirSync(path).find((one) => /^(licen[cs]e|copying)/i.test(one));
    if (file !== undefined) return { name, version, license, text: readFileSync(join(path, file), 'utf8') };
    // Some packages of the AWS SDK omit the file that the others have.
    if (name.startsWith('@aws-sdk/') && license === 'Apache-2.0')
      return { name, version, license, text: readFileSync(folder('@aws-sdk/core/LICENSE'), 'utf8') };
    const author = authors[name];
    if (author === undefined || license !== 'MIT')
      throw new Error(
        `${name} has no file of its licence. Find out which one it has, and add it to packaging/third-party.ts.`,
      );
    const mit = readFileSync(folder('pino/LICENSE'), 'utf8');
    const text = `Copyright (c) ${author}\n\n${mit.slice(mit.indexOf('Permission is hereby'))}`;
    return { name, version, license, text };
  });
  const natives = nativeParts.map(({ file, ...part }): Library => {
    const purl = `pkg:github/google/${part.name}@${part.version}`;
    return { ...part, purl, text: readFileSync(folder(file), 'utf8') };
  });
  // A package may be installed twice.
  const each = new Map([...packages, ...natives].map((one) => [`${one.name}@${one.version}`, one]));
  return [...each.values()].toSorted((left, right) => (left.name < right.name ? -1 : 1));
}

export const licencesOf = (libraries: readonly Library[]): string =>
  libraries
    .map(({ name, version, license, text }) => `${name} ${version} (${license})\n\n${text.trim()}\n`)
    .join(`\n${'-'.repeat(80)}\n`);

export function billOfMaterials(root: string, libraries: readonly Library[]): object {
  const { name, version, license } = JSON.parse(readFileSync(join(root, 'package.json'), 'utf8')) as Library;
  const component = (of: Omit<Library, 'text'>, type: string): object => ({
    type,
    'bom-ref': `${of.name}@${of.version}`,
    name: of.name,
    version: of.version,
    licenses: [/ (OR|AND) /.test(of.license) ? { expression: of.license } : { license: { id: of.license } }],
    purl: of.purl ?? `pkg:npm/${of.name.replace('@', '%40')}@${of.version}`,
  });
  return {
    bomFormat: 'CycloneDX',
    specVersion: '1.6',
    version: 1,
    metadata: { component: component({ name, version, license }, 'application') },
    components: libraries.map((library) => component(library, 'library')),
  };
}
