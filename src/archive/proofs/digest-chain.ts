/**
 * The digests of the journal's entries, which outlive the entries themselves: a proof links its entry to every later
 * checkpoint. They are stored in runs that each start with their chain hash, so any hash costs at most one run.
 */
import { invariant } from '../../raft/invariant.ts';
import type { DigestRun } from '../../store/log/archive-record.ts';
import {
  countDigestedEntries,
  digestBytes,
  type EntrySource,
  type JournalHistory,
  type PayloadReader,
} from '../../store/log/journal-snapshot.ts';
import { extendChainHash, initialChainHash } from './checkpoint.ts';
import { computeEntryDigest } from './entry-digest.ts';

const digestsPerRun = 256;

function splitRun({ digests }: DigestRun): Buffer[] {
  const bytes = Buffer.from(digests, 'base64');
  return Array.from({ length: bytes.length / digestBytes }, (_, n) =>
    bytes.subarray(n * digestBytes, (n + 1) * digestBytes),
  );
}

/** Returns the run that contains `position`, and all later ones. */
export function selectRunsFrom(runs: readonly DigestRun[], position: number): readonly DigestRun[] {
  const start = runs.findLastIndex((run) => run.position <= position);
  invariant(start >= 0, 'a snapshot must keep the digests of all provable entries');
  return runs.slice(start);
}

/** Returns the checkpoint hash after the first `position` entries. */
export function computeChainHash(runs: readonly DigestRun[], position: number): Buffer {
  const run = selectRunsFrom(runs, position)[0] as DigestRun;
  return splitRun(run)
    .slice(0, position - run.position)
    .reduce(extendChainHash, Buffer.from(run.hash, 'hex'));
}

export const listDigestsFrom = (runs: readonly DigestRun[], position: number): Buffer[] =>
  selectRunsFrom(runs, position).flatMap((run) => splitRun(run).slice(Math.max(0, position - run.position)));

const initialRuns: readonly DigestRun[] = [{ position: 0, hash: initialChainHash.toString('hex'), digests: '' }];

/** Hashes each entry after the snapshot once, on demand. */
export class DigestChain {
  #cached: { readonly newest: EntrySource | null; readonly runs: readonly DigestRun[] } | null = null;

  /** Resolves with runs that end with the last entry of the history. */
  async load({ sources, snapshot }: JournalHistory, readPayload: PayloadReader): Promise<readonly DigestRun[]> {
    const cached = this.#cached;
    const cachedCount = cached?.newest == null ? 0 : sources.lastIndexOf(cached.newest) + 1;
    const runs = [...((cachedCount > 0 ? cached?.runs : snapshot?.runs) ?? initialRuns)];
    const newSources = sources.slice(Math.max(cachedCount, snapshot?.retainedCount ?? 0)) as EntrySource[];
    while (newSources.length > 0) {
      const run = runs.pop() as DigestRun;
      const digests = splitRun(run);
      for (const source of newSources.splice(0, digestsPerRun - digests.length))
        digests.push(computeEntryDigest(await readPayload(source)));
      runs.push({ ...run, digests: Buffer.concat(digests).toString('base64') });
      if (digests.length < digestsPerRun) break;
      const position = countDigestedEntries(runs);
      runs.push({ position, hash: computeChainHash(runs, position).toString('hex'), digests: '' });
    }
    this.#cached = { newest: sources.at(-1) ?? null, runs };
    return runs;
  }
}
