/** Unpacks the previous release from test/releases. Its archive includes its dependencies. */
import { execFileSync } from 'node:child_process';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { zstdDecompressSync } from 'node:zlib';

export type Release = '1.2.0';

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
