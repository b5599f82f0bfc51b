/** A released version out of test/releases, unpacked to be run. It brings its own libraries. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { zstdDecompressSync } from 'node:zlib';

/** By release number, or by the commit of a build that had none. */
export type Release = '0.2.0' | '862e87b' | 'a611b5d' | '0.3.1' | '0.4.0' | '0.5.0' | '0.6.0' | '0.7.0';

/** The command of that version, and how to get rid of it. */
export function unpackRelease(release: Release): { readonly program: string; readonly remove: () => void } {
  const archive = readFileSync(join(import.meta.dirname, `../releases/quorate-${release}.tar.zst`));
  const directory = mkdtempSync(join(tmpdir(), 'quorate-release-'));
  execFileSync('tar', ['-x', '-C', directory], { input: zstdDecompressSync(archive) });
  return {
    program: join(directory, `quorate-${release}/quorate`),
    remove: () => rmSync(directory, { recursive: true, force: true }),
  };
}
