/**
 * The regression corpus: one input per file, named after the case that it covers. A `.hex` file contains hex digits and
 * `#` comments. A `.txt` file contains the input verbatim.
 */
import { readdirSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { TargetName } from './target.ts';

export interface CorpusFile {
  readonly name: string;
  readonly input: Uint8Array;
}

/** Returns a target's corpus, sorted by name so that runs are reproducible. */
export function loadCorpus(target: TargetName): readonly CorpusFile[] {
  const directory = join(import.meta.dirname, 'corpus', target);
  return readdirSync(directory)
    .sort()
    .map((name) => ({ name, input: readInput(join(directory, name)) }));
}

/** Reads the input from a corpus file or a saved finding. */
export function readInput(path: string): Uint8Array {
  if (!path.endsWith('.hex')) return new Uint8Array(readFileSync(path));
  const digits = readFileSync(path, 'utf8').replaceAll(/#.*$/gm, '').replaceAll(/\s/g, '');
  if (!/^(?:[0-9a-f]{2})*$/i.test(digits)) throw new Error(`${path} is not valid hex`);
  return new Uint8Array(Buffer.from(digits, 'hex'));
}
