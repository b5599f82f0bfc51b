/** A search of the archive finds what a full scan finds, in the same order, however its pages are cut. */
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { mergeTraceSync } from '../../src/otlp/trace-merge.ts';
import { search, type SearchPosition } from '../../src/query/search/search.ts';
import { createArchiveFinder } from '../../src/service/archive-finder.ts';
import { FakeArchive, type FileRange } from '../archive/fake-archive.ts';
import { naiveSearch, naiveService } from '../query/naive-search.ts';
import { RandomLog } from '../query/random-log.ts';
import { generateTraceCondition } from '../query/random-query.ts';
import { Machine } from '../store/machine.ts';
import { isDeep } from '../support/depth.ts';
import { SeededRandom } from '../support/seeded-random.ts';
import { createReadView } from '../../src/query/read-view.ts';
import { Visibility } from '../../src/query/visibility.ts';

const always = { fromNs: 0n, toNs: (1n << 64n) - 1n };

function filesOf(log: RandomLog, random: SeededRandom): FileRange[] {
  const files: FileRange[] = [];
  for (let first = 1; first <= log.entries.length;) {
    const last = Math.min(log.entries.length, first + random.below(6));
    const [firstMs, lastMs] = [first, last].map((index) => log.entries[index - 1]?.timeMs ?? 0) as [number, number];
    files.push({ first, last, firstMs, lastMs, stored: log.getStoredSpans(first - 1, last) });
    first = last + 1;
  }
  return files;
}

test('a search of the archive finds what a full scan finds, in order and in pages', async () => {
  let found = 0;
  await fc.assert(
    fc.asyncProperty(fc.nat(), async (seed) => {
      const random = new SeededRandom(seed);
      const log = new RandomLog(random, { entries: 2 + random.below(20), includesEdgeCases: random.below(2) === 0 });
      const archive = new FakeArchive(filesOf(log, random));
      const stored = log.traces(0, log.entries.length);
      if (stored.length === 0) return;
      const machine = new Machine(random.uint32());
      const { codec, executor } = machine.platform;
      for (let query = 0; query < 5; query += 1) {
        const services = random.below(3) === 0 ? new Set([naiveService(random.pick(stored.flat()))]) : null;
        const traces = generateTraceCondition(random, random.pick(stored), 2);
        const readable = stored.map((trace) =>
          trace.filter((span) => Visibility.forServices(services).allowsService(naiveService(span))),
        );
        const expected = naiveSearch(readable.flat(), { traces });
        const finder = createArchiveFinder(
          { files: archive.all, reader: archive, skipped: new Map() },
          new AbortController().signal,
          1 + random.below(8),
        );
        const read = async (id: Uint8Array): Promise<Uint8Array[]> => [
          mergeTraceSync(log.getStoredSpans(0, log.entries.length), id),
        ];
        const ranks: { readonly traceId: string; readonly rank: bigint }[] = [];
        let after: SearchPosition | null = null;
        do {
          const results = search(
            { traces, time: always, limit: 1 + random.below(9), after },
            createReadView({
              codec,
              executor,
              visibility: Visibility.forServices(services),
              logs: [],
              deadlineMs: random.pick([1, 30, Infinity]),
              clock: { monotonicMs: () => random.below(60) },
              remote: { finders: [finder], read },
            }),
          );
          let step = await machine.wait(results.next());
          for (; step.done !== true; step = await machine.wait(results.next()))
            ranks.push({ traceId: step.value.traceId, rank: step.value.rankNs });
          after = step.value.next;
        } while (after !== null);
        expect(ranks).toEqual(expected);
        found += ranks.length;
      }
    }),
    { numRuns: isDeep ? 500 : 8 },
  );
  expect(found).toBeGreaterThan(0);
});
