/** Few nodes need an identity provider, so its libraries are loaded only with --oidc. */
import { readFileSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import { expect, test } from 'vitest';

const root = join(import.meta.dirname, '../..');

/** The packages that a file brings by its static imports, and by those of the files that it imports. */
function packagesOf(file: string, seen = new Set<string>()): Set<string> {
  const packages = new Set<string>();
  if (seen.has(file) || !file.endsWith('.ts')) return packages;
  seen.add(file);
  for (const [, name = ''] of readFileSync(file, 'utf8').matchAll(
    /^(?:import|export|\}) (?!type\b)[^'\n]*'([^'\n]+)';$/gm,
  )) {
    if (name.startsWith('.')) for (const one of packagesOf(resolve(file, '..', name), seen)) packages.add(one);
    else packages.add(name);
  }
  return packages;
}

test.each(['src/node.ts', 'src/gateway.ts'])('%s does not load them', (file) => {
  const packages = packagesOf(join(root, file));
  expect(packages, relative(root, file)).toContain('fastify');
  expect([...packages].filter((name) => /^(?:jose|openid-client)\b/.test(name))).toEqual([]);
  expect([...packagesOf(join(root, 'src/api/auth/sign-in/sign-in-setup.ts'))]).toEqual(
    expect.arrayContaining(['jose', 'openid-client']),
  );
});
