/** Few nodes use an identity provider, so the OIDC libraries are loaded only with --oidc. */
import { readFileSync } from 'node:fs';
import { join, relative, resolve } from 'node:path';
import { expect, test } from 'vitest';

const root = join(import.meta.dirname, '../..');

/** Returns the packages that `file` imports statically, whether directly or transitively. */
function collectPackages(file: string, seen = new Set<string>()): Set<string> {
  const packages = new Set<string>();
  if (seen.has(file) || !file.endsWith('.ts')) return packages;
  seen.add(file);
  for (const [, name = ''] of readFileSync(file, 'utf8').matchAll(
    /^(?:import|export|\}) (?!type\b)[^'\n]*'([^'\n]+)';$/gm,
  )) {
    if (name.startsWith('.'))
      for (const imported of collectPackages(resolve(file, '..', name), seen)) packages.add(imported);
    else packages.add(name);
  }
  return packages;
}

test.each(['src/node.ts', 'src/gateway.ts'])('%s does not import the OIDC libraries statically', (file) => {
  const packages = collectPackages(join(root, file));
  expect(packages, relative(root, file)).toContain('fastify');
  expect([...packages].filter((name) => /^(?:jose|openid-client)\b/.test(name))).toEqual([]);
  expect([...collectPackages(join(root, 'src/api/auth/sign-in/sign-in-setup.ts'))]).toEqual(
    expect.arrayContaining(['jose', 'openid-client']),
  );
});
