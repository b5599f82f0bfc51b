/** Unpacks an earlier release from test/releases. Each archive includes its dependencies. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { zstdDecompressSync } from 'node:zlib';

/** A version number, or the commit of an unnumbered build. */
export type Release =
  | '0.2.0'
  | '862e87b'
  | 'a611b5d'
  | '0.3.1'
  | '0.4.0'
  | '0.5.0'
  | '0.6.0'
  | '0.7.0'
  | '0.9.0'
  | '0.10.0'
  | '1.0.0-rc.1'
  | '5dcdaf9c'
  | '1.0.0'
  | '1.1.0'
  | '1.2.0';

/** Returns the path of the release's executable, and a function that removes the unpacked files. */
export function unpackRelease(release: Release): { readonly program: string; readonly remove: () => void } {
  const archive = readFileSync(join(import.meta.dirname, `../releases/quorate-${release}.tar.zst`));
  const directory = mkdtempSync(join(tmpdir(), 'quorate-release-'));
  execFileSync('tar', ['-x', '-C', directory], { input: zstdDecompressSync(archive) });
  return {
    program: join(directory, `quorate-${release}/quorate`),
    remove: () => rmSync(directory, { recursive: true, force: true }),
  };
}
